// A part of lockstep/compiled/raft.hpp: the service layer, without an engine.
#pragma once

#include "lockstep/compiled/detail/lists.hpp"
#include "lockstep/service/basic_service.hpp"
#include "lockstep/service/detail/rules_impl.hpp"
#include "lockstep/service/detail/service_shape_impl.hpp"
#include "lockstep/service/detail/shape_impl.hpp"
#include "lockstep/state/detail/applied_state.hpp"
#include "lockstep/state/detail/divergence_impl.hpp"
#include "lockstep/state/detail/member_report_impl.hpp"

namespace lockstep {

LOCKSTEP_DETAIL_SERVICE(template, real::env);

}  // namespace lockstep
