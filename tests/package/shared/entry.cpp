// The one function that a library exports. The build names it.
struct probe;
const probe* own_probe();

extern "C" [[gnu::visibility("default")]] const probe* ENTRY() { return own_probe(); }
