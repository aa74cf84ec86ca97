// Writes log directories with the library, damages them, and runs lockstep-log on them.
#pragma once

#include "lockstep/log/verify.hpp"

#include "lockstep/log.hpp"
#include "paths.hpp"
#include "run.hpp"
#include "support/process.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <nlohmann/json.hpp>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <future>
#include <iterator>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace lockstep::e2e::log_tool {

using nlohmann::json;
using testing::HasSubstr;
using testing::Not;
using testing::StartsWith;

// Ten records of 104 bytes each fill a segment.
inline constexpr std::size_t payload_size = 104 - log_format::record_header_bytes;
inline constexpr std::size_t per_segment = 10;

inline log_options small_segments() {
  log_options options;
  options.segment_bytes = log_format::segment_header_bytes + per_segment * 104;
  options.sync_where = sync_on::caller;
  options.reserve_bytes = 0;
  options.prewrite_bytes = 0;
  return options;
}

inline std::string payload(index_t index) {
  std::string text = "payload " + std::to_string(index) + " ";
  text.resize(payload_size, '.');
  return text;
}

/// A log that a test writes step by step.
class writer {
 public:
  explicit writer(const std::string& directory, const log_options& options = small_segments()) {
    auto opened = test::run(io_, append_log::open(env_, directory, options));
    report = opened.report;
    log_ = std::move(opened.log);
  }
  writer(const writer&) = delete;
  ~writer() { close(); }

  writer& append(std::size_t count, epoch_t epoch = 1) {
    for (std::size_t i = 0; i < count; ++i) log_->append(epoch, as_bytes(payload(log_->last().index + 1)));
    return *this;
  }
  writer& append(std::string_view bytes, record_kind kind = data_record, epoch_t epoch = 1) {
    log_->append(epoch, as_bytes(bytes), kind);
    return *this;
  }
  writer& durable() {
    test::run(io_, log_->durable(log_->last().index));
    return *this;
  }
  writer& sync() {
    test::run(io_, log_->sync());
    return *this;
  }
  writer& compact(index_t first_kept) {
    (void)test::run(io_, log_->compact_prefix(first_kept));
    return *this;
  }
  writer& truncate(index_t keep) {
    test::run(io_, log_->truncate_suffix(keep));
    return *this;
  }
  position close() {
    if (!log_) return {};
    test::run(io_, log_->close());
    const position last = log_->last();
    log_.reset();
    return last;
  }

  [[nodiscard]] append_log& log() { return *log_; }

  recovery_report report;

 private:
  asio::io_context io_;
  real::env env_{io_.get_executor()};
  std::unique_ptr<append_log> log_;
};

inline position make_log(const std::string& directory, std::size_t records) {
  return writer(directory).append(records).close();
}

inline run_result lockstep_log(std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), test::bin_directory() + "/lockstep-log");
  return run(std::move(arguments));
}

inline std::string text_of(const position& at) {
  std::array<char, 80> text;
  std::snprintf(text.data(), text.size(), "epoch %llu, index %llu, chain %016llx",
                static_cast<unsigned long long>(at.epoch), static_cast<unsigned long long>(at.index),
                static_cast<unsigned long long>(at.chain));
  return text.data();
}

inline std::string hex_chain(const position& at) { return text_of(at).substr(text_of(at).size() - 16); }

inline std::vector<std::string> lines_of(const std::string& text) {
  std::istringstream stream(text);
  std::vector<std::string> lines;
  for (std::string line; std::getline(stream, line);) lines.push_back(line);
  return lines;
}

// --- files

inline std::string segment(const std::string& directory, index_t first) {
  return log_files::join(directory, log_files::segment_name(first));
}

inline std::string read_file(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

inline void write_file(const std::string& path, const std::string& bytes) {
  std::ofstream(path, std::ios::binary | std::ios::trunc) << bytes;
}

inline void flip_byte(const std::string& path, std::size_t offset) {
  std::string bytes = read_file(path);
  bytes.at(offset) = static_cast<char>(bytes.at(offset) ^ 1);
  write_file(path, bytes);
}

/// The offset of record `index` of make_log() in its segment.
inline std::size_t offset_of(index_t index) {
  return log_format::segment_header_bytes + (index - 1) % per_segment * 104;
}

inline void flip_payload_byte(const std::string& directory, index_t index) {
  flip_byte(segment(directory, (index - 1) / per_segment * per_segment + 1), offset_of(index) + 40);
}

/// The first bytes of the record that would follow `last`.
inline std::string half_a_record(const position& last, std::size_t bytes = 50) {
  const std::string text = payload(last.index + 1);
  const bytes_view view = as_bytes(text);
  std::string encoded(log_format::record_bytes(text.size()), '\0');
  log_codec::encode_record(reinterpret_cast<std::byte*>(encoded.data()), last, last.epoch, data_record, {&view, 1});
  return encoded.substr(0, bytes);
}

inline void append_to_file(const std::string& path, const std::string& bytes) {
  std::ofstream(path, std::ios::binary | std::ios::app) << bytes;
}

inline std::string watermark_bytes(const position& at) {
  std::string bytes(log_format::watermark_bytes, '\0');
  log_codec::encode_watermark(reinterpret_cast<std::byte*>(bytes.data()), at);
  return bytes;
}

/// Every file with its content.
inline std::map<std::string, std::string> contents(const std::string& directory) {
  std::map<std::string, std::string> files;
  for (const auto& each : std::filesystem::directory_iterator(directory)) {
    files[each.path().filename().string()] = read_file(each.path().string());
  }
  return files;
}

}  // namespace lockstep::e2e::log_tool
