"""Replication to a real MinIO and a real Ceph, and imports from them, under drawn histories.

A history has writes, changes of rules, outages, restores and clock steps. An independent client compares both sides, and each command's exit
code must agree with it: 0 only if they are the same, and another only for a reason. The seed fixes the history, but not the timing.
It starts all stores itself, so it also runs without `cargo ci clients`: see --help.
"""

import argparse
import copy
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

from ledger import KEYS, Ledger, Reading, Write, listed, read
from stores import Ceph, Keepstone, Minio, Store, minio_count, until

ROUNDS = 4
# Signatures allow for 900 s.
CLOCK_STEPS_S = [0, 300, 600]


class History:
    """One bucket in a new Keepstone and in `other`."""

    ledger: Ledger

    def __init__(self, seed: int, ours: Keepstone, other: Store) -> None:
        self.random, self.ours, self.other = Random(f"{type(self).__name__} {seed}"), ours, other
        self.bucket = f"{type(self).__name__.lower()}-{seed}"
        self.log: list[str] = []
        self.verdicts: Counter[str] = Counter()
        self.clock_max_s = 0
        # MinIO hides the second of these keys from listings.
        self.keys = self.random.sample(KEYS, 5) + (["p/docs", "p/docs/a"] if self.random.random() < 0.3 else [])

    def write(self, most: int = 8) -> None:
        for _ in range(self.random.randint(most // 2, most)):
            self.ledger.draw()

    def command(self, *arguments: object) -> int:
        code, printed = self.ours.run(*arguments)
        self.log.append(f"$ {' '.join(map(str, arguments))} -> {code}\n{printed.rstrip()}")
        assert code in (0, 1), f"{arguments} exited with {code}"
        return code

    def judge(self, name: str, code: int, differences: list[str], excuses: list[str]) -> None:
        """`differences` forbid the exit code 0. They or `excuses` allow another."""
        self.verdicts[f"{name} {code}"] += 1
        assert code or not differences, f"{name} exited with 0, but: {differences}"
        assert not code or differences or excuses, f"{name} exited with {code}, but both sides are the same"

    def step_clock(self) -> None:
        self.ours.clock_s = self.random.choice([step for step in CLOCK_STEPS_S if step != self.ours.clock_s])
        self.clock_max_s = max(self.clock_max_s, self.ours.clock_s)
        self.log.append(f"restart with the clock at +{self.ours.clock_s} s")
        self.ours.stop()
        self.ours.start()
        self.write()

    def back_up(self) -> None:
        self.log.append("back up")
        until("a backup", lambda: self.ours.must("backup", "create", "backups"))

    def restore(self) -> None:
        self.log.append("restore")
        # A restore refuses a clock that is behind its backup.
        self.ours.clock_s = self.clock_max_s
        self.ours.restore()

    def disturb(self, disturbances: list[Callable[[], None]], check: Callable[[], None]) -> None:
        for disturbance in self.random.sample(disturbances, ROUNDS):
            self.write()
            disturbance()
            check()

    def current_differences(self, keys: list[str]) -> dict[str, tuple[Reading | None, Reading | None]]:
        pairs = {key: (read(self.ours, self.bucket, key), read(self.other, self.bucket, key)) for key in keys}
        return {key: pair for key, pair in pairs.items() if pair[0] != pair[1]}


class Replication(History):
    def run(self) -> None:
        # MinIO renames the first of these keys, and refuses the second.
        self.keys += self.random.sample(["/lead", "p//slashes"], self.random.choices([0, 1], [4, 1])[0])
        self.prepare(writes=4)
        self.disturb(
            [self.write, self.change_rule, self.lose_rule, self.outage, self.step_clock, self.tamper, self.lose_metadata], self.check
        )
        self.mend()

    def prepare(self, writes: int) -> None:
        """Creates both buckets and the rule. Up to `writes` writes come before the rule."""
        self.ledger = Ledger(self.random, self.ours, self.bucket, self.keys, True, self.log.append)
        self.other.s3.create_bucket(Bucket=self.bucket, ObjectLockEnabledForBucket=True)
        # What Keepstone cannot know of, or cannot mend by itself.
        self.accidents: set[str] = set()
        self.write(writes)
        self.ours.must("remote", "add", "far", f"{self.other.url}/{self.bucket}", "--credentials-file", self.other.keys)
        self.set_rule()

    def set_rule(self, status: str = "Enabled", prefix: str = "") -> None:
        rule = {"Status": status, "Priority": 1, "Filter": {"Prefix": prefix}, "Destination": {"Bucket": "arn:aws:s3:::far"}}
        rule |= {name: {"Status": "Enabled"} for name in ["DeleteMarkerReplication", "ExistingObjectReplication"][: self.random.choice([1, 2, 2])]}
        self.log.append(f"rule {rule}")
        self.ours.s3.put_bucket_replication(Bucket=self.bucket, ReplicationConfiguration={"Role": "", "Rules": [rule]})
        self.selected = [key for key in self.keys if key.startswith(prefix)]

    def change_rule(self) -> None:
        self.set_rule(*self.random.choice([("Disabled", ""), ("Enabled", "p/")]))
        self.write()
        self.set_rule(prefix=self.random.choice(["", "", "p/"]))

    def lose_rule(self) -> None:
        """Deletes it while it has a queue."""
        self.command("replication", "pause", self.bucket)
        self.write()
        self.log.append("delete the rule")
        self.ours.s3.delete_bucket_replication(Bucket=self.bucket)
        self.set_rule()

    def outage(self) -> None:
        self.log.append("the remote is away")
        self.other.stop()
        self.ledger.put(self.random.choice(self.selected or self.keys))
        self.write()
        self.judge("wait", self.command("replication", "wait", self.bucket, "--timeout", "2s"), self.unsent(), ["outage"])
        self.judge("verify", self.command("replication", "verify", self.bucket), ["the remote is away"], [])
        self.other.start()

    def tamper(self) -> None:
        """The remote loses a current version, or its tags change there."""
        self.settle()
        self.accidents.add("tampering")
        current = {entry["Key"]: entry["VersionId"] for entry in listed(self.other, self.bucket, ("Versions",)) if entry["IsLatest"]}
        key, loses = self.random.choice(self.keys), self.random.random() < 0.5
        if key in current and (there := read(self.other, self.bucket, key)):
            where = {"Bucket": self.bucket, "Key": key, "VersionId": current[key]}
            if loses and not there.retention[0] and not there.is_held:
                self.log.append(f"the remote loses {key!r}")
                self.other.s3.delete_object(**where)
            else:
                self.log.append(f"the remote's {key!r} gets other tags")
                self.other.s3.put_object_tagging(**where, Tagging={"TagSet": [{"Key": "set", "Value": "there"}]})

    def lose_metadata(self) -> None:
        """The backup has a queue, and the remote gets newer writes before the restore."""
        self.command("replication", "pause", self.bucket)
        self.write()
        self.back_up()
        saved = copy.deepcopy((self.ledger.writes, self.ledger.removed))
        self.write(12)
        self.settle()
        # The restore may bring back a queued marker that was deleted before it was sent. That is newer than what the remote has.
        revived = {write.key for write in self.ledger.removed if not write.number and write in saved[0]}
        before = {key: read(self.other, self.bucket, key) for key in self.keys if key not in revived}
        self.restore()
        self.accidents.add("restore")
        self.ledger.writes, self.ledger.removed = saved
        self.verify()
        self.settle()
        for key, earlier in before.items():
            later = read(self.other, self.bucket, key)
            assert not earlier or (later and later.number >= earlier.number), f"resume put {later} over {earlier} at {key!r}"

    def settle(self) -> int:
        self.command("replication", "resume", self.bucket)
        return self.command("replication", "wait", self.bucket, "--timeout", "60s")

    def unsent(self) -> list[str]:
        heads = [(write, self.ours.s3.head_object(Bucket=self.bucket, Key=write.key, VersionId=write.version)) for write in self.ledger.objects()]
        current = {write.key: write for write in self.ledger.writes}
        is_due = lambda write: write.key in self.selected and current[write.key] is write
        return [f"{write} is {head['ReplicationStatus']}" for write, head in heads if is_due(write) and head.get("ReplicationStatus") in ("PENDING", "FAILED")]

    def compare(self) -> tuple[list[str], list[str], list[str]]:
        """The differences of current versions, the keys that the remote does not list, and the differences of older versions."""
        entries, removed = listed(self.other, self.bucket, ("Versions",)), self.ledger.removed
        # A deletion by id is never sent, so the remote goes on serving that version or marker.
        is_deliberate = lambda key, there: any(write.key == key and write.number == (there and there.number) for write in removed)
        pairs = self.current_differences(self.selected)
        current = [f"{key!r}: {here} here, {there} there" for key, (here, there) in pairs.items() if not is_deliberate(key, there)]
        served = [key for key in self.selected if read(self.ours, self.bucket, key) and key not in pairs]
        hidden = [f"{key!r} is not listed there" for key in served if all(entry["Key"] != key for entry in entries)]
        copies = [read(self.other, self.bucket, entry["Key"], entry["VersionId"]) for entry in entries]
        originals = [read(self.ours, self.bucket, write.key, write.version) for write in self.ledger.objects()]
        older = [f"{here} differs" for here in originals if here and any(there and there.number == here.number and there != here for there in copies)]
        return current, hidden, older

    def refused(self) -> list[str]:
        """Keys that MinIO does not keep as they are. Their older versions may be reported too."""
        return [key for key in ("p/docs/a", "/lead", "p//slashes") if key in self.keys and isinstance(self.other, Minio)]

    def unconfirmed(self) -> list[str]:
        """Keys whose current version at the remote was deleted here by id, perhaps while its copy was on the way.

        Keepstone then never learns the id of the copy. It cannot tell the copy from a write at the remote, so it reports the difference.
        """
        markers = {entry["Key"] for entry in listed(self.other, self.bucket, ("DeleteMarkers",)) if entry["IsLatest"]}
        pairs = self.current_differences(self.selected)
        # A key that the remote merely lacks is no copy of a delete marker.
        served = {key: there and there.number for key, (_, there) in pairs.items() if there or key in markers}
        return [write.key for write in self.ledger.removed if not write.was_replicated and (write.key, write.number) in served.items()]

    def verify(self, excuses: tuple[str, ...] = ()) -> int:
        code = self.command("replication", "verify", self.bucket, "--bytes")
        current, hidden, older = self.compare()
        self.judge("verify", code, current + hidden, [*older, *self.unconfirmed(), *self.accidents, *self.refused(), *excuses])
        return code

    def check(self) -> None:
        code = self.settle()
        current, _, older = self.compare()
        # `wait` does not ask the remote. And a deletion by id can uncover a version that was sent, but is not current there.
        is_known = not self.accidents and not self.refused()
        stale = [line for line in current if is_known and not any(line.startswith(repr(write.key)) for write in self.ledger.removed)]
        self.judge("wait", code, self.unsent() + stale, [*current, *older, *self.accidents, *self.refused(), *self.never_sent()])
        self.verify(tuple(self.never_sent()))

    def never_sent(self) -> list[str]:
        """A deleted key that the remote never had looks the same there, but its marker may count as unsent."""
        markers = {entry["Key"] for entry in listed(self.other, self.bucket, ("DeleteMarkers",)) if entry["IsLatest"]}
        return [key for key, write in {write.key: write for write in self.ledger.writes}.items() if not write.number and key not in markers]

    def mend(self) -> None:
        """The advised command leads to the exit code 0.

        It cannot if the remote is newer, has a stronger lock, cannot keep a key, or serves an unconfirmed copy.
        """
        self.command("replication", "resync", self.bucket)
        waited, verified = self.settle(), self.verify()
        has_released = any(line.startswith("legal hold OFF") for line in self.log)
        if "restore" not in self.accidents and not self.refused() and not has_released and not self.unconfirmed():
            assert (waited, verified) == (0, 0), "resync did not mend the link"


class Overtaken(Replication):
    """A version is deleted by id while its copy is on the way. `verify` must name the copy, and pass once it is deleted there too."""

    def run(self) -> None:
        self.keys = ["overtaken"]
        self.prepare(writes=0)
        until("a copy that arrives after its original was deleted", self.overtake)
        self.settle()
        assert self.verify() == 1 and "only-at-remote" in self.log[-1], "the copy was not reported"
        for entry in listed(self.other, self.bucket):
            self.other.s3.delete_object(Bucket=self.bucket, Key=entry["Key"], VersionId=entry["VersionId"])
        assert self.verify() == 0, "deleting the copy did not mend the link"

    def overtake(self) -> bool:
        """Freezes the remote, so that the copy waits in its socket. False if Keepstone had not begun to send it in time."""
        assert self.other.server
        self.other.server.send_signal(signal.SIGSTOP)
        try:
            version = self.ours.s3.put_object(Bucket=self.bucket, Key="overtaken", Body=self.ledger.body(0))["VersionId"]
            self.ledger.note("put", Write("overtaken", version, self.ledger.count))
            time.sleep(2)
            self.ledger.remove()
        finally:
            self.other.server.send_signal(signal.SIGCONT)
        time.sleep(2)
        return read(self.other, self.bucket, "overtaken") is not None


class Import(History):
    def run(self) -> None:
        self.ledger = Ledger(self.random, self.other, self.bucket, self.keys, self.random.random() < 0.75, self.log.append)
        self.write()
        self.copy()
        self.disturb([self.write, self.outage, self.step_clock, self.write_here, self.lose_here, self.lose_metadata], self.verify)
        self.write()
        self.verify("--finish")
        # A finished bucket takes no more copies, and must say so.
        self.write(4)
        self.verify("--finish")

    def copy(self, *flags: str) -> int:
        return self.command("import", f"{self.other.url}/{self.bucket}", "--credentials-file", self.other.keys, *flags)

    def outage(self) -> None:
        self.log.append("the source is away")
        self.other.stop()
        self.judge("import --verify", self.copy("--verify"), ["the source is away"], [])
        self.other.start()

    def write_here(self) -> None:
        key = self.random.choice(self.keys)
        self.log.append(f"a client writes {key!r} here")
        version = self.ours.s3.put_object(Bucket=self.bucket, Key=key, Body=self.ledger.body(10)).get("VersionId")
        self.verify()
        self.ours.s3.delete_object(Bucket=self.bucket, Key=key, **({"VersionId": version} if version else {}))

    def lose_here(self) -> None:
        self.copy()
        picked = self.ledger.pick("a client deletes here", [write for write in self.ledger.objects() if not write.was_locked])
        if picked and read(self.ours, self.bucket, picked[0].key, picked[0].version):
            self.ours.s3.delete_object(**picked[1])
        self.verify("--dry-run")

    def lose_metadata(self) -> None:
        self.back_up()
        self.write()
        self.copy()
        self.restore()
        self.verify("--dry-run")

    def verify(self, *flags: str) -> None:
        flags = ("--verify", *flags) if "--finish" not in flags or self.random.random() < 0.5 else flags
        if "--dry-run" not in flags and self.random.random() < 0.7:
            flags += ("--delete", "--max-delete", "1000")
        writes = self.ledger.writes
        if isinstance(self.other, Minio):
            until("MinIO's scanner", lambda: minio_count(self.other.url, self.bucket) == len({write.key for write in writes}))
            # The count is current now, so the command need not wait for 18 more scans.
            flags += ("--accept", "uncounted")
        code = self.copy(*flags)
        differences = [f"{key!r}: {pair}" for key, pair in self.current_differences(self.keys).items()]
        for write in self.ledger.objects():
            here, there = (read(store, self.bucket, write.key, write.version) for store in (self.ours, self.other))
            assert there and there.number == write.number, f"the source has lost {write}"
            differences += [f"{write}: {here} here, {there} there"] * (here != there)
        markers = Counter(write.key for write in writes if not write.number)
        markers -= Counter(entry["Key"] for entry in listed(self.ours, self.bucket, ("DeleteMarkers",)))
        differences += [f"{key!r} lacks a delete marker" for key in markers]
        # An earlier pass may have copied a key that is hidden now, or one whose deletion cannot be confirmed.
        excuses = ["p/docs/a"] * ("p/docs/a" in self.keys and isinstance(self.other, Minio))
        # Ceph 16 does not show part borders, so only --verify vouches for such an object.
        excuses += ["part borders"] * ("--verify" not in flags and "its part borders" in self.log[-1])
        # The same deletion or state may have come about anew, by a version or marker that a dry run or a finished bucket does not copy.
        excuses += ["not copied"] * ("it is missing here" in self.log[-1] and any(not write.number for write in writes))
        self.judge(f"import {'--finish' if '--finish' in flags else '--verify'}", code, differences, excuses)


class Pages(History):
    """More keys than a page holds. They read differently if a marker is decoded once too often."""

    def run(self) -> None:
        keys = [f"t/ts=2024-01-01 {minute // 60:02}%3A{minute % 60:02}%3A00+1/part-0" for minute in range(1100)]
        self.other.s3.create_bucket(Bucket=self.bucket)
        self.other.s3.put_bucket_versioning(Bucket=self.bucket, VersioningConfiguration={"Status": "Enabled"})
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: self.other.s3.put_object(Bucket=self.bucket, Key=key, Body=b"x"), keys))
        code = self.command("import", f"{self.other.url}/{self.bucket}", "--credentials-file", self.other.keys, "--verify", "--finish")
        here = {entry["Key"] for page in self.ours.s3.get_paginator("list_objects_v2").paginate(Bucket=self.bucket) for entry in page["Contents"]}
        assert code == 0 and here == set(keys), f"import exited with {code}, and {len(here)} of {len(keys)} keys are here"


