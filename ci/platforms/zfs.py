"""A store on two datasets of a ZFS pool in a file. This is zfs-fuse, which needs no kernel module, and is far older than OpenZFS."""

from pathlib import Path

import pool
from story import eventually, run, start

DRIVES = [Path("pool/1"), Path("pool/2")]


def remount() -> None:
    eventually(run, "zpool", "export", "pool")
    run("zpool", "import", "-d", Path.cwd(), "pool")


def enlarge() -> None:
    """zfs-fuse punches no holes, and a vacuum finds no room in a full pool."""
    run("truncate", f"--size={pool.POOL_BYTES}", "second")
    run("zpool", "add", "pool", Path("second").absolute())


# The daemon must not find this machine's pools.
Path("/var/lib/zfs").mkdir(exist_ok=True)
run("mount", "-t", "tmpfs", "tmpfs", "/var/lib/zfs")
Path("/run/lock").mkdir()
start("zfs-fuse", "--no-daemon", "--no-kstat-mount")
eventually(run, "zpool", "list")
run("truncate", f"--size={pool.POOL_BYTES}", "disk")
run("zpool", "create", "-m", Path("pool").absolute(), "pool", Path("disk").absolute())
for drive in DRIVES:
    run("zfs", "create", drive)
pool.check(DRIVES, remount, enlarge)
