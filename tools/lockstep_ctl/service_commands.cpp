#include "service_commands.hpp"

#include <fmt/format.h>

#include "kit/json/json_input.hpp"
#include "kit/logging.hpp"
#include "kit/value_argument.hpp"
#include "kit/watch_outage.hpp"

namespace lockstep::ctl {

using examples::escape;
using examples::exit_code;
using examples::exit_error;
using raft::detail::part_shape;
using raft::detail::service_part;
using raft::detail::service_verdict;

namespace {

replicated::client_options client_options_of(const arguments& given) {
  if (given.group) throw examples::usage_error("the groups of a host are no services: leave out --group");
  replicated::client_options options;
  options.cluster = given.cluster;
  options.members = given.endpoints;
  options.connection.connect_timeout = member_limit;
  options.watch_patience = given.timeout;
  options.on_watch_outage = examples::log_watch_outage;
  return options;
}

nlohmann::ordered_json parse_value(const arguments& given) {
  constexpr std::size_t most_bytes = std::size_t{1} << 30;  // the largest request fits, with a line for each byte
  try {
    return parse_json(given.value == "-" ? examples::read_bytes("-", most_bytes) : given.value.value_or("{}"),
                      given.request);
  } catch (const std::invalid_argument& error) {
    throw examples::usage_error(error.what());
  }
}

void log_warning(const std::string& text) { spdlog::warn("{}", escape(text)); }

const part_shape& find_request(const raft::detail::service_shape& in, service_part use, const std::string& wanted) {
  const auto label = [](const part_shape& it) {
    return it.value.name.empty() ? std::to_string(it.number) : it.value.name;
  };
  std::vector<const part_shape*> found;
  std::vector<std::string> known;
  for (const part_shape& each : in.parts) {
    if (each.is != use) continue;
    known.push_back(label(each));
    if (wanted == label(each) || wanted == std::to_string(each.number)) found.push_back(&each);
  }
  if (found.size() == 1) return *found.front();
  if (!found.empty()) throw std::invalid_argument("several requests are called '" + wanted + "': use the number");
  throw std::invalid_argument(fmt::format("the service has no request '{}' to {}; it has: {}", wanted,
                                          use == service_part::apply ? "apply" : "read",
                                          known.empty() ? "none" : fmt::to_string(fmt::join(known, ", "))));
}

bool has_verdict(const replicated::group_answer& answer, service_verdict which) {
  return answer.ok() && !answer.result.empty() && answer.result.view().front() == static_cast<std::byte>(which);
}

bool is_undecodable(const replicated::group_answer& answer) {
  return (answer.is_unsupported && !answer.outcome_unknown) || has_verdict(answer, service_verdict::unknown_request);
}

}  // namespace

service_commands::service_commands(real::env& env, const arguments& given)
    : env_(env),
      given_(given),
      client_(env, client_options_of(given)),
      deadline_(saturating_add(env.now(), given.timeout)) {}

awaitable<void> service_commands::fetch_types(std::uint32_t method) {
  if (types_.parts.empty()) {  // the client would retry a wrong name or address until its time is over
    route first_contact(env_, given_);
    (void)co_await first_contact.find_group(left());
  }
  const replicated::group_answer answer = co_await client_.ask(method, {}, left());
  if (answer.error == errc::unknown_method || (answer.ok() && answer.result.empty())) {
    throw exit_error(exit_code::negative,
                     "the members announce no types: they run no service, or lockstep 0.2 or older");
  }
  if (!answer.ok()) {
    throw exit_error(exit_code::unreachable, answer.text.empty() ? "no leader has answered" : answer.text);
  }
  std::optional<raft::detail::service_shape> parsed = raft::detail::service_shape::parse(as_text(answer.result.view()));
  if (!parsed) throw exit_error(exit_code::failure, "the group's types need a later version of this program");
  types_ = std::move(*parsed);
}

awaitable<void> service_commands::shape() {
  co_await fetch_types(raft::any_shape_method);
  const std::string text = types_.text();
  if (given_.output == examples::output_format::json) co_return print_json({{"text", text}});
  for (std::size_t at = 0; at < text.size(); at = text.find('\n', at) + 1) {
    examples::write_out(escape(text.substr(at, text.find('\n', at) - at)) + "\n");
  }
}

// --- calls

std::string service_commands::encode(service_part use, const nlohmann::ordered_json& value, element_order order,
                                     const warning_handler& warn) const {
  try {
    const part_shape& request = find_request(types_, use, given_.request);
    const std::string bytes = bytes_of(value, request.value, given_.request, order, warn);
    if (warn && !given_.value && !request.value.parts.empty()) {
      warn(given_.request +
           " has no JSON, so all its fields have their defaults: give the JSON, - to read it from standard input, or "
           "{} for the defaults");
    }
    return static_cast<char>(request.number) + bytes;
  } catch (const std::invalid_argument& error) {
    throw examples::usage_error(error.what());
  }
}

awaitable<replicated::group_answer> service_commands::send(service_part use, std::string request) {
  awaitable<replicated::group_answer> sent = use == service_part::apply ? client_.apply(as_bytes(request), left())
                                             : given_.is_stale          ? client_.read_stale(as_bytes(request), left())
                                                                        : client_.read(as_bytes(request), left());
  co_return co_await std::move(sent);
}

awaitable<void> service_commands::call(service_part use) {
  const nlohmann::ordered_json value = parse_value(given_);
  deadline_ = saturating_add(env_.now(), given_.timeout);  // the input may have been slow
  co_await fetch_types(given_.is_stale ? raft::any_shape_method : raft::shape_method);
  const std::string sorted = encode(use, value, element_order::sorted, log_warning);
  const auto number = static_cast<std::uint8_t>(sorted.front());
  replicated::group_answer answer = co_await send(use, sorted);
  if (is_undecodable(answer)) {  // a set or map may have an order of its own
    const std::string as_given = encode(use, value, element_order::as_given);
    if (as_given != sorted) answer = co_await send(use, as_given);
  }
  if (is_undecodable(answer)) refuse(answer.ok() ? "a member cannot decode the request" : answer.text);
  require_ok(answer);
  const std::optional<raft::detail::rejection_view> rejection = raft::detail::read_rejection(answer.result.view());
  if (rejection) co_await report_rejection(*rejection);
  if (!has_verdict(answer, service_verdict::answered)) throw exit_error(exit_code::failure, "the answer is malformed");

  const part_finder type = [&]() -> const raft::detail::shape* {
    const part_shape* const request = types_.find(use, number);
    return request ? &request->answer : nullptr;
  };
  const nlohmann::ordered_json found = co_await decode(answer.result.view().subspan(1), type);
  print_json(found);
}

// The service may have grown since its types were fetched.
awaitable<nlohmann::ordered_json> service_commands::decode(bytes_view bytes, const part_finder& type) {
  for (bool is_fresh = false;; is_fresh = true) {
    try {
      if (!type()) throw std::invalid_argument("the service announces no type for it");
      decoded_json found = json_of(bytes, *type(), given_.shows_units ? time_style::with_units : time_style::counts);
      if (is_fresh || !found.has_unknown_fields) co_return std::move(found.value);
    } catch (const std::invalid_argument& error) {
      if (is_fresh)
        throw exit_error(exit_code::failure, std::string("cannot decode what the service sent: ") + error.what());
    }
    deadline_ = saturating_add(env_.now(), given_.timeout);
    try {
      co_await fetch_types(raft::any_shape_method);
    } catch (const exit_error&) {  // its code would say that nothing was changed
    }
  }
}

awaitable<void> service_commands::report_rejection(const raft::detail::rejection_view& it) {
  if (it.has_reason) {
    const part_finder type = [this] { return type_of(service_part::rejection); };
    const nlohmann::ordered_json found = co_await decode(it.reason, type);
    print_json(found);
  }
  throw exit_error(exit_code::negative, "rejected: " + std::string(it.text));
}

// --- watches

const raft::detail::shape* service_commands::type_of(service_part is) const {
  const part_shape* const found = types_.find(is);
  return found ? &found->value : nullptr;
}

awaitable<void> service_commands::watch() {
  co_await fetch_types(raft::any_shape_method);
  const part_finder type = [this] { return type_of(service_part::change); };
  if (!type()) throw exit_error(exit_code::negative, "the service publishes no changes");
  replicated::watch changes = client_.watch(given_.topic, given_.after);
  for (;;) {
    const auto next = co_await changes.next();
    nlohmann::ordered_json line;
    line["index"] = next.index;
    if (next.change) {
      nlohmann::ordered_json value = co_await decode(as_bytes(next.change->body), type);
      line["topic"] = examples::json_bytes(next.change->topic);
      line["change"] = std::move(value);
    } else {
      line["gap"] = true;
    }
    line["resume_after"] = next.resume_after;
    examples::write_out(examples::json_text(line) + "\n");
    examples::flush_out();
  }
}

}  // namespace lockstep::ctl
