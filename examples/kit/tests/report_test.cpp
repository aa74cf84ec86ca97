#include "kit/load/report.hpp"

#include <gtest/gtest.h>

namespace lockstep::load {
namespace {

using namespace std::chrono_literals;

result ten_puts_and_three_errors() {
  result measured;
  measured.elapsed = 2s;
  for (int i = 0; i < 9; ++i) measured.puts.record(1500us);
  measured.puts.record(7ms);
  measured.errors[examples::exit_code::unreachable] = {3, "no \x1b leader"};
  return measured;
}

TEST(load_report, text_has_a_summary_a_table_and_a_histogram) {
  EXPECT_EQ(report_text("here:1", {.connections = 1, .keys = 5}, ten_puts_and_three_errors()),
            R"(Server:     here:1
Load:       16 clients on 1 connection, 50% reads
Keys:       5 under bench/, values of 100 B
Duration:   2.00s
Throughput: 5 ops/s
Errors:     3
  3 such as: no \x1b leader

         count     ops/s     mean      p50      p90      p99    p99.9      max
put         10         5   2.05ms   1.51ms   1.51ms   7.00ms   7.00ms   7.00ms

put latency
  <=   2ms          9   90.0%  ########################################
  <=   5ms          0    0.0%
  <=  10ms          1   10.0%  #####
)");
}

TEST(load_report, json_has_latencies_in_microseconds) {
  const auto out = report_json("here:1", {}, ten_puts_and_three_errors());
  EXPECT_EQ(out["ops_per_second"].dump(), "5.0");
  EXPECT_EQ(out["error_kinds"].dump(), R"([{"exit_code":3,"count":3,"first":"no \u001b leader"}])");
  EXPECT_EQ(out["put"]["latency_us"]["p99"].dump(), "7000.0");
  EXPECT_EQ(out["put"]["histogram"][2].dump(), R"({"up_to_us":10000,"count":1})");
  EXPECT_EQ(out["get"].dump(), R"({"count":0,"ops_per_second":0.0,"latency_us":null,"histogram":[]})");
}

}  // namespace
}  // namespace lockstep::load
