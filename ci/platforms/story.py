"""What the drivers of all platforms share: steps that build on each other, commands, and objects that must stay readable."""

import os
import random
import re
import shlex
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config

if os.getppid() != 1 or "BINARY" not in os.environ or len(Path("/proc/net/route").read_text().splitlines()) > 1:
    sys.exit("this needs namespaces of its own: run `cargo ci platforms`")

PACKAGING = Path(__file__).absolute().parents[2] / "node/packaging"
BINARY = os.environ["BINARY"]
BUCKET = "ledger"
SURVIVES_A_ZONE = "reads and writes survive the loss of any one zone"
LOG = Path("commands.log").open("a", buffering=1)  # noqa: SIM115
WAIT_SECONDS = 600
DAEMONS: list[subprocess.Popen[bytes]] = []
Word = str | Path


class Failed(Exception):
    """A check did not hold."""


def must(condition: object, reason: str) -> None:
    if not condition:
        raise Failed(reason)


def must_say(printed: str, *parts: str) -> None:
    for part in parts:
        must(part in printed, f"{part!r} is not in: {printed}")


@contextmanager
def step(claim: str) -> Iterator[None]:
    """A failure ends the driver, as later steps build on this one."""
    begun = time.monotonic()
    print(f"  {claim} ... ", end="")
    print(f"# {claim}", file=LOG)
    yield
    print(f"ok, {time.monotonic() - begun:.0f} s")


def execute(*command: Word, stdin: str = "") -> subprocess.CompletedProcess[str]:
    print("$", shlex.join(map(str, command)), file=LOG)
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, errors="replace", timeout=2 * WAIT_SECONDS, check=False)
    LOG.write(done.stdout + done.stderr)
    return done


def run(*command: Word, stdin: str = "") -> str:
    """The standard output of a command that must succeed."""
    done = execute(*command, stdin=stdin)
    must(done.returncode == 0, f"{shlex.join(map(str, command))} exited with {done.returncode}: {(done.stdout + done.stderr)[-1500:]}")
    return done.stdout.strip()


def refused(*command: Word) -> str:
    """All output of a command that must fail."""
    done = execute(*command)
    must(done.returncode, f"{shlex.join(map(str, command))} has succeeded")
    return done.stdout + done.stderr


def start(*command: Word) -> subprocess.Popen[bytes]:
    """Start a daemon. It ends with the driver at the latest."""
    print("$", shlex.join(map(str, command)), "&", file=LOG)
    DAEMONS.append(subprocess.Popen(command, stdout=LOG, stderr=LOG))
    return DAEMONS[-1]


def eventually(check: Callable[..., object], *arguments: object) -> None:
    """Repeat `check` until it raises no `Failed`. Give up early if a daemon has failed."""
    deadline, pause = time.monotonic() + WAIT_SECONDS, 0.5
    while True:
        try:
            check(*arguments)
            return
        except Failed as failure:
            print(f"# not yet: {failure!s:.200}", file=LOG)
            if time.monotonic() > deadline or any((daemon.poll() or 0) > 0 for daemon in DAEMONS):
                raise
        time.sleep(pause)
        pause = min(1.5 * pause, 5)


def listens(host: str, port: int) -> None:
    with socket.socket() as probe:
        must(probe.connect_ex((host, port)) == 0, f"nothing listens at {host}:{port}")


def documented(page: str, heading: str) -> str:
    """The shell commands between a heading of the manual and the next."""
    text = (PACKAGING.parents[1] / f"docs/operating/{page}.md").read_text()
    section = text.split(f"# {heading}\n")[1].split("\n##")[0]
    return "".join(re.findall(r"```sh\n(.*?)```", section, re.DOTALL))


def upgraded(nodes: int) -> tuple[str, str]:
    """What `status` says once all nodes run the tested binary. The level alone may also be that of the last release."""
    [(commit, level)] = re.findall(r"\((commit \S+), (level \d+)\)", run(BINARY, "--version"))
    return f"({commit}) on {nodes} node", f"\n{level}"


class Ledger:
    """The acknowledged objects of one store. Each one's content follows from its key."""

    def __init__(self, access_key: str, secret_key: str) -> None:
        self.keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret_key}
        self.sizes: dict[str, int] = {}
        self.puts = 0

    @staticmethod
    def of(credentials_file: str) -> "Ledger":
        return Ledger(*re.findall(r'_key = "(.*)"', credentials_file))

    def client(self, host: str) -> Any:
        eventually(listens, host, 9000)
        # On a busy machine a group can lose its leader for a while.
        config = Config(retries={"mode": "standard", "total_max_attempts": 10})
        return boto3.client("s3", endpoint_url=f"http://{host}:9000", region_name="us-east-1", config=config, **self.keys)

    def put(self, s3: Any, size: int) -> None:
        self.puts += 1
        key = str(self.puts)
        s3.put_object(Bucket=BUCKET, Key=key, Body=random.Random(key).randbytes(size))
        self.sizes[key] = size

    def read_back(self, s3: Any) -> None:
        for key, size in self.sizes.items():
            must(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == random.Random(key).randbytes(size), f"object {key} differs")

    def is_served(self, *hosts: str) -> None:
        """Each host stores an inline object and a larger one, and returns all."""
        for s3 in map(self.client, hosts):
            if not self.puts:
                s3.create_bucket(Bucket=BUCKET)
            self.put(s3, 1000)
            self.put(s3, 300_000)
            self.read_back(s3)
