// member_metrics: Prometheus text, with the same names for the member of any group.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/env/vitals.hpp"

#include <string>
#include <string_view>

namespace lockstep::detail {

class member_metrics {
 public:
  member_metrics(std::string_view cluster, node_id id) : labels_("{cluster=\"") {
    for (const char each : cluster) {
      if (each == '"' || each == '\\' || each == '\n') labels_ += '\\';
      labels_ += each == '\n' ? 'n' : each;
    }
    labels_.append("\",node=\"").append(std::to_string(id)).append("\"");
  }

  void add_role(bool leads, bool has_leader, epoch_t epoch, std::string_view not_ready) {
    add("is_leader", "1 if this node leads.", leads ? 1 : 0);
    add("has_leader", "1 if this node knows a leader.", has_leader ? 1 : 0);
    add("term", "The current term.", epoch);
    add("ready", "1 if clients may use this node.", not_ready.empty() ? 1 : 0);
  }
  void add_log(index_t applied, bool has_trouble, std::uint64_t repairs) {
    add("applied_index", "The last record applied.", applied);
    add("trouble", "1 if this node cannot work, for example with a full disk.", has_trouble ? 1 : 0);
    add("repairs_total", "The repairs of this node's damaged files.", repairs);
  }
  void add_state(index_t snapshot, index_t equal_at, bool has_diverged) {
    add("snapshot_index", "The last record that the newest snapshot covers.", snapshot);
    add("equal_index", "The newest record after which all members had the same state.", equal_at);
    add("diverged", "1 if this node and another one differ.", has_diverged ? 1 : 0);
  }

  void add_sessions(std::size_t count) { add("sessions", "The open client sessions.", count); }

  void add(std::string_view name, std::string_view help, std::uint64_t value) {
    declare(name, help);
    sample(value, 0);
  }
  void declare(std::string_view name, std::string_view help) {
    name_.assign("lockstep_").append(name);
    text_.append("# HELP ").append(name_).append(" ").append(help).append("\n# TYPE ").append(name_);
    text_.append(name_.ends_with("_total") ? " counter\n" : " gauge\n");
  }
  /// Of the metric that was declared last. @param peer  0: it concerns this node.
  void sample(std::uint64_t value, node_id peer) {
    text_.append(name_).append(labels_);
    if (peer != 0) text_.append(",peer=\"").append(std::to_string(peer)).append("\"");
    text_.append("} ").append(std::to_string(value)).append("\n");
  }

  [[nodiscard]] const std::string& text() const noexcept { return text_; }
  [[nodiscard]] std::string text_with(const vitals& machine) const {
    return text_ + metrics_text(machine, labels_ + "}");
  }

 private:
  std::string labels_;
  std::string name_;
  std::string text_;
};

}  // namespace lockstep::detail
