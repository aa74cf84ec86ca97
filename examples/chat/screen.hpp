// screen: a client on a terminal, by ncurses.
//
//    at node_1 (127.0.0.1:5001), leader node_3 · here: 101 102
//   [seq=5] node_102: Good morning
//   ✓ seq=6 Hello from node 1!
//   > _
#pragma once

#include "chat/conversation.hpp"
#include "chat/text.hpp"

#include <asio/signal_set.hpp>

#include <memory>

namespace lockstep::chat {

/// The terminal, while it belongs to ncurses. One at a time in a process.
class terminal {
 public:
  /// @return null if standard input and output are not a terminal that ncurses knows.
  static std::unique_ptr<terminal> open();
  terminal(const terminal&) = delete;
  ~terminal();

  struct key {
    bool is_function = false;
    wint_t code = 0;  ///< a character, or one of the KEY_ values
  };
  /// The next key that was pressed, if any.
  std::optional<key> read();
  /// Adopts the terminal's current size.
  void resize();

  [[nodiscard]] std::size_t width() const;
  /// Rows between the title and the prompt.
  [[nodiscard]] std::size_t rows() const;

  /// @param rows  at most rows(), each at most width() wide. They are aligned to the bottom.
  void draw(const std::string& title, const std::vector<scrollback::row>& rows, const line_editor& line);

 private:
  explicit terminal(void* screen) : screen_(screen) {}
  void* screen_;  // ncurses' SCREEN
};

/// See the top of this file.
class screen_conversation final : public conversation {
 public:
  /// @param on  outlives this.
  screen_conversation(real::env& env, client_options options, terminal& on);

 private:
  awaitable<void> read() override;
  awaitable<void> write() override;
  void show(const std::string& lines) override;
  void wait_for_resize();
  void heard(const event& what) override;
  bool edit(const terminal::key& pressed);
  bool take_keys();
  awaitable<void> wait_for_rest();
  awaitable<bool> obey_all(std::vector<std::string> lines);
  void ask_about_paste();
  void scroll(std::ptrdiff_t rows);
  void draw();

  terminal& terminal_;
  examples::readable keys_;
  asio::signal_set resized_;
  line_editor line_;
  std::size_t scrolled_ = 0;          // rows up from the newest
  std::size_t unseen_ = 0;            // messages that came below meanwhile
  std::vector<std::string> entered_;  // lines that came at once
  std::vector<std::string> pasted_;   // not sent yet: the next key decides
  bool is_confirmed_ = false;         // the user has confirmed entered_
};

}  // namespace lockstep::chat
