#include "live_files/simulation/memory_disk.hpp"

namespace lockstep::live_files {

struct memory_disk::inode {
  stamp is;
  std::string content;
  std::optional<std::pair<std::string, std::int64_t>> durable;  // content and time, while there are unsynced writes
  std::weak_ptr<open_file> writer;
};

class memory_disk::file final : public open_file {
 public:
  file(memory_disk& on, inode_ptr of) : disk_(on), self_(std::move(of)) {}

  [[nodiscard]] stamp look() const override { return self_->is; }
  std::size_t read(std::uint64_t offset, mutable_bytes into) const override {
    if (offset >= self_->content.size()) return 0;
    return self_->content.copy(reinterpret_cast<char*>(into.data()), into.size(), offset);
  }
  void write(std::uint64_t offset, bytes_view bytes) override {
    if (disk_.is_full()) throw std::system_error(std::make_error_code(std::errc::no_space_on_device));
    resize(std::max(self_->content.size(), offset + bytes.size()));
    self_->content.replace(offset, bytes.size(), as_text(bytes));
  }
  void resize(std::uint64_t size) override {
    if (!self_->durable) self_->durable.emplace(self_->content, self_->is.modified_ns);
    self_->content.resize(size);
    self_->is.size = size;
    self_->is.modified_ns = self_->is.changed_ns = disk_.tick();
  }
  awaitable<void> sync() override {
    co_await disk_.wait_for_disk();
    self_->durable.reset();
    disk_.durable_names_ = disk_.names_;
  }

 private:
  memory_disk& disk_;
  const inode_ptr self_;
};

class memory_disk::directory final : public folder {
 public:
  directory(memory_disk& on, std::string root) : disk_(on), root_(std::move(root)) {}

  [[nodiscard]] bool is_there() const override { return true; }
  [[nodiscard]] std::optional<stamp> look(const std::string& path) const override {
    const inode_ptr found = disk_.find(full(path));
    return found ? std::optional(found->is) : std::nullopt;
  }
  [[nodiscard]] std::vector<std::string> list(const std::string& path) const override {
    std::vector<std::string> found;
    const std::string below = full(path) + "/";
    for (auto each = disk_.names_.lower_bound(below); each != disk_.names_.end() && each->first.starts_with(below);
         ++each) {
      if (each->first.find('/', below.size()) == std::string::npos) found.push_back(each->first.substr(below.size()));
    }
    return found;
  }
  [[nodiscard]] file_ptr open(const std::string& path) const override {
    const inode_ptr found = disk_.find(full(path));
    return found && found->is.kind == item_kind::file ? std::make_shared<file>(disk_, found) : nullptr;
  }
  [[nodiscard]] std::string target_of(const std::string& path) const override { return need(path)->content; }
  [[nodiscard]] bool has_acl(const std::string&) const override { return false; }
  [[nodiscard]] bool has_writer(const std::string& path) const override {
    const inode_ptr found = disk_.find(full(path));
    return found && !found->writer.expired();
  }

  file_ptr create(const std::string& path) override {
    if (!open(path)) disk_.make(full(path), item_kind::file);
    return open(path);
  }
  void make_folder(const std::string& path) override {
    disk_.make(full(path), item_kind::folder);
    report_folder(path);
  }
  void make_link(const std::string& path, const std::string& target) override {
    disk_.make(full(path), item_kind::link)->content = target;
  }
  std::uint32_t set_attributes(const std::string& path, const item& as) override {
    stamp& is = need(path)->is;
    if (is.kind != item_kind::link) is.mode = as.mode;
    if (is.kind != item_kind::file) return is.mode;
    is.modified_ns = as.modified_ns;
    is.changed_ns = disk_.tick();
    return is.mode;
  }
  std::uint32_t inherit_access(const std::string&, std::uint32_t mode, const folder&, const std::string&) override {
    return mode;  // it has one user
  }
  std::error_code move(const std::string& path, folder& to, const std::string& to_path, move_mode how) override {
    if (this == &disk_.users() && &to == &disk_.state()) disk_.before_move(path);
    if (this == &disk_.state() && &to == &disk_.users()) disk_.before_move(to_path);
    const std::string a = full(path);
    const directory& other = dynamic_cast<directory&>(to);
    const std::string b = other.full(to_path);
    if (!disk_.find(a) || !disk_.has_parent(b) || (how == move_mode::exchange && !disk_.find(b))) {
      return std::make_error_code(std::errc::no_such_file_or_directory);
    }
    if (is_within(b, a)) return std::make_error_code(std::errc::invalid_argument);
    if (how == move_mode::no_replace && disk_.find(b)) return std::make_error_code(std::errc::file_exists);
    const names displaced = disk_.cut_out(b);
    disk_.put_in(b, disk_.cut_out(a));
    if (how == move_mode::exchange) disk_.put_in(a, displaced);
    if (is_folder(path) || other.is_folder(to_path)) {
      report_folder(path);
      other.report_folder(to_path);
    }
    return {};
  }
  std::error_code erase(const std::string& path) override {
    if (!list(path).empty()) return std::make_error_code(std::errc::directory_not_empty);
    const bool was_folder = is_folder(path);
    if (disk_.names_.erase(full(path)) == 0) return std::make_error_code(std::errc::no_such_file_or_directory);
    if (was_folder) report_folder(path);
    return {};
  }

