// Decides which shipping node leads, as a pure state machine.
// tests/scenarios/succession_search tries all orders of these steps for three nodes.
#pragma once

#include "lockstep/shipping/summary.hpp"

#include <functional>
#include <span>

namespace lockstep::shipping {

/// Why a node may not lead. `about` and `needed` are the fields of its step.
enum class obstacle : std::uint8_t {
  none,
  no_copy,          ///< no member that answers has the database
  too_few,          ///< fewer than `needed` members count
  conflict,         ///< `about` has writes that the best log lacks, and no epoch decides
  other_guarantee,  ///< `about` has another min_followers, and the group goes by its options
  other_candidate,  ///< another promotion is under way, or has succeeded
  other_leader,     ///< `about` follows a leader that does not answer; this node may be a copy of it
  not_fenced,       ///< `about` leads or has the best log, and gave no promise
};

/// What becomes of the records that a node's next leader lacks.
enum class truncation : std::uint8_t {
  unapplied,  ///< no client has seen them on this node
  given_up,   ///< clients may have, so the program saves them
  refused,    ///< clients may have, and no later promotion has reported their loss
};

/// What the node must do after an input of its succession.
struct step {
  /// The actions.
  enum class to : std::uint8_t {
    stay,     ///< nothing changes
    lead,     ///< go on in the present epoch
    follow,   ///< step down; `about` knows the successor
    compare,  ///< ask all members, and call compared()
    refuse,   ///< see `why`
    fence,    ///< ask this node and those that answered to promise bid(), and call fenced()
    fetch,    ///< copy the log of `about`, and call fenced() again
    begin,    ///< append bid() now, sync it, and call begun()
  };
  to next = to::stay;
  obstacle why = obstacle::none;
  const summary* about = nullptr;  ///< valid as long as the arguments are, and until the next input
  std::size_t counted = 0, needed = 0;
  const roster* among = nullptr;  ///< of too_few, if a rule has decided; valid as long as `about` would be
};

/// Decides which shipping node leads. It is a pure state machine without I/O, clock or suspension.
///
/// @code{.unparsed}
///   following --surveyed--> fencing --fenced--> fetching --begun--> leading
///                              ^                                     |  ^
///                              +---compared--- comparing <---met-----+  |
///                              +---compared--- waiting   ---compared----+
/// @endcode
///
/// A promise to another node, or news of a successor, leads from any phase to following.
///
/// A write is acknowledged by k + 1 of n members, and a successor needs the promises of n - k. So one of those has the
/// write, and acknowledges no further one of that leader. The successor takes the best log among them. The members and
/// k are those of the claims that it finds; see shipping/rule.hpp.
/// With k = 0, or by force, two leaders can both acknowledge writes; met() and compared() decide between those.
///
/// In each input, `self` is this node's present summary, and `others` are the answers of other members of its database.
class succession {
 public:
  using answers = std::span<const summary>;

  /// How epochs are numbered, and how the members are counted.
  struct options {
    epoch_t promotion_step = 1;      ///< see node_options
    bool has_fixed_members = false;  ///< otherwise any node may follow, and a member may not know them all
    std::size_t least_members = 0;
  };

  /// Starts from the stored role: a former leader compares, and any other node follows.
  /// @param has_led  it has led last, and has not stepped down.
  succession(options settings, claim promised, bool has_led)
      : options_(settings), phase_(has_led ? phase::comparing : phase::following), promised_(std::move(promised)) {}

  /// The phase after the last input.
  [[nodiscard]] phase is() const noexcept { return phase_; }
  /// The last claim that this node has promised. It follows no leader of an earlier epoch.
  [[nodiscard]] const claim& promised() const noexcept { return promised_; }
  /// The claim for which this node collects promises as a candidate.
  [[nodiscard]] const claim& bid() const noexcept { return bid_; }
  /// Whether a promotion has made this node the leader, and whether another member took part.
  [[nodiscard]] mandate authority() const noexcept { return mandate_; }
  /// The other leader, if news of one has deposed this node.
  [[nodiscard]] const claim& gave_way_to() const noexcept { return gave_way_to_; }
  /// The epoch that a promotion begins: the first multiple of options::promotion_step above `last`.
  [[nodiscard]] epoch_t epoch_after(epoch_t last) const { return options_.promotion_step * (reign(last) + 1); }

