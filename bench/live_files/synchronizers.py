"""Starts each synchronizer on three folders, on loopback only, with its fastest settings."""

import os
import signal
import socket
import subprocess
from pathlib import Path
from xml.sax.saxutils import quoteattr


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [int(each.getsockname()[1]) for each in sockets]
    for each in sockets:
        each.close()
    return ports


class Group:
    """Three folders, of which the first is edited, and the processes that keep them equal."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.folders = [root / f"node{n}" for n in (1, 2, 3)]
        self.processes: list[subprocess.Popen[bytes]] = []
        for folder in self.folders:
            folder.mkdir(parents=True)

    def spawn(self, *command: object) -> None:
        environment = {**os.environ, "UNISON": str(self.root / "unison"), "STNOUPGRADE": "1"}
        with open(self.root / "output", "ab") as output:
            self.processes.append(subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL,
                                                   stdout=output, stderr=output, env=environment,
                                                   start_new_session=True))

    def close(self) -> None:
        for process in self.processes:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def lockstep(program: str, sync: str, group: Group) -> None:
    ports = free_ports(3)
    peers = ",".join(f"{n + 1}=127.0.0.1:{port}" for n, port in enumerate(ports))
    for n, folder in enumerate(group.folders):
        group.spawn(program, "--id", n + 1, "--listen", f"127.0.0.1:{ports[n]}", "--peer", peers, "--folder", folder,
                    "--sync", sync)


def syncthing(program: str, group: Group) -> None:
    """Starts Syncthing with the shortest watcher delay."""
    ports = free_ports(3)
    homes = [group.root / f"home{n}" for n in range(3)]
    ids = []
    for home in homes:
        subprocess.run([program, "generate", f"--home={home}", "--no-default-folder", "--skip-port-probing"],
                       check=True, capture_output=True)
        ids.append(subprocess.check_output([program, "serve", f"--home={home}", "--device-id"], text=True).strip())
    off = ("globalAnnounceEnabled", "localAnnounceEnabled", "relaysEnabled", "natEnabled", "announceLANAddresses",
           "crashReportingEnabled", "setLowPriority", "startBrowser")
    options = {**dict.fromkeys(off, "false"), "urAccepted": "-1", "autoUpgradeIntervalH": "0",
               "reconnectionIntervalS": "1", "stunKeepaliveStartS": "0"}
    shared = "".join(f'<device id="{each}"/>' for each in ids)
    devices = "".join(f'<device id="{each}"><address>tcp://127.0.0.1:{port}</address></device>'
                      for each, port in zip(ids, ports))
    for home, folder, port in zip(homes, group.folders, ports):
        options["listenAddress"] = f"tcp://127.0.0.1:{port}"
        settings = "".join(f"<{name}>{value}</{name}>" for name, value in options.items())
        (home / "config.xml").write_text(
            f'<configuration version="37"><folder id="bench" path={quoteattr(str(folder))} type="sendreceive" '
            f'fsWatcherEnabled="true" fsWatcherDelayS="0.01">{shared}</folder>{devices}'
            f'<gui enabled="false"/><options>{settings}</options></configuration>')
        group.spawn(program, "serve", f"--home={home}", "--no-browser", "--no-restart", "--no-upgrade")


def lsyncd(mode: str, group: Group) -> None:
    """`direct` runs cp, without a network and not atomically; `rsync` sends to a daemon."""
    targets = [str(folder) for folder in group.folders[1:]]
    if mode == "rsync":
        port = free_ports(1)[0]
        owner = "uid = 0\ngid = 0\n" if os.getuid() == 0 else ""
        daemon = group.root / "rsyncd.conf"
        daemon.write_text(f"use chroot = no\nreverse lookup = no\nread only = no\n{owner}[all]\npath = {group.root}\n")
        group.spawn("rsync", "--daemon", "--no-detach", "--address=127.0.0.1", f"--port={port}", f"--config={daemon}")
        targets = [f"rsync://127.0.0.1:{port}/all/{folder.name}" for folder in group.folders[1:]]
    config = group.root / "lsyncd.lua"
    config.write_text("settings{insist=true}\n" + "".join(
        f"sync{{default.{mode}, source=[[{group.folders[0]}]], target=[[{target}]], delay=0}}\n" for target in targets))
    group.spawn("lsyncd", "-nodaemon", "-log", "scarce", config)


def unison(group: Group) -> None:
    """Starts two local pairs. Debian 12 has no watcher for it, so it polls each second."""
    (group.root / "unison").mkdir()
    for target in group.folders[1:]:
        group.spawn("unison", group.folders[0], target, "-batch", "-auto", "-silent", "-log=false", "-repeat", "1")
