// raft_search: visits every state of three Raft cores within a bound. docs/raft-internals.md has the details.
#include "search.hpp"

#include "lockstep/mutant.hpp"

#include <CLI/CLI.hpp>

#include <iostream>

namespace lockstep::raft::search {
namespace {

// The mutants that a search must find, by the events that it takes.
constexpr std::array found_with_two{mutant::accept_older_term,
                                    mutant::acknowledge_before_durable,
                                    mutant::change_members_before_first_commit,
                                    mutant::change_members_while_changing,
                                    mutant::commit_before_durable,
                                    mutant::commit_by_new_half_only,
                                    mutant::commit_older_terms_by_counting,
                                    mutant::compare_last_term_only,
                                    mutant::count_configuration_when_committed,
                                    mutant::count_pre_votes_as_votes,
                                    mutant::elect_by_new_half_only,
                                    mutant::end_refill_below_target,
                                    mutant::heartbeat_commits_beyond_ack,
                                    mutant::ignore_loss,
                                    mutant::install_older_snapshot,
                                    mutant::installed_keeps_configurations,
                                    mutant::keep_durable_index_when_truncating,
                                    mutant::keep_superseded_configuration,
                                    mutant::keep_truncated_configuration,
                                    mutant::keep_window_at_disconnect,
                                    mutant::leader_counts_itself_before_durable,
                                    mutant::leak_uncommitted,
                                    mutant::leak_window,
                                    mutant::learner_stands,
                                    mutant::leave_joint_before_commit,
                                    mutant::never_leave_joint,
                                    mutant::pre_vote_raises_term,
                                    mutant::read_before_first_commit,
                                    mutant::read_one_too_low,
                                    mutant::removed_leader_goes_on,
                                    mutant::skip_pre_vote,
                                    mutant::skip_term_persist,
                                    mutant::skip_vote_persist,
                                    mutant::stand_without_refill,
                                    mutant::take_offer_as_installed,
                                    mutant::truncate_what_matches,
                                    mutant::vote_twice,
                                    mutant::vote_without_refill,
                                    mutant::witness_stands};
constexpr std::array found_with_three{mutant::compare_last_index_only, mutant::forget_to_acknowledge,
                                      mutant::keep_match_of_older_term, mutant::read_by_older_round,
                                      mutant::skip_consistency_check};

std::vector<std::pair<const char*, bound>> bounds(unsigned events) {
  configuration voters;
  for (node_id id = 1; id <= node_count; ++id) voters.voters.incoming.insert(id);
  configuration with_learner = voters;
  with_learner.voters.incoming.erase(3);
  with_learner.learners.insert(3);
  configuration with_witness = voters;
  with_witness.witnesses.insert(3);
  return {{"three voters", {voters, false, events}},
          {"two voters and a learner", {with_learner, false, events}},
          {"two voters and a witness", {with_witness, false, events}},
          {"three voters, in any order", {voters, true, events - 2}}};
}

bool rules_hold(unsigned events) {
  for (const auto& [name, within] : bounds(events)) {
    const finding found = explorer(within).run();
    std::cout << name << ": " << found.states << " states with " << found.events << " events" << std::endl;
    if (found.broken.empty()) continue;
    std::cout << found.steps << "broken: " << found.broken << '\n';
    return false;
  }
  return true;
}

bool finds(mutant bug, unsigned events) {
  activate_mutant(bug);
  finding found;
  for (const auto& [name, within] : bounds(events)) {
    if (found.broken.empty()) found = explorer(within).run();
  }
  const auto* const info = std::find_if(mutants.begin(), mutants.end(), [bug](auto& each) { return each.id == bug; });
  std::cout << info->name << ": " << (found.broken.empty() ? "SURVIVED" : found.broken) << std::endl;
  return !found.broken.empty();
}

bool finds_mutants(unsigned events) {
  std::size_t survivors = 0;
  for (const mutant each : found_with_two) survivors += finds(each, 2) ? 0 : 1;
  for (const mutant each : found_with_three) survivors += events < 3 || finds(each, 3) ? 0 : 1;
  return survivors == 0;
}

}  // namespace
}  // namespace lockstep::raft::search

int main(int argc, char** argv) try {
  using namespace lockstep;
  CLI::App app("Visits every state of three Raft cores within a bound, and checks Raft's rules in each.");
  unsigned events = 2;
  bool tries_mutants = false;
  std::string bug;
  app.add_option("--events", events, "Faults, timeouts and requests in a run (2); one more takes 50 times the states")
      ->check(CLI::Range(2, 4));
  app.add_flag("--mutants", tries_mutants, "Check that the search finds the deliberate bugs within its bound");
  app.add_option("--mutant", bug, "Search with this deliberate bug, and print the steps that show it")
      ->check([](const std::string& name) { return find_mutant(name) ? "" : "no such mutant"; });
  CLI11_PARSE(app, argc, argv);
  if (!bug.empty()) activate_mutant(find_mutant(bug)->id);
  return (tries_mutants ? raft::search::finds_mutants(events) : raft::search::rules_hold(events)) ? 0 : 1;
} catch (const std::exception& error) {
  std::cerr << "raft_search: " << error.what() << '\n';
  return 70;
}
