#include "live_files/reading.hpp"

#include "live_files/content_hash.hpp"

#include <algorithm>
#include <cstring>

namespace lockstep::live_files {

item item_of(const stamp& disk) {
  item made;
  made.kind = disk.kind;
  made.mode = disk.mode;
  if (disk.kind != item_kind::file) return made;
  made.modified_ns = disk.modified_ns;
  made.size = disk.size;
  return made;
}

std::string read_start(const open_file& from, std::uint64_t size) {
  std::string content(size, '\0');
  content.resize(from.read(0, std::as_writable_bytes(std::span(content))));
  return content;
}

content_hash hash_at_once(const open_file& of) {
  content_hasher hasher;
  std::array<std::byte, 32 * 1024> bytes;
  for (std::uint64_t at = 0; const std::size_t count = of.read(at, bytes); at += count) {
    hasher.add(bytes_view(bytes).first(count));
  }
  return hasher.result();
}

bool is_zeros(bytes_view block) {
  return block.empty() ||
         (block[0] == std::byte{0} && std::memcmp(block.data(), block.data() + 1, block.size() - 1) == 0);
}

std::uint64_t sum_of_block(bytes_view block) {
  return is_zeros(block) ? 0 : std::max<std::uint64_t>(hash_of(block).low, 1);
}

awaitable<std::optional<file_digest>> digest_of(file_ptr file, std::uint64_t size) {
  content_hasher hasher;
  std::optional<file_digest> result(std::in_place);
  std::vector<std::byte> bytes(std::min<std::uint64_t>(block_bytes, size));
  for (std::uint64_t at = 0; at < size; at += block_bytes) {
    const mutable_bytes block = mutable_bytes(bytes).first(std::min<std::uint64_t>(block_bytes, size - at));
    if (file->read(at, block) != block.size()) co_return std::nullopt;
    hasher.add(block);
    result->sums.push_back(sum_of_block(block));
    co_await let_others_run();
  }
  result->hash = hasher.result();
  co_return result;
}

awaitable<folder_sum> sum_up(const folder& of, const ignore_rules& ignored, const mode_lookup& mode_of) {
  folder_sum sum;
  content_hasher all;
  std::vector<std::string> left;
  const auto descend = [&](const std::string& path) {
    std::vector<std::string> below = of.list(path);
    std::sort(below.rbegin(), below.rend());
    for (const std::string& name : below) left.push_back(join_path(path, name));
  };
  descend("");
  while (!left.empty()) {
    const std::string path = std::move(left.back());
    left.pop_back();
    try {
      const std::optional<stamp> is = of.look(path);
      if (!is || is->kind == item_kind::other || ignored.matches(path, is->kind == item_kind::folder)) continue;
      item one = item_of(*is);
      one.mode = mode_of(path, *is);
      if (is->kind == item_kind::folder) descend(path);
      if (is->kind == item_kind::link) one.target = of.target_of(path);
      if (const file_ptr file = is->kind == item_kind::file ? of.open(path) : nullptr) {
        const std::optional<file_digest> read = co_await digest_of(file, is->size);
        if (read) one.hash = read->hash;
      }
      all.add(value_bytes(path).view());
      all.add(value_bytes(one).view());
      ++sum.items;
    } catch (const std::system_error& error) {
      if (error.code() == std::errc::cross_device_link) continue;
      if (error.code() != std::errc::permission_denied) throw;
      if (++sum.unread == 1) sum.first_unread = path;
    }
  }
  sum.hash = all.result();
  co_return sum;
}

}  // namespace lockstep::live_files
