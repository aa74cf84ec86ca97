// snapshot_sender: chooses and sends the snapshots of one source_session, and tells the provider what to keep.
#pragma once

#include "lockstep/catchup/detail/messaging.hpp"
#include "lockstep/catchup/source_options.hpp"

#include <algorithm>

namespace lockstep::detail {

template <environment Env, class Stream>
class snapshot_sender {
 public:
  /// @param from  may be null.
  snapshot_sender(snapshot_provider* from, basic_channel<Env, Stream>& to) : provider_(from), channel_(to) {}

  [[nodiscard]] bool has_provider() const noexcept { return provider_ != nullptr; }
  void on_progress(const catchup::progress_message& told) noexcept { partial_ = told; }
  void on_acked(index_t durable, index_t last) {
    if (!provider_ || (need().image && durable < need().after)) return;
    need().after = durable;
    need().image.reset();
    if (durable >= last) need().has_caught_up = true;
  }

  /// The snapshot that the follower has a part of, if that ends at `lowest` or later. Otherwise the latest.
  std::optional<snapshot_image> choose(index_t lowest) {
    if (!provider_) return std::nullopt;
    std::optional<snapshot_image> image;
    if (partial_.name != 0) image = provider_->resume(partial_.name);
    if (!image || image->upto.index < lowest) image = provider_->latest();
    return image;
  }

  /// Sends all but snapshot_end.
  awaitable<void> send(const snapshot_image& image, catchup::snapshot_message announced, std::size_t frame_bytes) {
    need().after = image.upto.index;
    need().image = image;
    need().has_caught_up = false;
    const catchup::progress_message has = std::exchange(partial_, {});
    const bool resumes = has.name != 0 && has.name == image.name && has.received <= image.bytes.size();
    const std::uint8_t flags = resumes ? catchup::resumes_flag : frame_flag::none;
    co_await send_catchup(channel_, catchup::message::snapshot, announced, image.name, flags);
    bytes_view rest = image.bytes.subspan(resumes ? static_cast<std::size_t>(has.received) : 0);
    while (!rest.empty()) {
      const bytes_view chunk = rest.first(std::min(rest.size(), std::clamp<std::size_t>(frame_bytes, 1, chunk_bytes)));
      co_await channel_.send(static_cast<std::uint8_t>(catchup::message::snapshot_chunk), 0, chunk);
      if (image.on_sent) image.on_sent(chunk);
      rest = rest.subspan(chunk.size());
      // A send to a fast follower does not suspend.
      if (chunk.size() == chunk_bytes) co_await asio::post(channel_.get_executor(), use_awaitable);
    }
  }

 private:
  static constexpr std::size_t chunk_bytes = std::size_t{64} << 10;  // a cut loses the chunk that is arriving

  follower_need& need() {
    if (!need_) {
      need_ = std::make_shared<follower_need>();
      provider_->keep_for(need_);
    }
    return *need_;
  }

  snapshot_provider* const provider_;
  basic_channel<Env, Stream>& channel_;
  catchup::progress_message partial_;
  std::shared_ptr<follower_need> need_;
};

}  // namespace lockstep::detail
