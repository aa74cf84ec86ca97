#include "lockstep/program.hpp"

#include "lockstep/cli/help.hpp"
#include "lockstep/cli/settings.hpp"
#include "lockstep/http/listener.hpp"

#include <lockstep/env/descriptors.hpp>
#include <lockstep/env/detail/listen_host.hpp>
#include <lockstep/run.hpp>
#include <lockstep/service/detail/member_list.hpp>
#include <lockstep/tls.hpp>

#include <CLI/CLI.hpp>

#include <iostream>

namespace lockstep {

namespace {

namespace cli = detail::cli;
namespace http = detail::http;

awaitable<void> print_text(std::string text) {
  std::cout << text;
  co_return;
}

address peer_address(std::string_view text) {
  const std::optional<address> found = address::parse(text);
  if (found && (found->is_unix() || found->port != 0)) return *found;
  throw std::invalid_argument("--peer '" + std::string(text) + "': expected HOST:PORT or unix:PATH");
}

/// CLI11 2.5 and later read "[[11]]" as "[1]". This hides the last bracket behind a byte that no argument contains.
std::string guarded(const std::string& argument) {
  return argument.find("[[") != std::string::npos && argument.ends_with("]]") ? argument + '\0' : argument;
}

void accept_guarded(CLI::App& command) {
  const auto unguard = [](std::string text) {
    if (text.ends_with('\0')) text.pop_back();
    return text;
  };
  for (CLI::Option* const each : command.get_options()) each->transform(unguard);
  for (CLI::App* const each : command.get_subcommands([](CLI::App*) { return true; })) accept_guarded(*each);
}

/// Lowers `max_clients` if need be, so that clients leave descriptors for the other members and for files.
/// @return a warning, or nothing.
std::string make_room_for(std::size_t& max_clients) {
  constexpr std::size_t others = 128;
  const std::size_t limit = real::raise_descriptor_limit();
  const std::size_t needed = max_clients + others;
  if (max_clients == 0 || limit >= needed) return {};
  max_clients = limit - std::min(others, limit / 2);
  return "this process may have " + std::to_string(limit) + " files and connections: at most " +
         std::to_string(max_clients) + " clients are served; raise ulimit -Hn or LimitNOFILE to " +
         std::to_string(needed);
}

}  // namespace

class service_program_base::implementation {
 public:
  implementation(service_program_base& of, replicated::cluster defaults) : program_(of), at_{std::move(defaults)} {
    root.formatter(std::make_shared<cli::help_formatter>());
    root.fallthrough()->require_subcommand(0, 1);
    root.footer("TLS: --tls-cert FILE --tls-key FILE --tls-ca FILE, or LOCKSTEP_TLS_CERT, _KEY and _CA");
    root.add_option("--cluster", at_.group.name, "The group's name")->envname("LOCKSTEP_CLUSTER");
    root.add_option("--peer", peers_, "The members: 1=HOST:PORT,2=HOST:PORT,...")->envname("LOCKSTEP_PEERS");

    const command action = [this](real::env& env, const replicated::cluster&, const program_arguments& given) {
      at_.id = given.number(0);
      return run_member(env);
    };
    CLI::App& member = add("member", {"ID"}, "Runs a member until SIGTERM or SIGINT", action);
    member_ = &member;
    member.get_option("ID")->envname("LOCKSTEP_ID");
    member.add_option("--data-dir", at_.directory, "Its directory [CLUSTER-ID]")->envname("LOCKSTEP_DATA_DIR");
    member.add_option("--listen", of.member_options.listen, "HOST:PORT to listen on [its address in --peer]")
        ->envname("LOCKSTEP_LISTEN");
    member.add_option("--http", http_, "HOST:PORT for /healthz, /readyz and /metrics")->envname("LOCKSTEP_HTTP");
    member.add_flag("--join", at_.joins, "Wait to be added to a running group")->envname("LOCKSTEP_JOIN");
    member
        .add_option("--operators", of.member_options.operators.names,
                    "The certificates that may change members, move the lead or take backups [operator]")
        ->delimiter(',')
        ->allow_extra_args(false)
        ->envname("LOCKSTEP_OPERATORS");
  }

  CLI::App& add(const std::string& name, const std::vector<std::string>& arguments, const std::string& help,
                command action) {
    CLI::App& added = *root.add_subcommand(name, help);
    entry& kept = commands_[&added] = {std::move(action), program_arguments(arguments.size())};
    for (std::size_t i = 0; i < arguments.size(); ++i) added.add_option(arguments[i], kept.given[i])->required();
    return added;
  }

  awaitable<void> start(real::env& env, const program_arguments& given) {
    add_settings();
    accept_guarded(root);
    std::vector<std::string> reversed(given.size());
    std::transform(given.rbegin(), given.rend(), reversed.begin(), guarded);
    try {
      root.parse(std::move(reversed));
      if (root.get_subcommands().empty()) throw CLI::RequiredError("a command");
    } catch (const CLI::CallForHelp&) {
      return print_text(root.help());
    } catch (const CLI::ExtrasError&) {  // its own text differs between the versions of CLI11
      throw std::invalid_argument("unexpected argument '" + first_unexpected() + "'; see --help");
    } catch (const CLI::ParseError& error) {
      throw std::invalid_argument(std::string(error.what()) + "; see --help");
    }
    if (root.count("--peer") != 0) {
      at_.group.members.clear();
      replicated::detail::add_members(peers_, &peer_address, at_.group.members);
    }
    const entry& chosen = commands_.at(root.get_subcommands().front());
    return chosen.action(env, at_.group, chosen.given);
  }

  CLI::App root;

