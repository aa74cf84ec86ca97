// A guest book on a leader and two followers. Run `guests serve 1`, 2 and 3 in one folder.
#include <lockstep/rpc.hpp>
#include <lockstep/run.hpp>
#include <lockstep/service.hpp>
#include <lockstep/shipping/member.hpp>

#include <iostream>
#include <set>
using namespace lockstep;
using namespace std::chrono_literals;

struct guest_book {
  std::set<std::string> names;

  void apply(const replicated::entry& next, byte_buffer& result) {  // a command is a name
    names.emplace(as_text(next.payload));
    write_value(result, std::uint64_t{names.size()});
  }
  awaitable<void> snapshot(replicated::snapshot_sink& sink) const { return replicated::write_snapshot(sink, names); }
  awaitable<void> restore(replicated::snapshot_source& source) {
    names = co_await replicated::read_snapshot<std::set<std::string>>(source);
  }
};

const std::map<node_id, address> members{
    {1, address("unix:1.socket")}, {2, address("unix:2.socket")}, {3, address("unix:3.socket")}};
using text_method = rpc_method<std::string, std::string>;
constexpr text_method sign_method{1}, find_method{2}, promote_method{3};

awaitable<void> run_member(real::env& env, node_id id) {
  guest_book book;
  shipping::member_options options("guests", id, members);
  options.min_followers = 1;  // a write is acknowledged once it is on two disks
  const auto member = co_await shipping::member::open(env, options, book);

  rpc_service desk;
  desk.on(sign_method, [&](const std::string& name) -> awaitable<std::string> {
    const replicated::group_answer done = co_await member->apply(as_bytes(name), 20s);
    if (!done.ok()) throw std::runtime_error(done.message());
    co_return "guests: " + std::to_string(read_value<std::uint64_t>(done.result.view()).value());
  });
  desk.on(find_method, [&](const std::string& name) -> awaitable<std::string> {
    if (const std::string reason = member->not_ready(); !reason.empty()) throw std::runtime_error(reason);
    co_return name + (book.names.contains(name) ? " has signed" : " has not signed");
  });
  desk.on(promote_method, [&](const std::string&) -> awaitable<std::string> {
    const std::string possible_loss = co_await member->promote();
    if (possible_loss.empty()) co_return "promoted without loss";
    co_return "promoted: " + possible_loss;
  });
  co_await serve(env, members.at(id), *member, served_as("desk", desk));
}

awaitable<void> ask(real::env& env, node_id id, text_method method, std::string name) {
  if (!members.contains(id)) throw std::invalid_argument("the members are 1, 2 and 3");
  rpc_client desk(env, rpc_client_options({members.at(id)}, "desk"));
  const rpc_result<std::string> answer = co_await desk.call(method, name, 30s);
  answer.throw_if_failed();
  std::cout << answer.value() << '\n';
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    if (given.size() == 2 && given[0] == "serve") return run_member(env, given.number(1));
    if (given.size() == 3 && given[0] == "sign") return ask(env, given.number(1), sign_method, given[2]);
    if (given.size() == 3 && given[0] == "find") return ask(env, given.number(1), find_method, given[2]);
    if (given.size() == 2 && given[0] == "promote") return ask(env, given.number(1), promote_method, "");
    throw std::invalid_argument("usage: guests serve ID | sign ID NAME | find ID NAME | promote ID");
  });
}
