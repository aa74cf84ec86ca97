// Connections to the other systems, through their C or C++ client libraries.

#include "connection.hpp"

#include <google/protobuf/unknown_field_set.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>
#include <hiredis/hiredis.h>
#include <libpq-fe.h>
#include <nats/nats.h>

#include <array>
#include <random>
#include <stdexcept>

namespace {

using std::chrono::milliseconds;

template <class T>
using owned = std::unique_ptr<T, void (*)(T*)>;

void require(bool holds, const std::string& text) {
  if (!holds) throw std::runtime_error(text);
}

class redis_connection final : public connection {
 public:
  explicit redis_connection(int port) : to_(redisConnect("127.0.0.1", port), redisFree) {
    require(to_->err == 0, to_->errstr);
  }
  void put(const keys& all, const std::string& value) override {
    for (const std::uint64_t key : all) redisAppendCommand(to_.get(), "SET %lu %b", key, value.data(), value.size());
    for (std::size_t i = 0; i < all.size(); ++i) {
      void* answer = nullptr;
      redisGetReply(to_.get(), &answer);
      number_in(answer);
    }
  }
  bool has(std::uint64_t key) override { return number_in(redisCommand(to_.get(), "EXISTS %lu", key)) == 1; }
  void promote() override { number_in(redisCommand(to_.get(), "REPLICAOF NO ONE")); }

 private:
  long long number_in(void* answer) const {
    const owned<void> held(answer, freeReplyObject);
    require(answer != nullptr, to_->errstr);
    const auto& reply = *static_cast<redisReply*>(answer);
    if (reply.type == REDIS_REPLY_ERROR) throw std::runtime_error(reply.str);
    return reply.integer;
  }
  const owned<redisContext> to_;
};

class postgres_connection final : public connection {
 public:
  explicit postgres_connection(int port)
      : to_(PQconnectdb(("host=127.0.0.1 user=postgres port=" + std::to_string(port)).c_str()), PQfinish) {
    rows_in(PQprepare(to_.get(), "put", "INSERT INTO kv VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = $2", 0,
                      nullptr));
    rows_in(PQprepare(to_.get(), "has", "SELECT 1 FROM kv WHERE id = $1", 0, nullptr));
  }
  void put(const keys& all, const std::string& value) override {
    PQenterPipelineMode(to_.get());
    for (const std::uint64_t key : all) {
      const std::string id = std::to_string(key);
      PQsendQueryPrepared(to_.get(), "put", 2, std::array{id.c_str(), value.c_str()}.data(), nullptr, nullptr, 0);
    }
    PQpipelineSync(to_.get());  // one commit for all: a connection's commits do not share a sync
    for (std::size_t i = 0; i < all.size(); ++i) {
      rows_in(PQgetResult(to_.get()));
      PQgetResult(to_.get());  // a null follows each result
    }
    PQclear(PQgetResult(to_.get()));
    require(PQexitPipelineMode(to_.get()) == 1, PQerrorMessage(to_.get()));
  }
  bool has(std::uint64_t key) override {
    return rows_in(PQexecPrepared(to_.get(), "has", 1, std::array{std::to_string(key).c_str()}.data(), nullptr, nullptr,
                                  0)) == 1;
  }
  void promote() override { rows_in(PQexec(to_.get(), "ALTER SUBSCRIPTION kv DISABLE")); }

 private:
  int rows_in(PGresult* result) const {
    const owned<PGresult> held(result, PQclear);
    require(PQresultStatus(result) == PGRES_COMMAND_OK || PQresultStatus(result) == PGRES_TUPLES_OK,
            PQerrorMessage(to_.get()));
    return PQntuples(result);
  }
  const owned<PGconn> to_;
};

// Encodes requests with the field numbers of etcd's rpc.proto. gRPC lets the clients share a TCP connection.
class etcd_connection final : public connection {
 public:
  etcd_connection(int port, milliseconds timeout)
      : to_(grpc::CreateChannel("ipv4:127.0.0.1:" + std::to_string(port), grpc::InsecureChannelCredentials())),
        timeout_(timeout) {}

