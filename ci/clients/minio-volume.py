"""Starts `keepstone server` on drives that real MinIO releases have filled, and follows each volume until MinIO's files are freed.

It needs Linux, boto3, msgpack and xxhash.
"""

import argparse
import datetime
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

# This folder has a file that is named like the package boto3: it is searched last. The reader's test volumes are filled by `make`.
sys.path.append(sys.path.pop(0))
sys.path.append(str(Path(__file__).parents[2] / "crates/minio-volume/tests/volumes"))

import make
from minio_programs import parser_with_programs
from permission_probes import Keys, send

Json = dict[str, Any]
ROOT = (make.ROOT_USER, make.ROOT_PASSWORD)
SECRET = "a-user-secret"
ANN_KEYS = [("ann", "ann-secret-123"), ("annnarrow", "narrow-secret-123"), ("annwide", SECRET)]
KEYS: list[Keys] = [None, *ANN_KEYS, *((name, SECRET) for name in ("bob", "off", "offwide", "rootnarrow"))]
PROBES = [("GET", path) for path in ("files/size/1", "files/described", "vault/kept", "nothing/absent", "files?list-type=2")]
PROBES += [("DELETE", "files/absent")]
BULK_BYTES = 64 << 20
# Files of the operator's, among MinIO's. The second lies in the folder of a key.
FOREIGN = ["files/notes.txt", "files/size/1/notes.txt"]
# Only the stale drive has some files of these buckets. They are no version, so they may stay.
STALE_BUCKETS = {"changed", "removed"}
# Between them, they have delete markers, null versions and locks.
DATED_BUCKETS = ("history", "vault")
FREEING_END = "The freeing of MinIO's files has ended"


def make_emptied_2023(programs: Any, folder: Path) -> Any:
    site = make.Site(programs.old, programs.mc, folder, "drive{1...4}", make.SEALED)
    with make.running(site) as server:
        for fill in (make.fill_files, make.fill_history, make.fill_settings, make.fill_sealed):
            fill(server)
    return site


def empty_drive(folder: Path) -> None:
    shutil.rmtree(folder / "drive1")
    (folder / "drive1").mkdir()


# How each volume is filled, and what then happens to its drives.
VOLUMES: dict[str, tuple[Callable[[Any, Path], Any], Callable[[Path], None] | None]] = {
    "one-drive": (make.make_one_drive, None),
    "one-drive-2023": (lambda programs, folder: replace(make.make_sealed_2023(programs, folder), minio=programs.old), None),
    "stale-drive": (make.make_four_drives, make.set_drive_back),
    "emptied-drive-2023": (make_emptied_2023, empty_drive),
}


def until(what: str, holds: Callable[[], object], pause: float = 0.2) -> None:
    deadline = time.monotonic() + 300
    while not holds():
        assert time.monotonic() < deadline, f"it does not happen that {what}"
        time.sleep(pause)


class Start:
    """Either program, with the same arguments and variables."""

    def __init__(self, program: str, site: Any, home: Path, flags: tuple[str, ...]) -> None:
        port = make.free_port()
        self.address = f"127.0.0.1:{port}"
        self.log = home / "log"
        self.server = make.Server(site, home, port)
        variables = {"PATH": os.environ["PATH"], "HOME": str(home), "MINIO_ROOT_USER": ROOT[0], "MINIO_ROOT_PASSWORD": ROOT[1]}
        variables |= {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "on"}
        variables |= {"KEEPSTONE_UP_METRICS": "0"} | site.variables
        command = [program, "server", *site.drives.split(), "--address", self.address, *flags]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, cwd=site.folder, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def is_ready(self) -> bool:
        with suppress(OSError):
            return send(self.address, None, "GET", "minio/health/cluster")[0] == send(self.address, ROOT, "GET", "")[0] == 200
        return False

    def wait(self, has_progressed: Callable[[], bool] = lambda: False, pause: float = 0.2) -> bool:
        """Returns whether the program still runs."""
        until("the program serves or ends", lambda: self.process.poll() is not None or has_progressed() or self.is_ready(), pause)
        return self.process.poll() is None

    def bytes_read(self) -> int:
        return int(re.findall(r"rchar: (\d+)", Path(f"/proc/{self.process.pid}/io").read_text())[0])

    def said(self) -> str:
        return self.log.read_text(errors="replace")[-700:]


