#!/usr/bin/env bash
# Compiles all headers after and before Qt 6's, and after X11's. It unpacks Debian's packages below build/.
#
#   qt.sh standalone|boost
set -euo pipefail
# shellcheck source=tests/headers/common.sh
. "$(dirname "$0")/../headers/common.sh"
root=${include%/include}

unpacked=$root/build/qt_headers
"$root/tests/support/unpack.sh" "$unpacked" "$(dpkg --print-architecture)" qt6-base-dev libx11-dev x11proto-dev ||
  skip "cannot get Qt"
flags=(-std=c++20 -fPIC -fsyntax-only -isystem "$unpacked/usr/include" -isystem "$unpacked/usr/include/qt6"
  -I "$root/components" -I "$root/examples" -I "$root/template")

qt() { printf '#include <%s>\n' QtCore/QList QtCore/QObject; }

keywords() {
  cat <<'END'
class counter : public QObject {
  Q_OBJECT
 signals:
  void counted(int number);
 public slots:
  void count(const QList<int>& numbers) {
    forever {
      foreach (int number, numbers) emit counted(number);
    }
  }
};
END
}

instances() {
  printf '%s\n' '#define LOCKSTEP_SEPARATE_COMPILATION' '#include "lockstep/compiled.hpp"'
  include_everything
  printf '#include "%s"\n' lockstep/{sim/guard,program,http/listener,http/visit}.hpp service.hpp
  echo 'template class lockstep::service_program<app::service>;'
}

case ${1:-} in
  standalone)
    use_compiler g++ "${flags[@]}"
    { qt && instances && echo '#include "prkdb/prkdb.hpp"' && keywords; } | "${compile[@]}" -x c++ - || fail "after Qt"
    use_compiler clang++ "${flags[@]}"
    { include_everything && qt && keywords; } | "${compile[@]}" -x c++ - || fail "before Qt"
    ;;
  boost)
    boost=$("$root/tests/support/boost_headers.sh") || skip "cannot get Boost"
    use_compiler clang++ "${flags[@]}" -isystem "$boost" -DLOCKSTEP_USE_BOOST_ASIO
    { qt && echo '#include <X11/Xlib.h>' && instances && keywords; } | "${compile[@]}" -x c++ - ||
      fail "after Qt and X11"
    ;;
  *) fail "usage: $0 standalone|boost" ;;
esac
echo "the headers compile beside Qt's, whose keywords still work"
