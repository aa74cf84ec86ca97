// A state machine and a replica for the tests of sessions.
#pragma once

#include "lockstep/service/sessions.hpp"

#include "session_traffic.hpp"
#include "support/snapshot_streams.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <random>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::raft::sessions_test {

using namespace lockstep::test;
using namespace raft::test;

/// Records each applied command, and answers with their count.
class journal {
 public:
  void apply(const entry& next, byte_buffer& result) {
    lines_.emplace_back(as_text(next.payload));
    times_.push_back(next.time_ns);
    result.append(as_bytes(std::to_string(lines_.size()) + ":" + lines_.back()));
  }
  awaitable<void> snapshot(snapshot_sink& to) {
    byte_buffer bytes;
    field_writer fields(bytes);
    for (const std::string& line : lines_) fields.text(line);
    for (std::size_t at = 0; at < bytes.size(); at += 16) {
      co_await to.write(bytes.view().subspan(at, std::min<std::size_t>(16, bytes.size() - at)));
    }
  }
  awaitable<void> restore(snapshot_source& from) {
    byte_buffer bytes;
    for (std::size_t count = 1; count != 0;) {
      const mutable_bytes room(bytes.extend(64), 64);
      count = co_await from.read(room);
      bytes.resize(bytes.size() - 64 + count);
    }
    lines_.clear();
    for (field_reader fields(bytes.view()); fields.left() != 0;) {
      lines_.emplace_back(fields.text());
      if (!fields.good()) throw system_error(errc::malformed);
    }
  }

  [[nodiscard]] const std::vector<std::string>& lines() const { return lines_; }
  [[nodiscard]] const std::vector<std::uint64_t>& times() const { return times_; }

 private:
  std::vector<std::string> lines_;
  std::vector<std::uint64_t> times_;
};

/// A replica, and a log that ends at `index`.
struct replica {
  journal machine;
  raft::sessions<journal> sessions{machine};
  index_t index = 0;
  std::uint64_t time_ns = 1000;

  answer apply(bytes_view payload) {
    byte_buffer result;
    sessions.apply(entry{{1, ++index, 0}, time_ns, payload}, result);
    return answer::decoded(result.view());
  }
  answer apply(const session_request& request) { return apply(encoded(request).view()); }

  session_id open(const session_limits& limits = small) {
    byte_buffer result;
    sessions.apply(entry{{1, ++index, 0}, time_ns, encoded(open_session{limits}).view()}, result);
    const auto response = decode_session_response(result.view());
    const auto opened = response ? decode_opened_session(*response) : std::nullopt;
    EXPECT_TRUE(opened);
    return opened.value_or(0);
  }
  answer command(session_id session, std::uint64_t sequence, std::uint64_t acknowledged, std::string_view what) {
    return apply(session_command{session, sequence, acknowledged, as_bytes(what)});
  }
  [[nodiscard]] const std::vector<std::string>& lines() const { return machine.lines(); }
};
using lines = std::vector<std::string>;

}  // namespace lockstep::raft::sessions_test
