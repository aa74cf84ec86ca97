// The bodies of inode. See sim/detail/inode.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/inode.hpp"

namespace lockstep::sim::detail {

LOCKSTEP_SIM_DECL void inode::write(std::uint64_t sequence, std::uint64_t offset, std::span<const bytes_view> from,
                                    std::uint64_t count) {
  remember(sequence, offset, count, size, false);
  grow(sequence, offset + count);
  std::byte* to = cached.data() + offset;
  for (const bytes_view each : from) {
    const std::size_t part = static_cast<std::size_t>(std::min<std::uint64_t>(each.size(), count));
    if (part != 0) std::memcpy(to, each.data(), part);
    to += part;
    count -= part;
  }
  if (weight() > fold_at && syncs_in_flight == 0) fold();
}

LOCKSTEP_SIM_DECL std::uint64_t inode::truncate(std::uint64_t sequence, std::uint64_t length) {
  // Only allocated pages can hold nonzero bytes.
  if (length < size) remember(sequence, length, size - length, std::min(size, blocks.end() * page_size), true);
  const std::uint64_t freed = blocks.cut(pages_of(length));
  if (length == size) return freed;
  cached.resize(length);
  remember_size(sequence, length);
  return freed;
}

LOCKSTEP_SIM_DECL void inode::grow(std::uint64_t sequence, std::uint64_t end) {
  if (end <= size) return;
  cached.resize(end);
  remember_size(sequence, end);
}

LOCKSTEP_SIM_DECL void inode::become(bytes_view bytes) {
  cached.resize(0);
  cached.resize(bytes.size());
  if (!bytes.empty()) std::memcpy(cached.data(), bytes.data(), bytes.size());
  size = durable_size = bytes.size();
  durable_version = unique_number();
  forget_changes();
  blocks.clear();
  give_space();
}

LOCKSTEP_SIM_DECL void inode::copy_from(const inode& other) {
  cached.resize(other.size);
  if (other.size != 0) std::memcpy(cached.data(), other.cached.data(), static_cast<std::size_t>(other.size));
  size = other.size;
  durable_size = other.durable_size;
  changes = other.changes;
  replaced = other.replaced;
  sizes = other.sizes;
  stale = other.stale;
  any_lost = other.any_lost;
  fold_at = other.fold_at;
  blocks = other.blocks;
}

LOCKSTEP_SIM_DECL void inode::make_durable(std::uint64_t up_to) {
  const auto newer =
      std::find_if(changes.rbegin(), changes.rend(), [up_to](const change& each) { return each.sequence <= up_to; });
  const auto covered = static_cast<std::size_t>(changes.rend() - newer);
  if (any_lost || !stale.empty()) leave_stale(covered);
  drop(covered);
  std::size_t sizes_covered = 0;
  while (sizes_covered < sizes.size() && sizes[sizes_covered].sequence <= up_to) ++sizes_covered;
  if (covered != 0 || sizes_covered != 0) durable_version = unique_number();
  if (sizes_covered == 0) return;
  durable_size = sizes[sizes_covered - 1].size;
  sizes.erase(sizes.begin(), sizes.begin() + static_cast<std::ptrdiff_t>(sizes_covered));
}

LOCKSTEP_SIM_DECL void inode::mark_clean(std::uint64_t up_to) {
  for (change& each : changes) {
    if (each.sequence > up_to) break;
    each.lost = any_lost = true;
  }
}

LOCKSTEP_SIM_DECL void inode::read_durable(std::uint64_t offset, mutable_bytes into) const {
  fill(into, offset);
  for (std::size_t i = changes.size(); i-- > 0;) undo(changes[i], into, offset);
  for (const auto& [number, content] : stale) {
    place(into, offset, number * page_size, content);
  }
  if (offset + into.size() <= durable_size) return;
  const std::uint64_t inside = durable_size > offset ? durable_size - offset : 0;
  std::fill(into.begin() + static_cast<std::ptrdiff_t>(inside), into.end(), std::byte{});
}

LOCKSTEP_SIM_DECL std::vector<std::byte> inode::durable_bytes() const {
  std::vector<std::byte> bytes(static_cast<std::size_t>(durable_size));
  read_durable(0, bytes);
  return bytes;
}

LOCKSTEP_SIM_DECL void inode::lose_power(const power_cut& cut, random_stream& random) {
  if (!changes.empty() || !stale.empty() || !sizes.empty()) become_survivor(cut, random);
  blocks.cut(pages_of(size));
  if (!owner) give_space();  // a removed file comes back
  syncs_in_flight = 0;
}

LOCKSTEP_SIM_DECL void inode::remember(std::uint64_t sequence, std::uint64_t offset, std::uint64_t length,
                                       std::uint64_t nonzero_end, bool cut) {
  const std::uint64_t count = nonzero_end > offset ? std::min(length, nonzero_end - offset) : 0;
  changes.push_back({sequence, offset, length, replaced.size(), count, cut, false});
  if (count == 0) return;
  const std::byte* const from = cached.data() + offset;
  replaced.insert(replaced.end(), from, from + count);
}

LOCKSTEP_SIM_DECL void inode::remember_size(std::uint64_t sequence, std::uint64_t changed) {
  size = changed;
  sizes.push_back({sequence, size});
  if (sizes.size() > 64 && syncs_in_flight == 0 && sizes[31].size < sizes[32].size && sizes[32].size < sizes[33].size) {
    sizes.erase(sizes.begin() + 32);
  }
}

LOCKSTEP_SIM_DECL void inode::forget_changes() {
  changes.clear();
  replaced.clear();
  sizes.clear();
  stale.clear();
  any_lost = false;
  fold_at = first_fold;
}

LOCKSTEP_SIM_DECL void inode::drop(std::size_t count) {
  if (count == changes.size()) {
    changes.clear();
    replaced.clear();
    any_lost = false;
    fold_at = first_fold;
    return;
  }
  if (count == 0) return;
  const std::uint64_t bytes = changes[count].replaced_at;
  changes.erase(changes.begin(), changes.begin() + static_cast<std::ptrdiff_t>(count));
  replaced.erase(replaced.begin(), replaced.begin() + static_cast<std::ptrdiff_t>(bytes));
  any_lost = false;
  for (change& each : changes) {
    each.replaced_at -= bytes;
    any_lost = any_lost || each.lost;
  }
}

LOCKSTEP_SIM_DECL bool inode::has_content(const std::byte* from, const std::byte* end) {
  return std::any_of(from, end, [](std::byte each) { return each != std::byte{}; });
}

LOCKSTEP_SIM_DECL void inode::give_space() {
  for (std::uint64_t number = 0; number < pages_of(size); ++number) {
    const std::byte* const end = cached.data() + std::min((number + 1) * page_size, size);
    if (has_content(cached.data() + number * page_size, end)) blocks.insert(number);
  }
}

LOCKSTEP_SIM_DECL void inode::fill(mutable_bytes into, std::uint64_t offset) const {
  const std::uint64_t known = cached.size() > offset ? std::min<std::uint64_t>(cached.size() - offset, into.size()) : 0;
  if (known != 0) std::memcpy(into.data(), cached.data() + offset, static_cast<std::size_t>(known));
  std::fill(into.begin() + static_cast<std::ptrdiff_t>(known), into.end(), std::byte{});
}

LOCKSTEP_SIM_DECL void inode::undo(const change& what, mutable_bytes into, std::uint64_t offset) const {
  place(into, offset, what.offset,
        bytes_view(replaced).subspan(static_cast<std::size_t>(what.replaced_at),
                                     static_cast<std::size_t>(what.replaced)));
  const std::uint64_t from = std::max(what.offset + what.replaced, offset);
  const std::uint64_t to = std::min(what.end(), offset + into.size());
  if (from < to) std::memset(into.data() + (from - offset), 0, static_cast<std::size_t>(to - from));
}

LOCKSTEP_SIM_DECL void inode::place(mutable_bytes into, std::uint64_t offset, std::uint64_t at, bytes_view content) {
  const std::uint64_t from = std::max(at, offset);
  const std::uint64_t to = std::min(at + content.size(), offset + into.size());
  if (from < to) {
    std::memcpy(into.data() + (from - offset), content.data() + (from - at), static_cast<std::size_t>(to - from));
  }
}

LOCKSTEP_SIM_DECL std::vector<inode::touch> inode::touches(std::size_t first, std::size_t last) const {
  std::vector<touch> result;
  for (std::size_t i = first; i < last; ++i) {
    for (std::uint64_t number = changes[i].offset / page_size; number < pages_of(changes[i].end()); ++number) {
      result.push_back({number, i});
    }
  }
  std::sort(result.begin(), result.end());
  return result;
}

LOCKSTEP_SIM_DECL page inode::state_after(std::size_t count, std::uint64_t number,
                                          std::span<const touch> touching) const {
  page result;
  fill(result, number * page_size);
  for (std::size_t i = touching.size(); i-- > 0 && touching[i].i >= count;) {
    undo(changes[touching[i].i], result, number * page_size);
  }
  return result;
}

LOCKSTEP_SIM_DECL page inode::durable_page(std::uint64_t number, std::span<const touch> touching) const {
  const auto known = stale.find(number);
  return known != stale.end() ? known->second : state_after(0, number, touching);
}

LOCKSTEP_SIM_DECL std::size_t inode::cut_within(std::uint64_t number, const change& truncate) {
  const std::uint64_t from = number * page_size;
  return truncate.offset > from ? static_cast<std::size_t>(truncate.offset - from) : 0;
}

LOCKSTEP_SIM_DECL void inode::cut_page(page& of, std::size_t cut) {
  std::fill(of.begin() + static_cast<std::ptrdiff_t>(cut), of.end(), std::byte{});
}

LOCKSTEP_SIM_DECL void inode::leave_stale(std::size_t covered) {
  const std::vector<touch> all = touches(0, changes.size());
  for_each_page(all, [&](std::uint64_t number, std::span<const touch> touching) {
    if (touching.front().i >= covered) return;
    page durable = durable_page(number, touching);
    for (const touch& each : touching) {
      const change& what = changes[each.i];
      if (each.i >= covered) break;
      if (what.cut)
        cut_page(durable, cut_within(number, what));
      else if (!what.lost)
        durable = state_after(each.i + 1, number, touching);
    }
    if (durable == state_after(covered, number, touching))
      stale.erase(number);
    else
      stale[number] = durable;
  });
}

LOCKSTEP_SIM_DECL void inode::fold() {
  std::size_t first = 0, last = 0;
  for (std::size_t begin = 0, i = 0; i < changes.size() * 3 / 4; ++i) {
    if (changes[i].cut || changes[i].lost) begin = i + 1;
    if (i + 1 - begin > last - first && begin <= i) first = begin, last = i + 1;
  }
  if (last - first > 1) fold(first, last);
  fold_at = first_fold + 2 * weight();
}

LOCKSTEP_SIM_DECL void inode::fold(std::size_t first, std::size_t last) {
  std::vector<change> folded(changes.begin(), changes.begin() + static_cast<std::ptrdiff_t>(first));
  std::vector<std::byte> bytes(replaced.begin(),
                               replaced.begin() + static_cast<std::ptrdiff_t>(changes[first].replaced_at));
  const std::vector<touch> all = touches(first, changes.size());
  for_each_page(all, [&](std::uint64_t number, std::span<const touch> touching) {
    if (touching.front().i >= last) return;
    change whole;
    whole.offset = number * page_size;
    for (const touch& each : touching) {
      if (each.i >= last) break;
      whole.sequence = changes[each.i].sequence;
      whole.length = std::max(whole.length, std::min(changes[each.i].end() - whole.offset, std::uint64_t{page_size}));
    }
    const page before = state_after(first, number, touching);
    whole.replaced_at = bytes.size();
    whole.replaced = whole.length;
    bytes.insert(bytes.end(), before.begin(), before.begin() + static_cast<std::ptrdiff_t>(whole.length));
    folded.push_back(whole);
  });
  // The offsets decide among pages of one write, so that the order is the same everywhere.
  const auto of_pages = folded.begin() + static_cast<std::ptrdiff_t>(first);
  std::sort(of_pages, folded.end(), [](const change& a, const change& b) {
    return std::pair(a.sequence, a.offset) < std::pair(b.sequence, b.offset);
  });
  std::vector<std::byte> in_order(bytes.begin(),
                                  bytes.begin() + static_cast<std::ptrdiff_t>(changes[first].replaced_at));
  const auto append = [&in_order](change& what, const std::vector<std::byte>& from) {
    const auto at = from.begin() + static_cast<std::ptrdiff_t>(what.replaced_at);
    what.replaced_at = in_order.size();
    in_order.insert(in_order.end(), at, at + static_cast<std::ptrdiff_t>(what.replaced));
  };
  for (auto at = of_pages; at != folded.end(); ++at) append(*at, bytes);
  for (std::size_t i = last; i < changes.size(); ++i) {
    folded.push_back(changes[i]);
    append(folded.back(), replaced);
  }
  changes = std::move(folded);
  replaced = std::move(in_order);
}

LOCKSTEP_SIM_DECL void inode::become_survivor(const power_cut& cut, random_stream& random) {
  std::size_t sizes_kept = cut.size == survives::everything ? sizes.size() : 0;
  if (cut.size == survives::something) sizes_kept = static_cast<std::size_t>(random.below(sizes.size() + 1));
  const std::uint64_t truncated_up_to = sizes_kept == 0 ? 0 : sizes[sizes_kept - 1].sequence;
  const std::uint64_t kept_size = sizes_kept == 0 ? durable_size : sizes[sizes_kept - 1].size;

  // Half of the time the pages went out in the order of writing, and only the last of them may be torn.
  const bool in_order = random.below(2) == 0;
  const std::uint64_t first = changes.empty() ? 0 : changes.front().sequence;
  const std::uint64_t last = changes.empty() ? 0 : changes.back().sequence;
  const std::uint64_t written_up_to = changes.empty() ? 0 : first - 1 + random.below(last - first + 2);

  cached.resize(std::max(size, kept_size));
  restore_unchanged_stale_pages(kept_size);
  const std::vector<touch> all = touches(0, changes.size());
  for_each_page(all, [&](std::uint64_t number, std::span<const touch> touching) {
    const std::vector<candidate> candidates = candidates_of(number, touching, truncated_up_to);
    std::size_t chosen = 0;
    bool torn = false;
    if (cut.data == survives::everything) {
      for (std::size_t i = 0; i < candidates.size(); ++i) {
        if (!candidates[i].lost) chosen = i;
      }
    } else if (cut.data == survives::something) {
      if (in_order) {
        while (chosen + 1 < candidates.size() && candidates[chosen + 1].sequence <= written_up_to) ++chosen;
      } else {
        chosen = static_cast<std::size_t>(random.below(candidates.size()));
      }
      torn = chosen + 1 < candidates.size() && random.below(4) == 0;
    }
    page content = content_of(candidates[chosen], number, touching);
    if (torn) tear(content, content_of(candidates[chosen + 1], number, touching), random);
    restore_page(number, content, kept_size);
  });
  cached.resize(kept_size);
  size = durable_size = kept_size;
  durable_version = unique_number();
  forget_changes();
}

LOCKSTEP_SIM_DECL void inode::restore_page(std::uint64_t number, const page& content, std::uint64_t kept_size) {
  const std::uint64_t at = number * page_size;
  if (at >= kept_size) return;
  const auto count = static_cast<std::size_t>(std::min<std::uint64_t>(page_size, kept_size - at));
  std::memcpy(cached.data() + at, content.data(), count);
  if (has_content(content.data(), content.data() + count)) blocks.insert(number);
}

LOCKSTEP_SIM_DECL void inode::restore_unchanged_stale_pages(std::uint64_t kept_size) {
  for (const auto& [number, content] : stale) {
    const bool is_changed = std::any_of(changes.begin(), changes.end(), [at = number * page_size](const change& each) {
      return each.offset < at + page_size && each.end() > at;
    });
    if (!is_changed) restore_page(number, content, kept_size);
  }
}

LOCKSTEP_SIM_DECL std::vector<inode::candidate> inode::candidates_of(std::uint64_t number,
                                                                     std::span<const touch> touching,
                                                                     std::uint64_t truncated_up_to) const {
  std::vector<candidate> result(1);
  for (const touch& each : touching) {
    const change& what = changes[each.i];
    if (!what.cut) {
      result.push_back({what.sequence, each.i + 1, page_size, what.lost});
      continue;
    }
    // Writes after a lost truncate went to blocks that no file owns.
    if (what.sequence > truncated_up_to) break;
    const std::size_t cut = cut_within(number, what);
    for (candidate& before : result) before.cut = std::min(before.cut, cut);
    if (cut == 0) result.resize(1);
  }
  return result;
}

LOCKSTEP_SIM_DECL page inode::content_of(const candidate& of, std::uint64_t number,
                                         std::span<const touch> touching) const {
  page result = of.changes == 0 ? durable_page(number, touching) : state_after(of.changes, number, touching);
  cut_page(result, of.cut);
  return result;
}

LOCKSTEP_SIM_DECL void inode::tear(page& older, const page& newer, random_stream& random) {
  for (std::size_t at = 0; at < page_size; at += sector_size) {
    if (random.below(2) == 0) std::memcpy(older.data() + at, newer.data() + at, sector_size);
  }
}

}  // namespace lockstep::sim::detail
