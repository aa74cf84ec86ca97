// shipping::service: a typed service under a leader with followers.
// lockstep/service.hpp has an example, and docs/engines.md the guarantees.
#pragma once

#include "lockstep/service/detail/fixed_member.hpp"
#include "lockstep/shipping/member.hpp"

namespace lockstep::shipping {

/// A typed service on a leader that ships its log to followers. Its members are fixed, and only a promotion changes the
/// leader. docs/engines.md compares the guarantees.
///
/// replicated::basic_service has the functions and an example.
template <class State, class... Requests>
struct service : replicated::basic_service<service<State, Requests...>,
                                           replicated::detail::fixed_service_engine<detail::ordering, member_options>,
                                           State, Requests...> {};

}  // namespace lockstep::shipping
