"""A move whose copy fails after the early 200 must fail too, and keep its source. A move whose copy succeeds that late must succeed.

A move is a CopyObject and then a DELETE. mc, obstore and AWS's SDK for JavaScript each try both outcomes over three routes: directly, and
through an nginx that buffers responses and speaks HTTP/1.0 or HTTP/1.1 to the store. All moves run at once. A rate limit makes their copies
last beyond the early 200. While they run, one of the two buckets gets a quota that takes none of them.
"""

import json
import os
import shutil
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from report import ENDPOINT, must, run, run_and_compare, running, step

MC = os.path.join(os.environ["KEEPSTONE_CONDA"], "bin/mc")
NGINX = shutil.which("nginx") or "/usr/sbin/nginx"
KEEPSTONE = os.environ["KEEPSTONE_BINARY"]
DATA = "--data", os.environ["KEEPSTONE_DATA_FOLDER"]
# The 18 copies share the rate, and take turns with blobs of 8 MiB. One round lasts 22 s: from 30 s on, the store would refuse a new copy.
# Each copy has five blobs, so all end after 70 to 90 s, even if some clients start a few seconds before the others.
WRITE_RATE, OBJECT_BYTES = "7MB", 33 << 20
# When a CopyObject gets its early 200.
EARLY_ANSWER_S = 55
# By then each copy has passed its first check of quotas, and none has ended.
QUOTA_AFTER_S = 40
# Each program gets an endpoint, a target bucket and a key. obstore's own timeout of 30 s would end the copy before its early 200.
OBSTORE = """
import sys
from obstore.store import S3Store
endpoint, bucket, key = sys.argv[1:]
S3Store(bucket, endpoint=endpoint, client_options={"allow_http": True, "timeout": "10m"}).rename(f"from/{key}", f"to/{key}")
"""
JAVASCRIPT = """
const [endpoint, Bucket, key] = process.argv.slice(1);
const s3 = new (require("@aws-sdk/client-s3").S3)({ endpoint, region: "us-east-1", forcePathStyle: true });
s3.copyObject({ Bucket, Key: `to/${key}`, CopySource: `${Bucket}/from/${key}` })
  .then(() => s3.deleteObject({ Bucket, Key: `from/${key}` }));
"""


@dataclass
class Move:
    """From `from/KEY` to `to/KEY` in one bucket, since obstore renames only there. The bucket is `full` or `roomy`."""

    client: str
    route: str
    bucket: str

    @property
    def key(self) -> str:
        return f"{self.client}-{self.route}"

    def path(self, folder: str, alias: str = "direct") -> str:
        return f"{alias}/{self.bucket}/{folder}/{self.key}"

    def start(self, endpoint: str) -> subprocess.Popen[bytes]:
        command = {
            "mc": [MC, "mv", self.path("from", self.route), self.path("to", self.route)],
            "obstore": [sys.executable, "-c", OBSTORE, endpoint, self.bucket, self.key],
            "aws-js": ["node", "-e", JAVASCRIPT, endpoint, self.bucket, self.key],
        }[self.client]
        with open(f"{self.bucket}-{self.key}.log", "wb") as log:
            return subprocess.Popen(command, stdout=log, stderr=log)

    def judge(self, process: subprocess.Popen[bytes]) -> None:
        code = process.wait(300)
        said = Path(f"{self.bucket}-{self.key}.log").read_text(errors="replace")
        held = [folder for folder in ("from", "to") if succeeds(MC, "stat", self.path(folder))]
        expected = "from" if self.bucket == "full" else "to"
        must(held == [expected] and (code == 0) == (expected == "to"), f"it exits with {code}, and the object is in {held}: {said[-400:]}")
        run_and_compare("object", MC, "cat", self.path(expected))
        if (self.bucket, self.route) == ("full", "http10"):
            must("quota" in said.lower(), f"without an early 200 the client must learn the true error: {said[-400:]}")


def succeeds(*command: str) -> bool:
    return subprocess.run(command, capture_output=True, timeout=60, check=False).returncode == 0


