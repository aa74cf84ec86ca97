// Precompiled for the example programs. A file still includes what it uses.
#pragma once

#include <fmt/format.h>
#include <spdlog/spdlog.h>
#include <lockstep.hpp>
#include <nlohmann/json.hpp>

// g++ would instantiate what CLI11's functions use in every file, and few files need them.
#ifdef __clang__
#include <CLI/CLI.hpp>
#endif

// fmt 9 exports its formatter from the library, but does not declare that. Compiling it takes g++ 5 s a file.
// clang gives that function another symbol.
#if FMT_VERSION / 10000 == 9 && !defined(FMT_HEADER_ONLY) && !defined(__clang__)
extern template void fmt::detail::vformat_to<char>(fmt::detail::buffer<char>&, fmt::string_view, fmt::format_args,
                                                   fmt::detail::locale_ref);
#endif