class Hidden(History):
    """A key that MinIO hides is written after its last count, into a folder that it rarely reads."""

    def run(self) -> None:
        self.other.s3.create_bucket(Bucket=self.bucket)
        self.other.s3.put_object(Bucket=self.bucket, Key="p/docs", Body=b"x")
        if isinstance(self.other, Minio):
            until("MinIO's scanner", lambda: minio_count(self.other.url, self.bucket) == 1)
        self.other.s3.put_object(Bucket=self.bucket, Key="p/docs/a", Body=b"x")
        code = self.command("import", f"{self.other.url}/{self.bucket}", "--credentials-file", self.other.keys, "--finish")
        here = {entry["Key"] for entry in self.ours.s3.list_objects_v2(Bucket=self.bucket)["Contents"]}
        self.judge("import --finish", code, list({"p/docs", "p/docs/a"} - here), [])
        assert not code or "--accept hidden" in self.log[-1], "the hidden key was not counted"


def play(kind: type[Replication | Import | Pages | Hidden], seed: int, other: Store, binary: str, folder: Path) -> bool:
    """Reports in the form that `cargo ci clients` reads. The history of a failure goes to stderr."""
    name = f"{kind.__name__.lower()} {other.name}, seed {seed}"
    with Keepstone(folder / name, binary) as ours:
        history = kind(seed, ours, other)
        try:
            history.run()
        except Exception as error:
            print(*history.log, traceback.format_exc(), sep="\n", file=sys.stderr)
            print(f"{name}\tFAIL\t{' '.join(repr(error).split())[:600]}", flush=True)
            return False
        finally:
            if not other.server and not isinstance(sys.exception(), (SystemExit, KeyboardInterrupt)):
                other.start()
    shutil.rmtree(ours.folder)
    print(f"{name}\tok\t" + ", ".join(f"{verdict}: {times} times" for verdict, times in sorted(history.verdicts.items())), flush=True)
    return True


