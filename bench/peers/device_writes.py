"""What the block device under TMPDIR writes while three raft_node take a steady load. Cloud disks ration that."""

import os
import tempfile
from dataclasses import dataclass
from pathlib import Path

from contests import VALUE_BYTES, Load, RaftNodes, Setting

RATE = 20_000
SECTOR_BYTES = 512
RECYCLING_PUTS = 800_000  # fill four segments, after which a log reuses its files


@dataclass
class DeviceWrites:
    rate: float  # puts a second; below RATE on a slow machine
    amplification: float  # bytes for each byte of a value and member
    per_second: float  # requests of all members


def counters_file() -> Path:
    """It does not exist for a file system without a device of its own, such as tmpfs, overlayfs or btrfs."""
    device = os.stat(tempfile.gettempdir()).st_dev
    return Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")


def requests_and_bytes() -> tuple[int, int]:
    os.sync()
    fields = counters_file().read_text().split()
    return int(fields[4]), int(fields[6]) * SECTOR_BYTES


def count_device_writes(of: Setting, earlier_puts: float = 0) -> DeviceWrites:
    keys = 1000  # few, since the load also writes and removes each of them once
    with of.running(RaftNodes) as group:
        group.await_leader()
        while earlier_puts > 0:
            earlier_puts -= group.measure(Load(1024), keys, 1)["rate"]
        before = requests_and_bytes()
        rate = group.measure(Load(1024, RATE), keys, of.seconds)["rate"]
        puts = rate * of.seconds + keys
        requests, written = (now - then for now, then in zip(requests_and_bytes(), before))
        return DeviceWrites(rate, written / (puts * VALUE_BYTES * len(group.ports)), requests / of.seconds)


def device_writes_text(of: Setting) -> str:
    if not counters_file().exists():
        return "device writes: not counted; set TMPDIR to a folder on ext4 or XFS"
    it = count_device_writes(of)
    return (
        f"device writes at {it.rate:,.0f} puts a second: {it.amplification:.1f} bytes for each byte of a value "
        f"and member, in {it.per_second:,.0f} requests a second"
    )
