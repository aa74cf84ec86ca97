// Election: leader election among members, and failure detection.
#pragma once

#include "lockstep/election/codec.hpp"
#include "lockstep/election/core.hpp"
#include "lockstep/election/elector.hpp"
#include "lockstep/election/failure_detector.hpp"
#include "lockstep/election/member.hpp"
