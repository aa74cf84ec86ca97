"""A bridge with a name server, and a network namespace for each container. Use it only under run.sh."""

import itertools
import signal
import subprocess
from pathlib import Path

from waiting import wait_for

SUBNET = "10.77.0"
NAME_SERVER = f"{SUBNET}.1"


def ip(commands: str, *options: str) -> None:
    subprocess.run(["ip", *options, "-batch", "-"], input=commands, text=True, check=True)


class Network:
    def __init__(self, work: Path) -> None:
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)  # keeps `ip netns` private
        ip(f"""link set lo up
               link add name bridge0 address 02:00:00:00:00:01 type bridge
               address add {NAME_SERVER}/24 dev bridge0
               link set bridge0 up""")
        self._hosts = itertools.count(2)
        self._names = work / "names"
        self._names.touch()
        log = work / "dnsmasq.out"
        log.touch()
        self._server = subprocess.Popen(
            ["dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--user=root", "--no-resolv",
             "--no-hosts", "--local=/#/", f"--addn-hosts={self._names}", f"--log-facility={log}"])
        wait_for("the name server to start", lambda: str(self._names) in log.read_text())

    def attach(self) -> str:
        """Makes a namespace with an address that was never used. The address is also the namespace's name."""
        host = next(self._hosts)
        address = f"{SUBNET}.{host}"
        ip(f"""netns add {address}
               link add name veth{host} type veth peer name eth0 netns {address}
               link set veth{host} master bridge0 up""")
        ip(f"link set lo up\naddress add {address}/24 dev eth0\nlink set eth0 up", "-netns", address)
        return address

    def detach(self, address: str) -> None:
        ip(f"link delete veth{address.split('.')[-1]}\nnetns delete {address}")

    def publish(self, records: list[tuple[str, str]]) -> None:
        """Replaces the name server's records, which are pairs of address and name."""
        draft = self._names.with_suffix(".new")
        draft.write_text("".join(f"{address} {name}\n" for address, name in records))
        draft.replace(self._names)
        self._server.send_signal(signal.SIGHUP)
