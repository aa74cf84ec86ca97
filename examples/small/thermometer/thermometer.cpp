// Temperatures over rpc. Run `thermometer serve`, `thermometer kitchen 21.5` and `thermometer watch` in one folder.
#include <lockstep.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

struct reading {  // a plain struct, serialized field by field
  std::string room;
  double degrees = 0;
};
constexpr rpc_method<reading, std::uint64_t> report_method{1};  // its arguments, its result, and its number
constexpr rpc_stream_method<rpc_nothing, reading> watch_method{2};
const address station("unix:thermometer.socket");

awaitable<void> serve(real::env& env) {
  std::vector<reading> readings;
  wait_list news(env.get_executor());
  rpc_service service;
  service.on(report_method, [&](const reading& got) -> awaitable<std::uint64_t> {
    readings.push_back(got);
    news.notify_all();
    co_return readings.size();
  });
  service.on(watch_method, [&](rpc_nothing, rpc_writer<reading>& out) -> awaitable<void> {
    for (std::size_t next = 0;;) {
      for (; next != readings.size(); ++next) co_await out.write(readings[next]);  // waits while the reader is slow
      const error_code ended = co_await news.wait();
      if (ended) co_return;
    }
  });
  server clients(env, station, server_options());
  clients.on("weather", service);
  co_await clients.run();
}

awaitable<void> report(real::env& env, reading of) {
  rpc_client client(env, rpc_client_options({station}, "weather"));
  const rpc_result<std::uint64_t> done = co_await client.call(report_method, of, 5s);
  done.throw_if_failed();
  std::cout << "reading " << done.value() << '\n';
}

awaitable<void> watch(real::env& env) {
  rpc_client client(env, rpc_client_options({station}, "weather"));
  const auto there = co_await client.connection(env.now() + 5s);
  if (!there) throw std::runtime_error(client.why_down());
  auto items = co_await there->open_stream(watch_method, {});
  while (const std::optional<reading> got = co_await items.next()) {
    std::cout << got->room << ": " << got->degrees << std::endl;
  }
  items.status().throw_if_failed();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    if (given.size() == 2) return report(env, {given[0], given.number<double>(1)});
    return given.is("watch") ? watch(env) : serve(env);
  });
}
