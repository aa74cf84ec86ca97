// Decodes the records of a typed service, under any engine. docs/log.md has the keys.
#pragma once

#include <filesystem>
#include <map>

#include <lockstep/service/service_shape.hpp>

#include "show.hpp"

namespace lockstep::examples {

class service_records {
 public:
  /// Reads the types from the shape file, or else from the log and the snapshots beside it.
  /// @param log  see log_location::path(). @throws exit_error: there are none.
  service_records(const dump_arguments& arguments, const std::string& log);

  /// Null if it is no record of the service.
  nlohmann::ordered_json decode(const record& found);

 private:
  void read_log(const std::string& directory);
  void read_snapshot(const std::filesystem::path& file);
  void add_shape(index_t since, std::string_view text);
  /// Notes what the record tells of the log's layout and types. @return its time and request; empty if it has none.
  bytes_view open_record(const record& found);
  void add_request(index_t index, bytes_view request, nlohmann::ordered_json& to) const;
  void add_command(index_t index, bytes_view command, nlohmann::ordered_json& to) const;

  bool is_sequenced_ = false;
  bool has_given_shape_ = false;
  std::map<index_t, replicated::detail::service_shape> shapes_;  // each was in effect at that index
};

}  // namespace lockstep::examples
