#!/usr/bin/env bash
# Another library's type that cannot be encoded causes one compile error, wherever it stands.
#
#   refused.sh COMPILER [FLAG...]
set -euo pipefail
# shellcheck source=tests/headers/common.sh
source "$(dirname "$0")/../common.sh"

boost=$("$here/../support/boost_headers.sh")
use_compiler "$@" -std=c++20 -isystem "$boost" -w -fsyntax-only -x c++
if is_clang "$1"; then compile+=(-ferror-limit=0); fi

# A type, the name in its error, and the advice. An error appears once for each type, so no type may repeat.
cases=$(
  cat <<'END'
nlohmann::json|basic_json|a document
std::map<int, std::vector<std::optional<std::variant<int, nlohmann::ordered_json>>>>|ordered_map|a document
boost::property_tree::ptree|basic_ptree|a document
Json::Value|Json::Value|value_as
own_json|own_json|a document
YAML::Node|YAML::Node|value_as
google::protobuf::Duration|Duration|value_as
google::protobuf::RepeatedField<int>|RepeatedField|value_as
google::protobuf::RepeatedPtrField<std::string>|RepeatedPtrField|value_as
google::protobuf::Map<int, int>|Map<int|a hash table
boost::string_view|basic_string_view|a pointer or view
std::span<int>|span|a pointer or view
std::any|any|value_as
std::bitset<3>|bitset|value_as
std::queue<int>|queue|value_as
labelled<boost::container::small_vector<int, 2>>|labelled|make the container a field
unfillable|unfillable|has no insert
END
)

unit() {
  printf '#include <%s>\n' lockstep/service/detail/shape_of.hpp any bitset queue boost/container/small_vector.hpp \
    boost/property_tree/ptree.hpp boost/utility/string_view.hpp google/protobuf/{duration.pb.h,map.h} \
    jsoncpp/json/value.h nlohmann/json.hpp yaml-cpp/yaml.h
  cat <<'END'
template <class Base> class labelled : public Base { std::string label_; };
struct own_json : nlohmann::json {};
struct unfillable : std::vector<int> { void insert(); };
template <class T> struct sent { int before; T field; int after; };
template <class T> void use() {
  lockstep::read_value<T>(lockstep::value_bytes(T()).view());
  lockstep::replicated::detail::shape_of<T>();
}
END
  sed -E 's/([^|]*).*/template void use<\1>(); template void use<sent<\1>>();/' <<<"$cases"
}

errors=$(unit | errors_in_lines)
[ "$(wc -l <<<"$errors")" = "$(wc -l <<<"$cases")" ] || fail "not one error for each case: $errors"
while IFS='|' read -r type name advice; do
  grep -F "$advice" <<<"$errors" | grep "is_supported<.*$name" >/dev/null || fail "$type: no error says: $advice"
done <<<"$cases"
