"""Emulated hard disks and links, with their counters. `slowdisk.c` and `slowlink.c` are the models."""

import os
import struct
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from host import Scope, compiled, run, shared_page, until

DRIVES = 6
DISK_BYTES = 12 * 10**12
DISK_MB_PER_S = 150
# As Linux sets them for a SATA disk.
QUEUE = {"nr_requests": "32", "max_sectors_kb": "1024", "read_ahead_kb": "128"}


class Host(NamedTuple):
    address: str
    enter: tuple[str, ...] = ()
    """Put before a command, it runs that on this host."""


def drive_folders(count: int) -> list[Path]:
    return [Path(f"d{number + 1}").absolute() for number in range(count)]


class Disk:
    """A hard disk with XFS, mounted at `folder`."""

    def __init__(self, scope: Scope, model: Path, folder: Path) -> None:
        image, counters = folder.with_suffix(".image"), folder.with_suffix(".counters")
        self.folder, self.page = folder, shared_page(counters)
        folder.mkdir()
        image.touch()
        scope.spawn(model, image, counters, DISK_BYTES)
        until("a disk is mounted through /dev/fuse", lambda: image.stat().st_size, 20)
        scope.callback(run, "umount", "--lazy", image)
        self.device = Path(run("losetup", "--find", "--show", image).strip())
        scope.callback(run, "losetup", "--detach", self.device)
        for name, value in QUEUE.items():
            setting = Path("/sys/block", self.device.name, "queue", name)
            scope.callback(setting.write_text, setting.read_text())
            setting.write_text(value)
        run("mkfs.xfs", "-q", "-K", "-l", "size=128m", self.device)
        self.mount()
        scope.callback(run, "umount", folder)

    def mount(self) -> None:
        run("mount", "-o", "noatime", self.device, self.folder)

    def counters(self) -> Counter[str]:
        names = "reads", "read_bytes", "writes", "written_bytes", "flushes", "seeks", "busy_us"
        return Counter(dict(zip(names, struct.unpack_from("7q", self.page, 8), strict=True)))


class Disks:
    """One host with hard disks. They take no time until `set_slow`."""

    def __init__(self, scope: Scope, count: int) -> None:
        model = compiled("slowdisk")
        self.hosts = [Host("127.0.0.1")]
        self.disks = [Disk(scope, model, folder) for folder in drive_folders(count)]
        scope.callback(self.set_slow, False)

    def set_slow(self, is_slow: bool, mb_per_s: int = DISK_MB_PER_S) -> None:
        for disk in self.disks:
            struct.pack_into("q", disk.page, 0, mb_per_s if is_slow else 0)

    def remount(self) -> None:
        for disk in self.disks:
            run("umount", disk.folder)
            disk.mount()

    def settle(self) -> None:
        """Quickly writes all that the file systems have put off. The disks are slow afterwards."""
        self.set_slow(False)
        for disk in self.disks:
            try:
                run("fsfreeze", "--freeze", disk.folder)
            finally:
                run("fsfreeze", "--unfreeze", disk.folder)
        self.set_slow(True)

    def counters(self) -> Counter[str]:
        return sum((disk.counters() for disk in self.disks), Counter())


class Network:
    """Three hosts with two drives in memory each, and no route but to each other. This process, and so the client, is on the first."""

    def __init__(self, scope: Scope) -> None:
        pids = [os.getpid(), *(scope.spawn("unshare", "--net", "sleep", "7200").pid for _ in range(2))]
        until("each host has its network", lambda: len({os.readlink(f"/proc/{pid}/ns/net") for pid in pids}) == len(pids), 20)
        counters = Path("link.counters")
        self.page = shared_page(counters)
        self.set_link(0, 100_000)
        self.hosts = [Host(f"10.77.0.{index + 1}", ("nsenter", "--net", f"--target={pid}")) for index, pid in enumerate(pids)]
        scope.spawn(compiled("slowlink"), counters, *pids)
        until("the switch has its ports from /dev/net/tun", lambda: "wire" in run(*self.hosts[-1].enter, "ip", "link"), 20)
        for address, enter in self.hosts:
            run(*enter, "ip", "link", "set", "lo", "up")
            run(*enter, "ip", "address", "add", f"{address}/32", "dev", "wire")
            run(*enter, "ip", "link", "set", "wire", "up", "txqueuelen", 5000)
            run(*enter, "ip", "route", "add", "10.77.0.0/30", "dev", "wire", "congctl", "cubic")

    def set_link(self, round_trip_ms: int, mbit: int) -> None:
        struct.pack_into("2q", self.page, 0, round_trip_ms * 1000, mbit)

    def counters(self) -> Counter[str]:
        return Counter(dict(zip(("link_bytes", "packets", "drops"), struct.unpack_from("3q", self.page, 16), strict=True)))
