// The office and a visitor on real disks and networks. --tls-cert, --tls-key and --tls-ca encrypt the connection.
// Usage: `tickets office DIRECTORY ADDRESS`, `tickets visit ADDRESS COUNT`
#include "tickets.hpp"

#include <lockstep/run.hpp>

#include <iostream>

namespace {

using namespace tickets;

awaitable<void> chosen(real::env& env, const std::vector<std::string>& words) {
  const std::string what = words.size() == 3 ? words[0] : "";
  const auto where = address::parse(what == "office" ? words[2] : what == "visit" ? words[1] : "");
  if (!where) throw std::invalid_argument("usage: tickets office DIRECTORY ADDRESS | tickets visit ADDRESS COUNT");
  if (what == "office") return office(env, words[1], *where);
  return visit(env, *where, std::stoull(words[2]), [](std::uint64_t number) { std::cout << number << std::endl; });
}

}  // namespace

int main(int argc, char** argv) { return run(argc, argv, chosen); }
