// store: CityHall's state as lockstep/shipping/node.hpp needs it. Besides that block's files, a data directory has:
//
//   D/history      the name of the history, see announcement.hpp, for when its first record is gone
//   D/epochs       the first record of each epoch, likewise
//   D/status.json  see status.hpp
#pragma once

#include "cityhall/announcement.hpp"
#include "cityhall/idle_watches.hpp"
#include "cityhall/snapshot.hpp"
#include "kit/environment.hpp"

#include <lockstep/base/map_view.hpp>
#include <lockstep/shipping/node.hpp>
#include <lockstep/storage/detail/directory_parts.hpp>

#include <charconv>

namespace lockstep::cityhall {

using examples::env;

/// A leader's restart raises its epoch by one, and a promotion to the next multiple of this.
inline constexpr epoch_t promotion_step = 1000;

using shipping_node = shipping::basic_node<env>;

class store final : public shipping::state {
 public:
  store(env& on, const std::string& directory)
      : env_(on),
        directory_(directory),
        history_path_(directory + "/history"),
        epochs_path_(directory + "/epochs"),
        storing_(on.get_executor()) {
    if (const auto file = map_file(on, history_path_)) {
      const std::string_view digits = as_text(file->bytes());
      if (digits.size() >= 16) std::from_chars(digits.data(), digits.data() + 16, stored_history_, 16);
    }
    history_ = stored_history_;
    const auto epochs = lockstep::detail::read_checked(on, epochs_path_, lockstep::detail::checksum_in_front);
    stored_epochs_ = read_value<std::vector<position>>(epochs.bytes()).value_or(std::vector<position>());
  }

  [[nodiscard]] const kv_state& data() const noexcept { return data_; }
  [[nodiscard]] position at() const override { return data_.at(); }
  [[nodiscard]] const shipping::lineage& leaders() const override { return leaders_; }
  /// A watch is woken before a change of its keys is applied, and when the state is replaced.
  [[nodiscard]] idle_watches& watches() noexcept { return watches_; }
  /// Called after each record.
  std::function<void(const record&)> on_applied;

  [[nodiscard]] history_id history() const noexcept { return history_; }
  /// The next snapshot stores the name.
  void name_history(history_id as) {
    history_ = as;
    leaders_.latest = {at().index == 0 ? 0 : std::max<history_id>(history_, 1), at().epoch, data_.leader_clients(), {}};
  }
  awaitable<void> store_history(history_id as) {
    name_history(as);
    if (as == stored_history_) co_return;
    if (as == 0) {  // a name that is given up is not lost
      lockstep::detail::directory_parts<env> parts(env_, directory_);
      co_await parts.forget("history");
    }
    std::array<char, 18> line{};
    std::snprintf(line.data(), line.size(), "%016llx\n", static_cast<unsigned long long>(as));
    const error_code ec = co_await replace_file(env_, history_path_, as_bytes(std::string_view(line.data())));
    if (ec) throw system_error(ec, "cannot write " + history_path_);
    stored_history_ = as;
    co_await list_history();
  }
  /// Call it when the log is open. Notes that the directory has the file `history`, if it does.
  /// @throws system_error: corrupt, if that file is lost, and the log no longer has the record that names the history.
  awaitable<void> list_history() {
    lockstep::detail::directory_parts<env> parts(env_, directory_);
    if (stored_history_ != 0) co_await parts.add("history");
    if (history_ == 0 && at().index != 0 && parts.lists("history")) {
      throw parts.loss_of("history", "Copy it from another node");
    }
  }

  /// Call it before a snapshot with these epochs becomes durable.
  awaitable<void> store_epochs(std::vector<position> all) {
    while (!storing_.empty()) co_await storing_.join();
    const gate::holder alone(storing_);
    if (std::mismatch(all.begin(), all.end(), stored_epochs_.begin(), stored_epochs_.end()).first == all.end())
      co_return;
    const byte_buffer bytes = value_bytes(all);
    const error_code ec =
        co_await lockstep::detail::write_checked(env_, epochs_path_, bytes.view(), lockstep::detail::checksum_in_front);
    if (ec) throw system_error(ec, "cannot write " + epochs_path_);
    stored_epochs_ = std::move(all);
  }

 private:
  void apply(const record& next) override {
    const apply_verdict verdict = data_.apply(next, [this](std::string_view key, const std::string* value) {
      if (unwritten_) unwritten_->before_change(key, value);
      watches_.wake(key);
    });
    if (verdict != apply_verdict::ok) {
      throw system_error(errc::corrupt, "record " + std::to_string(next.index) + ": " + explain(verdict));
    }
    if (next.kind == epoch_record) name_history(next.index == 1 ? history_of(next.position()) : history_);
    if (next.kind == epoch_record) leaders_.epochs.push_back(next.position());
    if (on_applied) on_applied(next);
  }

  record_kind write_claim(const shipping::claim& own, byte_buffer& to) override {
    write_flat(to, epoch_start{env_.random(), own.leader});
    return epoch_record;
  }

  awaitable<void> snapshot(snapshot_writer& to) override {
    write_flat(to.pending(), snapshot_head{data_.counts(), data_.leader_clients(), data_.pairs().size()});
    to.reserve(to.pending().size() + data_.bytes() + sizeof(std::uint64_t));
    const auto write_pair = [&to](const std::string& key, const std::string& value) {
      field_writer(to.pending()).text(key).text(value);
      return !to.is_full();
    };
    unwritten_.emplace(data_.pairs());
    try {
      while (unwritten_->read(write_pair)) co_await to.flush();
    } catch (...) {
      unwritten_.reset();
      throw;
    }
    unwritten_.reset();
    co_await store_history(history_);  // the compaction may drop the first record
    co_await store_epochs(leaders_.epochs);
  }

  awaitable<void> restore(snapshot_reader& file, position upto) override {
    field_reader from(file.rest());
    snapshot_head head;
    read_flat(from, head);
    kv_state::pair_map pairs;
    for (time_slice<env> slice(env_); from.good() && from.left() != 0;) {
      const std::string_view key = from.text();
      pairs.emplace_hint(pairs.end(), key, from.text());
      if (slice.is_over()) co_await slice.yield();
    }
    if (!from.good() || pairs.size() != head.keys) throw system_error(errc::corrupt);
    replace(kv_state(upto, head.counts, std::move(head.leader_clients), std::move(pairs)));
  }

  awaitable<void> clear() override {
    replace(kv_state());
    co_return;
  }

  void replace(kv_state by) {
    watches_.wake_all();
    data_ = std::move(by);
    name_history(history_);
    std::vector<position>& epochs = leaders_.epochs = stored_epochs_;
    std::erase_if(epochs, [this](const position& each) { return each.index > at().index; });
    if (!epochs.empty() && epochs.back().epoch != at().epoch) epochs.clear();  // an earlier version made the snapshot
  }

  env& env_;
  const std::string directory_;
  const std::string history_path_;
  const std::string epochs_path_;
  gate storing_;
  std::vector<position> stored_epochs_;
  history_id stored_history_ = 0;
  history_id history_ = 0;
  kv_state data_;
  shipping::lineage leaders_;
  std::optional<map_view<kv_state::pair_map>> unwritten_;  // while a snapshot is written
  idle_watches watches_;
};

}  // namespace lockstep::cityhall
