#include "kit/cli.hpp"

#include <algorithm>
#include <exception>
#include <map>
#include <memory>
#include <system_error>

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>
#include <lockstep/cli/help.hpp>
#include <lockstep/env/descriptors.hpp>
#include <lockstep/env/detail/listen_error.hpp>
#include <lockstep/version.hpp>

#include "kit/arguments.hpp"
#include "kit/logging.hpp"
#include "kit/signals.hpp"
#include "kit/terminal.hpp"

namespace lockstep::examples {
namespace {

std::string_view base_name(std::string_view path) {
  const std::size_t slash = path.rfind('/');
  return slash == std::string_view::npos ? path : path.substr(slash + 1);
}

/// A new file gets the lowest free descriptor, so output to a closed standard stream would go into a data file. This
/// occupies the closed descriptors. Reading and writing them still fails.
void occupy_standard_descriptors() {
  for (const int number : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::fcntl(number, F_GETFD) >= 0) continue;
    const int opened = ::open("/dev/null", number == STDIN_FILENO ? O_WRONLY : O_RDONLY);
    if (opened >= 0 && opened != number) ::close(opened);
  }
}

void print_error(std::string_view program_name, std::string_view what) {
  status_line::standard_error().write_lines(fmt::format("{}: error: {}\n", program_name, what));
}

exit_code run_and_explain(std::string_view program_name, const std::function<exit_code()>& body) {
  try {
    return body();
  } catch (const exit_error& error) {
    if (*error.what() != '\0') print_error(program_name, error.what());
    return error.code();
  } catch (const CLI::Error& error) {
    print_error(program_name, error.what());
    return from_cli11(error.get_exit_code());
  } catch (const lockstep::detail::listen_error& error) {
    print_error(program_name, describe(error));
    return from_listen_error(error.code());
  } catch (const std::system_error& error) {
    print_error(program_name, describe(error));
    return from_error(error.code());
  } catch (const std::exception& error) {
    print_error(program_name, error.what());
    return exit_code::failure;
  }
}

/// The command that the arguments name, and how they name it ("cityhall client put").
std::pair<CLI::App*, std::string> chosen_command(CLI::App& root) {
  CLI::App* chosen = &root;
  std::string path = root.get_name();
  while (!chosen->get_subcommands().empty()) {
    chosen = chosen->get_subcommands().front();
    path += " " + chosen->get_name();
  }
  return {chosen, path};
}

std::string names_of_commands(const CLI::App& app) {
  std::string names;
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    names += (names.empty() ? "" : ", ") + command->get_name();
  }
  return names;
}

/// Suggests a command, also for the names that other databases use.
std::string suggested_command(const CLI::App& app, const std::string& typed) {
  const std::map<std::string, std::string> synonyms{{"set", "put"},    {"delete", "del"}, {"rm", "del"},
                                                    {"remove", "del"}, {"read", "get"},   {"list", "scan"},
                                                    {"ls", "scan"},    {"keys", "scan"},  {"status", "health"}};
  const std::string lower = CLI::detail::to_lower(typed);
  const auto synonym = synonyms.find(lower);
  for (const CLI::App* command : app.get_subcommands([](const CLI::App*) { return true; })) {
    const bool is_meant =
        command->check_name(lower) || (synonym != synonyms.end() && command->check_name(synonym->second));
    if (is_meant) return fmt::format("; did you mean {}?", command->get_name());
  }
  return "";
}

/// Suggests the option that `typed` abbreviates.
std::string suggested_option(const CLI::App& app, const std::string& typed) {
  const std::string name = typed.substr(0, typed.find('='));
  if (name.size() < 4 || !name.starts_with("--")) return "";
  for (const CLI::App* above = &app; above != nullptr; above = above->get_parent()) {
    for (const CLI::Option* option : above->get_options()) {
      for (const std::string& known : option->get_lnames()) {
        if (known.starts_with(name.substr(2))) return fmt::format("; did you mean --{}?", known);
      }
    }
  }
  return "";
}

/// The last argument that asks for help or the version, where CLI11 looks for options.
std::string help_flag(const std::vector<std::string>& arguments) {
  for (std::size_t i = 0; i != arguments.size(); ++i) {
    const std::string& each = arguments[i];
    const bool asks = each == "-h" || each == "--help" || each == "--version";
    if (asks && std::find(arguments.begin() + static_cast<std::ptrdiff_t>(i), arguments.end(), "--") == arguments.end())
      return each;
  }
  return "";
}

constexpr std::string_view dash_hint = "write -- before arguments that begin with a dash";

/// `arguments` are in reverse order.
bool has_dash(const std::vector<std::string>& arguments) {
  const auto is_mark = [](const std::string& each) { return each == "--"; };
  return std::ranges::none_of(arguments, is_mark) &&
         std::ranges::any_of(arguments, [](const std::string& each) { return each.size() > 1 && each[0] == '-'; });
}

}  // namespace

