// Which way of replication has written a directory, and for which node. Each way has its state file in another place,
// and that file refuses another group or node (storage/state_file.hpp).
//
//   way                      state file            without it, also known by
//   Raft                     hard_state            committed, refill
//   the sequencer            order/hard_state      order/log
//   a leader with followers  identity/hard_state   snapshot or log/watermark, and none of Raft's files
#pragma once

#include "lockstep/storage/state_file.hpp"

#include <functional>

namespace lockstep::node_storage {

/// The state of a file of which only the identity is used.
template <std::uint64_t Magic, std::size_t Words>
struct identity_only {};

template <std::uint64_t Magic, std::size_t Words>
struct state_layout<identity_only<Magic, Words>> {
  using state = identity_only<Magic, Words>;
  using words = std::array<std::uint64_t, Words>;
  static constexpr std::uint64_t magic = Magic;

  static words encode(const state&) noexcept { return {}; }
  static state decode(const words&) noexcept { return {}; }
  static bool may_follow(const state&, const state&) noexcept { return true; }
};

/// The sequencer's hard state of a member that has the whole order of `epoch`, and knows no leader of it.
struct accepted_order {
  epoch_t epoch = 0;
};

template <>
struct state_layout<accepted_order> {
  using words = std::array<std::uint64_t, 3>;
  static constexpr std::uint64_t magic = 0x31545351'4b434f4c;  // "LOCKQST1"

  static words encode(const accepted_order& state) noexcept { return {state.epoch, 0, state.epoch}; }
  static accepted_order decode(const words& fields) noexcept { return {fields[0]}; }
  static bool may_follow(const accepted_order& next, const accepted_order& now) noexcept {
    return next.epoch >= now.epoch;
  }
};

}  // namespace lockstep::node_storage

namespace lockstep::detail {

/// @return nothing if the file is missing or damaged.
template <class State, environment Env>
std::optional<node_storage::node_identity> read_identity(Env& env, const std::string& path) {
  std::array<std::byte, node_storage::state_format::slot_bytes> page{};
  error_code ec;
  typename Env::file file = env.open(path, open_mode::read, ec);
  if (!ec) (void)file.pread(0, page, ec);
  const auto found = node_storage::state_format::slot<State>::decode(page, 0);
  return found ? std::optional(found->identity) : std::nullopt;
}

/// Backups store the numbers.
enum class way : std::uint8_t { raft, sequencer, shipping };

inline const char* name_of(way owner) {
  return owner == way::raft ? "Raft" : owner == way::sequencer ? "the sequencer" : "a leader with followers";
}

template <environment Env>
class directory_owner {
 public:
  directory_owner(Env& env, std::string directory, std::string cluster_name, node_id node)
      : env_(env), directory_(std::move(directory)), identity_{std::move(cluster_name), node} {}

  /// Refuses a directory that only another way has written. It changes nothing. Releases up to 0.3.0 started beside
  /// another way's files, so a directory with both stays usable.
  /// @throws system_error: wrong_cluster, whose text names both sides, or the file system's error.
  void require(way own) const {
    if (has_files_of(own)) return;
    for (const way other : {way::raft, way::sequencer, way::shipping}) {
      if (!has_files_of(other)) continue;
      const std::optional<node_storage::node_identity> found = identity_under(other);
      throw system_error(errc::wrong_cluster, directory_ + " belongs to " + (found ? found->text() : "a node") +
                                                  " under " + name_of(other) + ", not to " + identity_.text() +
                                                  " under " + name_of(own));
    }
  }

  /// Checks the identity of a shipping member, or stores it if there is none. A damaged one is replaced, because the
  /// file holds no promise. The caller has locked the directory. @throws as require() and basic_state_file::open().
  awaitable<void> claim_for_shipping(const std::function<void(const std::string&)>& on_damage) const {
    using file = node_storage::basic_state_file<Env, shipping_state>;
    require(way::shipping);
    const std::string folder = path("identity");
    try {
      (void)co_await file::open(env_, folder, identity_);
      co_return;
    } catch (const system_error& why) {
      if (why.code() != errc::corrupt) throw;
    }
    on_damage(path("identity/hard_state") + " is damaged, and is written again. Check the disk");
    error_code reported_by_open;
    env_.remove(path("identity/hard_state"), reported_by_open);
    (void)co_await file::open(env_, folder, identity_);
  }

  /// Whether any way has written the directory.
  [[nodiscard]] bool is_used() const {
    return has_files_of(way::raft) || has_files_of(way::sequencer) || has_files_of(way::shipping);
  }
  /// Writes the state file of a member outside Raft, whose restored log ends in `epoch`. The caller holds the lock.
  awaitable<void> claim_after_restore(way own, epoch_t epoch) const {
    using node_storage::accepted_order;
    using node_storage::basic_state_file;
    if (own == way::shipping) {
      (void)co_await basic_state_file<Env, shipping_state>::open(env_, path("identity"), identity_);
      co_return;
    }
    const auto hard = co_await basic_state_file<Env, accepted_order>::open(env_, path("order"), identity_);
    const accepted_order restored{epoch};
    if (hard->state().epoch < epoch) co_await hard->write(restored);
  }

 private:
  using raft_state = node_storage::identity_only<0x31545348'4b434f4c, 2>;       // "LOCKHST1"
  using sequencer_state = node_storage::identity_only<0x31545351'4b434f4c, 3>;  // "LOCKQST1"
  using shipping_state = node_storage::identity_only<0x31504853'4b434f4c, 2>;   // "LOCKSHP1"

  [[nodiscard]] std::string path(std::string_view name) const { return file_paths::join(directory_, name); }

  [[nodiscard]] bool has_any(const std::string& folder, std::initializer_list<std::string_view> wanted) const {
    error_code ec;
    const std::vector<std::string> names = env_.list(folder, ec);
    if (ec && ec != std::errc::no_such_file_or_directory && ec != std::errc::not_a_directory) {
      throw system_error(ec, "cannot open node directory " + folder);
    }
    return std::find_first_of(names.begin(), names.end(), wanted.begin(), wanted.end()) != names.end();
  }
  [[nodiscard]] bool has_files_of(way owner) const {
    if (owner == way::raft) return has_any(directory_, {"hard_state", "committed", "refill"});
    if (owner == way::sequencer) return has_any(path("order"), {"hard_state", "log"});
    if (has_any(path("identity"), {"hard_state"})) return true;
    return !has_files_of(way::raft) && (has_any(directory_, {"snapshot"}) || has_any(path("log"), {"watermark"}));
  }
  [[nodiscard]] std::optional<node_storage::node_identity> identity_under(way owner) const {
    if (owner == way::raft) return read_identity<raft_state>(env_, path("hard_state"));
    if (owner == way::sequencer) return read_identity<sequencer_state>(env_, path("order/hard_state"));
    return read_identity<shipping_state>(env_, path("identity/hard_state"));
  }

  Env& env_;
  const std::string directory_;
  const node_storage::node_identity identity_;
};

}  // namespace lockstep::detail
