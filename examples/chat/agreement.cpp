#include "chat/agreement.hpp"

#include "chat/protocol.hpp"
#include "chat/record.hpp"
#include "kit/output.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <deque>
#include <fstream>
#include <optional>
#include <system_error>
#include <utility>

namespace lockstep::chat {
namespace {

class file {
 public:
  explicit file(std::string path) : path_(std::move(path)), from_(path_) {
    if (!from_) throw std::system_error(errno, std::generic_category(), "cannot read " + path_);
  }

  /// Returns the next message if it continues the order.
  std::optional<ordered_message> next() {
    if (!trouble_.empty()) return std::nullopt;
    if (!from_.getline(buffer_.data(), static_cast<std::streamsize>(buffer_.size()))) {
      if (from_.bad()) throw std::system_error(errno, std::generic_category(), "cannot read " + path_);
      if (!from_.eof()) trouble_ = fmt::format("line {} is too long for a message", last_.index + 1);
      return std::nullopt;
    }
    if (from_.eof()) {  // a node is still writing this line
      note_ = fmt::format("the last line, {}, is incomplete", last_.index + 1);
      return std::nullopt;
    }
    const std::string_view line(buffer_.data(), static_cast<std::size_t>(from_.gcount()) - 1);
    if (line.find_first_not_of(" \t\r") == std::string::npos && from_.peek() == std::ifstream::traits_type::eof()) {
      note_ = "an empty line at the end";  // as an editor leaves it
      return std::nullopt;
    }
    const index_t expected = last_.index + 1;
    std::optional<ordered_message> found = parse_json(line);
    if (!found)
      trouble_ = fmt::format("line {} is not a message", expected);
    else if (found->at.index != expected)
      trouble_ = fmt::format("seq={} is where seq={} belongs", found->at.index, expected);
    else if (chain_of(last_, *found) != found->at.chain)
      trouble_ = fmt::format("seq={} was changed, or an earlier message was", expected);
    if (!trouble_.empty()) return std::nullopt;
    last_ = found->at;
    return found;
  }

  [[nodiscard]] const std::string& path() const noexcept { return path_; }
  [[nodiscard]] const position& last() const noexcept { return last_; }
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }
  /// Describes a harmless irregularity of the file.
  [[nodiscard]] const std::string& note() const noexcept { return note_; }

 private:
  const std::string path_;
  std::ifstream from_;
  std::string buffer_ = std::string(8 * max_text_bytes, '\0');  // JSON writes a byte as six at most
  position last_;
  std::string trouble_;
  std::string note_;
};

/// Reads the files until they differ. @return the difference, or an empty string.
std::string first_difference(std::deque<file>& files) {
  std::string difference;
  for (bool more = true; more && difference.empty();) {
    more = false;
    std::optional<ordered_message> first;
    const file* first_of = nullptr;
    for (file& each : files) {
      const std::optional<ordered_message> next = each.next();
      if (!next) continue;
      more = true;
      if (!first) {
        first = next;
        first_of = &each;
      } else if (next->at != first->at) {
        difference = fmt::format("seq={} is '{}' in {} and '{}' in {}", next->at.index, examples::escape(first->text),
                                 first_of->path(), examples::escape(next->text), each.path());
      }
    }
  }
  return difference;
}

}  // namespace

verification verify_files(const std::vector<std::string>& paths) {
  std::deque<file> files;
  for (const std::string& path : paths) files.emplace_back(path);

  const std::string difference = first_difference(files);

  verification done;
  done.agree = difference.empty();
  index_t most = 0;
  index_t least = UINT64_MAX;
  for (const file& each : files) {
    most = std::max(most, each.last().index);
    least = std::min(least, each.last().index);
    done.agree = done.agree && each.trouble().empty();
    const std::string& remark = each.trouble().empty() ? each.note() : each.trouble();
    done.text += fmt::format("{}: {} messages, chain {:016x}{}{}\n", each.path(), each.last().index, each.last().chain,
                             remark.empty() ? "" : "; ", remark);
  }
  if (!difference.empty())
    done.text += "DIFFERENT: " + difference + "\n";
  else if (!done.agree)
    done.text += "DAMAGED: see above\n";
  else if (files.size() == 1)
    done.text += fmt::format("OK: {} messages in one order\n", most);
  else if (least == most)
    done.text += fmt::format("OK: all {} have the same {} messages in the same order\n", files.size(), most);
  else
    done.text += fmt::format("OK: the same order in all {}, of which some have {} and some {} messages\n", files.size(),
                             least, most);
  return done;
}

}  // namespace lockstep::chat