int run_main(int argc, const char* const* argv, const std::function<exit_code()>& body) {
  occupy_standard_descriptors();
  real::raise_descriptor_limit();
  ignore_broken_pipes();
  const std::string_view program_name = argc > 0 ? base_name(argv[0]) : "program";
  const exit_code code = run_and_explain(program_name, body);
  const exit_code flushed = run_and_explain(program_name, [] {
    flush_out();
    return exit_code::ok;
  });
  return static_cast<int>(code == exit_code::ok ? flushed : code);
}

program::program(std::string name, std::string description, const std::vector<example>& examples, action run)
    : app_(std::move(description), std::move(name)) {
  app_.footer(exit_code_help());
  app_.set_version_flag("--version", fmt::format("{0} {1} (lockstep {1})", app_.get_name(), LOCKSTEP_VERSION_STRING),
                        "Print the version and exit");
  add_parsed(app_, "--log-level", log_level_, parse_log_level, fmt::format("{{{}}}", log_level_names),
             "How much to log on standard error")
      ->default_str("info");
  set_up(app_, examples, std::move(run));
}

program::~program() = default;

CLI::App& program::add_command(CLI::App& parent, std::string name, std::string description,
                               const std::vector<example>& examples, action run) {
  // At most one command per level: CLI11 would take a key or a value that is spelt like a command for one.
  parent.require_subcommand(actions_.contains(&parent) ? 0 : 1, 1);
  CLI::App& app = *parent.add_subcommand(std::move(name), std::move(description));
  app.fallthrough();
  set_up(app, examples, std::move(run));
  return app;
}

void program::set_up(CLI::App& app, const std::vector<example>& examples, action run) {
  std::string preface = "Examples:\n";
  for (const auto& [purpose, command] : examples) preface += fmt::format("  # {}\n  {}\n", purpose, command);
  app.formatter(std::make_shared<lockstep::detail::cli::help_formatter>(preface + "\n"));
  app.set_help_flag("-h,--help", "Print this help and exit");
  if (run) actions_.emplace(&app, std::move(run));
}

void program::prepare(const CLI::App& app, std::function<void()> what) { preparations_.emplace(&app, std::move(what)); }

void program::take_standard_input(const std::string& argument) {
  if (!standard_input_taken_by_.empty()) {
    throw usage_error(
        fmt::format("{} cannot read standard input: {} does already", argument, standard_input_taken_by_));
  }
  standard_input_taken_by_ = argument;
}

/// The first argument of `of` that is neither given nor replaced, if another one is given.
const CLI::Option* program::missing_argument(const CLI::App& of) const {
  const CLI::Option* missing = nullptr;
  bool has_one = false;
  for (const CLI::Option* const each : lockstep::detail::cli::own_options(of)) {
    if (!each->get_positional()) continue;
    const auto by = substitutes_.find(each);
    const bool is_there = each->count() != 0 || (by != substitutes_.end() && by->second->count() != 0);
    has_one = has_one || is_there;
    if (!is_there && missing == nullptr) missing = each;
  }
  return has_one ? missing : nullptr;
}

// Rejects `put key -h`: a script would take the exit code 0 of the help as a stored value.
void program::refuse_help_as_value(const std::vector<std::string>& arguments) {
  const auto [chosen, path] = chosen_command(app_);
  const CLI::Option* const missing = missing_argument(*chosen);
  if (missing == nullptr) return;
  throw usage_error(fmt::format("'{}' in place of {}: {}\nRun '{} --help' for examples.", help_flag(arguments),
                                missing->get_name(), dash_hint, path));
}

std::string program::explain(const CLI::ParseError& error, const std::vector<std::string>& arguments) {
  const auto [chosen, path] = chosen_command(app_);
  std::string what = error.what();
  const bool extra = dynamic_cast<const CLI::ExtrasError*>(&error) != nullptr;
  const bool missing = dynamic_cast<const CLI::RequiredError*>(&error) != nullptr;
  const bool command_missing = missing && chosen->get_require_subcommand_min() > 0;
  // CLI11 complains about the missing command first, and about the misspelt one not at all.
  const auto unknown = app_.remaining(true);
  if (command_missing) {
    what = unknown.empty() ? "a command is missing" : fmt::format("unknown command '{}'", as_typed(unknown.front()));
    what += fmt::format(", expected one of {}", names_of_commands(*chosen));
    if (!unknown.empty()) what += suggested_command(*chosen, unknown.front());
  } else if (!unknown.empty() && (missing || extra)) {
    what =
        fmt::format("unexpected argument '{}'", as_typed(unknown.front())) + suggested_option(*chosen, unknown.front());
  }
  const bool lacks_argument = missing || missing_argument(*chosen) != nullptr;
  if (!command_missing && lacks_argument && has_dash(arguments)) what += fmt::format("; {}", dash_hint);
  return fmt::format("{}\nRun '{} --help' for examples.", what, path);
}

