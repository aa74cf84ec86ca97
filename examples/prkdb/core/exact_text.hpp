// Takes JSON apart and puts it together as text. A parser's tree would round large integers and long decimals.
// Every text here must be valid JSON: see check_document().
#pragma once

#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::prkdb {

struct field_text {
  std::string_view name;  ///< with its quotes and escapes
  std::string_view value;
};

/// By the decoded name.
using field_texts = std::map<std::string, field_text>;

/// An empty text has no fields. Of two fields with one name, the later one counts.
field_texts fields_of(std::string_view object);
std::string object_text(const field_texts& fields);

/// Whether both differ at most in white space, the order of fields, escapes and the notation of numbers.
bool is_same_value(std::string_view one, std::string_view other);

/// `next`, with the fields of `old` that it lacks in the objects at these JSON pointers. A number or a string keeps its
/// text in `old` if a parser reads that as the one in `next`.
std::string keep_unknown_fields(std::string_view old, std::string_view next, const std::vector<std::string>& pointers);

}  // namespace lockstep::prkdb
