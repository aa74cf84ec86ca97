#include "prkdb/core/export_format.hpp"

#include "prkdb/core/document.hpp"
#include "prkdb/core/keys.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

void require_line(bool holds, const std::string& text) {
  if (!holds) throw error(fault::invalid, text);
}

std::string string_in(const field_texts& fields, const std::string& name) {
  const auto found = fields.find(name);
  require_line(found != fields.end() && found->second.value[0] == '"', "expected the string \"" + name + "\"");
  return json::parse(found->second.value).get<std::string>();
}

write_op record_in(const field_texts& fields) {
  for (const auto& [name, each] : fields) {  // a misspelled if_version must not make a write unconditional
    const std::array known{"collection", "key", "value", "text", "if_version", "version", "token"};
    require_line(std::find(known.begin(), known.end(), name) != known.end(), "unknown field " + name.substr(0, 80));
  }
  write_op made{string_in(fields, "collection"), string_in(fields, "key")};
  check_name("collection", made.collection);
  check_key(made.key);
  require_line(fields.contains("value") != fields.contains("text"), R"(expected either "value" or "text")");
  if (fields.contains("text")) {
    made.value = string_in(fields, "text");
  } else if (fields.at("value").value != "null") {
    made.value = fields.at("value").value;
  }
  if (made.value) check_document(*made.value);
  if (const auto condition = fields.find("if_version"); condition != fields.end()) {
    const std::string_view number = condition->second.value;
    require_line(number.size() < 20 && number.find_first_not_of("0123456789") == std::string_view::npos,
                 "if_version: expected a whole number");
    made.if_version = std::stoull(std::string(number));
  }
  return made;
}

}  // namespace

std::string export_start() { return "{\"prkdb_export\":1}\n"; }
std::string export_end(std::uint64_t records) { return fmt::format("{{\"records\":{}}}\n", records); }

std::string export_line(const item& one) {
  const std::string& value = one.value;
  const bool is_one_line =
      value.starts_with('{') && value.ends_with('}') && value.find_first_of("\r\n") == std::string::npos;
  const std::string content = value.empty() ? R"("value":null)"
                              : is_one_line ? R"("value":)" + value
                                            : R"("text":)" + json(value).dump();
  return fmt::format("{{\"collection\":\"{}\",\"key\":{},{}}}\n", one.collection, json(one.key).dump(), content);
}

std::optional<write_op> export_reader::take(std::string_view line) try {
  ++line_number_;
  if (line.find_first_not_of(" \t\r") == std::string_view::npos) return std::nullopt;
  is_empty_ = false;
  return parse(line);
} catch (const error& why) {
  throw error(why.kind(), fmt::format("line {}: {}", line_number_, why.what()));
}

std::optional<write_op> export_reader::parse(std::string_view line) {
  require_line(line.find('\0') == std::string_view::npos && json::accept(line) &&
                   line[line.find_first_not_of(" \t\r\xef\xbb\xbf")] == '{',
               "it is not a JSON object, or was cut short");
  const field_texts fields = fields_of(line);
  if (const auto start = fields.find("prkdb_export"); start != fields.end()) {
    require_line(start->second.value == "1", "the export is of a later version of PrkDB");
    require_line(!std::exchange(records_, 0), "an export begins, and the one before it was cut short");
    return std::nullopt;
  }
  if (const auto end = fields.find("records"); end != fields.end()) {
    require_line(records_.has_value(), "an export ends, and its beginning is missing");
    require_line(
        end->second.value == std::to_string(*records_),
        fmt::format("the export had {} records, and {} were found", end->second.value.substr(0, 20), *records_));
    records_.reset();
    return std::nullopt;
  }
  if (records_) ++*records_;
  is_counted_ = is_counted_ && records_.has_value();
  return record_in(fields);
}

void export_reader::finish() const {
  require_line(!is_empty_, "it is empty");
  require_line(!records_, fmt::format("it was cut short after line {}", line_number_));
}

}  // namespace lockstep::prkdb
