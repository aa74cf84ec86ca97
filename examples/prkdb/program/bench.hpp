// prkdb bench: the requests that the load generator sends.
#pragma once

#include "kit/load/connection.hpp"
#include "prkdb/core/endpoint.hpp"

#include <memory>
#include <string>
#include <string_view>

namespace lockstep::prkdb {

/// The shortest record of a benchmark. Letters in its text bring it to the size of the value.
inline constexpr std::string_view empty_bench_record = R"({"v":""})";

struct bench_target {
  std::string name;  ///< for the report
  std::string collection;
  freshness fresh;  ///< of the gets
};

/// `target` must outlive the connection.
std::unique_ptr<load::connection> bench_connection_to(std::shared_ptr<endpoint> database, const bench_target& target);

}  // namespace lockstep::prkdb
