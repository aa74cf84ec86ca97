// Implements basic_log_reader: finds and visits records in the mapped segments of a verified log.
#pragma once

#include "lockstep/log/verify.hpp"

#include <algorithm>

namespace lockstep {

template <environment Env>
std::size_t basic_log_reader<Env>::segment_of(index_t index) const noexcept {
  const std::vector<segment_image>& segments = log_.directory.segments;
  const auto after = std::upper_bound(segments.begin(), segments.end(), index,
                                      [](index_t i, const segment_image& each) { return i < each.named_index; });
  return after == segments.begin() ? 0 : static_cast<std::size_t>(after - segments.begin()) - 1;
}

template <environment Env>
typename Env::mapping basic_log_reader<Env>::map(const segment_image& segment) {
  const std::string name = file_paths::join(path_, segment.file);
  error_code ec;
  const auto file = env_.open(name, open_mode::read, ec);
  typename Env::mapping mapped;
  if (!ec) mapped = file.map(0, file.size(ec), ec);
  if (ec) throw system_error(ec, "cannot read " + name);
  return mapped;
}

template <environment Env>
std::optional<position> basic_log_reader<Env>::position_at(index_t index) {
  if (index == last().index) return last();
  if (index == base().index) return base();
  if (index < base().index || index > last().index) return std::nullopt;
  const std::vector<segment_image>& segments = log_.directory.segments;
  const std::size_t number = segment_of(index);
  const segment_image& segment = segments[number];
  if (number + 1 < segments.size() && segments[number + 1].header->base.index == index) {
    return segments[number + 1].header->base;
  }
  std::unique_ptr<reader>& mapped = readers_[number];
  if (!mapped) mapped = std::make_unique<reader>(map(segment), segment.header->base);
  const std::uint64_t end = segment.scan ? segment.scan->good_bytes : segments[number + 1].header->predecessor_bytes;
  const std::uint64_t at = end <= mapped->bytes().size() ? mapped->offset_of(index, end) : 0;
  const bool is_there =
      at != 0 && mapped->walk_readable(mapped->bytes().subspan(at, end - at), index, index + 1, 1).bytes != 0;
  const auto header = is_there ? log_codec::decode_header(mapped->bytes().data() + at) : std::nullopt;
  if (!header) {
    throw system_error(errc::corrupt, "record " + std::to_string(index) + " in " + segment.file);
  }
  return position{header->epoch(), index, header->chain};
}

template <environment Env>
template <class Visit>
recovery_report basic_log_reader<Env>::for_each(index_t first_index, Visit&& visit) {
  recovery_report report;
  report.last_good = base();
  const std::vector<segment_image>& segments = log_.directory.segments;
  const bool corrupt = log_.report.verdict == log_verdict::corrupt;
  const index_t end = corrupt ? ~index_t{0} : last().index;
  log_codec::record_verdict stopped_by = log_codec::record_verdict::incomplete;
  const std::size_t begin = segment_of(first_index);
  for (std::size_t i = begin; i < segments.size() && report.last_good.index < end; ++i) {
    if (!segments[i].readable()) break;
    if (i == begin) report.last_good = segments[i].header->base;
    if (report.last_good != segments[i].header->base) break;
    const auto mapped = map(segments[i]);
    const bytes_view image = mapped.bytes();
    report.file = segments[i].file;
    report.offset = log_format::segment_header_bytes;
    for (record found; report.last_good.index < end && report.offset < image.size();) {
      stopped_by = log_codec::decode_record(image.subspan(report.offset), report.last_good, found);
      if (stopped_by != log_codec::record_verdict::ok) break;
      if (found.index >= first_index && !visit(static_cast<const record&>(found))) return report;
      report.last_good = found.position();
      report.offset += log_format::record_bytes(found.payload.size());
    }
  }
  if (!corrupt && report.last_good.index == end) return report;
  if (corrupt && log_.report.first_bad <= report.last_good.index + 1) return log_.report;
  report.verdict = log_verdict::corrupt;
  report.rule = corruption::sealed_segment;
  report.first_bad = report.last_bad = report.last_good.index + 1;
  report.reason = "record " + std::to_string(report.first_bad) + ": " + log_codec::explain(stopped_by);
  return report;
}

}  // namespace lockstep
