// The templates that are compiled once for an environment. `how` is `template` or `extern template`.
#pragma once

// NOLINTBEGIN(bugprone-macro-parentheses): the arguments are keywords and types

#define LOCKSTEP_DETAIL_BLOCKS(how, Env) \
  how class basic_append_log<Env>;       \
  how class basic_channel<Env>;          \
  how class basic_cursor<Env>;           \
  how class basic_file_cursor<Env>;      \
  how class basic_follower<Env>;         \
  how class basic_link<Env>;             \
  how class basic_log_reader<Env>;       \
  how class basic_mesh<Env>;             \
  how class basic_rpc_client<Env>;       \
  how class basic_rpc_peer<Env>;         \
  how class basic_rpc_stream<Env>;       \
  how class basic_scrubber<Env>;         \
  how class basic_server<Env>;           \
  how class basic_source<Env>;           \
  how awaitable<void> detail::serve_parts(Env&, std::vector<detail::served_part<Env>>, address, server_options)

#define LOCKSTEP_DETAIL_SERVICE(how, Env)           \
  how class replicated::basic_feed_watch<Env>;      \
  how class replicated::basic_leader_route<Env>;    \
  how class replicated::basic_watch<Env>;           \
  how class replicated::basic_group_client<Env>;    \
  how class replicated::basic_serving_member<Env>;  \
  how class replicated::detail::applied_state<Env>; \
  how class replicated::detail::service_calls<Env>

#define LOCKSTEP_DETAIL_RAFT(how, Env)                             \
  how class node_storage::basic_state_file<Env, raft::hard_state>; \
  how class raft::core<raft::detail::node_log_view<Env>>;          \
  how class raft::basic_node_base<Env>;                            \
  how class raft::basic_snapshot_store<Env>;                       \
  how class raft::basic_client<Env>;                               \
  how class raft::basic_member_base<Env>

// With the state and the service's engine that shipping shares with the sequencer.
#define LOCKSTEP_DETAIL_SHIPPING(how, Env)         \
  how class basic_snapshots<Env>;                  \
  how class detail::room_keeper<Env>;              \
  how class detail::member_parts<Env>;             \
  how class replicated::detail::fixed_engine<Env>; \
  how class shipping::basic_program<Env>;          \
  how class shipping::detail::following<Env>;      \
  how class shipping::detail::machine_state<Env>;  \
  how class shipping::basic_store<Env>;            \
  how class shipping::basic_node<Env>;             \
  how class shipping::basic_member<Env>;           \
  how class shipping::detail::ordering<Env>

#define LOCKSTEP_DETAIL_SEQUENCER(how, Env)     \
  how class election::basic_elector<Env>;       \
  how class membership::basic_node<Env>;        \
  how class sequencer::basic_member<Env>;       \
  how class sequencer::basic_node<Env>;         \
  how class sequencer::basic_submitter<Env>;    \
  how class sequencer::basic_state_member<Env>; \
  how class sequencer::detail::ordering<Env>

// NOLINTEND(bugprone-macro-parentheses)
