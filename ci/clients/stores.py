"""Real stores for the drivers: Keepstone, MinIO and Ceph's radosgw. Each lives in a folder of its own, and listens only on loopback."""

import glob
import json
import os
import shutil
import socket
import subprocess
import time
import urllib.request
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

ACCESS_KEY, SECRET_KEY = "ROOTKEY", "root/secret+0123456789"
START_WAIT_S = 180
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def until(what: str, is_done: Callable[[], object], seconds: float = START_WAIT_S) -> None:
    """An exception counts as not yet."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if is_done():
                return
        except Exception as error:
            last = error
        time.sleep(0.3)
    raise TimeoutError(f"waited {seconds} s for {what}: {last}")


def minio_count(url: str, bucket: str, access_key: str = ACCESS_KEY, secret_key: str = SECRET_KEY) -> int:
    """The keys that MinIO's scanner last found in a bucket."""
    request = AWSRequest("GET", f"{url}/minio/admin/v3/datausageinfo")
    S3SigV4Auth(Credentials(access_key, secret_key), "s3", "us-east-1").add_auth(request)
    usage = json.load(DIRECT.open(urllib.request.Request(request.url, headers=dict(request.headers)), timeout=30))
    return usage["bucketsUsageInfo"].get(bucket, {}).get("objectsCount", 0)


class Store:
    """A store with the key pair above. `stop` and `start` make an outage that keeps its data."""

    name: str

    def __init__(self, folder: Path) -> None:
        self.folder, self.address = folder.absolute(), f"127.0.0.1:{free_port()}"
        self.folder.mkdir(parents=True)
        self.url, self.keys = f"http://{self.address}", self.folder / "keys"
        self.keys.touch(0o600)
        self.keys.write_text(f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n')
        self.server: subprocess.Popen[bytes] | None = None
        self.daemons: list[subprocess.Popen[bytes]] = []
        # A repeated write would add a version that the caller does not know of. Ceph 16 stores trailing checksums as content.
        config = Config(
            s3={"addressing_style": "path"},
            retries={"total_max_attempts": 1},
            proxies={},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        self.s3: Any = boto3.client("s3", "us-east-1", endpoint_url=self.url, aws_access_key_id=ACCESS_KEY, aws_secret_access_key=SECRET_KEY, config=config)

    def __enter__(self) -> Any:
        try:
            self.prepare()
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        for daemon in self.daemons:
            daemon.kill()
            daemon.wait()

    def prepare(self) -> None:
        """Runs once, before the first start."""

    def launch(self) -> subprocess.Popen[bytes]:
        raise NotImplementedError

    def is_ready(self) -> object:
        return self.s3.list_buckets()

    def start(self) -> None:
        self.server = self.launch()
        until(f"{self.name} to answer; see {self.folder}/log", self.is_ready)

    def stop(self) -> None:
        if self.server:
            self.server.kill()
            self.server.wait()
            self.server = None

    def spawn(self, *command: object, **variables: str) -> subprocess.Popen[bytes]:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.folder)} | variables
        with open(self.folder / "log", "ab") as log:
            return subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd=self.folder)


