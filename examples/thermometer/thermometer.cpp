// Temperatures over rpc. Run `thermometer serve`, `thermometer kitchen 21.5` and `thermometer watch` in one folder.
#include <lockstep.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

struct reading {  // a plain struct, serialized field by field
  std::string room;
  double degrees = 0;
};
enum method : std::uint32_t { report_method = 1, watch_method = 2 };
const address station("unix:thermometer.socket");

awaitable<void> serve(real::env& env) {
  std::vector<reading> readings;
  wait_list news(env.get_executor());
  rpc_service service;
  service.on(report_method, [&](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    const std::optional<reading> got = read_value<reading>(in.arguments);
    if (!got) throw rpc_error(1, "this is no reading");  // the caller gets it
    readings.push_back(*got);
    news.notify_all();
    write_value(out.body(), static_cast<std::uint64_t>(readings.size()));
    co_return;
  });
  service.on_stream(watch_method, [&](const rpc_request&, rpc_item_writer& out) -> awaitable<void> {
    byte_buffer item;
    for (std::size_t next = 0;;) {
      for (; next != readings.size(); ++next) {
        item.clear();
        write_value(item, readings[next]);
        co_await out.write(item.view());  // waits while the reader is slow
      }
      const std::error_code ended = co_await news.wait();
      if (ended) co_return;
    }
  });
  server clients(env, station, server_options());
  clients.on("weather", service);
  co_await clients.run();
}

awaitable<void> report(real::env& env, reading of) {
  rpc_client client(env, rpc_client_options({station}, "weather"));
  byte_buffer arguments, result;
  write_value(arguments, of);
  const rpc_status done = co_await client.call(report_method, arguments.view(), result, 5s);
  done.throw_if_failed();
  std::cout << "reading " << read_value<std::uint64_t>(result.view()).value() << '\n';
}

awaitable<void> watch(real::env& env) {
  rpc_client client(env, rpc_client_options({station}, "weather"));
  const auto there = co_await client.connection(env.now() + 5s);
  if (!there) throw std::runtime_error(client.why_down());
  rpc_stream items = co_await there->open_stream(watch_method, {});
  while (const std::optional<bytes_view> item = co_await items.next()) {
    const reading got = read_value<reading>(*item).value();
    std::cout << got.room << ": " << got.degrees << std::endl;
  }
  items.status().throw_if_failed();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    if (given.size() == 2) return report(env, {given[0], given.number<double>(1)});
    return given.is("watch") ? watch(env) : serve(env);
  });
}
