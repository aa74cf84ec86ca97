// partitions: several leaders as one endpoint. Each holds the keys that partition_of() gives it.
#pragma once

#include "prkdb/core/endpoint.hpp"

#include <memory>

namespace lockstep::prkdb {

/// @param parts  in the order of their indexes; another order or number is refused as wrong_partition when it is used.
std::shared_ptr<endpoint> partitions(std::vector<std::shared_ptr<endpoint>> parts);

}  // namespace lockstep::prkdb
