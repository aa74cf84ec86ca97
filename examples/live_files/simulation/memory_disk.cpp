#include "live_files/simulation/memory_disk.hpp"

#include <sys/inotify.h>

namespace lockstep::live_files {
namespace {

constexpr const char* users_name = "users";

[[noreturn]] void fail_with(std::errc why) { throw std::system_error(std::make_error_code(why)); }
std::string name_of(const std::string& path) { return path.substr(path.rfind('/') + 1); }

}  // namespace

struct memory_disk::inode {
  stamp is;
  std::string content;
  std::optional<std::pair<std::string, stamp>> durable;  // while there are unsynced writes
  std::uint64_t writes = 0;
  std::weak_ptr<open_file> writer;
  std::map<std::string, inode_ptr, std::less<>> items;
  std::weak_ptr<inode> above;
  std::string name;

  /// Empty unless it is below the user's folder.
  [[nodiscard]] std::string path() const {
    const inode_ptr parent = above.lock();
    if (!parent) return "";
    if (parent->name == users_name) return name;
    const std::string start = parent->path();
    return start.empty() ? "" : start + "/" + name;
  }
  [[nodiscard]] inode_ptr copy() const {
    const auto made = std::make_shared<inode>();
    made->is = is;
    made->content = content;
    made->name = name;
    for (const auto& [each, item] : items) (made->items[each] = item->copy())->above = made;
    return made;
  }
  static void link(const inode_ptr& item, const inode_ptr& to, const std::string& as) {
    if (const inode_ptr from = item->above.lock()) from->items.erase(item->name);
    item->above = to;
    item->name = as;
    if (to) to->items[as] = item;
  }
};

class memory_disk::file final : public open_file {
 public:
  file(memory_disk& on, inode_ptr of, bool writes) : disk_(on), self_(std::move(of)), writes_(writes) {}
  ~file() override {
    if (writes_) disk_.raise(*self_, IN_CLOSE_WRITE);
  }

  [[nodiscard]] std::string path() const { return self_->path(); }
  [[nodiscard]] stamp look() const override { return self_->is; }
  std::size_t read(std::uint64_t offset, mutable_bytes into) const override {
    if (offset >= self_->content.size()) return 0;
    return self_->content.copy(reinterpret_cast<char*>(into.data()), into.size(), offset);
  }
  void write(std::uint64_t offset, bytes_view bytes) override {
    if (disk_.is_full()) fail_with(std::errc::no_space_on_device);
    resize(std::max(self_->content.size(), offset + bytes.size()));
    self_->content.replace(offset, bytes.size(), as_text(bytes));
  }
  void resize(std::uint64_t size) override {
    if (!self_->durable) {
      self_->durable.emplace(self_->content, self_->is);
      disk_.written_.push_back(self_);
    }
    ++self_->writes;
    self_->content.resize(size);
    self_->is.size = size;
    self_->is.modified_ns = self_->is.changed_ns = disk_.tick();
    disk_.raise(*self_, IN_MODIFY);
  }
  awaitable<void> sync() override {
    co_await disk_.wait_for_disk();
    self_->durable.reset();
    disk_.undo_.clear();
    disk_.calls_.clear();
  }

 private:
  memory_disk& disk_;
  const inode_ptr self_;
  const bool writes_;
};

class memory_disk::directory final : public folder {
 public:
  directory(memory_disk& on, std::string root) : disk_(on), root_(std::move(root)) {}

  [[nodiscard]] bool is_there() const override { return find("") != nullptr; }
  [[nodiscard]] std::optional<stamp> look(const std::string& path) const override {
    const inode_ptr found = find(path);
    return found ? std::optional(found->is) : std::nullopt;
  }
  [[nodiscard]] std::vector<std::string> list(const std::string& path) const override {
    std::vector<std::string> names;
    if (const inode_ptr found = find(path)) {
      for (const auto& [name, item] : found->items) names.push_back(name);
    }
    return names;
  }
  [[nodiscard]] file_ptr open(const std::string& path) const override { return open_for(path, false); }
  [[nodiscard]] file_ptr open_for(const std::string& path, bool writing) const {
    const inode_ptr found = find(path);
    return found && found->is.kind == item_kind::file ? std::make_shared<file>(disk_, found, writing) : nullptr;
  }
  [[nodiscard]] std::string target_of(const std::string& path) const override { return need(path)->content; }
  [[nodiscard]] bool has_acl(const std::string&) const override { return false; }
  [[nodiscard]] bool has_writer(const std::string& path) const override {
    const inode_ptr found = find(path);
    return found && !found->writer.expired();
  }

