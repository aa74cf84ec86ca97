// sequencer::service: a typed service under the sequencer.
// lockstep/service.hpp has an example, and docs/engines.md the guarantees.
#pragma once

#include "lockstep/sequencer/state_member.hpp"
#include "lockstep/service/detail/fixed_member.hpp"

namespace lockstep::sequencer {

/// A typed service that the sequencer replicates. Its members are fixed, and elect their leader by priority.
/// docs/engines.md compares the guarantees.
///
/// replicated::basic_service has the functions and an example.
template <class State, class... Requests>
struct service : replicated::basic_service<service<State, Requests...>,
                                           replicated::detail::fixed_service_engine<detail::ordering, state_options>,
                                           State, Requests...> {};

}  // namespace lockstep::sequencer
