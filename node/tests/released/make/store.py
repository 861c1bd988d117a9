"""What the scripts of all levels share: a `keepstone up`, and the answers that it must give later."""

import hashlib
import http.server
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import boto3

KEYS = ("released", "released-secret")
PASSWORD = "the-password-of-ann"
ENABLED = {"Status": "Enabled"}
OIDC_KEYS = Path(__file__).resolve().parents[4] / "crates/keys/tests/oidc/sizes.json"
processes = ExitStack()


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def client(port: int, service: str = "s3", keys: tuple[str, str] = KEYS) -> Any:
    return boto3.client(
        service, "us-east-1", endpoint_url=f"http://127.0.0.1:{port}", aws_access_key_id=keys[0], aws_secret_access_key=keys[1]
    )


def until(is_so: Callable[[], object]) -> None:
    end = time.monotonic() + 240
    while not is_so():
        assert time.monotonic() < end
        time.sleep(0.5)


def spawn(line: str, **variables: str) -> subprocess.Popen[bytes]:
    process = processes.enter_context(subprocess.Popen(line.split(), env=os.environ | variables, stdout=subprocess.DEVNULL))
    processes.callback(process.kill)
    return process


def is_ready(url: str) -> bool:
    try:
        return bool(urllib.request.urlopen(url).status == 200)
    except OSError:
        return False


def private(name: str, text: str) -> str:
    Path(name).write_text(text)
    Path(name).chmod(0o600)
    return name


def pack(folder: str, archive: Path) -> None:
    subprocess.run(["bash", "-o", "pipefail", "-c", f"tar --format=ustar -c {folder} | zstd -19 > {shlex.quote(str(archive))}"], check=True)


class Store:
    """A `keepstone up`, and what `integration/released/answers.rs` will expect of it."""

    def __init__(self, data: str, level: int, flags: str = "", **variables: str) -> None:
        self.data, self.port, self.admin = data, free_port(), free_port()
        self.s3 = client(self.port)
        self.want: dict[str, Any] = {"keys": {}, "passwords": {}, "commands": [], "cases": []}
        self.start(flags, True, **variables)
        until(lambda: self.report("status").get("level") == level)

    def start(self, flags: str = "", is_serving: bool = True, **variables: str) -> None:
        line = f"keepstone up --data {self.data} --listen {self.port} --admin {self.admin} --metrics off {flags}"
        self.process = spawn(line, KEEPSTONE_ACCESS_KEY=KEYS[0], KEEPSTONE_SECRET_KEY=KEYS[1], **variables)
        until(lambda: is_ready(f"http://127.0.0.1:{self.port}/health/ready") if is_serving else self.report("status").get("nodes"))

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def run(self, line: str, check: bool = True) -> str:
        return subprocess.run(["keepstone", *line.split(), "--data", self.data], check=check, stdout=subprocess.PIPE, text=True).stdout

    def report(self, line: str) -> Any:
        return json.loads(self.run(f"{line} --json", check=False) or "{}")

    def expect(self, caller: str, method: str, path: str, status: int = 200, **more: object) -> None:
        self.want["cases"].append(dict(caller=caller, method=method, path=path, status=status, **more))

    def expect_report(self, line: str, *keys: str) -> None:
        """What the command prints now, reduced to these keys at any depth."""

        def reduced(value: Any) -> Any:
            if isinstance(value, dict):
                return {key: reduced(field) for key, field in value.items() if key in keys}
            return list(map(reduced, value)) if isinstance(value, list) else value

        report = reduced(self.report(line))
        assert all(f'"{key}":' in json.dumps(report) for key in keys), report
        self.want["commands"].append({"line": line, "json": report})

    def access_key(self, flags: str) -> list[str]:
        return re.findall(r'(?m)^(?:access|secret)_key = "(.*)"', self.run(f"access-key create {flags}"))

    def put(self, bucket: str, key: str, size: int, **more: object) -> str:
        body = (hashlib.sha256(f"{key} {len(self.want['cases'])}".encode()).digest() * size)[:size]
        version: str = self.s3.put_object(Bucket=bucket, Key=key, Body=body, **more).get("VersionId", "null")
        self.expect("owner", "GET", f"/{bucket}/{key}", query={"versionId": version}, sha256=hashlib.sha256(body).hexdigest())
        return version

    def save(self, folder: Path, answers: str = "want-access.json") -> None:
        self.process.kill()
        self.process.wait()
        pack(self.data, folder / "one-process-killed.tar.zst")
        self.write_answers(folder / answers)
        shutil.rmtree(self.data)

    def write_answers(self, file: Path) -> None:
        lists = {name: ",\n".join(map(json.dumps, self.want.pop(name))) for name in ("commands", "cases")}
        text = json.dumps(self.want)[:-1] + "".join(f', "{name}": [\n{rows}\n]' for name, rows in lists.items())
        file.write_text(text + "}\n")


def sign_in(store: Store) -> None:
    """A password, a sign-out, and a sign-on whose provider has fixed keys, so that the tests fetch nothing."""

    class Provider(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(
                json.dumps({"issuer": issuer, "authorization_endpoint": f"{issuer}/a", "token_endpoint": f"{issuer}/t"}).encode()
            )

    store.run(f"operator create ann --scope view --password-file {private('password', PASSWORD)}")
    store.want["passwords"]["ann"] = PASSWORD
    url, login = f"http://127.0.0.1:{store.admin}/admin/v1/session", json.dumps({"name": "ann", "password": PASSWORD}).encode()
    token = json.load(urllib.request.urlopen(urllib.request.Request(f"{url}/password", login, {"content-type": "application/json"})))[
        "token"
    ]
    urllib.request.urlopen(urllib.request.Request(url, headers={"authorization": f"Bearer {token}"}, method="DELETE"))

    provider = http.server.HTTPServer(("127.0.0.1", 0), Provider)
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    issuer = f"http://127.0.0.1:{provider.server_port}"
    store.run(f"oidc put {issuer} --audience console --keys-file {OIDC_KEYS}")
    flags = "--client-id console --client-secret-file password --console-url https://console.test --admin-claim groups=storage"
    store.run(f"sign-on put corp --issuer {issuer} {flags}")
    store.expect_report("operator list", "operators", "name", "scope")
    store.expect_report("sign-on list", "sign_ons", "name", "usable", "client_id", "operators", "scope", "claim", "value")


def make(folders: dict[str, Callable[[Path], None]]) -> None:
    """Make these folders in the one that the first argument names. Further arguments choose among them."""
    out = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work, processes:
        os.chdir(work)
        for name in sys.argv[2:] or folders:
            (out / name).mkdir(exist_ok=True)
            folders[name](out / name)