  file_ptr create(const std::string& path) override {
    if (!open(path)) make(path, item_kind::file);
    return open_for(path, true);
  }
  void make_folder(const std::string& path) override { make(path, item_kind::folder); }
  void make_link(const std::string& path, const std::string& target) override {
    make(path, item_kind::link)->content = target;
  }
  /// Takes two calls, as on a real disk.
  std::uint32_t set_attributes(const std::string& path, const item& as) override {
    const inode_ptr found = need(path);
    if (found->is.kind == item_kind::link) return 0;
    begin_call();
    disk_.undo_.emplace_back([found, was = std::exchange(found->is.mode, as.mode)] { found->is.mode = was; });
    disk_.touch(found, found->is.modified_ns);
    disk_.raise(*found, IN_ATTRIB);
    if (found->is.kind != item_kind::file) return as.mode;
    begin_call();
    disk_.touch(found, as.modified_ns);
    disk_.raise(*found, IN_MODIFY);
    return as.mode;
  }
  std::uint32_t inherit_access(const std::string&, std::uint32_t mode, const folder&, const std::string&) override {
    return mode;  // it has one user
  }
  std::error_code move(const std::string& path, folder& to, const std::string& to_path, move_mode how) override {
    if (this == &disk_.users() && &to == &disk_.state()) disk_.before_move(path);
    if (this == &disk_.state() && &to == &disk_.users()) disk_.before_move(to_path);
    const directory& other = dynamic_cast<directory&>(to);
    const inode_ptr moved = find(path);
    const inode_ptr target = other.folder_above(to_path);
    const inode_ptr displaced = other.find(to_path);
    if (!moved || !target || (how == move_mode::exchange && !displaced))
      return std::make_error_code(std::errc::no_such_file_or_directory);
    if (this == &other && is_within(to_path, path)) return std::make_error_code(std::errc::invalid_argument);
    if (how == move_mode::no_replace && displaced) return std::make_error_code(std::errc::file_exists);
    if (displaced && how == move_mode::replace && !displaced->items.empty())
      return std::make_error_code(std::errc::directory_not_empty);
    begin_call();
    const inode_ptr source = moved->above.lock();
    disk_.raise(*moved, IN_MOVED_FROM);
    if (displaced) disk_.relink(displaced, nullptr, "");
    disk_.relink(moved, target, name_of(to_path));
    disk_.raise(*moved, IN_MOVED_TO);
    if (how != move_mode::exchange) return {};
    disk_.relink(displaced, source, name_of(path));
    if (&other == &disk_.users() && disk_.on_event)
      disk_.on_event(target->is.inode, to_path,
                     IN_MOVED_FROM | (displaced->is.kind == item_kind::folder ? IN_ISDIR : 0));
    disk_.raise(*displaced, IN_MOVED_TO);
    return {};
  }
  std::error_code erase(const std::string& path) override {
    const inode_ptr found = find(path);
    if (!found) return std::make_error_code(std::errc::no_such_file_or_directory);
    if (!found->items.empty()) return std::make_error_code(std::errc::directory_not_empty);
    begin_call();
    ++disk_.free_inodes_;
    disk_.raise(*found, IN_DELETE);
    disk_.relink(found, nullptr, "");
    return {};
  }

  [[nodiscard]] std::uint64_t free_bytes() const override { return disk_.is_full() ? 0 : UINT64_MAX; }
  [[nodiscard]] std::uint64_t free_inodes() const noexcept override { return disk_.free_inodes_; }
  /// It may miss what changes while it runs.
  awaitable<void> sync_all() override {
    const bool is_early = ++disk_.full_syncs_ % 2 == 0;
    if (is_early) disk_.sync_now();
    co_await disk_.wait_for_disk();
    if (!is_early) disk_.sync_now();
  }
  [[nodiscard]] std::string boot_id() const override { return std::to_string(disk_.boots_); }

  [[nodiscard]] inode_ptr find(std::string_view path) const {
    const inode* above = disk_.top_.get();
    for (std::string_view name = root_;;) {
      const auto found = above->items.find(name);
      if (found == above->items.end()) return nullptr;
      if (path.empty()) return found->second;
      above = found->second.get();
      name = path.substr(0, path.find('/'));
      path.remove_prefix(std::min(name.size() + 1, path.size()));
    }
  }

