// transfers: moves contents between nodes, outside the log. Receivers pull them. The author of a large file asks the
// other nodes to pull it, and proposes its edit only when a majority holds the content.
#pragma once

#include "live_files/download.hpp"
#include "live_files/work_queue.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class transfers {
 public:
  /// @param of  outlives it.
  explicit transfers(workspace& of) : of_(of), ended_(of.on), queue_(of.tasks) {}

  /// Starts to bring a content into the store, unless that is under way.
  void start(const wanted_content& wanted) { (void)job_for(wanted); }
  /// Called when a transfer has ended. @param trouble  empty if it succeeded.
  std::function<void(const content_hash& hash, const std::string& trouble)> on_end;
  /// Makes sure that this node has the content, and keeps it until it is committed.
  awaitable<hold_answer> hold(wanted_content wanted, time_point deadline);
  /// Copies the content of `file` to a majority of the voters. @param sums  the file's block sums; may be empty.
  /// @return the reason for a failure, or an empty string.
  awaitable<std::string> spread(wanted_content wanted, file_ptr file, block_sums sums);

  /// Serve content_method and sums_method. @throws system_error if this node does not have the content.
  void read_block(const content_request& asked, byte_buffer& into) const;
  awaitable<block_sums> read_sums(content_request asked);
  [[nodiscard]] file_ptr open(const content_hash& hash) const;
  /// Files that should have the content, or begin with it, the most reliable first.
  [[nodiscard]] std::vector<file_ptr> local_sources(const content_hash& hash) const;

  /// Protects a content from store::trim() until unpin(), or for an hour.
  void pin(const content_hash& hash);
  void unpin(const content_hash& hash) { pins_.erase(hash); }
  [[nodiscard]] bool is_pinned(const content_hash& hash) const;

  /// Marks a content that is between the store and the user's folder. hold() waits for it instead of fetching it again.
  void begin_placing(const content_hash& hash) { being_placed_.insert(hash); }
  void end_placing();

  /// The running downloads of large files. Valid until the caller suspends.
  [[nodiscard]] std::vector<const download*> running() const;
  [[nodiscard]] const transfer_counters& counters() const noexcept { return counters_; }

 private:
  struct job {
    download work;
    std::optional<std::string> trouble;  // set at its end
  };
  struct offer {
    file_ptr file;
    block_sums sums;
  };
  struct poll {
    method what;
    std::set<node_id> open;  // the nodes that have not answered yet
    std::set<node_id> holders;
    std::string troubles;
  };

  std::shared_ptr<job> job_for(const wanted_content& wanted);
  awaitable<void> run(std::shared_ptr<job> one);
  std::shared_ptr<poll> ask_all(method what, const wanted_content& wanted, const std::shared_ptr<offer>& offered);
  awaitable<std::string> wait_for_majority(const poll& asked);
  awaitable<void> ask_to_hold(node_id peer, wanted_content wanted, std::shared_ptr<offer> kept,
                              std::shared_ptr<poll> into);
  [[nodiscard]] std::size_t voters_among(const std::set<node_id>& nodes) const;
  [[nodiscard]] std::shared_ptr<offer> offer_of(const content_hash& hash) const;

  workspace& of_;
  bell ended_;
  work_queue queue_;
  std::map<content_hash, std::shared_ptr<job>> jobs_;
  std::map<content_hash, std::weak_ptr<offer>> offers_;  // users' files that the tree does not have yet
  std::map<content_hash, time_point> pins_;
  std::set<content_hash> being_placed_;
  transfer_counters counters_;
};

}  // namespace lockstep::live_files
