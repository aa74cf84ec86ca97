// A ledger in SQLite. A payment may be booked later, and none may overdraw an account. Other programs may open the
// database too: while one of them writes, this member waits, even with its exit. The rest of the group goes on.
#pragma once
#include <sqlite3.h>
#include <iostream>
#include <lockstep/raft/service.hpp>
using namespace lockstep;

struct pay {
  std::string who;
  std::int64_t amount;
  duration delay{};  // was added later; older clients do not send it
};
using balance = std::string;  // a request for that account's

struct ledger {
  static constexpr unsigned version = 2;  // 1 checks the funds; 2 reserves them, and stores names as text
  struct row {
    std::string who;
    std::int64_t amount = 0, due = 0;  // `due` is 0 once it is booked
  };

  explicit ledger(const std::string& file = ":memory:") : is_on_disk(file != ":memory:") {
    sqlite3_open(file.c_str(), &db);
    sqlite3_busy_handler(db, &wait_for_other_writer, nullptr);
    const char* const setup = R"(pragma journal_mode = wal; create table if not exists marks(mark);
      create table if not exists entries(who, amount, due); create index if not exists by_due on entries(due, who);
      create index if not exists blob_names on entries(typeof(who)) where typeof(who) = 'blob')";
    for (int tries = 0; sqlite3_exec(db, setup, nullptr, nullptr, nullptr) != SQLITE_OK; ++tries) {
      if (sqlite3_errcode(db) != SQLITE_BUSY) throw std::runtime_error(sqlite3_errmsg(db));
      wait_for_other_writer(nullptr, tries);  // the switch to WAL does not call the busy handler
    }
  }
  ledger(const ledger&) = delete;
  ~ledger() { sqlite3_close(db); }

  void apply(const pay& it, const replicated::context& now) const {
    if (it.amount != std::int32_t(it.amount) || it.delay > std::chrono::years(1))
      throw replicated::rejected("out of range");
    if (now.version >= 1 && it.amount < 0) {
      const std::int64_t funds = read(it.who) - (now.version >= 2 ? reserved(it.who) : 0);
      if (funds + it.amount < 0) throw replicated::rejected("no funds");
    }
    const std::int64_t due = it.delay > duration(0) ? (now.time + it.delay).time_since_epoch().count() : 0;
    write("insert into entries values(?1, ?2, ?3)", {it.who, it.amount, due});
    if (now.version >= 2) store_names_as_text();
  }
  [[nodiscard]] std::int64_t read(const balance& who) const { return sum(who, "due = 0"); }
  [[nodiscard]] std::int64_t reserved(const std::string& who) const { return -sum(who, "due > 0 and amount < 0"); }

  [[nodiscard]] std::optional<replicated::log_time> next_deadline() const {  // also fires in an idle group
    const std::int64_t due = sql("select '', 0, min(due) from entries where due > 0", {})[0].due;
    return due == 0 ? std::nullopt : std::optional(replicated::log_time(duration(due)));
  }
  void on_deadline(const replicated::context& now) const {
    write("update entries set due = 0 where due between 1 and ?3", {"", 0, now.time.time_since_epoch().count()});
  }

  [[nodiscard]] std::optional<std::string> stored() const {  // a start continues after this mark
    return is_on_disk ? std::optional(sql("select max(mark) from marks", {})[0].who) : std::nullopt;
  }
  void commit(std::string_view mark) const {  // one transaction for each batch of requests
    write("delete from marks", {});
    write("insert into marks values(?1)", {std::string(mark)});
    sql("commit", {});
  }

  awaitable<void> snapshot(replicated::snapshot_sink& to) const {  // for comparing, and for a member that lags far
    return replicated::write_snapshot(to, sql("select * from entries order by rowid", {}));
  }
  awaitable<void> restore(replicated::snapshot_source& from) const {
    const auto all = co_await replicated::read_snapshot<std::vector<row>>(from);
    const bool had_blobs = !sql("select '' from entries where typeof(who) = 'blob' limit 1", {}).empty();
    write("delete from entries", {});
    for (const row& each : all) write("insert into entries values(?1, ?2, ?3)", each);
    if (!had_blobs) store_names_as_text();
  }

  [[nodiscard]] std::int64_t sum(const std::string& who, const std::string& condition) const {
    const std::string query =
        "select '', sum(amount) from entries where who in (?1, cast(?1 as text)) and " + condition;
    return sql(query.c_str(), {who})[0].amount;
  }
  // Earlier programs find only blobs, and their node may go back to them until the group has version 2.
  void store_names_as_text() const {
    write("update entries set who = cast(who as text) where typeof(who) = 'blob'", {});
  }
  // A transaction that began with a read could not write after another connection has.
  void write(const char* text, const row& with) const {
    if (sqlite3_get_autocommit(db) != 0) sql("begin immediate", {});
    sql(text, with);
  }
  static int wait_for_other_writer(void* /*unused*/, int tries) {
    if (tries == 100) std::cerr << "warning: waiting for another connection to unlock the database\n";
    sqlite3_sleep(10);
    return 1;
  }
  std::vector<row> sql(const char* text, const row& with) const {  // NOLINT(modernize-use-nodiscard)
    sqlite3_stmt* it = nullptr;
    sqlite3_prepare_v2(db, text, -1, &it, nullptr);
    sqlite3_bind_blob64(it, 1, with.who.data(), with.who.size(), SQLITE_STATIC);
    sqlite3_bind_int64(it, 2, with.amount);
    sqlite3_bind_int64(it, 3, with.due);
    std::vector<row> found;
    while (sqlite3_step(it) == SQLITE_ROW) {
      const auto* const bytes = static_cast<const char*>(sqlite3_column_blob(it, 0));
      found.push_back(
          {{bytes, bytes + sqlite3_column_bytes(it, 0)}, sqlite3_column_int64(it, 1), sqlite3_column_int64(it, 2)});
    }
    if (!it || sqlite3_finalize(it) != SQLITE_OK) throw std::runtime_error(sqlite3_errmsg(db));
    return found;
  }
  sqlite3* db = nullptr;
  const bool is_on_disk;
};
using books = raft::service<ledger, replicated::retired<0>, pay, replicated::numbered<10, balance>>;
