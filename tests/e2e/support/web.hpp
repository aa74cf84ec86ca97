// Asking a node's HTTP server, directly or by a browser.
#pragma once

#include "process.hpp"

#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/read.hpp>
#include <asio/read_until.hpp>
#include <asio/write.hpp>

namespace lockstep::e2e {

struct http_answer {
  int status = 0;
  std::string body;
};

inline void send_get(asio::ip::tcp::socket& over, const std::string& host, std::uint16_t port,
                     const std::string& path) {
  over.connect({asio::ip::make_address(host), port});
  asio::write(over, asio::buffer("GET " + path + " HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"));
}

/// @param enough  stops reading at this text, for an endless body.
inline http_answer http_get(const std::string& host, std::uint16_t port, const std::string& path,
                            std::string_view enough = {}) {
  asio::io_context io;
  asio::ip::tcp::socket socket(io);
  send_get(socket, host, port, path);
  std::string text;
  std::error_code ec;
  if (enough.empty()) {
    asio::read(socket, asio::dynamic_buffer(text), ec);
  } else {
    asio::read_until(socket, asio::dynamic_buffer(text), std::string(enough), ec);
  }
  const std::size_t end = text.find("\r\n\r\n");
  return {std::stoi(text.substr(9, 3)), end == std::string::npos ? "" : text.substr(end + 4)};
}

/// A headless browser, if there is one.
inline std::string chromium() {
  for (const char* const path : {"/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"}) {
    if (std::filesystem::exists(path)) return path;
  }
  return {};
}

/// The page's DOM after its scripts have run.
inline run_result rendered_page(const std::string& host, std::uint16_t port) {
  const temp_dir profile;
  return run(
      {chromium(), "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run",
       "--disable-background-networking", "--disable-component-update", "--disable-sync", "--timeout=3000",
       "--user-data-dir=" + (profile / "chromium"), "--dump-dom", "http://" + host + ":" + std::to_string(port) + "/"},
      {}, 120s);
}

}  // namespace lockstep::e2e