def fill_more(server: Any) -> None:
    """More kinds of keys, and enough bytes that a kill can hit the conversion."""
    server.s3.create_bucket(Bucket="bulk")
    for number in range(16):
        server.put("bulk", str(number), make.DICE.randbytes(BULK_BYTES // 16))
    # A lock that lost its milliseconds would end earlier than at MinIO.
    until_date = datetime.datetime(2099, 1, 2, 3, 4, 5, 678_000, datetime.UTC)
    server.s3.meta.events.register("before-sign.s3.PutObjectRetention", make.add_md5)
    server.put("vault", "exact", b"exact")
    server.s3.put_object_retention(Bucket="vault", Key="exact", Retention={"Mode": "COMPLIANCE", "RetainUntilDate": until_date})
    server.mc("retention set --default GOVERNANCE 30d m/vault")
    for user in ("bob", "off"):
        server.mc(f"admin user add m {user} {SECRET}")
    server.mc("admin group add m team bob")
    server.mc("admin policy attach m readwrite --user off")
    for parent in ("ann", "off"):
        server.mc(f"admin user svcacct add m {parent} --access-key {parent}wide --secret-key {SECRET}")
    server.mc(f"admin user svcacct add m {ROOT[0]} --access-key rootnarrow --secret-key {SECRET} --policy {server.policy_file('vault/*')}")
    server.mc("admin user disable m off")


def allows(address: str, keys: Keys, method: str, target: str) -> bool:
    status, body, _ = send(address, keys, method, target)
    assert status < 500, f"{method} {target}: {status} {body[:200]!r}"
    return status != 403


def settings_and_rights(start: Start) -> Json:
    s3 = start.server.s3
    rules = s3.get_bucket_lifecycle_configuration(Bucket="history")["Rules"]
    facts = {
        "lifecycle": [(rule["ID"], rule["Status"], rule["Expiration"], rule["Filter"]) for rule in rules],
        "bucket tags": s3.get_bucket_tagging(Bucket="files")["TagSet"],
        "default retention": s3.get_object_lock_configuration(Bucket="vault")["ObjectLockConfiguration"],
    }
    if "MINIO_KMS_SECRET_KEY" in start.server.site.variables:
        rules = s3.get_bucket_encryption(Bucket="sealed")["ServerSideEncryptionConfiguration"]["Rules"]
        facts["default encryption"] = rules[0]["ApplyServerSideEncryptionByDefault"]["SSEAlgorithm"]
    return facts | {f"{keys and keys[0]} may {' '.join(probe)}": allows(start.address, keys, *probe) for keys in KEYS for probe in PROBES}


def list_in_order(server: Any, bucket: str) -> list[Json]:
    """boto3 separates delete markers from versions, and equal dates do not order them again. Pages of one entry do."""
    pages = server.s3.get_paginator("list_object_versions").paginate(Bucket=bucket, PaginationConfig={"PageSize": 1})
    entries = [entry for page in pages for entry in page.get("Versions", []) + page.get("DeleteMarkers", [])]
    places = {(entry["Key"], entry["VersionId"]): (not entry["IsLatest"], place) for place, entry in enumerate(entries)}
    return sorted(make.list_versions(server, bucket, True), key=lambda version: places[version["key"], version["id"]])


def flatten(buckets: Json, versioning: Json) -> Json:
    """One entry for each fact, so that a difference names itself."""
    facts = {f"versioning of {bucket}": status for bucket, status in versioning.items()}
    for bucket, versions in buckets.items():
        for version in versions:
            key = f"{bucket}/{version['key']}"
            # MinIO lists milliseconds, and the store whole seconds, as S3 does. `compare_exact_dates` sees the rest.
            facts.setdefault(f"versions of {key}", []).append((version["id"], version["modified_ms"] // 1000))
            described = dict(version["object"] or {})
            described |= described.pop("headers", {}) | described.pop("checksums", {})
            if until_date := described.get("x-amz-object-lock-retain-until-date"):
                described["x-amz-object-lock-retain-until-date"] = until_date.replace(".000Z", "Z")
            facts |= {f"{name} of {key} {version['id']}": value for name, value in described.items()}
    return facts


class Volume:
    """Each public step begins where the one before has ended."""

    def __init__(self, options: argparse.Namespace, name: str, scratch: Path) -> None:
        self.options = options
        self.name = name
        self.home = scratch
        self.folder = scratch / "drives"
        self.accepted: tuple[str, ...] = ()

    @contextmanager
    def started(self, program: str, *flags: str) -> Iterator[Start]:
        start = Start(program, self.site, self.home, flags + (self.accepted if program == self.options.keepstone else ()))
        try:
            yield start
        finally:
            start.process.kill()
            start.process.wait()

    @contextmanager
    def serving(self, program: str, *flags: str) -> Iterator[Start]:
        with self.started(program, *flags) as start:
            assert start.wait(), f"{program} has ended: {start.said()}"
            yield start

    def files(self) -> list[Path]:
        """Those outside the store, from the folder of the drives."""
        found = []
        for top, folders, names in os.walk(self.folder):
            folders[:] = set(folders) - {".keepstone"}
            found += [Path(top, name).relative_to(self.folder) for name in names]
        return found

    def digest(self, file: Path) -> bytes | None:
        return hashlib.sha256((self.folder / file).read_bytes()).digest() if (self.folder / file).is_file() else None

    def compare(self, start: Start) -> str:
        server = start.server
        names = [bucket["Name"] for bucket in server.s3.list_buckets()["Buckets"]]
        versioning = {name: server.s3.get_bucket_versioning(Bucket=name).get("Status") for name in names}
        ours = flatten({name: list_in_order(server, name) for name in names}, versioning) | settings_and_rights(start)
        # As in S3, an object without a checksum gets one. The older release also stores checksums that it does not return.
        compared = self.facts.keys() | {name for name in ours if not name.startswith("x-amz-checksum-")}
        wrong = [f"{name}: {self.facts.get(name)} became {ours.get(name)}" for name in compared if self.facts.get(name) != ours.get(name)]
        assert not wrong, f"{len(wrong)} facts differ: {sorted(wrong)[:8]}"
        return f"{len(compared)} facts agree"

    def fill(self) -> None:
        fill, damage = VOLUMES[self.name]
        self.folder.mkdir()
        self.site = fill(make.Programs(self.options.minio, self.options.old_minio, self.options.mc), self.folder)
        with make.running(self.site) as server:
            fill_more(server)
        with self.serving(self.site.minio) as start:
            until("MinIO has loaded its users", lambda: allows(start.address, ANN_KEYS[0], *PROBES[0]))
            self.facts = settings_and_rights(start)
        verdicts = [verdict for name, verdict in self.facts.items() if " may " in name]
        assert min(verdicts.count(True), verdicts.count(False)) >= 15, f"the probes tell too little: {self.facts}"
        answers = make.record_answers(self.site, True)
        self.dates_ms = {(bucket, v["key"], v["id"]): v["modified_ms"] for bucket in DATED_BUCKETS for v in answers["buckets"][bucket]}
        self.facts |= flatten(answers["buckets"], answers["versioning"])
        if damage:
            damage(self.folder)
        drive = max(self.folder.glob("drive*"))
        self.foreign = [drive / name for name in FOREIGN] + [self.home / "outside/xl.meta"]
        (self.home / "outside").mkdir()
        for file in self.foreign:
            file.write_text("not MinIO's")
        self.link = drive / "files/size/1/link"
        self.link.symlink_to(self.home / "outside")
        self.digests = {file: self.digest(file) for file in self.files()}

    def refuse(self) -> None:
        """A link may lead to objects, so the operator must accept that it is not followed. Nothing else may be left out."""
        with self.started(self.options.keepstone) as start:
            assert not start.wait() and start.process.returncode > 0, f"the link does not stop it: {start.said()}"
        left_out = [line for line in start.log.read_text().splitlines() if "left out:" in line]
        assert len(left_out) == 1 and "files/size/1/link" in left_out[0], f"it leaves out {left_out}: {start.said()}"
        assert not any(self.folder.glob("*/.keepstone")), "the refusal has written to the drives"
        self.accepted = ("--minio-accept", re.findall(r"--minio-accept (\w+)", start.said())[-1])

    def kill(self) -> None:
        """Once as the store is founded, and once amid the large objects."""
        moments: list[Callable[[Start], bool]] = [
            lambda _: any(self.folder.glob("*/.keepstone")),
            lambda start: start.bytes_read() > BULK_BYTES // 2,
        ]
        for has_come in moments:
            with self.started(self.options.keepstone) as start:
                assert start.wait(lambda: has_come(start), pause=0.01), f"it has ended: {start.said()}"  # noqa: B023
                assert not start.is_ready(), "it serves before it has read the volume"

    def convert(self) -> str:
        with self.serving(self.options.keepstone) as start:
            agreed = self.compare(start)
        changed = [str(file) for file, digest in self.digests.items() if self.digest(file) != digest]
        assert not changed, f"{len(changed)} of MinIO's files have changed: {changed[:5]}"
        return agreed

    def compare_exact_dates(self) -> str:
        """The index of an export shows the milliseconds that the store keeps."""
        export = self.home / "export"
        command = [self.options.keepstone, "export", *self.folder.glob("*/.keepstone"), "--to", export, "--versions"]
        command += [f"--bucket={bucket}" for bucket in DATED_BUCKETS]
        done = subprocess.run(command, env=self.site.variables, capture_output=True, text=True, timeout=300, check=False)
        assert done.returncode == 0, f"the export fails: {done.stderr[-700:]}"
        rows = map(json.loads, (export / "_index.jsonl").read_text().splitlines())
        ours = {(row["bucket"], row["key"], row["version"]): row["modified_ms"] for row in rows}
        assert ours == self.dates_ms, f"these dates differ: {sorted(ours.items() ^ self.dates_ms.items())[:8]}"
        return f"{len(ours)} dates agree"

    def go_back(self) -> None:
        with self.serving(self.site.minio) as start:
            names = {bucket["Name"] for bucket in start.server.s3.list_buckets()["Buckets"]}
            assert all(f"versioning of {name}" in self.facts for name in names - STALE_BUCKETS), f"MinIO shows {names}"
            digest = make.describe(start.server, "files", "parts", "null")["sha256"]
            assert digest == self.facts["sha256 of files/parts null"], "MinIO reads other bytes"
            start.server.put("bulk", "later", b"only MinIO has this")
        for flags in ((), ("--minio-files", "delete")):
            with self.started(self.options.keepstone, *flags) as start:
                assert not start.wait(), "it serves although MinIO has taken a write"
                assert start.process.returncode > 0 and "MinIO has taken writes" in start.said(), start.said()
        # Without that write, the volume is again the one that was converted.
        with self.serving(self.site.minio) as start:
            assert start.server.s3.get_object(Bucket="bulk", Key="later")["Body"].read() == b"only MinIO has this"
            start.server.s3.delete_object(Bucket="bulk", Key="later")

    def free(self) -> str:
        def remains() -> list[Path]:
            of_objects = [file for file in self.files() if re.fullmatch(r"xl\.meta|part\.\d+", file.name)]
            return [file for file in of_objects if file.parts[1] not in {".minio.sys", *STALE_BUCKETS}]

        held = sum((self.folder / file).stat().st_size for file in remains())
        assert held > BULK_BYTES, f"MinIO's files hold only {held} bytes before they are freed"
        with self.serving(self.options.keepstone, "--minio-files", "delete") as start:
            try:
                until("the freeing ends", lambda: FREEING_END in start.log.read_text() or start.process.poll() is not None)
            finally:
                assert not remains(), f"{len(remains())} files stay, such as {remains()[0]}: {start.said()}"
            assert start.is_ready(), f"it does not serve after the freeing: {start.said()}"
        assert self.link.is_symlink() and all(file.is_file() for file in self.foreign), "a foreign file is gone"
        with self.started(self.site.minio) as start:
            # On several drives, MinIO waits for drives that it can read, and a request would hang meanwhile.
            until("MinIO refuses the remains", lambda: start.process.poll() is not None or "Waiting for a minimum" in start.log.read_text())
            assert "Unable to use the drive" in start.log.read_text(), f"MinIO gives another reason: {start.said()}"
        with self.serving(self.options.keepstone) as start:
            return f"{held >> 20} MiB freed, {self.compare(start)}"

    def remove_parent(self) -> None:
        with self.serving(self.options.keepstone) as start:

            def readers() -> int:
                return sum(allows(start.address, keys, "GET", "vault/kept") for keys in ANN_KEYS)

            assert readers() == len(ANN_KEYS), "a key of ann does not read"
            start.server.mc("admin user disable m ann")
            until("the service accounts stop with their parent", lambda: readers() == 0)
            start.server.mc("admin user enable m ann")
            until("the service accounts return with their parent", lambda: readers() == len(ANN_KEYS))
            start.server.mc("admin user remove m ann")
            until("the service accounts end with their parent", lambda: readers() == 0)
        with self.serving(self.options.keepstone) as start:
            assert readers() == 0, "a restart has brought removed keys back"


def main() -> int:
    parser = parser_with_programs(__doc__, old_minio="-2023/bin/minio")
    parser.add_argument("--only", nargs="+", choices=list(VOLUMES), default=list(VOLUMES))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    has_failed = False
    for name in options.only:
        with tempfile.TemporaryDirectory() as scratch:
            volume = Volume(options, name, Path(scratch))
            converting = (volume.fill, volume.refuse, volume.kill, volume.convert, volume.compare_exact_dates)
            for step in (*converting, volume.go_back, volume.free, volume.remove_parent):
                label = f"{step.__name__.replace('_', '-')} {name}"
                try:
                    print(label, "ok", step() or "", sep="\t", flush=True)
                except Exception as error:  # noqa: BLE001, since any way of failing is a finding
                    print(label, "FAIL", " ".join(f"{type(error).__name__}: {error}".split())[:1500], sep="\t", flush=True)
                    has_failed = True
                    break
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