 private:
  void begin_call() const { disk_.calls_.push_back(disk_.undo_.size()); }
  [[nodiscard]] inode_ptr need(const std::string& path) const {
    inode_ptr found = find(path);
    if (!found) fail_with(std::errc::no_such_file_or_directory);
    return found;
  }
  [[nodiscard]] inode_ptr folder_above(const std::string& path) const {
    const inode_ptr above = find(parent_of(path));
    return above && above->is.kind == item_kind::folder ? above : nullptr;
  }
  inode_ptr make(const std::string& path, item_kind kind) {
    const inode_ptr above = folder_above(path);
    if (!above) fail_with(std::errc::no_such_file_or_directory);
    if (find(path)) fail_with(std::errc::file_exists);
    begin_call();
    return disk_.make(above, name_of(path), kind);
  }

  memory_disk& disk_;
  const std::string root_;
};

memory_disk::memory_disk()
    : top_(std::make_shared<inode>()),
      users_(std::make_unique<directory>(*this, users_name)),
      state_(std::make_unique<directory>(*this, "state")),
      outside_(std::make_unique<directory>(*this, "outside")) {
  for (const char* const name : {users_name, "state", "outside"}) make(top_, name, item_kind::folder);
  sync_now();
}

/// Timestamps are as coarse as the kernel's.
std::int64_t memory_disk::tick() const { return now_ns() / 4'000'000 * 4'000'000; }

void memory_disk::raise(const inode& item, std::uint32_t mask) const {
  const std::string path = on_event ? item.path() : "";
  if (!path.empty())
    on_event(item.above.lock()->is.inode, path, mask | (item.is.kind == item_kind::folder ? IN_ISDIR : 0));
}

memory_disk::inode_ptr memory_disk::make(const inode_ptr& above, const std::string& name, item_kind kind) {
  const auto made = std::make_shared<inode>();
  made->is.kind = kind;
  made->is.mode = kind == item_kind::link ? 0 : 0700;
  made->is.inode = ++last_inode_;
  --free_inodes_;
  if (kind != item_kind::folder) made->is.modified_ns = tick();
  relink(made, above, name);
  raise(*made, IN_CREATE);
  return made;
}

void memory_disk::relink(const inode_ptr& item, const inode_ptr& above, const std::string& name) {
  undo_.emplace_back([item, from = item->above.lock(), as = item->name] { inode::link(item, from, as); });
  inode::link(item, above, name);
  touch(item, item->is.modified_ns);
}

/// The times of a later write stay or go with its content.
void memory_disk::touch(const inode_ptr& item, std::int64_t modified_ns) {
  if (item->is.kind == item_kind::folder) return;
  undo_.emplace_back([item, was = item->is, writes = item->writes] {
    if (item->writes != writes) return;
    item->is.modified_ns = was.modified_ns;
    item->is.changed_ns = was.changed_ns;
  });
  item->is.modified_ns = modified_ns;
  item->is.changed_ns = tick();
}

file_ptr memory_disk::open_for_writing(const std::string& path) {
  const directory& of_users = dynamic_cast<directory&>(*users_);
  file_ptr opened = of_users.open_for(path, true);
  if (opened) of_users.find(path)->writer = opened;
  return opened;
}

std::string memory_disk::path_of(const open_file& it) { return dynamic_cast<const file&>(it).path(); }

void memory_disk::remove_folder() {
  if (const auto found = top_->items.find(users_name); found != top_->items.end())
    inode::link(inode_ptr(found->second), nullptr, "");
  sync_now();
}

void memory_disk::replace_folder() {
  remove_folder();
  make(top_, users_name, item_kind::folder);
  sync_now();
}

void memory_disk::sync_now() {
  for (const inode_ptr& each : std::exchange(written_, {})) each->durable.reset();
  undo_.clear();
  calls_.clear();
}

void memory_disk::lose_power(sim::random_stream& random) {
  ++boots_;
  const std::size_t kept = random.chance(0.3) ? 0 : random.below(calls_.size() + 1);
  for (; kept < calls_.size() && undo_.size() > calls_[kept]; undo_.pop_back()) undo_.back()();
  for (const inode_ptr& each : written_) {
    const auto durable = std::exchange(each->durable, std::nullopt);
    if (!durable || random.chance(0.5)) continue;
    each->content = durable->first;
    each->is.size = each->content.size();
    if (random.chance(0.3)) continue;  // the new times have reached the disk
    each->is.modified_ns = durable->second.modified_ns;
    each->is.changed_ns = durable->second.changed_ns;
  }
  sync_now();
}

memory_disk::image memory_disk::take_image() const { return top_->copy(); }

void memory_disk::put_back(const image& earlier) {
  ++boots_;
  sync_now();
  top_ = earlier->copy();
}

}  // namespace lockstep::live_files
