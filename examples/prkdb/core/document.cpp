#include "prkdb/core/document.hpp"

#include "prkdb/core/error.hpp"

namespace lockstep::prkdb {
namespace {

// Builds no tree. Copying and printing a tree are recursive, hence the limit.
struct document_check : nlohmann::detail::json_sax_acceptor<json> {
  int depth = 0;

  bool start_object(std::size_t /*size*/) {
    if (++depth > 64) throw error(fault::invalid, "the value is nested deeper than 64 levels");
    return true;
  }
  bool end_object() { return --depth >= 0; }
  bool start_array(std::size_t size) { return start_object(size); }
  bool end_array() { return end_object(); }
  static bool parse_error(std::size_t /*at*/, const std::string& /*token*/, const json::exception& why) {
    const std::string text = why.what();
    if (why.id == 406) throw error(fault::invalid, "the value has a number beyond 1.8e308; store it as a string");
    if (text.find("invalid string: surrogate") != std::string::npos)
      throw error(fault::invalid,
                  "the value has half of a surrogate pair, as from a cut emoji; UTF-8 cannot hold that");
    throw error(fault::invalid, "the value is not JSON:" + text.substr(text.find(']') + 1, 200));
  }
};

}  // namespace

void check_document(std::string_view text) {
  if (text.size() > max_value_bytes) throw error(fault::too_large, "the value is longer than 4 MiB");
  // The parser takes a 0 for the end.
  if (text.find('\0') != std::string_view::npos)
    throw error(fault::invalid, "the value has a zero byte; save it as UTF-8");
  document_check check;
  json::sax_parse(text, &check);
  if (text[text.find_first_not_of(" \t\r\n\xef\xbb\xbf")] != '{') {
    throw error(fault::invalid, R"(the value is not a JSON object, such as {"cents": 100})");
  }
}

std::string document_text(const json& value) try { return value.dump(); } catch (const json::type_error&) {
  throw error(fault::invalid, "the value has text that is not UTF-8");
}

std::string one_line(std::string_view document) {
  std::string line(document.substr(document.find('{')));
  std::erase_if(line, [](char c) { return c == '\n' || c == '\r' || c == '\t'; });  // escaped in strings
  return line;
}

}  // namespace lockstep::prkdb
