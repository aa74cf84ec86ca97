// peers: the other members that a shipping node knows, and how it asks one or all of them.
#pragma once

#include "lockstep/shipping/detail/older_peers.hpp"
#include "lockstep/shipping/detail/role_file.hpp"

#include <set>

namespace lockstep::shipping::detail {

/// The claim with the address that `witness` has for its leader. The one in the log may be old, or a wildcard.
inline claim locate(claim leader, const summary& witness) {
  if (witness.others.contains(leader.leader)) leader.address = witness.others.at(leader.leader);
  if (witness.leader.owns_latest) leader.address = witness.address;
  return leader;
}

template <class Range, class Name>
std::string names_of(const Range& all, const Name& name_of) {
  std::string text;
  for (const auto& each : all) text.append(text.empty() ? "" : ", ").append(std::invoke(name_of, each));
  return text;
}

inline constexpr std::size_t most_members = 64;
inline constexpr const char* not_counted_text =
    "this node does not count yet: too few members have stored that it joins";

/// What a leader knows of the node at one address.
struct peer {
  bool is_loyal = false;      ///< it follows this leader, and has heard its present list
  bool is_asked = false;      ///< a call is under way
  bool reads_rivals = false;  ///< by its last answer
};

struct replies {
  std::vector<summary> all;    ///< one for each member
  std::exception_ptr refusal;  ///< the first
  duration slowest{0};         ///< how long the last answer took
};

template <environment Env>
class peers {
 public:
  using enough = std::function<bool(const std::vector<summary>&)>;

  peers(Env& env, const node_options& options, role_file<Env>& role, basic_program<Env>& around)
      : env_(env), options_(options), role_(role), program_(around), replied_(env) {}

  [[nodiscard]] std::map<std::string, std::string> by_name() const {
    std::map<std::string, std::string> all = role_->others;
    all.insert(options_.rivals.begin(), options_.rivals.end());
    all.erase("");
    all.erase(options_.name);
    return all;
  }
  [[nodiscard]] std::set<std::string> addresses() const {
    std::set<std::string> all;
    if (learns()) all.insert(role_->successor.address);
    for (const address& each : options_.leaders) all.insert(each.to_string());
    for (const auto& [name, where] : options_.rivals) all.insert(where);
    for (const auto& [name, where] : role_->others) all.insert(where);
    all.erase("");
    all.erase(options_.address);
    return all;
  }

  [[nodiscard]] peer& at(const std::string& where) { return by_address_[where]; }
  void doubt_all() {
    for (auto& each : by_address_) each.second.is_loyal = false;
  }

  /// @return whether that is news.
  bool learn(const std::string& name, const std::string& where) {
    std::map<std::string, std::string>& known = role_->others;
    if (!learns() || where.empty() || name == options_.name || where == options_.address) return false;
    if (const auto found = known.find(name); found != known.end() && found->second == where) return false;
    std::erase_if(known, [&where](const auto& each) { return each.second == where; });
    if (known.size() >= most_members && !known.contains(name)) return false;
    known[name] = where;
    return true;
  }
  /// Takes the list of this node's leader.
  void adopt(const summary& leader) {
    role_->others.clear();
    learn(leader.name, leader.address);
    for (const auto& [name, where] : leader.others) learn(name, where);
  }

  /// @return nothing if the node does not answer. @throws its refusal.
  awaitable<std::optional<summary>> ask(std::string where, question asked) {
    std::optional<summary> answer = co_await consult_any_release(program_, where, asked);
    if (answer) answer->address = where;
    co_return answer;
  }

  /// Asks all at once. Once `is_enough`, it waits only until no answer has come for a second.
  awaitable<void> ask_all(const std::set<std::string>& all, const question& asked, const enough& is_enough,
                          replies& into) {
    round open{all.size(), env_.now(), task_group(env_.get_executor())};
    for (const std::string& where : all) open.calls.spawn(ask_into(where, asked, open, into));
    open.calls.spawn(end_round(open, is_enough, into));
    co_await open.calls.join_passing_cancellation();
    co_await asio::post(env_.get_executor(), use_awaitable);  // throws if the caller was cancelled
  }

 private:
  struct round {
    std::size_t unanswered;
    time_point began;
    task_group calls;
  };

  [[nodiscard]] bool learns() const { return options_.start != start_as::member && !options_.address.empty(); }

  awaitable<void> ask_into(std::string where, const question& asked, round& of, replies& into) {
    try {
      std::optional<summary> answer = co_await ask(where, asked);
      if (answer) into.slowest = std::max<duration>(into.slowest, env_.now() - of.began);
      const auto is_known = [&answer](const summary& each) {
        return !each.is_legacy() && each.instance == answer->instance;
      };
      const bool is_new = answer && !is_known(asked.from) && std::none_of(into.all.begin(), into.all.end(), is_known);
      const auto is_kin = [&answer](const summary& each) { return each.may_share_database(*answer); };
      if (is_new && is_kin(asked.from) && std::all_of(into.all.begin(), into.all.end(), is_kin))
        into.all.push_back(std::move(*answer));
    } catch (const std::runtime_error&) {
      if (!into.refusal && !of.calls.cancelled()) into.refusal = std::current_exception();
    }
    --of.unanswered;
    replied_.notify_all();
  }

  awaitable<void> end_round(round& of, const enough& is_enough, const replies& so_far) {
    while (of.unanswered != 0) {
      const time_point grace = of.began + so_far.slowest + std::chrono::seconds(1);
      if (env_.now() >= grace && is_enough(so_far.all)) break;
      (void)co_await replied_.wait(env_.now() < grace ? grace : time_point::max());
    }
    if (of.unanswered != 0) of.calls.cancel();
  }

  Env& env_;
  const node_options& options_;
  role_file<Env>& role_;
  basic_program<Env>& program_;
  timed_waits<Env> replied_;
  std::map<std::string, peer> by_address_;
};

}  // namespace lockstep::shipping::detail
