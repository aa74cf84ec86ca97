// The record of replication.cpp and of `prkdb demo`.
#pragma once

#include "prkdb/record.hpp"

struct order {
  std::uint64_t id = 0;
  std::string customer;
  std::uint64_t cents = 0;
  std::string status = "pending";
};

template <>
struct lockstep::prkdb::record_of<order> {
  static constexpr std::string_view name = "order";
  static constexpr auto key = &order::id;
  static constexpr auto fields = std::tuple(field("id", &order::id), field("customer", &order::customer),
                                            field("cents", &order::cents), field("status", &order::status));
};
