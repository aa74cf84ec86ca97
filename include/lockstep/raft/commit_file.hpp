#include "lockstep/storage/commit_file.hpp"
