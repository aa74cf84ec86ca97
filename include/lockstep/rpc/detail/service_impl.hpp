// The function bodies of lockstep/rpc/service.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/rpc/service.hpp"

#include <algorithm>

namespace lockstep {

LOCKSTEP_DECL awaitable<void> rpc_request::wait_for_room() const {
  if (!has_room()) co_await room->wait_for_room();
}

LOCKSTEP_DECL awaitable<void> rpc_item_writer::write_in_pieces(bytes_view answer, std::size_t item_bytes) {
  for (std::size_t at = 0; at < answer.size(); at += item_bytes) {
    co_await write(answer.subspan(at, std::min(item_bytes, answer.size() - at)));
  }
}

LOCKSTEP_DECL void rpc_reply::fail(std::uint32_t code, std::string text) {
  failed_ = true;
  code_ = code;
  text_ = std::move(text);
}

LOCKSTEP_DECL void rpc_reply::reset() noexcept {
  body_.clear();
  failed_ = false;
  allows_repeat_ = false;
  code_ = 0;
  text_.clear();
}

LOCKSTEP_DECL rpc_service& rpc_service::on(std::uint32_t method, unary_handler handler) {
  entry& added = entries_[method];
  assert(!added.unary && !added.stream);
  added.unary = std::move(handler);
  return *this;
}

LOCKSTEP_DECL rpc_service& rpc_service::on_stream(std::uint32_t method, stream_handler handler) {
  entry& added = entries_[method];
  assert(!added.unary && !added.stream);
  added.stream = std::move(handler);
  return *this;
}

LOCKSTEP_DECL const rpc_service::entry* rpc_service::find(std::uint32_t method) const {
  const auto found = entries_.find(method);
  return found == entries_.end() ? nullptr : &found->second;
}

}  // namespace lockstep
