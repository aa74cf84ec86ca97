#include "prkdb/core/encoding.hpp"

#include <zstd.h>

#include <memory>

namespace lockstep::prkdb {

std::string compress(std::string_view bytes, bool has_copies) {
  std::string made(ZSTD_compressBound(bytes.size()), '\0');
  const std::unique_ptr<ZSTD_CCtx, decltype(&ZSTD_freeCCtx)> with(ZSTD_createCCtx(), &ZSTD_freeCCtx);
  if (!with) throw std::bad_alloc();
  ZSTD_CCtx_setParameter(with.get(), ZSTD_c_compressionLevel, 1);
  if (has_copies && bytes.size() >= (64 << 10))
    ZSTD_CCtx_setParameter(with.get(), ZSTD_c_enableLongDistanceMatching, 1);
  const std::size_t size = ZSTD_compress2(with.get(), made.data(), made.size(), bytes.data(), bytes.size());
  if (ZSTD_isError(size) != 0) throw std::runtime_error(std::string("zstd: ") + ZSTD_getErrorName(size));
  made.resize(size);
  return made;
}

std::string pack(std::string_view bytes, bool has_copies) {
  if (bytes.size() >= compress_from_bytes) {
    const std::string smaller = compress(bytes, has_copies);
    if (smaller.size() < bytes.size()) return '\2' + smaller;
  }
  std::string plain(1, '\1');
  plain += bytes;
  return plain;
}

std::string_view unpack(std::string_view packed, std::string& scratch) {
  if (packed.starts_with('\1')) return packed.substr(1);
  if (packed.starts_with('\2')) {
    packed.remove_prefix(1);
    const auto size = ZSTD_getFrameContentSize(packed.data(), packed.size());  // errors are the largest numbers
    if (size <= max_message_bytes) {
      scratch.resize(size);
      if (ZSTD_decompress(scratch.data(), size, packed.data(), packed.size()) == size) return scratch;
    }
  }
  throw std::system_error(errc::malformed, "not a record of this version of PrkDB");
}

}  // namespace lockstep::prkdb
