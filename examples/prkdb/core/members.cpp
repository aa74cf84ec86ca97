#include "prkdb/core/members.hpp"

#include "prkdb/core/config.hpp"
#include "prkdb/core/error.hpp"
#include "prkdb/core/keys.hpp"

namespace lockstep::prkdb {

void member_change::check() const {
  if (what > kind::remove) throw error(fault::invalid, "the change is of a later version of PrkDB");
  check_name("name", name);
  if (what != kind::remove && member_number(name) == 0)
    throw error(fault::invalid, "name '" + name + "': expected a number above 0 at its end, as in node-4");
  if (what != kind::add) return;
  const std::vector<lockstep::address> all = addresses_in("address", address);
  if (all.size() != 1) throw error(fault::invalid, "address: a member has only one");
  if (!all[0].is_unix() && (all[0].port == 0 || all[0].is_wildcard()))
    throw error(fault::invalid, "address '" + address + "': expected the host and port that the members connect to");
}

}  // namespace lockstep::prkdb