  // --- any member

  /// Whether `candidate` is for this node's database, and either has a later epoch than any that it knows or repeats
  /// its open promise.
  [[nodiscard]] static bool may_promise(const summary& self, const claim& candidate);
  /// The promise is durable. Stop acknowledging, and only then answer with a new summary. @return false: it is refused.
  bool promise(const summary& self, const claim& candidate);
  /// Whether neither its promise nor its latest claim rules that leader out. With lost_writes::judged or
  /// lost_writes::unwanted, only the promise counts.
  [[nodiscard]] static bool may_follow(const summary& self, const claim& leader);
  /// Decides whether the node truncates its records after `shared`, for a log whose latest claim is `source`.
  [[nodiscard]] static truncation truncation_for(const summary& self, const claim& source, index_t shared);
  /// Whether the node may truncate them: truncation_for() does not refuse.
  [[nodiscard]] static bool may_rewind(const summary& self, const claim& source, index_t shared) {
    return truncation_for(self, source, shared) != truncation::refused;
  }

  // --- a node that leads, or has led

  /// Whether two histories diverge, and no later promotion has given one of them up.
  [[nodiscard]] bool conflict(const summary& self, const summary& first, const summary& other) const;
  /// Whether each of two members has writes that a client may have seen, and that the other lacks.
  [[nodiscard]] static bool diverge(const summary& self, const summary& one, const summary& other);
  /// Whether `one` has taken writes while its successor `other` was down. That is a conflict too, in which `other`
  /// waits.
  [[nodiscard]] bool has_gone_on(const summary& self, const summary& one, const summary& other) const;
  /// Whether `other` is among the rivals or has followed one of them, and has no claim of a later promotion.
  [[nodiscard]] bool is_rival(const summary& other, const rivals& known) const;
  /// Whether `member`, which is `self` or among `others`, has led and lacks records that it had synced then.
  [[nodiscard]] static bool has_lost_own_records(const summary& self, answers others, const summary& member);
  /// Reports the summary of one other member to a node that leads or has led.
  /// @return stay, follow, compare, or refuse: it waits.
  step met(const summary& self, const summary& other);
  /// Reports the answers to the survey that step::to::compare has asked for.
  /// @return lead, follow, fence, or refuse: it waits.
  step compared(const summary& self, answers others, const rivals& known = {});

  // --- a successor

  /// Whether promises of these members would cover each acknowledged write.
  [[nodiscard]] bool suffice(const summary& self, answers others) const;
  /// Predicts the result of surveyed(), and changes nothing. @return fence, or refuse.
  [[nodiscard]] step prospects(const summary& self, answers others, bool forces) const;
  /// An operator promotes this node. @return fence, or refuse.
  step surveyed(const summary& self, answers others, bool forces);
  /// Whether to ask the other members too, after `first` has given these answers: none or one.
  [[nodiscard]] bool may_go_on(const summary& self, const summary& first, answers replies) const;
  /// Reports the members' answers to the request for promises.
  /// @return fetch, begin, or refuse.
  step fenced(const summary& self, answers others);
  /// Reports that bid() is durable in the log. The node then leads, unless it has given way meanwhile.
  void begun();
  /// Gives up a promotion that is under way. A former leader then waits, and any other node follows.
  void abandon();
  /// After begin: the leader whose writes may be missing, if any.
  [[nodiscard]] const std::optional<claim>& unheard() const noexcept { return unheard_; }
  /// After begin: how the new epoch begins, without origin::loss.
  [[nodiscard]] origin origin_of_bid() const;
  /// After begin: the rule of the new claim, if it needs one. It lacks origin and acknowledged.
  [[nodiscard]] std::optional<group_rule> rule_of_bid(const summary& self, const seat& own_seat) const;
  /// After begin, in a group that goes by its options: the least number for the new epoch.
  [[nodiscard]] std::uint64_t inherited_min_followers() const;

