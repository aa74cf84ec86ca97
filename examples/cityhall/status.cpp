#include "cityhall/status.hpp"

#include "kit/logging.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/env/sleep.hpp>
#include <nlohmann/json.hpp>

#include <unistd.h>

#include <fstream>

namespace lockstep::cityhall {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE_WITH_DEFAULT(replica_note, role, id, leader, pid, running, health, last_sync_ns)

std::string describe_damage(const recovery_report& report) {
  std::string text = "corrupt from record " + std::to_string(report.first_bad);
  if (report.last_bad > report.first_bad) text += " to " + std::to_string(report.last_bad);
  if (!report.file.empty()) text += " (" + report.file + ", offset " + std::to_string(report.offset) + ")";
  return text + ": " + report.reason;
}

std::optional<replica_note> read_note(const std::string& directory) {
  std::ifstream file(directory + "/status.json");
  const auto object = nlohmann::json::parse(file, nullptr, false);
  return object.is_object() ? std::optional(object.get<replica_note>()) : std::nullopt;
}

void note_keeper::write() {
  if (!look) return;
  note_.pid = ::getpid();
  note_.running = true;
  look(note_);
  write_out();
}

void note_keeper::write_end(const first_failure& how) {
  note_.running = false;
  try {
    how.rethrow();
    note_.health = "stopped";
  } catch (const std::exception& error) {
    note_.health = std::string("failed: ") + error.what();
  }
  write_out();
}

awaitable<void> note_keeper::keep_during(awaitable<void> serving) {
  task_group keeping(env_.get_executor());
  keeping.spawn(keep());
  first_failure failure;
  co_await failure.of(std::move(serving));
  keeping.cancel();
  co_await failure.of(keeping.join());
  failure.rethrow();
}

awaitable<void> note_keeper::keep() {
  for (; note_.role == replica_role; has_changed_ = false) {
    write();
    co_await sleep_for(env_, std::chrono::milliseconds(100));
    if (!has_changed_) (void)co_await changes_.wait(env_.now() + std::chrono::milliseconds(900));
  }
}

void note_keeper::write_out() {
  const std::string path = directory_ + "/status.json", temporary = path + ".tmp";
  std::ofstream file(temporary, std::ios::trunc);
  file << nlohmann::json(note_).dump(2, ' ', false, nlohmann::json::error_handler_t::replace) << '\n';
  file.close();
  const bool has_failed = !file || std::rename(temporary.c_str(), path.c_str()) != 0;
  const std::error_code ec(errno, std::system_category());
  if (has_failed) std::remove(temporary.c_str());
  if (has_failed && !has_failed_)
    examples::component_logger(note_.role)->warn("cannot write {}/status.json: {}", directory_, ec.message());
  has_failed_ = has_failed;
}

}  // namespace lockstep::cityhall
