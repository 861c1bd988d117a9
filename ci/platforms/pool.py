"""What a store must do on a file system that copies on write. Its two drives share one pool."""

import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from story import BINARY, BUCKET, Failed, Ledger, eventually, execute, must, must_say, run, start, step

POOL_BYTES, OBJECT_BYTES = 1 << 30, 4 << 20
HOST, CONFIG = "127.0.0.1", "--config=node/node.toml"


def serve() -> subprocess.Popen[bytes]:
    return start(BINARY, "node", CONFIG)


def fill(ledger: Ledger, s3: Any) -> None:
    try:
        for _ in range(POOL_BYTES // OBJECT_BYTES):
            ledger.put(s3, OBJECT_BYTES)
    except ClientError as error:
        must_say(str(error), "InsufficientStorage")
    else:
        raise Failed("the pool has taken more than its size")


def takes_writes(ledger: Ledger, s3: Any) -> None:
    try:
        for _ in range(8):
            ledger.put(s3, OBJECT_BYTES)
    except ClientError as error:
        raise Failed(str(error)) from error


def check(drives: list[Path], remount: Callable[[], None], enlarge: Callable[[], None] | None = None) -> None:
    """`remount` empties the caches of the file system. `enlarge` is for one on which deletions do not help a full store."""

    def kill(node: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        node.kill()
        node.wait()
        remount()
        return serve()

    with step("status says that the drives share a disk"):
        run(BINARY, "init", CONFIG, f"--address={HOST}:7100", *drives)
        node, ledger = serve(), Ledger.of(Path("node/credentials.toml").read_text())
        ledger.is_served(HOST)
        eventually(lambda: must_say(execute(BINARY, "status", CONFIG).stdout, "share one disk"))

    with step("all acknowledged objects survive a kill during writes"), ThreadPoolExecutor() as threads:
        s3 = ledger.client(HOST)
        writes = threads.submit(lambda: list(map(ledger.put, [s3] * 200, [2000, 100_000] * 100)))
        while len(ledger.sizes) < 50 and not writes.done():
            s3.head_bucket(Bucket=BUCKET)
        node = kill(node)
        # The client may give up before the node is back.
        must(writes.exception() is None or len(ledger.sizes) >= 50, f"writes have failed: {writes.exception()}")
        ledger.is_served(HOST)

    with step("a full store refuses PUTs with 507, and starts and reads after a kill"):
        fill(ledger, s3)
        print(f"twice {sum(ledger.sizes.values()) >> 20} MiB in {POOL_BYTES >> 20} MiB, ", end="")
        kill(node)
        ledger.read_back(ledger.client(HOST))

    with step("it deletes, and takes writes again" + (" once the pool has grown" if enlarge else "")):
        for key in list(ledger.sizes)[::2]:
            s3.delete_object(Bucket=BUCKET, Key=key)
            del ledger.sizes[key]
        if enlarge:
            enlarge()
        eventually(takes_writes, ledger, s3)
        ledger.read_back(s3)
        run(BINARY, "scrub", CONFIG)