std::optional<program::action> program::parse(int argc, const char* const* argv) {
  if (!std::exchange(accepts_guarded_, true)) accept_guarded_arguments(app_);
  standard_input_taken_by_.clear();
  const std::vector<std::string> arguments = with_options_after_commands(app_, guarded_arguments(argc, argv));
  try {
    app_.parse(std::vector<std::string>(arguments));
  } catch (const CLI::CallForHelp&) {
    refuse_help_as_value(arguments);
    write_out(app_.help());
    return std::nullopt;
  } catch (const CLI::CallForVersion& version) {
    refuse_help_as_value(arguments);
    write_out(std::string(version.what()) + "\n");
    return std::nullopt;
  } catch (const CLI::ParseError& error) {
    throw usage_error(explain(error, arguments));
  }
  const auto [chosen, path] = chosen_command(app_);
  return [this, command = chosen, name = path, arguments] {
    const auto [first, last] = preparations_.equal_range(command);
    try {
      for (const auto& each : general_preparations_) each();
      for (auto each = first; each != last; ++each) each->second();
    } catch (const exit_error& error) {
      const bool may_be_dash = missing_argument(*command) != nullptr && has_dash(arguments);
      const std::string hint = may_be_dash ? fmt::format("; {}", dash_hint) : "";
      throw exit_error(error.code(), fmt::format("{}{}\nRun '{} --help' for examples.", error.what(), hint, name));
    }
    return actions_.at(command)();
  };
}

int program::run(int argc, const char* const* argv) {
  return run_main(argc, argv, [&] {
    const auto chosen = parse(argc, argv);
    if (!chosen) return exit_code::ok;
    init_logging(app_.get_name(), log_level_);
    return (*chosen)();
  });
}

CLI::Option* detail::add_text(CLI::App& app, const std::string& name, std::function<void(std::string_view)> assign,
                              const std::string& type_name, const std::string& description) {
  const auto checked = [assign = std::move(assign), name](const std::string& text) {
    try {
      assign(text);
    } catch (const std::invalid_argument& error) {
      throw CLI::ValidationError(name, error.what());
    }
  };
  return app.add_option_function<std::string>(name, checked, description)->type_name(type_name);
}

template <typename Target>
CLI::Option* add_option(CLI::App& app, const std::string& name, Target& target, const std::string& description) {
  return app.add_option(name, target, description);
}
template CLI::Option* add_option(CLI::App&, const std::string&, std::string&, const std::string&);
template CLI::Option* add_option(CLI::App&, const std::string&, std::vector<std::string>&, const std::string&);
template CLI::Option* add_option(CLI::App&, const std::string&, std::optional<std::string>&, const std::string&);
template CLI::Option* add_option(CLI::App&, const std::string&, std::uint32_t&, const std::string&);
template CLI::Option* add_option(CLI::App&, const std::string&, std::uint64_t&, const std::string&);

CLI::Option* add_flag(CLI::App& app, const std::string& name, bool& target, const std::string& description) {
  return app.add_flag(name, target, description);
}

CLI::Option* add_endpoints(CLI::App& app, std::vector<address>& target, const std::string& description,
                           const std::string& alias) {
  const std::string names = alias.empty() ? "--endpoints" : "--endpoints," + alias;
  return add_parsed(app, names, target, parse_addresses, "HOST:PORT[,...]", description);
}

CLI::Option* add_one_endpoint(CLI::App& app, address& target, const std::string& description) {
  const auto parse = [](std::string_view text) {
    if (!text.starts_with("unix:") && text.find(',') != std::string_view::npos) {
      throw std::invalid_argument(fmt::format("'{}': this command calls one node; give one address", escape(text)));
    }
    return parse_address(text);
  };
  return add_parsed(app, "--endpoints,--addr", target, parse, "HOST:PORT", description)
      ->default_str(target == address{} ? "" : target.to_string());
}

CLI::Option* add_host(CLI::App& app, const std::string& name, std::string& target, const std::string& description) {
  return add_parsed(app, name, target, parse_host, "HOST", description)->default_str(target);
}

CLI::Option* add_path(CLI::App& app, const std::string& name, std::string& target, const std::string& description) {
  return add_parsed(app, name, target, parse_path, "PATH", description)->default_str(target);
}

void add_sync(CLI::App& to, sync_policy& target) {
  add_choice(to, "--sync", target,
             {{"always", sync_policy::always}, {"interval", sync_policy::interval}, {"never", sync_policy::never}},
             "When a write is synced: always (before it is acknowledged), interval (within 100 ms), never");
}

CLI::Option* add_repeated(CLI::App& to, const std::string& name, std::vector<std::string>& target,
                          const std::string& type, const std::string& description) {
  return add_option(to, name, target, description)
      ->type_name(type)
      ->expected(1)
      ->allow_extra_args(false)
      ->multi_option_policy(CLI::MultiOptionPolicy::TakeAll);
}

CLI::Option* add_output(CLI::App& app, output_format& target) {
  return add_parsed(app, "-o,--output", target, parse_output_format, "{text,json}", "How to print the result")
      ->default_str("text");
}

}  // namespace lockstep::examples
