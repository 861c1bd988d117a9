"""MinIO and `keepstone server` side by side on loopback, and the rule by which their answers are compared."""

import base64
import io
import os
import re
import socket
import subprocess
import threading
import time
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import urllib3
from minio import Minio
from minio.commonconfig import Tags

ACCESS_KEY = "judge"
SECRET_KEY = "judge-secret"
PEOPLE = b"name,age\nAnn,100\nBob,4\n"
HTTP = urllib3.PoolManager(retries=False, timeout=60)
MANUAL = Path(__file__).parents[2] / "docs/operating/from-minio.md"
KEPT_HEADERS = re.compile(r"x-amz-(meta-(?!mc-attrs)|object-lock-(mode|legal)|storage|server-side-encryption$)|content-type|cache-control")


@dataclass(frozen=True)
class Answer:
    is_success: bool
    # Without what must differ between two stores: times, ids, addresses, and the wording of errors.
    value: Any
    error: str = ""

    def __str__(self) -> str:
        return f"{self.value}" if self.is_success else f"failed: {self.value or ''} {self.error}"


@dataclass(frozen=True)
class Refused:
    """Keepstone must fail with these words."""

    words: str


@dataclass(frozen=True)
class Differs:
    """The answers differ, and *What differs* has a row with these words."""

    words: str


class BothFail:
    """Both must fail alike. Without this mark, a case that MinIO refuses counts as mistyped: it would compare nothing."""


def fault(theirs: Answer, ours: Answer, expected: Refused | Differs | BothFail | None = None) -> str | None:
    """What is wrong with Keepstone's answer, if anything."""
    is_same = (theirs.is_success, theirs.value) == (ours.is_success, ours.value)
    match expected:
        case Refused(words):
            return None if not ours.is_success and words in ours.error else f"no refusal that names {words}: {ours}"
        case Differs(words):
            if is_same:
                return f"it no longer differs: {ours}"
            rows = MANUAL.read_text().split("## What differs\n")[1].split("\n## ")[0]
            return None if words in rows else f"What differs lacks {words}"
    if theirs.is_success == isinstance(expected, BothFail):
        return f"the case expects something else of MinIO: {theirs}; Keepstone: {ours}"
    return None if is_same else f"MinIO: {theirs}; Keepstone: {ours}"


def tags(**pairs: str) -> Tags:
    made = Tags.new_object_tags()
    made.update(pairs)
    return made


@dataclass
class Store:
    address: str
    folder: Path
    client: Minio
    pid: int

    def seed(self, bucket: str) -> None:
        """Makes a bucket with three objects. If its name begins with `locked`, it has Object Lock, and two versions of `kept.csv`."""
        is_locked = bucket.startswith("locked")
        self.client.make_bucket(bucket, object_lock=is_locked)
        packed = io.BytesIO()
        with zipfile.ZipFile(packed, "w") as archive:
            archive.writestr(zipfile.ZipInfo("inner"), "zipped")
        for key, body in [("dir/plain", b"plain\n"), ("a.zip", packed.getvalue())] + [("kept.csv", b"old\n")] * is_locked:
            self.client.put_object(bucket, key, io.BytesIO(body), len(body))
        headers = {"my-colour": "red", "Cache-Control": "no-cache"}
        self.client.put_object(bucket, "kept.csv", io.BytesIO(PEOPLE), len(PEOPLE), "text/csv", headers, tags=tags(keep="yes"))

    def old_version(self, bucket: str) -> str:
        return str(list(self.client.list_objects(bucket, "kept.csv", include_version=True))[-1].version_id)

    def contents(self, bucket: str) -> Answer:
        """Every version with its bytes, headers and tags. Two stores may say the same, and do different things."""
        if not self.client.bucket_exists(bucket):
            return Answer(True, None)
        found: list[tuple[Any, ...]] = []
        for entry in self.client.list_objects(bucket, recursive=True, include_version=True):
            found.append((entry.object_name, entry.is_latest, entry.is_delete_marker))
            if not entry.is_delete_marker:
                reply = self.client.get_object(bucket, entry.object_name, version_id=entry.version_id)
                headers = {name.lower(): value for name, value in reply.headers.items() if KEPT_HEADERS.match(name.lower())}
                found.append((hash(reply.data), headers, self.client.get_object_tags(bucket, entry.object_name, entry.version_id) or {}))
        return Answer(True, found)


class Webhook(BaseHTTPRequestHandler):
    """Accepts every event."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response_only(204)
        self.end_headers()


@contextmanager
def serving(program: str, folder: Path, is_minio: bool) -> Iterator[Store]:
    """Ends with a kill. A second call with the same folder is a restart."""
    folder.mkdir(exist_ok=True)
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    variables = {"PATH": os.environ["PATH"], "HOME": str(folder), "MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off"}
    variables |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
    webhook = ThreadingHTTPServer(("127.0.0.1", 0), Webhook)
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    variables |= {"MINIO_NOTIFY_WEBHOOK_ENABLE_hook": "on", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_hook": f"http://127.0.0.1:{webhook.server_port}"}
    # Keepstone encrypts without being given a key.
    variables |= {"MINIO_KMS_SECRET_KEY": "default:" + base64.b64encode(bytes(32)).decode()} if is_minio else {"KEEPSTONE_UP_METRICS": "0"}
    with open(folder / "log", "w") as log:
        process = subprocess.Popen([program, "server", folder / "data", "--address", address], env=variables, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + 120
        while not is_healthy(address):
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{program} does not start: {(folder / 'log').read_text()}")
            time.sleep(0.2)
        yield Store(address, folder, Minio(address, access_key=ACCESS_KEY, secret_key=SECRET_KEY, secure=False, http_client=HTTP), process.pid)
    finally:
        process.kill()
        process.wait()
        webhook.shutdown()


def is_healthy(address: str) -> bool:
    with suppress(urllib3.exceptions.HTTPError):
        return bool(HTTP.request("GET", f"http://{address}/minio/health/cluster").status == 200)
    return False
