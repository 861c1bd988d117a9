"""A store on two subvolumes of a btrfs in a file."""

from pathlib import Path

import pool
from story import run

DRIVES = [Path("pool/1"), Path("pool/2")]
MOUNT = "mount", "-o", "loop", "disk", "pool"


def remount() -> None:
    run("umount", "pool")
    run(*MOUNT)


Path("pool").mkdir()
run("truncate", f"--size={pool.POOL_BYTES}", "disk")
run("mkfs.btrfs", "--quiet", "disk")
run(*MOUNT)
for drive in DRIVES:
    run("btrfs", "subvolume", "create", drive)
pool.check(DRIVES, remount)