 private:
  struct entry {
    command action;
    program_arguments given;
  };

  [[nodiscard]] std::string first_unexpected() const {
    std::vector<std::string> rest = root.remaining(true);
    std::erase(rest, "--");
    return rest.empty() ? "--" : rest.front().substr(0, rest.front().find('\0'));
  }

  /// Runs after main() has set its defaults and added its own flags. The flags only collect text: CLI11 2.4 and later
  /// silently ignore a variable that fails a validator, and earlier versions check it for every command.
  void add_settings() {
    for (cli::setting& each :
         cli::settings_of(program_.member_options, program_.server_options, program_.engine_settings())) {
      const std::string flag = each.flag();
      if (root.get_option_no_throw(flag) != nullptr || member_->get_option_no_throw(flag) != nullptr) continue;
      CLI::Option* const option = each.type.empty()
                                      ? member_->add_flag(flag)
                                      : member_->add_option(flag)->type_name(each.type)->default_str(each.shown);
      option->description(each.help)->envname(each.variable())->group("Settings");
      settings_.emplace_back(option, std::move(each));
    }
  }

  void apply_settings() const {
    for (const auto& [option, each] : settings_) {
      try {
        if (option->count() != 0) each.assign(option->results().back());
      } catch (const std::invalid_argument& error) {
        throw std::invalid_argument(each.flag() + " or " + each.variable() + ": " + error.what());
      }
    }
  }

  void warn(const std::string& text) const {
    if (!text.empty()) program_.member_options.on_event({member_event::about::own_trouble, true, text});
  }

  /// Clients retry, so one line stands for all refusals of some seconds.
  void warn_of_limits(real::env& env) const {
    std::function<void(const server_event&)>& hook = program_.server_options.on_event;
    hook = [this, &env, own = hook, quiet_until = time_point()](const server_event& what) mutable {
      const bool is_full = what.kind == server_event_kind::refused && what.error == errc::overloaded;
      if ((is_full || what.kind == server_event_kind::accept_failed) && env.now() >= quiet_until) {
        quiet_until = env.now() + std::chrono::seconds(10);
        warn(detail::without_controls(what.text));
      }
      if (own) own(what);
    };
  }

  awaitable<void> run_member(real::env& env) {
    apply_settings();
    replicated::member_options& with = program_.member_options;
    if (env.encrypted_by() && with.operators.names.empty()) with.operators.names.emplace_back("operator");
    if (!with.on_event) with.on_event = replicated::detail::event_printer(at_.group, at_.id);
    replicated::detail::crash_note::print_on_crash();
    for (const index_t each : with.rejected_records) {
      warn("record " + std::to_string(each) + " is skipped by --rejected-records; if it was ever applied, its change " +
           "is undone");
    }
    warn(make_room_for(program_.server_options.max_clients));
    warn_of_limits(env);
    const auto own = at_.group.members.find(at_.id);
    const std::string& listen = with.listen.empty() && own != at_.group.members.end() ? own->second : with.listen;
    for (const std::string& each : {listen, http_}) {
      if (const std::optional<address> where = address::parse(each)) warn(real::detail::loopback_warning(*where));
    }
    const auto answer = [this, &env](const std::shared_ptr<http::http_exchange>& asked) { answer_probe(env, *asked); };
    std::unique_ptr<http::http_listener> probes;
    if (!http_.empty()) probes = http::http_listener::open(env, address(http_), answer, http::probe_options);
    co_await program_.run_member(env, at_);
  }

  void answer_probe(real::env& env, http::http_exchange& asked) const {
    asked.headers["Content-Type"] = "text/plain; version=0.0.4; charset=utf-8";
    if (asked.verb() != "GET" && asked.verb() != "HEAD") {
      asked.headers["Allow"] = "GET, HEAD";
      return asked.respond(405, "GET only\n");
    }
    const std::string path = asked.target().substr(0, asked.target().find('?'));
    if (path == "/healthz") return asked.respond(200, "ok\n");
    if (path != "/readyz" && path != "/metrics") return asked.respond(404, "not found\n");
    const auto member = program_.probed_.lock();
    if (!member) return asked.respond(503, "this node is starting\n");
    if (path == "/metrics") return asked.respond(200, member->metrics_text());
    if (env.encrypted_by()) (void)env.encrypted_by()->expiry();  // finds a renewal, though no client may connect now
    const std::string why = member->not_ready();
    asked.respond(why.empty() ? 200 : 503, (why.empty() ? "ready" : why) + "\n");
  }

  service_program_base& program_;
  placement at_;
  std::string peers_, http_;
  std::map<const CLI::App*, entry> commands_;
  CLI::App* member_ = nullptr;
  std::vector<std::pair<const CLI::Option*, cli::setting>> settings_;
};

service_program_base::service_program_base(replicated::cluster defaults, std::string shape)
    : implementation_(std::make_unique<implementation>(*this, std::move(defaults))) {
  server_options.max_clients = 1024;
  add_command("shape", {}, "Prints the service's types",
              [text = std::move(shape)](auto&&...) { return print_text(text); });
}

service_program_base::~service_program_base() = default;

void service_program_base::add_command(const std::string& name, const std::vector<std::string>& arguments,
                                       const std::string& help, command action) {
  implementation_->add(name, arguments, help, std::move(action));
}

CLI::App& service_program_base::flags() noexcept { return implementation_->root; }

int service_program_base::run(int argc, const char* const* argv) {
  if (argc > 0) flags().name(argv[0]);
  return lockstep::run(argc, argv, [this](real::env& env, const program_arguments& given) {
    return implementation_->start(env, given);
  });
}

}  // namespace lockstep
