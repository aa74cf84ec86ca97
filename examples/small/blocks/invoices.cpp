// One of three processes does a job at a time. Run `invoices 1`, 2 and 3 in one folder.
#include "elected_job.hpp"

#include <lockstep/run.hpp>

#include <iostream>

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    const std::map<node_id, address> members{
        {1, address("unix:1.socket")}, {2, address("unix:2.socket")}, {3, address("unix:3.socket")}};
    return elected_job(env, given.number(0), members, std::cout);
  });
}
