// Three replicas behind slow and long links, without faults.
#pragma once

namespace lockstep::live_files {

/// Saves large files and bursts, and prints a line for each case. @return whether all were within their limits.
bool crosses_all_links();

}  // namespace lockstep::live_files
