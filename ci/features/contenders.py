"""Keepstone and MinIO on the same command line, and the meter that a cell puts around its work."""

import contextlib
import functools
import http.server
import itertools
import json
import os
import random
import re
import resource
import shutil
import signal
import socket
import ssl
import subprocess
import threading
import time
import tomllib
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Self, TypeVar

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from client import ACCESS_KEY, SECRET_KEY
from host import ENVIRONMENT, KIB, MIB, Scope, TrialError, run

T = TypeVar("T")
Figures = dict[str, float]
# Of the namespace's loopback device. In a container, a MinIO cluster refuses 127.0.0.1.
SECOND_ADDRESS = "192.0.2.1"
THREE_ZONES = Path(__file__).parents[2] / "node/examples/three-zones/start.sh"
# Work that follows an answer, such as that of the followers, belongs to the request.
TAIL_S = 0.05
NUMBERS = itertools.count()


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise TrialError(f"got {found!r:.200} in place of {wanted!r:.200}")


def eventually(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    """A refusal counts as not yet."""
    end, last = time.monotonic() + seconds, ""
    while time.monotonic() < end:
        try:
            if holds():
                return
        except (OSError, BotoCoreError, ClientError) as error:
            last = f": {error}"
        time.sleep(0.05)
    raise TrialError(f"waited {seconds} s in vain until {what}{last}")


def each(work: Callable[[T], object], items: Iterable[T]) -> None:
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(work, items))


@functools.lru_cache(4)
def noise(size: int) -> bytes:
    return random.Random(size).randbytes(size)


def body(key: str, size: int) -> bytes:
    """The bytes of an object follow from its first key, so that every read can be compared."""
    return key.encode()[:size] + noise(size)[len(key) :]


def names(count: int) -> list[str]:
    return [f"{number % 10}/{number:07}" for number in range(count)]


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return int(probe.getsockname()[1])


def proc_number(pid: int, file: str, name: str) -> int:
    """A process that is being replaced has no line about its memory, and then this is 0."""
    return sum(map(int, re.findall(rf"^{name}:\s+(\d+)", Path(f"/proc/{pid}/{file}").read_text(), re.MULTILINE)))


