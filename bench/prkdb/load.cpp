// The clients of compare.py: each is a thread with a connection. Prints JSON.

#include "connection.hpp"
#include "prkdb/client.hpp"
#include "prkdb/node/protocol.hpp"

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include <atomic>
#include <csignal>
#include <future>
#include <random>
#include <thread>

namespace {

using namespace lockstep;
using namespace std::chrono_literals;
using clock_type = std::chrono::steady_clock;
using seconds = std::chrono::duration<double>;

class prkdb_connection final : public connection {
 public:
  prkdb_connection(int port, duration timeout) : client_(env_, "127.0.0.1:" + std::to_string(port), {"", timeout}) {}
  void put(const keys& all, const std::string& value) override {
    std::vector<prkdb::write_batch> writes(all.size());
    for (std::size_t i = 0; i < all.size(); ++i) {
      writes[i].push_back({"kv", std::to_string(all[i]), value});
      begin(client_.write(writes[i]), [](const auto&) {});
    }
    finish();
  }
  bool has(std::uint64_t key) override {
    const prkdb::freshness any;
    bool is_there = false;
    begin(client_.get("kv", std::to_string(key), any), [&](const prkdb::page& got) { is_there = !got.items.empty(); });
    finish();
    return is_there;
  }
  void promote() override {
    begin(client_.call(prkdb::method::promote, ""), [](const auto&) {});
    finish();
  }

 private:
  template <class T, class Use>
  void begin(awaitable<T> work, Use use) {
    ++under_way_;
    asio::co_spawn(io_, std::move(work), [this, use](const std::exception_ptr& thrown, const T& got) {
      --under_way_;
      if (thrown) failure_ = thrown;
      use(got);
    });
  }
  void finish() {
    for (io_.restart(); under_way_ != 0;) io_.run_one();
    if (failure_) std::rethrow_exception(failure_);
  }

  std::size_t under_way_ = 0;
  std::exception_ptr failure_;
  asio::io_context io_{1};
  real::env env_{io_.get_executor()};
  prkdb::client client_;
};

struct load {
  std::string system;
  std::vector<int> ports;
  int clients = 64;
  std::size_t pipeline = 1;
  double lasts = 3600;
  double rate = 0;
  std::uint64_t count = UINT64_MAX;
  std::uint64_t key = 0;
  pid_t victim = 0;
  bool promotes = false;

  const std::string value =
      R"({"customer":4711,"cents":1999,"status":"pending","note":")" + std::string(41, 'x') + "\"}";
  std::atomic<std::uint64_t> written = 0;
  clock_type::time_point began = clock_type::now();

  [[nodiscard]] double elapsed() const { return seconds(clock_type::now() - began).count(); }

  [[nodiscard]] std::unique_ptr<connection> connect(int port, std::chrono::milliseconds timeout = 60s) const {
    if (system == "prkdb") return std::make_unique<prkdb_connection>(port, timeout);
    return connect_to_peer(system, port, timeout);
  }

  void write(std::unique_ptr<connection> to) {
    std::mt19937_64 random(std::random_device{}());
    connection::keys keys(pipeline);
    for (double due = 0; elapsed() < lasts && written < count; written += pipeline) {
      if (rate != 0) {
        due += std::exponential_distribution(rate / clients)(random);
        std::this_thread::sleep_for(seconds(due - elapsed()));
      }
      for (std::uint64_t& each : keys) each = random() % 1'000'000;
      to->put(keys, value);
    }
  }

  /// Measures the time from the start of a write until it is visible at the second port.
  std::vector<double> measure_lags() {
    std::vector<double> lags;
    const auto leader = connect(ports[0]);
    for (const auto follower = connect(ports[1]); elapsed() < lasts; ++key) {
      std::this_thread::sleep_for(2ms);
      const double sent = elapsed();
      leader->put({key}, value);
      while (!follower->has(key)) std::this_thread::sleep_for(100us);
      lags.push_back(elapsed() - sent);
    }
    return lags;
  }

  nlohmann::json run() {
    std::vector<std::unique_ptr<connection>> all;
    for (int i = 0; i < clients; ++i) all.emplace_back(connect(ports[0]))->put({0}, value);
    began = clock_type::now();
    const std::clock_t used = std::clock();
    std::vector<std::future<void>> writers;
    for (auto& each : all) writers.push_back(std::async(std::launch::async, &load::write, this, std::move(each)));
    const std::vector<double> lags = ports.size() > 1 ? measure_lags() : std::vector<double>();
    std::this_thread::sleep_for(seconds(count == UINT64_MAX ? lasts - elapsed() : 0));
    const nlohmann::json result{{"rate", static_cast<double>(written) / elapsed()},
                                {"lags", lags},
                                {"processors", static_cast<double>(std::clock() - used) / CLOCKS_PER_SEC / elapsed()}};
    for (auto& each : writers) each.get();
    return result;
  }

  /// Returns the seconds until `attempt` succeeds at one of the ports.
  double retry(const std::function<bool(connection&)>& attempt, std::chrono::milliseconds timeout) {
    std::string why = "the key is missing";
    for (std::size_t turn = 0; elapsed() < 600; ++turn) {
      try {
        const auto to = connect(ports[turn % ports.size()], timeout);
        for (; elapsed() < 600; std::this_thread::sleep_for(5ms)) {
          if (attempt(*to)) return elapsed();
        }
      } catch (const std::exception& error) {
        why = error.what();
      }
      std::this_thread::sleep_for(10ms);
    }
    throw std::runtime_error(why);
  }

  double put() {
    began = clock_type::now();
    if (victim != 0) ::kill(victim, SIGKILL);
    const auto attempt = [this](connection& to) {
      if (promotes) to.promote();
      to.put({key}, value);
      return true;
    };
    return retry(attempt, 100ms);
  }
};

}  // namespace

int main(int argc, char** argv) try {
  load asked;
  std::string action;
  CLI::App app("The clients of compare.py.");
  app.add_option("action", action, "load, or put or find one key with retries")
      ->required()
      ->check(CLI::IsMember({"load", "put", "find"}));
  app.add_option("system", asked.system)->required();
  app.add_option("ports", asked.ports, "Ports on 127.0.0.1; load measures lag at the second")->required();
  app.add_option("--clients", asked.clients);
  app.add_option("--pipeline", asked.pipeline, "Writes that a client sends at once");
  app.add_option("--seconds", asked.lasts);
  app.add_option("--rate", asked.rate, "Writes per second; 0: as many as possible");
  app.add_option("--count", asked.count, "Make this many writes without measuring");
  app.add_option("--key", asked.key);
  app.add_option("--kill", asked.victim, "The leader's pid, to kill before a put")->check(CLI::PositiveNumber);
  app.add_flag("--promote", asked.promotes, "Promote the node before a put");
  CLI11_PARSE(app, argc, argv);
  std::signal(SIGPIPE, SIG_IGN);
  if (action == "load") std::cout << asked.run();
  if (action == "put") std::cout << asked.put();
  if (action == "find") std::cout << asked.retry([&](connection& at) { return at.has(asked.key); }, 10s);
} catch (const std::exception& error) {
  std::cerr << "prkdb_load: " << error.what() << '\n';
  return 1;
}
