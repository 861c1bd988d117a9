"""The trials. The docstring of each is its line in the help."""

import dataclasses
import itertools
import shutil
import signal
import threading
import time
from collections import Counter
from functools import partial
from pathlib import Path

from client import ACCESS_KEY, BUCKET, ENDPOINT, NOISE, SECRET_KEY, Load, fill, keys
from devices import DRIVES
from host import ENVIRONMENT, KIB, MIB, TrialError, fresh_scope, together, until
from rig import Rig
from stores import Keepstone

STATES = "raft/*.redb"
REPLICAS = 5
# With less, a rate says more about the processors than about the disks.
IDLE_PERCENT_MIN = 20


def disks(rig: Rig) -> None:
    """PUT, cold GET, LIST and DELETE on hard disks, with 1 and 32 clients"""
    store, hardware = rig.on_disks()
    sizes = {"4K": (4 * KIB, 600), "64K": (64 * KIB, 600), "1M": (MIB, 200), "16M": (16 * MIB, 38)}
    stored = {name: fill(name, count, size, 16) for name, (size, count) in sizes.items()}
    for (name, (size, _)), clients in itertools.product(sizes.items(), (1, 32)):
        hardware.settle()
        count = min((512 if clients > 1 else 96) * MIB // size, 20_000)
        rig.measure(f"PUT {name} x{clients}", Load("PUT", keys(f"{name}-{clients}", count), size, clients, seconds=3))
    for name, (size, _) in sizes.items():
        # Each time: soon after a start, Keepstone's audits read all of a small database.
        store.chill(hardware)
        few = 6 if size > MIB else 30
        rig.measure(f"GET {name} x1", Load("GET", stored[name][:few], size, seconds=2))
        rig.measure(f"GET {name} x32", Load("GET", stored[name][few:][:200], size, 32, seconds=3))
    store.chill(hardware)
    rig.measure("LIST 600", Load("LIST", ["64K/"], 600))
    rig.measure("DELETE x1", Load("DELETE", stored["64K"][:100], seconds=2))
    rig.measure("DELETE x32", Load("DELETE", stored["64K"][100:], clients=32, seconds=2))


def wide(rig: Rig) -> None:
    """PUTs and cold GETs of 8 MiB on one node with 6, 24 and 60 disks, slowed until the processors idle"""
    first_per_disk: dict[str, float] = {}
    for count in rig.wide_disks:
        with fresh_scope(Path(rig.scope.log.name)) as scope:
            saturate_disks(dataclasses.replace(rig, scope=scope), count)
        for verb, row in zip(("PUT", "GET"), rig.rows[-2:], strict=True):
            per_disk = row.figures["per_s"] / count
            rig.note(f"{verb} growth to {count} disks", {"percent_of_linear": 100 * per_disk / first_per_disk.setdefault(verb, per_disk)})
            if row.figures["cpu_idle_percent"] < IDLE_PERCENT_MIN:
                print(f"{row.cell}: the processors were busy, so the rate may be too low. Lower --disk-speed, or stop other work")


def saturate_disks(rig: Rig, count: int) -> None:
    """Notes a row for PUT and one for GET, with a client for each disk."""
    store, hardware = rig.on_disks(count)
    hardware.settle()
    # Keepstone opens its volumes under load. On the slowed disks that would last for much of the measurement.
    fill("warm-up", 30 * count, 256 * KIB, count)
    hardware.set_slow(True, rig.wide_mb_per_s)
    # By count, because the disks keep their content in memory.
    puts = Load("PUT", keys("large", 8 * count), 8 * MIB, count, seconds=60)
    names = rig.measure(f"PUT 8M on {count} disks", puts, is_steady=True)
    # No restart: the reads that follow one would occupy these disks for long.
    hardware.settle()
    store.forget_cached("slots/*.slot" if isinstance(store, Keepstone) else f"{BUCKET}/large/*/*/part.*")
    hardware.set_slow(True, rig.wide_mb_per_s)
    # Sorted hashes are in another order than that of writing.
    rig.measure(f"GET 8M on {count} disks", Load("GET", sorted(names), 8 * MIB, count, seconds=60), is_steady=True)
    hardware.set_slow(False)
    if rig.rows[-1].figures.get("read_bytes_each", 0) < 7 * MIB:
        raise TrialError("the GETs read too little from the disks, so they were not cold")


def restart(rig: Rig) -> None:
    """the time until 2,000 new objects are readable from cold disks, after a stop and after a kill"""
    store, hardware = rig.on_disks()

    def measure(how: signal.Signals) -> None:
        hardware.set_slow(False)
        reads, failures = Load("GET", fill(how.name, 2000, 512 * KIB)[:8], 512 * KIB, 8), Counter[str]()

        def succeed() -> bool:
            failures.update(failed := reads.run().failures)
            return not failed

        hardware.set_slow(True)
        store.stop(how)
        hardware.remount()
        begun = time.monotonic()
        store.start()
        until("GETs succeed", succeed)
        rig.note(f"GET after {how.name}", {"seconds": time.monotonic() - begun}, failures)

    measure(signal.SIGTERM)
    measure(signal.SIGKILL)


def listing(rig: Rig) -> None:
    """one LIST of 1,000 small objects from cold disks; with --against, also of those that the base has stored"""
    store, hardware = rig.on_disks()
    sizes = 100, 2 * KIB, 4 * KIB
    together(*(partial(fill, str(size), 1000, size) for size in sizes))

    def measure(origin: str) -> None:
        for size in sizes:
            store.chill(hardware)
            rig.measure(f"LIST 1000 of {size} bytes{origin}", Load("LIST", [f"{size}/"], 1000))
            if rig.rows[-1].figures["ok"] and "reads_each" not in rig.rows[-1].figures:
                raise TrialError("the listing read nothing from the disks, so it was not cold: use an optimised build")

    measure("")
    if rig.successor:
        rig.name, store.binary = rig.successor
        measure(", upgraded")


def beside(rig: Rig, cell: str, load: Load, others: dict[str, Load]) -> None:
    """Measures `load`, and the others for as long as it lasts."""
    ended = threading.Event()

    def lead() -> list[str]:
        try:
            return rig.measure(cell, load, is_alone=False)
        finally:
            ended.set()

    for other in others.values():
        other.has_ended = ended.is_set
    together(lead, *(partial(rig.measure, f"{name} beside {cell}", other, is_alone=False) for name, other in others.items()))


def saturation(rig: Rig) -> None:
    """256 readers of cold objects, beside 16 writers and a HEAD of a cached record"""
    store, hardware = rig.on_disks()
    names = fill("old", 2500, 64 * KIB, 32)
    store.chill(hardware)
    others = {"PUT 1M x16": Load("PUT", keys("new", 600), MIB, 16), "HEAD": Load("HEAD", itertools.repeat("first"), calls_per_s=2)}
    beside(rig, "GET 64K x256", Load("GET", names, 64 * KIB, 256, seconds=25), others)


def uplink(rig: Rig) -> None:
    """uploads to three zones at 100 Mbit/s from 4 to 320 clients, and by `aws s3 cp` if that is installed"""
    _, network = rig.on_network()
    network.set_link(2, 100)
    copy_with_aws(rig)
    for clients in 4, 10, 32, 320:
        load = Load("PUT", keys(str(clients), 10_000), 8 * MIB, clients, seconds=15)
        rig.measure(f"PUT 8M x{clients}", load, allowed="SlowDown" if clients > 10 else "")


def copy_with_aws(rig: Rig) -> None:
    if not shutil.which("aws"):
        print("`aws s3 cp` is left out: `aws` is not on PATH")
        return
    Path("upload").write_bytes(NOISE[: 8 * MIB] * 50)
    settings = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_EC2_METADATA_DISABLED": "true"}
    command = f"aws s3 cp --no-progress --region us-east-1 --endpoint-url http://{ENDPOINT} upload s3://{BUCKET}"
    begun = time.monotonic()
    code = rig.scope.spawn(*command.split(), environment=ENVIRONMENT | settings).wait(600)
    rig.note("aws s3 cp 400M", {"seconds": time.monotonic() - begun}, {f"exit code {code}": 1} if code else None)


def distance(rig: Rig) -> None:
    """lone requests to three zones that are 30 ms apart; small GETs beside 32 downloads at 100 Mbit/s"""
    _, network = rig.on_network()
    large, small = fill("large", 32, 8 * MIB, 2), fill("small", 100, 64 * KIB)
    network.set_link(30, 1000)
    for name, size, count in ("4K", 4 * KIB, 40), ("64K", 64 * KIB, 40), ("128M", 128 * MIB, 2):
        names = rig.measure(f"PUT {name} at 30 ms", Load("PUT", keys(name, count), size, seconds=3))
        rig.measure(f"GET {name} at 30 ms", Load("GET", names, size, seconds=3))
    network.set_link(2, 100)
    beside(rig, "GET 8M x32", Load("GET", large, 8 * MIB, 32), {"GET 64K": Load("GET", small, 64 * KIB, calls_per_s=4)})


def metadata(rig: Rig) -> None:
    """small PUTs on hard disks: into an empty store, and among 40,000 objects that are not cached"""
    store, hardware = rig.on_disks()
    names = iter(keys("small", 200_000)[40_000:])
    hardware.settle()
    rig.measure("PUT 2K x32, empty", Load("PUT", names, 2 * KIB, 32, seconds=8))
    hardware.set_slow(False)
    fill("small", 40_000, 2 * KIB, 64)
    # Metadata far larger than the memory: the smallest cache in the node, and one of a second in the kernel.
    with Path("node1.toml").open("a") as configuration:
        configuration.write("[metadata]\nbytes_max = 1\n")
    store.chill(hardware)
    seconds = 40

    def evict() -> None:
        for _ in range(seconds):
            store.forget_cached(STATES)
            time.sleep(1)

    together(evict, partial(rig.measure, "PUT 2K x32, uncached", Load("PUT", names, 2 * KIB, 32, seconds=seconds)))


def space(rig: Rig) -> None:
    """the blocks that objects of 4 and 8 KiB take in one replica of the metadata"""
    store, _ = rig.on_disks()

    def allocated_bytes() -> int:
        store.stop()
        blocks = sum(path.stat().st_blocks for path in store.files(STATES))
        store.start()
        return blocks * 512

    for kib in 4, 8:
        before = allocated_bytes()
        stored = len(fill(str(kib), 8000, kib * KIB, 32)) * kib * KIB
        rig.note(f"space of {kib}K", {"bytes_per_byte": (allocated_bytes() - before) / REPLICAS / stored})


def upkeep(rig: Rig, kib: int = 1024, count: int = 1200) -> None:
    """a scrub and a rebuild of objects of 1 MiB, alone and beside 10 GETs and 2 PUTs a second"""
    store, hardware = rig.on_disks()
    assert isinstance(store, Keepstone)
    names, lost = fill("old", count, kib * KIB), store.folders[-1]

    def read_bytes() -> int:
        return hardware.disks[-1].counters()["read_bytes"]

    def measure(cell: str, has_clients: bool, metric: str, drives: int, *words: object) -> None:
        store.chill(hardware)
        before, begun = hardware.counters(), time.monotonic()
        busy_before_us = hardware.disks[-1].counters()["busy_us"]
        filling: list[float] = []
        samples = [(begun, store.metric(metric), read_bytes())]
        command = rig.scope.spawn(*store.command(0, *words))

        def has_ended() -> bool:
            return command.poll() is not None

        def sample() -> bool:
            is_last, value = has_ended(), store.metric(metric)
            samples.append((time.monotonic(), value, read_bytes()))
            if not filling and any(lost.glob("slots/*.target")):
                filling.append(samples[-2][0])
            return is_last

        loads = [
            Load("GET", itertools.cycle(names), kib * KIB, 4, calls_per_s=10, has_ended=has_ended),
            Load("PUT", keys(metric, 1200), kib * KIB, 2, calls_per_s=2, has_ended=has_ended),
        ]
        clients = [partial(rig.measure, f"{load.verb} beside {cell}", load, is_alone=False) for load in loads if has_clients]
        together(partial(until, f"the {cell} ends", sample, 600), *clients)
        first, last = samples[0][1], samples[-1][1]
        if command.returncode or first == last:
            raise TrialError(f"the {cell} ended with code {command.returncode} after {last - first} bytes")
        # Without the wait for the work to begin. A rebuild lasts until its drive has read all of it back.
        read_back = samples[0][2] + last - first if drives == 1 else 0
        ended = min((at for at, value, read in samples if value == last and read >= read_back), default=samples[-1][0])
        # The metric moves only after a first batch, so a rebuild counts from its first file.
        seconds = ended - min([*filling, max(at for at, value, _ in samples if value == first)])
        mib = (last - first) / MIB / drives
        figures = {"mib_per_s": mib / seconds, "mib": mib, "command_s": samples[-1][0] - begun}
        figures["mib_per_busy_s"] = mib * 1e6 / max(1, hardware.disks[-1].counters()["busy_us"] - busy_before_us)
        rig.note(f"{cell} with clients" if has_clients else cell, figures | dict(hardware.counters() - before))

    for has_clients in False, True:
        measure(f"scrub {kib}K", has_clients, "scrubbed_bytes_total", DRIVES, "scrub")
        store.stop()
        shutil.rmtree(lost)
        lost.mkdir()
        measure(f"rebuild {kib}K", has_clients, "rebuilt_bytes_total", 1, "drive", "replace", lost)


def upkeep_small(rig: Rig) -> None:
    """the same with objects of 64 KiB"""
    upkeep(rig, 64, 8000)


OF_ALL_STORES = disks, wide, restart, listing, saturation, uplink, distance
OF_KEEPSTONE = metadata, space, upkeep, upkeep_small