class Minio(Store):
    name = "MinIO"

    def __init__(self, folder: Path, program: str) -> None:
        super().__init__(folder)
        self.program = program

    def launch(self) -> subprocess.Popen[bytes]:
        settings = {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_SCANNER_SPEED": "fastest"}
        settings |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off", "MINIO_CALLHOME_ENABLE": "off"}
        return self.spawn(self.program, "server", "data", "--quiet", "--address", self.address, **settings)

    def is_ready(self) -> object:
        return DIRECT.open(f"{self.url}/minio/health/cluster", timeout=5)


class Ceph(Store):
    """One monitor, one OSD that keeps its data in memory, and radosgw."""

    name = "Ceph"

    def prepare(self) -> None:
        cluster, osd, monitor = uuid.uuid4(), uuid.uuid4(), f"v2:127.0.0.1:{free_port()}"
        settings = {
            "fsid": cluster,
            "mon host": f"[{monitor}]",
            "public addr": "127.0.0.1",
            "cluster addr": "127.0.0.1",
            "ms bind msgr1": "false",
            **{f"ms {party} mode": "crc" for party in ("cluster", "service", "client", "mon cluster", "mon service", "mon client")},
            **{f"auth {party} required": "none" for party in ("cluster", "service", "client")},
            **{name: self.folder for name in ("run dir", "crash dir", "rgw data")},
            **{name: '""' for name in ("admin socket", "log file", "mon cluster log file")},
            "mon data": self.folder / "mon",
            "mon data avail crit": 0,
            "osd data": self.folder / "osd",
            "osd objectstore": "memstore",
            "memstore device bytes": 4 << 30,
            "osd pool default size": 1,
            "osd pool default pg num": 1,
            "osd pool default pgp num": 1,
            "osd crush chooseleaf type": 0,
            "rgw frontends": f"beast endpoint={self.address}",
            "rgw thread pool size": 16,
        }
        (self.folder / "ceph.conf").write_text("[global]\n" + "".join(f"{name} = {value}\n" for name, value in settings.items()))
        (self.folder / "osd").mkdir()
        self.must("monmaptool", "--create", "--fsid", cluster, "--addv", "a", f"[{monitor}]", "monmap")
        self.must("ceph-mon", "--mkfs", "-i", "a", "--monmap", "monmap")
        self.daemons.append(self.ceph("ceph-mon", "-d", "-i", "a"))
        self.must("ceph", "osd", "new", osd)
        self.must("ceph-osd", "--mkfs", "-i", 0, "--osd-uuid", osd)
        self.daemons.append(self.ceph("ceph-osd", "-d", "-i", 0))
        self.must("radosgw-admin", "user", "create", "--uid=root", "--display-name=root", "--access-key", ACCESS_KEY, "--secret", SECRET_KEY)

    def launch(self) -> subprocess.Popen[bytes]:
        return self.ceph("radosgw", "-d")

    def ceph(self, *command: object) -> subprocess.Popen[bytes]:
        return self.spawn(*command, CEPH_CONF=str(self.folder / "ceph.conf"), PATH="/usr/bin:/bin")

    def must(self, *command: object) -> None:
        self.daemons.append(self.ceph(*command))
        if self.daemons[-1].wait(START_WAIT_S):
            raise RuntimeError(f"{command[0]} failed: {(self.folder / 'log').read_text()[-400:]}")


class Keepstone(Store):
    """`keepstone up`. It and its commands see a clock that is `clock_s` seconds ahead, from their next start."""

    name = "Keepstone"

    def __init__(self, folder: Path, program: str) -> None:
        super().__init__(folder)
        self.program, self.clock_s = program, 0

    def clock(self) -> dict[str, str]:
        if not self.clock_s:
            return {}
        [library] = glob.glob("/usr/lib/*/faketime/libfaketime.so.1")
        return {"LD_PRELOAD": library, "FAKETIME": f"+{self.clock_s}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}

    def launch(self) -> subprocess.Popen[bytes]:
        flags = ["--data", "data", "--listen", self.address, "--admin", "off", "--metrics", "off", "--credentials-file", self.keys]
        return self.spawn(self.program, "up", *flags, **self.clock())

    def run(self, *arguments: object) -> tuple[int, str]:
        """The exit code of a command, and what it printed."""
        command = [self.program, *map(str, arguments), "--data", "data"]
        done = subprocess.run(
            command, cwd=self.folder, env=self.clock(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600, check=False
        )
        return done.returncode, "".join(line for line in done.stdout.splitlines(True) if not line.endswith("...\n"))

    def must(self, *arguments: object) -> bool:
        code, printed = self.run(*arguments)
        if code:
            raise RuntimeError(f"{arguments} exited with {code}: {printed}")
        return True

    def restore(self) -> None:
        """Loses all metadata, and takes that of the newest backup in `backups`."""
        self.stop()
        for raft in self.folder.glob("data/drive-*/raft"):
            shutil.rmtree(raft)
        self.server = self.launch()
        until("the restore", lambda: self.must("metadata-group", "restore", "--backup", "backups", "--apply"))
        until("the restored store", self.is_ready)
        until("policy confirm", lambda: self.must("policy", "confirm", "--apply"))
        until("metadata-group confirm", lambda: self.must("metadata-group", "confirm", "--apply"))