 private:
  // The epochs between two promotions.
  [[nodiscard]] epoch_t reign(epoch_t of) const { return of / options_.promotion_step; }
  [[nodiscard]] bool is_later(const summary& one, const summary& other) const {
    return reign(one.latest().promoted_in()) > reign(other.latest().promoted_in());
  }
  [[nodiscard]] bool are_of_one_reign(const summary& one, const summary& other) const {
    return !is_later(one, other) && !is_later(other, one);
  }
  static bool have_rule(const summary& one, const summary& other) { return one.latest().rule || other.latest().rule; }
  static bool lacks(const summary& own, const summary& one, const summary& of, const position& record);
  static bool would_lose(const summary& own, const summary& one, const summary& to);
  [[nodiscard]] bool is_given_up(const summary& own, const summary& one, const summary& by) const;
  [[nodiscard]] bool is_better(const summary& own, const summary& one, const summary& than) const;
  [[nodiscard]] bool is_disputed(const summary& own, const summary& one, const summary& other) const;
  [[nodiscard]] bool waits_for(const summary& own, const summary& other) const;
  [[nodiscard]] bool prevails(const summary& own, const summary& other) const;
  [[nodiscard]] bool knows_successor(const summary& own, const summary& other) const;
  [[nodiscard]] bool has_stepped_down_in_vain(const summary& own, const summary& other) const;
  [[nodiscard]] bool needs_new_epoch(const summary& own, const summary& other) const;
  [[nodiscard]] step compare_with(const summary& own, const summary& other, const rivals& known) const;

  [[nodiscard]] const summary& best_of(const summary& own, answers others, bool forces) const;
  [[nodiscard]] step find_conflict(const summary& own, answers others) const;
  [[nodiscard]] group_rule continue_rule(const summary& own, const seat& own_seat) const;
  step stand(const summary& own, answers others, bool forces);
  step check_promises(const summary& own, answers others);
  step enter(step next);

  // detail/succession_counting.hpp
  struct tally {
    step result;
    bool covers = false;  // one of the counted members has each acknowledged write
  };
  static bool is_confirmed(const summary& own, answers others, const claim& wanted);
  [[nodiscard]] bool is_handover(const summary& own, answers others) const;
  [[nodiscard]] tally count_seats(const summary& own, answers others, const roster& among) const;
  [[nodiscard]] tally count_names(const summary& own, answers others) const;
  [[nodiscard]] tally count(const summary& own, answers others) const;

  // detail/succession_older_peers.hpp
  static bool goes_by_claims(const summary& other);
  static bool may_have_leader(const summary& other);
  static bool all_can_promise(answers members);
  [[nodiscard]] bool has_other_guarantee(const summary& own, const summary& other) const;
  static std::uint64_t proposed_min_followers(const summary& own, answers others);

  options options_;
  phase phase_;
  claim promised_;
  mandate mandate_ = mandate::none;
  claim gave_way_to_;

  // Of a candidate:
  claim bid_;
  bool has_led_ = false;  // so it compares again if it fails
  bool forces_ = false;
  bool is_renewal_ = false;  // no operator has asked for it
  bool is_covered_ = false;
  std::vector<summary> surveyed_;  // this node last
  std::vector<summary> promisers_;
  std::optional<claim> unheard_;
};

}  // namespace lockstep::shipping

#include "lockstep/shipping/detail/succession_counting.hpp"
#include "lockstep/shipping/detail/succession_impl.hpp"
#include "lockstep/shipping/detail/succession_older_peers.hpp"
