// For LD_PRELOAD: a file system that accepts O_DIRECT, and then refuses each such write.
#include <dlfcn.h>
#include <fcntl.h>
#include <sys/uio.h>

#include <cerrno>

extern "C" ssize_t pwritev(int fd, const iovec* parts, int count, off_t offset) {
  if ((::fcntl(fd, F_GETFL) & O_DIRECT) != 0) {
    errno = EINVAL;
    return -1;
  }
  const auto original = reinterpret_cast<decltype(&pwritev)>(::dlsym(RTLD_NEXT, "pwritev"));
  return original(fd, parts, count, offset);
}