def start_nginx(stack: ExitStack) -> dict[str, str]:
    """Returns the endpoint of each route. nginx keeps its defaults, except that it outwaits a silent copy."""
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        ports = {"1.0": first.getsockname()[1], "1.1": second.getsockname()[1]}
    servers = "".join(
        f"server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass {ENDPOINT}; proxy_http_version {version}; }} }}"
        for version, port in ports.items()
    )
    folders = "".join(f"{module}_temp_path temporary;" for module in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    settings = "access_log off; proxy_buffering on; proxy_read_timeout 10m; proxy_set_header Host $http_host;"
    Path("nginx.conf").write_text(f"daemon off; pid nginx.pid; error_log nginx.log; events {{}} http {{ {settings} {folders} {servers} }}")
    stack.enter_context(running(Path("nginx.pid").exists, NGINX, "-p", os.getcwd(), "-c", "nginx.conf"))
    return {"direct": ENDPOINT, "http10": f"http://127.0.0.1:{ports['1.0']}", "http11": f"http://127.0.0.1:{ports['1.1']}"}


def prepare(endpoints: dict[str, str], moves: list[Move]) -> None:
    os.environ["MC_UPDATE"] = "off"
    for route, endpoint in endpoints.items():
        run(MC, "alias", "set", route, endpoint, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    run(MC, "mb", "direct/full", "direct/roomy")
    Path("object").write_bytes(os.urandom(OBJECT_BYTES))
    for move in moves:
        run(MC, "cp", "object", move.path("from"))
    run(KEEPSTONE, "rate-limit", "set", "--account", "keepstone", "--write", WRITE_RATE, *DATA)


def trace_has_the_true_outcomes(moves: list[Move]) -> None:
    """This also shows that no copy ended before its early 200 was due. The access log is written from the same record."""
    requests = map(json.loads, Path("trace").read_text().splitlines())
    copies = [copy for copy in requests if copy["operation"] == "CopyObject" and copy["duration_us"] > EARLY_ANSWER_S * 1e6]
    traced = sorted((copy["bucket"], copy["key"], copy["status"] == 200, copy["error"]) for copy in copies)
    outcomes = {"full": (False, "QuotaExceeded"), "roomy": (True, "")}
    must(traced == sorted((move.bucket, f"to/{move.key}", *outcomes[move.bucket]) for move in moves), f"the long copies are {traced}")


def log_names_each_cut(moves: list[Move]) -> None:
    lines = [line for line in Path(os.environ["KEEPSTONE_PRINTED"]).read_text().splitlines() if "after its early 200" in line]
    cut = [move for move in moves if move.bucket == "full" and move.route != "http10"]
    is_named = all(any(f"/full/to/{move.key}" in line and "QuotaExceeded" in line for line in lines) for move in cut)
    must(is_named and len(lines) == len(cut), f"the log has {lines}")


def main(stack: ExitStack) -> None:
    def killed_at_the_end(process: subprocess.Popen[bytes]) -> subprocess.Popen[bytes]:
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    endpoints = start_nginx(stack)
    moves = [Move(client, route, bucket) for client in ("mc", "obstore", "aws-js") for route in endpoints for bucket in ("full", "roomy")]
    with open("trace", "wb") as trace:
        killed_at_the_end(subprocess.Popen([KEEPSTONE, "trace", "--json", *DATA], stdout=trace, stderr=subprocess.DEVNULL))
    prepare(endpoints, moves)
    processes = [killed_at_the_end(move.start(endpoints[move.route])) for move in moves]
    time.sleep(QUOTA_AFTER_S)
    run(KEEPSTONE, "quota", "set", "--bucket", "full", "--bytes", "1MiB", *DATA)
    for move, process in zip(moves, processes, strict=True):
        step(f"move {move.key} {move.bucket}", move.judge, process)
    step("trace", trace_has_the_true_outcomes, moves)
    step("log", log_names_each_cut, moves)


with ExitStack() as cleanup:
    main(cleanup)
