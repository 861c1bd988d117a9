"""Keepstone and MinIO, each with four data and two parity shards."""

import abc
import http.client
import os
import re
import signal
import subprocess
import time
from pathlib import Path

from client import ACCESS_KEY, OK, SECRET_KEY, Client
from devices import DRIVES, Disks, Host, drive_folders
from host import ENVIRONMENT, MIB, Scope, run, until


class Store(abc.ABC):
    """A running store with one bucket. Its drives are spread evenly over `hosts`."""

    def __init__(self, scope: Scope, binary: Path, hosts: list[Host], drives: int) -> None:
        self.scope, self.binary, self.hosts = scope, binary, hosts
        self.folders = [folder / "store" for folder in drive_folders(drives)]
        for folder in self.folders:
            folder.mkdir(parents=True)
        self.found()
        until("the bucket is made", lambda: Client().call("PUT", "") in (OK, "BucketAlreadyOwnedByYou"))
        until("a PUT succeeds", lambda: Client().call("PUT", "first", MIB) == OK)

    def found(self) -> None:
        self.start()

    @abc.abstractmethod
    def spawn(self, index: int) -> subprocess.Popen[bytes]:
        """Starts the process of this host."""

    def folders_of(self, index: int) -> list[str]:
        each = len(self.folders) // len(self.hosts)
        return [str(folder) for folder in self.folders[index * each :][:each]]

    def start(self) -> None:
        self.processes = [self.spawn(index) for index in range(len(self.hosts))]
        until("the store answers", lambda: Client().call("GET", "absent").startswith("NoSuch"))

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        for process in self.processes:
            process.send_signal(how)
        for process in self.processes:
            process.wait(120)

    def chill(self, disks: Disks) -> None:
        """Empties the caches of the store and of its file systems. The disks are slow afterwards."""
        disks.set_slow(False)
        self.stop()
        disks.remount()
        self.start()
        # A start reads the slots that have no index yet.
        time.sleep(2)
        self.forget_cached("slots/*.slot")
        disks.set_slow(True)

    def files(self, pattern: str) -> list[Path]:
        return [path for folder in self.folders for path in folder.glob(pattern)]

    def forget_cached(self, pattern: str) -> None:
        for path in self.files(pattern):
            with path.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


class Keepstone(Store):
    def found(self) -> None:
        cluster = f'id = "{os.urandom(16).hex()}"\nsecret_file = "secret"\nscheme = "rs(4,2)"\nbest_effort = true\n'
        files = {"secret": os.urandom(32).hex(), "keys.toml": f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"\n'}
        for index, host in enumerate(self.hosts):
            node, drives = index + 1, self.folders_of(index)
            cluster += f'[[node]]\nid = {node}\nzone = "z{node}"\naddress = "{host.address}:7100"\ndrives = {len(drives)}\n'
            files[f"node{node}.toml"] = (
                f'cluster_file = "cluster.toml"\nnode = {node}\nstate = "state{node}"\ndrives = {drives}\n'
                '[s3]\nlisten = ":9000"\ncredentials_file = "keys.toml"\n'
            )
        for name, text in (files | {"cluster.toml": cluster}).items():
            Path(name).touch(0o600)
            Path(name).write_text(text)
        for index in range(len(self.hosts)):
            run(*self.command(index, "bootstrap"))
        self.start()
        until("`keepstone status` succeeds", lambda: self.scope.spawn(*self.command(0, "status")).wait(60) == 0)

    def spawn(self, index: int) -> subprocess.Popen[bytes]:
        return self.scope.spawn(*self.command(index, "node"))

    def command(self, index: int, *words: object) -> list[object]:
        return [*self.hosts[index].enter, "env", f"KEEPSTONE_CONFIG=node{index + 1}.toml", self.binary, *words]

    def metric(self, name: str) -> float:
        """The sum over all labels, on the first host."""
        connection = http.client.HTTPConnection("127.0.0.1:9180", timeout=60)
        connection.request("GET", "/metrics")
        page = connection.getresponse().read().decode()
        return sum(map(float, re.findall(rf"^keepstone_{name}(?:{{.*}})? (\S+)", page, re.MULTILINE)))


class Minio(Store):
    def spawn(self, index: int) -> subprocess.Popen[bytes]:
        urls = [f"http://{host.address}:9000{folder}" for other, host in enumerate(self.hosts) for folder in self.folders_of(other)]
        drives = urls if len(self.hosts) > 1 else self.folders_of(0)
        environment = ENVIRONMENT | {
            "MINIO_CI_CD": "1",
            "MINIO_UPDATE": "off",
            "MINIO_BROWSER": "off",
            "MINIO_ROOT_USER": ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": SECRET_KEY,
            "MINIO_ERASURE_SET_DRIVE_COUNT": str(DRIVES),
            "MINIO_STORAGE_CLASS_STANDARD": "EC:2",
        }
        return self.scope.spawn(*self.hosts[index].enter, self.binary, "server", "--address", ":9000", *drives, environment=environment)