  [[nodiscard]] std::uint64_t free_bytes() const override { return disk_.is_full() ? 0 : UINT64_MAX; }
  awaitable<void> sync_all() override {
    co_await disk_.wait_for_disk();
    disk_.sync_now();
  }
  [[nodiscard]] std::string boot_id() const override { return std::to_string(disk_.boots_); }

 private:
  [[nodiscard]] std::string full(const std::string& path) const { return path.empty() ? root_ : root_ + "/" + path; }
  [[nodiscard]] inode_ptr need(const std::string& path) const {
    inode_ptr found = disk_.find(full(path));
    if (!found) throw std::system_error(std::make_error_code(std::errc::no_such_file_or_directory));
    return found;
  }
  [[nodiscard]] bool is_folder(const std::string& path) const {
    const inode_ptr found = disk_.find(full(path));
    return found && found->is.kind == item_kind::folder;
  }
  void report_folder(const std::string& path) const {
    if (this == &disk_.users() && disk_.on_folder) disk_.on_folder(path);
  }

  memory_disk& disk_;
  const std::string root_;
};

memory_disk::memory_disk()
    : users_(std::make_unique<directory>(*this, "users")),
      state_(std::make_unique<directory>(*this, "state")),
      outside_(std::make_unique<directory>(*this, "outside")) {
  make("users", item_kind::folder);
  make("state", item_kind::folder);
  make("outside", item_kind::folder);
  durable_names_ = names_;
}

/// Timestamps are as coarse as the kernel's.
std::int64_t memory_disk::tick() const { return now_ns() / 4'000'000 * 4'000'000; }

memory_disk::inode_ptr memory_disk::find(const std::string& path) const {
  const auto found = names_.find(path);
  return found == names_.end() ? nullptr : found->second;
}

bool memory_disk::has_parent(const std::string& path) const {
  const std::size_t slash = path.rfind('/');
  const inode_ptr above = find(path.substr(0, slash));
  return slash == std::string::npos || (above && above->is.kind == item_kind::folder);
}

memory_disk::inode_ptr memory_disk::make(const std::string& path, item_kind kind) {
  if (!has_parent(path)) throw std::system_error(std::make_error_code(std::errc::no_such_file_or_directory));
  if (find(path)) throw std::system_error(std::make_error_code(std::errc::file_exists));
  const auto made = std::make_shared<inode>();
  made->is.kind = kind;
  made->is.mode = kind == item_kind::link ? 0 : 0700;
  made->is.inode = ++last_inode_;
  return names_[path] = made;
}

/// @return the item and all below it, keyed by their paths relative to `path`.
memory_disk::names memory_disk::cut_out(const std::string& path) {
  names tree;
  for (auto each = names_.lower_bound(path); each != names_.end() && each->first.starts_with(path);) {
    const bool belongs = is_within(each->first, path);
    if (belongs) tree[each->first.substr(path.size())] = each->second;
    each = belongs ? names_.erase(each) : std::next(each);
  }
  return tree;
}

void memory_disk::put_in(const std::string& path, const names& tree) {
  for (const auto& [rest, each] : tree) names_[path + rest] = each;
  if (stamp& moved = find(path)->is; moved.kind != item_kind::folder) moved.changed_ns = tick();
}

file_ptr memory_disk::open_for_writing(const std::string& path) {
  file_ptr opened = users_->open(path);
  if (opened) find("users/" + path)->writer = opened;
  return opened;
}

std::string memory_disk::path_of(const open_file& it) const {
  for (const auto& [path, each] : names_) {
    if (each->is.inode == it.look().inode && path.starts_with("users/")) return path.substr(path.find('/') + 1);
  }
  return "";
}

void memory_disk::replace_folder() {
  (void)cut_out("users");
  make("users", item_kind::folder);
}

void memory_disk::sync_now() {
  for (const auto& [path, each] : names_) each->durable.reset();
  durable_names_ = names_;
}

void memory_disk::lose_power(sim::random_stream& random) {
  ++boots_;
  if (random.chance(0.5)) names_ = durable_names_;
  durable_names_ = names_;
  for (const auto& [path, each] : names_) {
    if (each->durable && random.chance(0.5)) {
      std::tie(each->content, each->is.modified_ns) = *each->durable;
      each->is.size = each->content.size();
    }
    each->durable.reset();
  }
}

}  // namespace lockstep::live_files