  void put(const keys& all, const std::string& value) override {
    std::vector<call> calls(all.size());
    for (std::size_t i = 0; i < all.size(); ++i) {
      calls[i].request.AddLengthDelimited(1, std::to_string(all[i]));
      calls[i].request.AddLengthDelimited(2, value);
    }
    finish("/etcdserverpb.KV/Put", calls);
  }
  bool has(std::uint64_t key) override {
    std::vector<call> one(1);
    one[0].request.AddLengthDelimited(1, std::to_string(key));
    one[0].request.AddVarint(7, 1);  // serializable: without the leader
    finish("/etcdserverpb.KV/Range", one);
    grpc::Slice bytes;
    fields answer;
    require(one[0].answer.DumpToSingleSlice(&bytes).ok() && answer.ParseFromString({bytes.begin(), bytes.end()}),
            "malformed answer");
    return answer.field_count() > 1;
  }

 private:
  using fields = google::protobuf::UnknownFieldSet;
  struct call {
    fields request;
    grpc::ClientContext context;
    std::unique_ptr<grpc::GenericClientAsyncResponseReader> under_way;
    grpc::ByteBuffer answer;
    grpc::Status status;
  };

  void finish(const char* method, std::vector<call>& all) {
    for (call& each : all) {
      std::string bytes;
      each.request.SerializeToString(&bytes);
      const grpc::Slice slice(bytes);
      each.context.set_deadline(std::chrono::system_clock::now() + timeout_);
      each.under_way = to_.PrepareUnaryCall(&each.context, method, grpc::ByteBuffer(&slice, 1), &done_);
      each.under_way->StartCall();
      each.under_way->Finish(&each.answer, &each.status, this);
    }
    void* tag = nullptr;
    bool ok = false;
    for (std::size_t i = 0; i < all.size(); ++i) done_.Next(&tag, &ok);
    for (const call& each : all) require(each.status.ok(), each.status.error_message());
  }

  grpc::GenericStub to_;
  grpc::CompletionQueue done_;
  const milliseconds timeout_;
};

// Uses the subjects of the key-value bucket "kv".
class nats_connection final : public connection {
 public:
  nats_connection(int port, milliseconds timeout) : timeout_(timeout) {
    natsOptions* options = nullptr;
    check(natsOptions_Create(&options));
    const owned<natsOptions> held(options, natsOptions_Destroy);
    check(natsOptions_SetURL(options, ("nats://127.0.0.1:" + std::to_string(port)).c_str()));
    check(natsOptions_SetSendAsap(options, true));
    natsConnection* made = nullptr;
    check(natsConnection_Connect(&made, options));
    to_.reset(made);
    natsSubscription* subscribed = nullptr;
    check(natsConnection_SubscribeSync(&subscribed, made, inbox_.c_str()));
    answers_.reset(subscribed);
  }
  void put(const keys& all, const std::string& value) override {
    for (const std::uint64_t key : all) ask("$KV.kv." + std::to_string(key), value);
    for (std::size_t i = 0; i < all.size(); ++i) {
      const std::string answer = next_answer();
      require(answer.find("\"seq\"") != std::string::npos && answer.find("error") == std::string::npos, answer);
    }
  }
  bool has(std::uint64_t key) override {
    ask("$JS.API.DIRECT.GET.KV_kv.$KV.kv." + std::to_string(key), "");
    return !next_answer().empty();
  }

 private:
  static void check(natsStatus status) { require(status == NATS_OK, natsStatus_GetText(status)); }

  void ask(const std::string& subject, const std::string& body) {
    check(natsConnection_PublishRequestString(to_.get(), subject.c_str(), inbox_.c_str(), body.c_str()));
  }

  std::string next_answer() {
    natsMsg* answer = nullptr;
    check(natsSubscription_NextMsg(&answer, answers_.get(), timeout_.count()));
    const owned<natsMsg> held(answer, natsMsg_Destroy);
    return {natsMsg_GetData(answer), static_cast<std::size_t>(natsMsg_GetDataLength(answer))};
  }

  owned<natsConnection> to_{nullptr, natsConnection_Destroy};
  owned<natsSubscription> answers_{nullptr, natsSubscription_Destroy};
  const std::string inbox_ = "_INBOX." + std::to_string(std::random_device()());
  const milliseconds timeout_;
};

}  // namespace

std::unique_ptr<connection> connect_to_peer(const std::string& system, int port, milliseconds timeout) {
  if (system == "redis") return std::make_unique<redis_connection>(port);
  if (system == "postgres") return std::make_unique<postgres_connection>(port);
  if (system == "etcd") return std::make_unique<etcd_connection>(port, timeout);
  require(system == "nats", "unknown system " + system);
  return std::make_unique<nats_connection>(port, timeout);
}
