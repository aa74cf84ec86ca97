// PrkDB: replicated collections of typed records. README.md is the manual, and replication.cpp a whole program.
#pragma once

#include "prkdb/client.hpp"
#include "prkdb/core/partitions.hpp"
#include "prkdb/replication_manager.hpp"
#ifndef PRKDB_SIMULATED
#include "prkdb/http/http_api.hpp"
#include "prkdb/http/metrics_server.hpp"
#endif