class Contender:
    """A store with four data and two parity shards. It ends with its scope.

    Its traits are `tls`, which includes a KMS key, `events` and `cluster`.
    """

    def __init__(self, scope: Scope, program: str, is_minio: bool, *traits: str) -> None:
        self.scope, self.program, self.is_minio, self.traits = scope, program, is_minio, traits
        self.folder = Path(f"store-{next(NUMBERS)}").absolute()
        self.folder.mkdir()
        scope.callback(shutil.rmtree, self.folder)
        self.data, self.keys = self.folder / "data", (ACCESS_KEY, SECRET_KEY)
        self.address, self.console, self.metrics = (f"127.0.0.1:{free_port()}" for _ in range(3))
        self.variables = ENVIRONMENT | {"HOME": str(self.folder), "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
        self.variables |= {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_STORAGE_CLASS_STANDARD": "EC:2"}
        if is_minio:
            self.variables |= {"MINIO_CI_CD": "1", "MINIO_BROWSER": "off", "MINIO_ERASURE_SET_DRIVE_COUNT": "6"}
        self.certificate = self.make_certificate() if "tls" in traits else None
        self.events: list[str] = []
        if "events" in traits:
            self.listen_for_events()
        self.processes: list[subprocess.Popen[bytes]] = []
        self.pids: list[int] = []
        self.turns: list[Figures] = []
        self.made: dict[object, Any] = {}

    def make_certificate(self) -> str:
        certs = self.folder / ".minio/certs"
        certs.mkdir(parents=True)
        request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1"
        run("openssl", *request.split(), "-keyout", certs / "private.key", "-out", certs / "public.crt")
        if self.is_minio:
            self.variables["MINIO_KMS_SECRET_KEY"] = "bench:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
        return str(certs / "public.crt")

    def listen_for_events(self) -> None:
        events = self.events

        class Webhook(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                posted = json.loads(self.rfile.read(int(self.headers["Content-Length"])) or "{}")
                events.extend(record["s3"]["bucket"]["name"] for record in posted.get("Records", []))
                self.send_response_only(204)
                self.end_headers()

        server = self.scope.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Webhook))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.scope.callback(server.shutdown)
        url = f"http://127.0.0.1:{server.server_port}"
        self.variables |= {"MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": url}

    def start(self) -> Self:
        if "cluster" in self.traits:
            self.spawn_cluster()
        else:
            flags = [] if self.is_minio else ["--console-address", self.console, "--metrics", self.metrics]
            self.spawn([f"{self.data}/drive-{{1...6}}", "--address", self.address, *flags])
        self.url = f"http{'s' * bool(self.certificate)}://{self.address}"
        self.s3, self.resident_peak = self.client("s3", *self.keys), 0

        def serves() -> object:
            if any(process.poll() is not None for process in self.processes):
                raise TrialError("the store has ended at its start")
            # The kernel forgets the peak when the program replaces itself after a conversion.
            self.resident_peak = max(self.resident_peak, sum(proc_number(pid, "status", "VmHWM") for pid in self.pids) * KIB)
            return self.s3.list_buckets()

        eventually("the store serves", serves, 600)
        if self.is_minio and "cluster" in self.traits:
            eventually("MinIO writes all shards", self.writes_all_shards)
        return self

    def spawn(self, *lines: list[str]) -> None:
        self.processes = [self.scope.spawn(self.program, "server", *line, environment=self.variables) for line in lines]
        self.pids = [process.pid for process in self.processes]

    def spawn_cluster(self) -> None:
        """Six processes with two drives each, asked through the first."""
        if self.is_minio:
            nodes = [f"{SECOND_ADDRESS}:{9100 + node}" for node in range(6)]
            # Six drives in a row make an erasure set, so this order gives each node one shard of an object.
            drives = [f"http://{node}{self.data}/{node[-1]}-{drive}" for drive in (1, 2) for node in nodes]
            self.address = nodes[0]
            self.spawn(*([*drives, "--address", node] for node in nodes))
            return
        # Two builds run side by side. Ports below those that the kernel draws are free in this namespace.
        port = 10000 + next(NUMBERS) % 1000 * 20
        ports = [f"S3_PORT={port}", f"RPC_PORT={port + 10}", "METRICS_PORT=0"]
        script = ["env", f"KEEPSTONE={self.program}", f"KEEPSTONE_DATA={self.data}", *ports, THREE_ZONES]
        for zone in "abc":
            self.scope.callback(run, *script, "kill-zone", zone)
        run(*script, "up")
        keys = tomllib.loads((self.data / "credentials.toml").read_text())
        self.address, self.keys = f"127.0.0.1:{port + 1}", (keys["access_key"], keys["secret_key"])
        self.pids = [int(file.read_text()) for file in self.data.glob("node-*.pid")]

    def writes_all_shards(self) -> bool:
        """A cluster of MinIO serves as soon as it has a quorum, and writes fewer shards until all drives are connected."""
        return len(list(self.data.glob(f"*/{self.fill(20, 0)}/*/*"))) == 20 * 6

    def stop(self) -> None:
        """The process stays a zombie until the scope ends, so that its counters can still be read."""
        os.kill(self.pids[0], signal.SIGTERM)
        ended = os.waitid(os.P_PID, self.pids[0], os.WEXITED | os.WNOWAIT)
        expect(ended and ended.si_status, 0)

    def client(self, service: str, *keys: str) -> Any:
        config = Config(
            signature_version="s3v4" if service == "s3" else "v4",
            s3={"addressing_style": "path", "payload_signing_enabled": False},
            retries={"total_max_attempts": 1},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        return boto3.client(service, "us-east-1", None, True, self.certificate, self.url, *keys, config=config)

    def fetch(self, url: str, data: bytes | None = None, headers: dict[str, str] | None = None, method: str | None = None) -> bytes:
        trust = ssl.create_default_context(cafile=self.certificate) if self.certificate else None
        with urllib.request.urlopen(urllib.request.Request(url, data, headers or {}, method=method), timeout=120, context=trust) as answer:
            return bytes(answer.read())

    def command(self, *words: object) -> str:
        return run(self.program, *words, "--data", self.data / "drive-1")

    def mc(self, *words: object, **others: "Contender") -> str:
        """The alias `m` names this store."""
        aliases = [f"MC_HOST_{name}=http://{':'.join(store.keys)}@{store.address}" for name, store in ({"m": self} | others).items()]
        return run("env", *aliases, "mc", "--config-dir", self.folder / "mc", "--json", *words)

    def file(self, text: str) -> Path:
        """A new private file."""
        path = self.folder / f"file-{next(NUMBERS)}"
        path.touch(0o600)
        path.write_text(text)
        return path

    def once(self, name: object, make: Callable[[], T]) -> T:
        """What later turns and cells can use again."""
        if name not in self.made:
            self.made[name] = make()
        made: T = self.made[name]
        return made

    def bucket(self, is_versioned: bool = False, **options: object) -> str:
        name = f"bucket-{next(NUMBERS)}"
        self.s3.create_bucket(Bucket=name, **options)
        if is_versioned:
            self.s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        return name

    def put(self, bucket: str, key: str, size: int, **options: object) -> Any:
        return self.s3.put_object(Bucket=bucket, Key=key, Body=body(key, size), **options)

    def check(self, bucket: str, key: str, size: int, first_key: str = "", **options: object) -> None:
        expect(self.s3.get_object(Bucket=bucket, Key=key, **options)["Body"].read(), body(first_key or key, size))

    def fill(self, count: int, size: int, bucket: str = "", **options: object) -> str:
        bucket = bucket or self.bucket()
        each(lambda key: self.put(bucket, key, size, **options), names(count))
        return bucket

    def filled(self, count: int, size: int = KIB) -> str:
        """A bucket that cells share, and so must not change."""
        return self.once((count, size), lambda: self.fill(count, size))

    def listed(self, call: str, field: str, bucket: str, **options: object) -> list[Any]:
        return [entry for page in self.s3.get_paginator(call).paginate(Bucket=bucket, **options) for entry in page.get(field, [])]

    def syncs(self) -> Figures:
        """Only Keepstone counts them. The nodes of a cluster are not asked."""
        with contextlib.suppress(OSError):
            page = urllib.request.urlopen(f"http://{self.metrics}/metrics", timeout=60).read().decode()
            if counts := re.findall(r"^keepstone_syncs_total (\S+)", page, re.MULTILINE):
                return {"syncs": sum(map(float, counts))}
        return {}

    @contextlib.contextmanager
    def timed(self, *stores: "Contender") -> Iterator[Figures]:
        """Measures one turn of `stores`, or else of this store. The cell may add figures of its own."""
        stores = stores or (self,)

        def counters() -> Figures:
            pids = [pid for store in stores for pid in store.pids]
            children = resource.getrusage(resource.RUSAGE_CHILDREN)
            found = {
                # This clock of a process counts nanoseconds, where /proc/PID/stat counts hundredths of a second.
                "server_ms": 1000 * sum(time.clock_gettime(~pid << 3 | 2) for pid in pids),
                "command_ms": 1000 * (children.ru_utime + children.ru_stime),
            }
            # Only root may read this of a process that has ended.
            with contextlib.suppress(PermissionError):
                found["written_mib"] = sum(proc_number(pid, "io", "write_bytes") for pid in pids) / MIB
            return found

        syncs_before = stores[0].syncs()
        time.sleep(TAIL_S)
        figures: Figures = {}
        before, begun = counters(), time.monotonic()
        yield figures
        figures["clock_ms"] = 1000 * (time.monotonic() - begun)
        time.sleep(TAIL_S)
        figures = {name: value - before[name] for name, value in counters().items()} | figures
        figures |= {name: value - syncs_before[name] for name, value in stores[0].syncs().items() if syncs_before}
        self.turns.append(figures | {"processor_ms": figures["server_ms"] + figures["command_ms"]})

    @contextlib.contextmanager
    def another(self, minio: str = "") -> Iterator["Contender"]:
        """A store of the same program, or of the MinIO at that path, which is not started yet."""
        with Scope(Path(self.scope.log.name)) as scope:
            yield Contender(scope, minio or self.program, bool(minio) or self.is_minio)
