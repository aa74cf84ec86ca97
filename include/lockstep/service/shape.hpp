// shape: describes how base/values.hpp encodes a type, so that two programs can compare their types. Pure.
// service/detail/shape_of.hpp derives a shape, and docs/formats.md has the grammar of its text:
//
//   {who:string,amounts:map<string,i64>,kind:variant<cash:{},card:{number:u64}>}
//
// A struct and a variant may *grow* at their end. Names do not reach the bytes, so a part may be renamed. But a name
// that moves to another position reveals an edit that would misread old bytes.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/replicated.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::replicated::detail {

struct shape {
  std::string name;  ///< of a field, or of the type of a request or an alternative; may be empty
  std::string kind;  ///< such as "struct", "list" or "i64"
  std::vector<shape> parts;
};

enum class with_names : bool { no, yes };

/// Leaves out the name of `of` itself.
std::string text_of(const shape& of, with_names names = with_names::yes);
/// @return nothing unless `text` is a result of text_of().
std::optional<shape> parse_shape(std::string_view text);
/// Whether they differ at most in names.
bool is_alike(const shape& one, const shape& other);

/// Describes the first difference that is neither growth nor a new name. Empty: there is none.
/// @param path  names the value in the text.
std::string conflict_between(const shape& own, const shape& other, const std::string& path);
/// Names the first field or alternative of `larger` that `smaller` lacks. Empty: there is none. @pre no conflict.
std::string first_lacking(const shape& smaller, const shape& larger, const std::string& path);
/// The parts that both have, with the names of `one`. @pre no conflict.
shape common_part(const shape& one, const shape& other);
/// The parts that either has, with the names of `one` where it has them. @pre no conflict.
shape combined(const shape& one, const shape& other);

enum class narrowed {
  unchanged,
  shortened,  ///< fields were dropped
  invalid,    ///< the bytes are no value of that shape, nor of a larger one
};

/// Appends the encoded value `from` to `to`, without the fields that `as` lacks.
narrowed narrow(bytes_view from, const shape& as, byte_buffer& to);
/// The same for one field of the struct `of`.
narrowed narrow_field(bytes_view from, const shape& of, std::size_t field, byte_buffer& to);
/// The same for one key and its value in a field that is a map.
narrowed narrow_entry(bytes_view from, const shape& of, std::size_t field, byte_buffer& to);

/// Returns the identifier that ends the last template argument in a compiler's signature of a function.
std::string last_identifier(std::string_view signature);

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/service/detail/shape_impl.hpp"
#endif
