"""What the drivers of all clients share: steps that report, files that are compared, processes that must succeed."""

import base64
import hashlib
import http.server
import os
import queue
import re
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

ENDPOINT = os.environ["KEEPSTONE_ENDPOINT"]
HOST = ENDPOINT.split("//", 1)[1]
# The file that clients must trust; none without TLS.
CERTIFICATE = os.environ["AWS_CA_BUNDLE"] if ENDPOINT.startswith("https:") else None
BIN = os.environ["KEEPSTONE_BIN"]
# The server's domain for virtual-host addressing. No driver needs it to resolve.
DOMAIN = os.environ["KEEPSTONE_DOMAIN"]
FILES = sys.argv[1:]
SMALL = [file for file in FILES if os.path.getsize(file) <= 1 << 20]
LARGEST = max(FILES, key=os.path.getsize)
# Large enough to be more than a block, small enough to be handled whole.
MIDDLE = max(SMALL, key=os.path.getsize)
# Large enough for clients to take it apart, small enough to be stored once more.
LARGE = max((file for file in FILES if os.path.getsize(file) <= 64 << 20), key=os.path.getsize)


class Failed(Exception):
    """A check did not hold."""


def step(name: str, check: Callable[..., object], *arguments: object) -> bool:
    """Run a check and report it; a failure does not stop the next one."""
    try:
        note = check(*arguments)
        print(f"{name}\tok\t{note or ''}", flush=True)
        return True
    except Exception as error:  # noqa: BLE001, since any way of failing is a finding
        reason = " ".join(f"{type(error).__name__}: {error}".split())
        print(f"{name}\tFAIL\t{reason[:600]}", flush=True)
        return False


def must(condition: object, reason: object) -> None:
    if not condition:
        raise Failed(reason)


def eventually(holds: Callable[[], bool], reason: str) -> None:
    """For a change of rights, which a gateway may learn a moment later."""
    deadline = time.monotonic() + 30
    while not holds():
        must(time.monotonic() < deadline, reason)
        time.sleep(0.2)


def size_name(file: str) -> str:
    size = os.path.getsize(file)
    for unit, shift in (("GiB", 30), ("MiB", 20), ("KiB", 10)):
        if size >= 1 << shift and size % (1 << shift) == 0:
            return f"{size >> shift} {unit}"
    return f"{size} B"


def run(*command: str, stdin: IO[bytes] | None = None) -> str:
    """Run a command; returns what it printed."""
    done = subprocess.run(command, stdin=stdin, capture_output=True, timeout=3600, check=False)
    if done.returncode != 0:
        said = (done.stderr or done.stdout).decode(errors="replace")
        raise Failed(f"{os.path.basename(command[0])} exited with {done.returncode}: {said[-400:]}")
    return done.stdout.decode(errors="replace")


@contextmanager
def running(is_ready: Callable[[], bool], *command: str) -> Iterator[None]:
    """Keep a daemon running in the foreground. The block begins once `is_ready`, and ends with SIGTERM to the daemon."""
    process, deadline = subprocess.Popen(command, stdout=subprocess.DEVNULL), time.monotonic() + 60
    try:
        while not is_ready():
            must(process.poll() is None, f"{command[0]} exited with {process.returncode}")
            must(time.monotonic() < deadline, f"{command[0]} is not ready after 60 s")
            time.sleep(0.1)
        yield
    finally:
        process.terminate()
        process.wait(60)


def documented(language: str, topic: str = "clients") -> list[str]:
    """The code blocks in `language` on the manual's page on `topic`."""
    page = Path(__file__).parents[2] / f"docs/s3/{topic}.md"
    return re.findall(f"```{language}\n(.*?)```", page.read_text(), re.DOTALL)


def chromium_flags(*hosts: str) -> Iterator[str]:
    """For a browser that reaches only loopback, also under the names `hosts`."""
    yield from ("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", f"--user-data-dir={os.path.abspath('profile')}")
    yield from ("--disable-background-networking", "--disable-component-update", "--disable-sync")
    yield "--host-resolver-rules=" + "".join(f"MAP {host} 127.0.0.1, " for host in hosts) + "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
    if os.geteuid() == 0:
        yield "--no-sandbox"
    if CERTIFICATE:
        # Trusts the server's key, and no other.
        key = base64.b64decode("".join(run("openssl", "x509", "-in", CERTIFICATE, "-pubkey", "-noout").splitlines()[1:-1]))
        yield "--ignore-certificate-errors-spki-list=" + base64.b64encode(hashlib.sha256(key).digest()).decode()


def run_and_compare(file: str, *command: str) -> None:
    """Run a command and compare what it prints with `file`, byte for byte, without holding either."""
    process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    assert process.stdout and process.stderr
    try:
        compare(file, process.stdout)
    except Failed as error:
        process.kill()
        said = process.stderr.read().decode(errors="replace")
        raise Failed(f"{error} {said[-300:]}") from None
    said = process.stderr.read().decode(errors="replace")
    if process.wait() != 0:
        raise Failed(f"{os.path.basename(command[0])} exited with {process.returncode}: {said[-400:]}")


def compare(file: str, stream: IO[bytes]) -> None:
    """Compare a stream with a file."""
    position = 0
    with open(file, "rb") as expected:
        while True:
            want = expected.read(1 << 20)
            if not want:
                must(not stream.read(1), f"longer than the {position} bytes that were put")
                return
            got = b""
            while len(got) < len(want):
                piece = stream.read(len(want) - len(got))
                if not piece:
                    break
                got += piece
            must(len(got) == len(want), f"ends at byte {position + len(got)} of {os.path.getsize(file)}")
            must(got == want, f"differs somewhere in the MiB from byte {position}")
            position += len(want)


def compare_files(expected: str, got: str) -> None:
    with open(got, "rb") as stream:
        compare(expected, stream)


def fetch(url: str, data: bytes | None = None, method: str = "GET") -> bytes:
    """Use a presigned URL without credentials."""
    headers = {"Content-Type": "application/octet-stream"} if data is not None else {}
    request = urllib.request.Request(url, data=data, method=method, headers=headers)
    with urllib.request.urlopen(request, timeout=60) as reply:
        return bytes(reply.read())


def serve(pages: dict[str, bytes], requests: queue.Queue[tuple[str, bytes]]) -> str:
    """Serve `pages`, bytes by path, on loopback; returns the URL. Path and body of any other request go to the queue `requests`."""

    class Site(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body, page = self.rfile.read(int(self.headers.get("Content-Length", 0))), pages.get(self.path, b"")
            if self.path not in pages:
                requests.put((self.path, body))
            self.send_response_only(200)
            self.send_header("Content-Type", "text/html")
            self.send_header("Content-Length", str(len(page)))
            self.end_headers()
            self.wfile.write(page)

        do_POST = do_GET

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def bytes_of(file: str) -> bytes:
    with open(file, "rb") as stream:
        return stream.read()


def md5_of(file: str) -> str:
    sum = hashlib.md5()
    with open(file, "rb") as stream:
        while piece := stream.read(1 << 20):
            sum.update(piece)
    return sum.hexdigest()
