// The mutants of frames and RPC.
// Each entry is X(id, name, block, bug); see mutant_info in lockstep/mutant.hpp.
#pragma once

// clang-format off
#define LOCKSTEP_DETAIL_TRANSPORT_MUTANTS(X) \
  X(skip_frame_checksum, "frame-skip-frame-checksum", "frame", \
    "A frame is delivered even if its checksum is wrong.") \
  X(skip_frame_size_limit, "frame-skip-frame-size-limit", "frame", \
    "The receiver allocates memory and waits for a frame that exceeds the size limit.") \
  X(partial_frame_loses_last_byte, "frame-partial-frame-loses-last-byte", "frame", \
    "Moving the first part of a frame to the front of the read buffer loses its last byte.") \
  X(drop_frames_read_together, "frame-drop-frames-read-together", "frame", \
    "When one read returns several frames, the bytes after the first frame are dropped.") \
  X(read_ahead_into_delivered_frame, "frame-read-ahead-into-delivered-frame", "frame", \
    "The next read begins while the receiver still uses the frame that it was given.") \
  X(short_write_counts_as_whole, "frame-short-write-counts-as-whole", "frame", \
    "A short write counts as complete.") \
  X(small_frames_overtake_large, "frame-small-frames-overtake-large", "frame", \
    "A small frame is sent before a waiting large frame, or in the middle of it.") \
  X(cancelled_send_leaves_half_a_frame, "frame-cancelled-send-leaves-half-a-frame", "frame", \
    "Cancelling the send of a large frame leaves part of it on the stream.") \
  X(close_drops_queue, "frame-close-drops-queue", "frame", \
    "close() does not wait until the queued frames are sent.") \
  X(flush_returns_early, "frame-flush-returns-early", "frame", \
    "flush() does not wait for the queue.") \
  X(ignore_backpressure, "frame-ignore-backpressure", "frame", \
    "Senders never wait for room in the queue.") \
  X(never_idle, "frame-never-idle", "frame", \
    "A silent peer never times out.") \
  X(skip_cluster_check, "frame-skip-cluster-check", "frame", \
    "A peer of another cluster is accepted.") \
  X(skip_handshake_timeout, "frame-skip-handshake-timeout", "frame", \
    "A handshake may take forever.") \
  X(ignore_call_generation, "rpc-ignore-call-generation", "rpc", \
    "A late response is delivered to the next call that uses the same slot.") \
  X(ignore_call_deadline, "rpc-ignore-call-deadline", "rpc", \
    "A call without an answer never times out.") \
  X(forget_calls_at_disconnect, "rpc-forget-calls-at-disconnect", "rpc", \
    "Pending calls do not fail when their connection closes.") \
  X(unknown_outcome_reported_as_failure, "rpc-unknown-outcome-reported-as-failure", "rpc", \
    "A call that was sent and not answered is reported as one that had no effect.") \
  X(never_reset_backoff, "rpc-never-reset-backoff", "rpc", \
    "A long-lived session does not reset the backoff.") \
  X(no_backoff, "rpc-no-backoff", "rpc", \
    "A link reconnects immediately after a failure.") \
  X(give_up_after_failed_handshake, "rpc-give-up-after-failed-handshake", "rpc", \
    "A link does not retry after an attempt that failed before its session began.") \
  X(up_before_handshake, "rpc-up-before-handshake", "rpc", \
    "A link reports that it is up before the handshake.") \
  X(take_last_descriptors, "rpc-take-last-descriptors", "rpc", \
    "A server accepts connections until its process has no file descriptor left.") \
  X(ignore_reserved_connections, "rpc-ignore-reserved-connections", "rpc", \
    "A server gives connections that are reserved for one purpose to clients with another.")
// clang-format on
