#include "kit/json/json_input.hpp"

#include <set>
#include <stdexcept>
#include <vector>

namespace lockstep::ctl {

namespace {

using json = nlohmann::ordered_json;

/// A handler for sax_parse(). json::parse() keeps only the last value of a key, and searches all keys for each new one.
class json_builder {
 public:
  json_builder(json& whole, std::string path) : whole_(whole), path_(std::move(path)) {}

  bool null() { return add(nullptr); }
  bool boolean(bool value) { return add(value); }
  bool number_integer(std::int64_t value) { return add(value); }
  bool number_unsigned(std::uint64_t value) { return add(value); }
  bool number_float(double value, const std::string&) { return add(value); }
  bool string(std::string& value) { return add(std::move(value)); }
  bool binary(json::binary_t& value) { return add(std::move(value)); }
  bool start_object(std::size_t) { return open(json::object()); }
  bool start_array(std::size_t) { return open(json::array()); }
  bool end_object() { return close(); }
  bool end_array() { return close(); }

  bool key(std::string& name) {
    container& object = open_.back();
    object.step = "." + name;
    if (!object.keys.insert(name).second) throw std::invalid_argument(path() + " is given twice");
    object.value.get_ref<json::object_t&>().emplace_back(std::move(name), nullptr);
    return true;
  }

  bool parse_error(std::size_t, const std::string&, const json::exception& error) {
    constexpr std::size_t longest = 300;  // it quotes the last token, which may have megabytes
    const std::string why = error.what();
    throw std::invalid_argument("the value is no JSON: " + path() + ": " + why.substr(why.find("] ") + 2, longest));
  }

 private:
  struct container {
    json value;
    std::set<std::string> keys{};
    std::string step{};  // ".key", while an object waits for that key's value
  };

  bool add(json value) {
    if (open_.empty()) {
      whole_ = std::move(value);
    } else if (container& outer = open_.back(); outer.value.is_array()) {
      outer.value.push_back(std::move(value));
    } else {
      outer.value.back() = std::move(value);
      outer.step.clear();
    }
    return true;
  }

  bool open(json empty) {
    constexpr std::size_t deepest = 2000;  // copying a value recurses
    if (open_.size() == deepest) throw std::invalid_argument(path_ + " is nested too deeply");
    open_.push_back({std::move(empty)});
    return true;
  }

  bool close() {
    json complete = std::move(open_.back().value);
    open_.pop_back();
    return add(std::move(complete));
  }

  [[nodiscard]] std::string path() const {
    std::string text = path_;
    for (const container& each : open_) {
      text += each.value.is_array() ? "[" + std::to_string(each.value.size()) + "]" : each.step;
    }
    return text;
  }

  json& whole_;
  const std::string path_;
  std::vector<container> open_;
};

}  // namespace

json parse_json(std::string_view text, const std::string& path) {
  if (text.find_first_not_of(" \t\r\n") == std::string_view::npos) {
    throw std::invalid_argument("the value is no JSON: it is empty");
  }
  if (text.find('\0') != std::string_view::npos) {  // the parser would take it for the end
    throw std::invalid_argument("the value is no JSON: it has a zero byte; it must be text in UTF-8");
  }
  json whole;
  json_builder builder(whole, path);
  json::sax_parse(text, &builder);
  return whole;
}

}  // namespace lockstep::ctl
