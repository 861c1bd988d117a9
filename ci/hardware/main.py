"""Measures Keepstone, and MinIO if it is installed, on emulated hard disks and links.

Needs root, FUSE, loop and tun devices, and 6 GB of memory (10 GB for `wide`). A trial takes one to four minutes for each store.
Exits with 1 if a request to Keepstone failed, and with 2 if a trial did not come to its end. No rate is judged.
"""

import argparse
import dataclasses
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from devices import DISK_MB_PER_S, DRIVES
from host import ENVIRONMENT, TrialError, fresh_scope, isolate
from rig import Rig, Row
from stores import Keepstone, Minio, Store
from trials import OF_ALL_STORES, OF_KEEPSTONE

TRIALS = {trial.__name__.replace("_", "-"): trial for trial in (*OF_ALL_STORES, *OF_KEEPSTONE)}
PACKAGES = {"cc": "gcc", "mkfs.xfs": "xfsprogs", "ip": "iproute2", "losetup": "mount", "nsenter": "util-linux"}
OURS = "keepstone"


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="cargo ci bench --hardware",
        description=__doc__,
        epilog="trials:\n" + "\n".join(f"  {name:14}{trial.__doc__}" for name, trial in TRIALS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--keepstone", type=os.path.abspath, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--out", type=os.path.abspath, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--only", action="append", choices=TRIALS, metavar="TRIAL", help="can be repeated (default: all)")
    parser.add_argument("--against", type=os.path.abspath, metavar="BASE", help="also measure this commit or binary")
    parser.add_argument("--no-minio", action="store_true", help="leave MinIO out")
    parser.add_argument("--disks", type=int, nargs="+", default=[6, 24, 60], metavar="N", help="of `wide` (default: 6 24 60)")
    parser.add_argument("--disk-speed", type=int, default=3, metavar="MB_PER_S", help="of `wide` (default: 3)")
    options = parser.parse_args()
    if any(count < DRIVES or count % DRIVES for count in options.disks):
        parser.error(f"--disks takes multiples of {DRIVES}, which is the size of MinIO's erasure sets here")
    if not 1 <= options.disk_speed <= DISK_MB_PER_S:
        parser.error(f"--disk-speed must be from 1 to {DISK_MB_PER_S}")
    for program, package in PACKAGES.items():
        if not shutil.which(program, path=ENVIRONMENT["PATH"]):
            parser.error(f"{program} is missing (Debian: apt-get install {package})")
    return options


def contenders(options: argparse.Namespace) -> dict[str, tuple[type[Store], Path]]:
    found: dict[str, tuple[type[Store], Path]] = {OURS: (Keepstone, Path(options.keepstone))}
    if options.against:
        found["base"] = Keepstone, Path(options.against)
    if not options.no_minio:
        if minio := shutil.which("minio"):
            found["minio"] = Minio, Path(minio).absolute()
        else:
            print("MinIO is left out: `minio` is not on PATH (conda-forge: minio-server)")
    return found


def compare(rows: list[Row], other: str) -> None:
    """Prints Keepstone's rate of successful calls over that of `other`."""
    ours, theirs = ({row.cell: row.figures.get("per_s", 0) for row in rows if row.store == store} for store in (OURS, other))
    for cell, rate in ours.items():
        if theirs.get(cell):
            print(f"{rate / theirs[cell]:6.2f} times {other}: {cell}")


def main() -> int:
    options = parse()
    stores, out, code = contenders(options), Path(options.out, "hardware"), 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    isolate()
    out.mkdir(parents=True, exist_ok=True)
    for name in options.only or TRIALS:
        print(f"{name}: {TRIALS[name].__doc__}", flush=True)
        rows: list[Row] = []
        for store, (kind, binary) in stores.items():
            if kind is Keepstone or TRIALS[name] in OF_ALL_STORES:
                log = out / f"{name}-{store}.log"
                log.unlink(missing_ok=True)
                successor = (OURS, stores[OURS][1]) if store == "base" else None
                try:
                    with fresh_scope(log) as scope:
                        TRIALS[name](Rig(scope, store, kind, binary, rows, successor, options.disks, options.disk_speed))
                except (TrialError, OSError, subprocess.TimeoutExpired) as error:
                    print(f"{name} of {store}: {error}; see {log}", file=sys.stderr)
                    code = 2
        for other in list(stores)[1:]:
            compare(rows, other)
        (out / f"{name}.json").write_text(json.dumps(list(map(dataclasses.asdict, rows)), indent=1))
        code = max(code, int(any(row.has_failed for row in rows if row.store == OURS)))
    print(f"figures and logs: {out}")
    return code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (TrialError, KeyboardInterrupt) as error:
        print(str(error) or "interrupted", file=sys.stderr)
        sys.exit(2)
