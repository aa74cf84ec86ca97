// A server that answers each frame with its reversed payload. Run `frames serve` and `frames WORD...` in one folder.
#include <lockstep/frame.hpp>
#include <lockstep/rpc.hpp>
#include <lockstep/run.hpp>

#include <iostream>
using namespace lockstep;

const address endpoint("unix:frames.socket");
constexpr std::uint8_t word_kind = 1;  // kinds 1 to 255 are yours

awaitable<void> reverse_words(channel& client) {
  for (;;) {
    const frame_view frame = co_await client.receive();  // throws when the client closes, which ends this session
    const std::string_view word = as_text(frame.payload);
    const std::string reversed(word.rbegin(), word.rend());
    co_await client.send(word_kind, frame.id, as_bytes(reversed));
  }
}

awaitable<void> run_server(real::env& env) {
  server listener(env, endpoint, server_options());
  listener.on("reverse", reverse_words);
  co_await listener.run();
}

awaitable<void> run_client(real::env& env, program_arguments words) {
  channel_options options;
  options.purpose = "reverse";
  auto stream = co_await env.connect(endpoint, std::chrono::seconds(5));
  channel connection(env, std::move(stream), options);
  co_await connection.handshake();
  for (std::size_t id = 0; id != words.size(); ++id) {
    co_await connection.send(word_kind, id, as_bytes(words[id]));
    const frame_view answer = co_await connection.receive();
    std::cout << answer.id << ": " << as_text(answer.payload) << '\n';
  }
  co_await connection.close();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return given.is("serve") ? run_server(env) : run_client(env, given);
  });
}
