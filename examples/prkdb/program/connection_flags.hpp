// The flags of every command that talks to nodes.
#pragma once

#include "kit/cli.hpp"
#include "prkdb/client.hpp"

#include <sstream>

namespace lockstep::prkdb {

struct connection_flags {
  std::vector<std::string> addresses{"localhost:8080"};  ///< one list for each partition
  client_options options;
  examples::output_format format = examples::output_format::text;

  /// This must live as long as the program.
  void add_to(CLI::App& app, const char* about_addresses) {
    examples::add_repeated(app, "--endpoints,--addr", addresses, "HOST:PORT[,...]", about_addresses)
        ->envname("PRKDB_ADDR")
        ->default_str(addresses[0]);
    examples::add_option(app, "--bearer", options.token, "The bearer token")
        ->envname("PRKDB_BEARER")
        ->type_name("SECRET");
    timeout_ = examples::add_duration(app, "--timeout", options.timeout,
                                      "For a node that makes no progress; if given, also for a write's turn. 0: none");
    examples::add_output(app, format);
  }
  /// Call it after parsing.
  void complete() {
    has_timeout_ = timeout_->count() != 0;
    if (options.timeout == duration(0)) options.timeout = duration::max();
    CLI::detail::trim(options.token);  // as a node reads its file of tokens
    if (addresses.size() == 1 && !addresses[0].starts_with("unix:")) split_partitions();
  }
  [[nodiscard]] bool prints_json() const { return format == examples::output_format::json; }
  [[nodiscard]] std::shared_ptr<client> client_of(env& in, const std::string& nodes) const {
    auto made = std::make_shared<client>(in, nodes, options);
    if (!has_timeout_) made->be_patient();
    return made;
  }

 private:
  /// White space separates partitions, unless it stands beside a comma.
  void split_partitions() {
    std::vector<std::string> all;
    std::istringstream words(addresses[0]);
    for (std::string word; words >> word;) {
      if (all.empty() || !(all.back().ends_with(',') || word.starts_with(','))) all.emplace_back();
      all.back() += word;
    }
    if (!all.empty()) addresses = std::move(all);
  }

  const CLI::Option* timeout_ = nullptr;
  bool has_timeout_ = false;
};

}  // namespace lockstep::prkdb
