#include "lockstep/base/language.hpp"
