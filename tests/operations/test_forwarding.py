"""The clients of each system, on a machine where the members' own addresses are silent or lead to other members."""

from collections.abc import Iterator

from harness import HOST, PORTS, Case, main, skip_all, until
from outside import Outside, is_possible
from systems import Chat, CityHall, Live, Prkdb, PrkdbCluster, Raft, Sharded, System


class Forwarding(Case):
    def layouts(self, system: System) -> Iterator[tuple[Outside, dict[int, str]]]:
        """Yields a client's machine, and the address that reaches each node from there."""
        nodes = list(system.founders)
        own = [system.port[node] for node in nodes]
        for doors in [next(PORTS) for _ in own], own[1:] + own[:1]:
            silent = set(own) - set(doors)
            yield Outside(self, dict(zip(doors, own)), silent), {n: f"{HOST}:{door}" for n, door in zip(nodes, doors)}

    def lists(self, system: System) -> Iterator[tuple[Outside, str]]:
        """Starts the system. Yields lists of addresses, so that each node comes first once in each layout."""
        system.start()
        system.await_leaders()
        for outside, doors in self.layouts(system):
            given = list(doors.values())
            for first in range(len(given)):
                yield outside, ",".join(given[first:] + given[:first])

    def test_raft(self) -> None:
        system = Raft(self)
        for turn, (outside, given) in enumerate(self.lists(system)):
            ctl, heir = f"raft_ctl --endpoints {given}", turn * 2 % 3 + 1
            outside.output(f"{ctl} put key {turn}")
            self.assertEqual(outside.output(f"{ctl} get key"), f"{turn}\n")
            self.assertIn(system.address(3), outside.output(f"{ctl} members"))
            self.assertIn(f"node {heir} leads", outside.output(f"{ctl} transfer {heir}"))
            status = f"lockstep-ctl --cluster {system.cluster} --endpoints {given} status"
            until(lambda: outside.attempt(status).returncode == 0)

    def test_live_files(self) -> None:
        system = Live(self)
        for turn, (outside, given) in enumerate(self.lists(system)):
            ctl = f"live_ctl --endpoints {given}"
            system.put(f"file{turn}")
            outside.output(f"{ctl} wait")
            outside.output(f"{ctl} verify")
            until(lambda: f"file{turn}" in outside.output(f"{ctl} history"))
            self.assertIn("not a member", outside.attempt(f"{ctl} remove 9").stderr)  # which only a leader says

    def test_a_member_without_a_group_does_not_lead_into_another(self) -> None:
        ours, other, door = Live(self), Live(self), next(PORTS)
        ours.start(2)
        outside = Outside(self, {door: ours.port[2], **{ours.port[n]: other.port[n] for n in (1, 3)}}, [])
        for nodes in (1,), (2, 3):  # before the other group is founded, and from then on
            other.start(*nodes)
            done = outside.attempt(f"live_ctl --endpoints {HOST}:{door} --timeout 2s remove 3")
            self.assertIn("nothing was changed", done.stderr)
            self.assertNotIn("asks to remove", other.log(1))

    def test_prkdb_exits_as_the_others_on_an_address_of_another_machine(self) -> None:
        outside = Outside(self, {}, [next(PORTS)])
        for flag in "--listen", "--http", "--metrics":
            done = outside.attempt(f"prkdb leader --insecure {flag} 192.0.2.1:8080 --data-dir data")
            self.assertEqual(done.returncode, 5, done.stderr)

    def test_chat(self) -> None:
        system = Chat(self)
        for turn, (outside, given) in enumerate(self.lists(system)):
            outside.output(f"chat_client_tui --endpoints {given}", f"value-of-{turn}\n")
            system.expect(str(turn))

    def check_prkdb(self, system: Prkdb) -> None:
        for turn, (outside, given) in enumerate(self.lists(system)):
            outside.output(f"prkdb put --addr {given} order key -", f'{{"text": "turn-{turn}"}}')
            self.assertIn(f"turn-{turn}", outside.output(f"prkdb get --addr {given} --latest order key"))

    def test_prkdb_with_a_leader(self) -> None:
        self.check_prkdb(Prkdb(self))

    def test_prkdb_as_a_cluster(self) -> None:
        self.check_prkdb(PrkdbCluster(self))

    def test_sharded_kv(self) -> None:
        system = Sharded(self)
        system.start()
        system.await_leaders()
        for turn, (outside, doors) in enumerate(self.layouts(system)):
            program = "sharded_kv --machines " + ",".join(f"{node}={door}" for node, door in doors.items())
            for key in "abcd":
                outside.output(f"{program} put {key} {turn}")
                self.assertEqual(outside.output(f"{program} get {key}"), f"{turn}\n")

    def test_cityhall(self) -> None:
        system = CityHall(self)
        system.start()
        for turn, (outside, doors) in enumerate(self.layouts(system)):
            outside.output(f"cityhall client --addr {doors[1]} put key {turn}")
            until(lambda: outside.attempt(f"cityhall client --addr {doors[2]} get key").stdout == f"{turn}\n")
            self.assertEqual(outside.attempt(f"cityhall client --addr {doors[2]} put key lost").returncode, 3)


if __name__ == "__main__":
    if not is_possible():
        skip_all("this system allows no network namespaces")
    main()