def main() -> int:
    kinds = {kind.__name__.lower(): kind for kind in (Replication, Overtaken, Import, Pages, Hidden)}
    parser = argparse.ArgumentParser(description=__doc__, epilog="It needs boto3, and Debian's radosgw, ceph-mon, ceph-osd and faketime.")
    parser.add_argument("--binary", default=os.environ.get("KEEPSTONE_BINARY", "keepstone"))
    parser.add_argument("--minio", default=f"{os.environ['KEEPSTONE_CONDA']}/bin/minio" if "KEEPSTONE_CONDA" in os.environ else "minio")
    parser.add_argument("--stores", nargs="+", choices=["minio", "ceph"], default=["minio", "ceph"])
    parser.add_argument("--kinds", nargs="+", choices=kinds, default=list(kinds))
    parser.add_argument("--seeds", nargs="+", type=int, default=[1, 2, 3, 4, 5, 6])
    parser.add_argument("files", nargs="*", help=argparse.SUPPRESS)
    options, results = parser.parse_args(), []
    program = lambda name: os.path.abspath(shutil.which(name) or parser.error(f"{name} is no program"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    for needed in ["faketime", *(["radosgw", "ceph-mon", "ceph-osd"] if "ceph" in options.stores else [])]:
        program(needed)
    with tempfile.TemporaryDirectory() as temporary:
        folder, binary = Path(temporary), program(options.binary)
        for store in options.stores:
            with Minio(folder / store, program(options.minio)) if store == "minio" else Ceph(folder / store) as other:
                for kind in map(kinds.__getitem__, options.kinds):
                    seeds = options.seeds if kind in (Replication, Import) else options.seeds[:1]
                    results += [play(kind, seed, other, binary, folder) for seed in seeds]
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
