// cityhall: a key-value store that ships its log. command_line.cpp has the flags; leader_program.cpp and
// replica_program.cpp put the nodes together.
#include "cityhall/command_line.hpp"
#include "common/encryption.hpp"

using namespace lockstep::cityhall;

int main(int argc, char** argv) {
  lockstep::examples::program program(
      "cityhall", "A key-value store whose leader ships its log to replicas.",
      {{"a leader", "cityhall leader --port 7878 --replication-port 7879 --data-dir /tmp/leader"},
       {"a replica", "cityhall replica --leader 127.0.0.1:7879 --data-dir /tmp/replica1"},
       {"a write", "cityhall client --addr 127.0.0.1:7878 put city Nairobi"},
       {"the status of a replica", "cityhall replica status --data-dir /tmp/replica1"}});
  lockstep::examples::add_tls_flags(program);
  leader_command leader;
  replica_command replica;
  client_command client;
  verify_command verify;
  add_leader(program, leader);
  add_replica(program, replica);
  add_client(program, client);
  add_verify(program, verify);
  return program.run(argc, argv);
}
