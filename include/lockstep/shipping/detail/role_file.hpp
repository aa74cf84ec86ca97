// role_file: what a shipping node must remember beside its log. Grammar: docs/formats.md.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/shipping/program.hpp"
#include "lockstep/state/detail/condition.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

namespace lockstep::shipping::detail {

enum class last_role : std::uint8_t {
  given,     ///< the one of node_options::start
  promoted,  ///< it leads, even if it is started as a follower
  deposed,   ///< it follows, even if it is started as a leader
};

struct role {
  static constexpr position not_known{~epoch_t{0}, 0, 0};

  last_role is = last_role::given;
  claim promised;
  std::string led_as;               ///< its name in the last epoch that it began
  claim successor;                  ///< the last other leader or candidate that it has heard of
  position must_reach;              ///< until then its log is not filled. not_known: what its next leader has
  std::uint64_t min_followers = 0;  ///< while the group goes by its options
  std::string name;
  std::string address;                        ///< its own. A leader's copy that runs elsewhere does not call the others
  std::map<std::string, std::string> others;  ///< the members that it has learned of, and their addresses

  std::uint64_t directory = 0;     ///< see seat. 0: the file is new, or of 0.4.0
  bool has_older_members = false;  ///< see summary_details
  std::uint64_t proposed = 0;      ///< the min_followers of its last start
  origin from{};                   ///< of its last promotion, for a claim without a rule

  /// The members whose writes this node or its leader can never fetch, and their claims. A promotion gives them up.
  shipping::rivals rivals{};
};

/// @param last  the end of the node's log.
inline replicated::detail::condition condition_of(const role& stored, const position& last) {
  using replicated::detail::because;
  using replicated::detail::member_is;
  if (last.index == 0) return {member_is::waiting, because::empty};
  if (std::tie(last.epoch, last.index) >= std::tie(stored.must_reach.epoch, stored.must_reach.index)) return {};
  return {member_is::waiting, stored.must_reach == role::not_known ? because::damaged : because::empty};
}

template <environment Env>
class role_file {
 public:
  /// A damaged or lost file may have held a promise, so the node then neither leads nor counts.
  /// @param is_started_to_lead  an operator may have removed the file, to start a leader on a copy.
  role_file(Env& env, const std::string& directory, bool is_started_to_lead)
      : env_(env), path_(directory + "/role"), writing_(env.get_executor()) {
    std::optional<role> found = role();
    const auto stored = lockstep::detail::read_checked(env, path_, lockstep::detail::checksum_in_front);
    if (stored.is != lockstep::detail::file_is::missing) {
      found = stored.is == lockstep::detail::file_is::intact ? read_value<role>(stored.bytes()) : std::nullopt;
      exists_ = true;
    } else if (lockstep::detail::directory_parts<Env>(env, directory).lists("role")) {
      was_lost_ = true;
      if (!is_started_to_lead) found.reset();
    } else if (const auto earlier = map_file(env, directory + "/successor")) {
      const std::optional<claim> fenced_by = read_value<claim>(earlier->bytes());
      if (fenced_by) found->promised = found->successor = *fenced_by;
      if (!fenced_by) found.reset();
    }
    was_damaged_ = !found;
    now_ = found.value_or(role());
    if (was_damaged_) now_.is = last_role::deposed;
    if (was_damaged_) now_.must_reach = role::not_known;
    if (!was_damaged_ && !was_lost_) stored_ = value_bytes(now_);
    stored_directory_ = now_.directory;
  }

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  [[nodiscard]] bool existed() const noexcept { return exists_; }
  [[nodiscard]] bool was_damaged() const noexcept { return was_damaged_; }
  [[nodiscard]] bool was_lost() const noexcept { return was_lost_; }
  [[nodiscard]] bool has_stored_directory() const noexcept { return stored_directory_ == now_.directory; }
  const role& operator*() const noexcept { return now_; }
  role* operator->() noexcept { return &now_; }
  const role* operator->() const noexcept { return &now_; }

  /// Makes all changes so far durable. @throws system_error.
  awaitable<void> store() {
    while (!writing_.empty()) co_await writing_.join();
    const gate::holder alone(writing_);
    byte_buffer content = value_bytes(now_);
    if (as_text(content.view()) == as_text(stored_.view())) co_return;
    stored_.clear();
    const std::uint64_t directory = now_.directory;
    const error_code ec =
        co_await lockstep::detail::write_checked(env_, path_, content.view(), lockstep::detail::checksum_in_front);
    if (ec) throw system_error(ec, "cannot write " + path_);
    stored_ = std::move(content);
    stored_directory_ = directory;
  }

 private:
  Env& env_;
  const std::string path_;
  role now_;
  byte_buffer stored_;  // empty: not known
  std::uint64_t stored_directory_ = 0;
  bool exists_ = false;
  bool was_damaged_ = false;
  bool was_lost_ = false;
  gate writing_;
};

}  // namespace lockstep::shipping::detail
