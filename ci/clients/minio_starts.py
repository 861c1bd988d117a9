"""Starts `keepstone server` and the real MinIO by the same shell lines and variables, and compares what a client then finds.

Each start has its own network and processes, so it can use MinIO's ports. Its path has the names that the image `server` has. A public
set-up is reduced to what it needs of the start; none of the applications runs.

    minio_starts.py KEEPSTONE MINIO [PART OF A NAME]
"""

import io
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import urllib3
from minio import Minio

KEYS = ("tester", "a-long-secret")
WELL_KNOWN = ("minioadmin", "minioadmin")
ROOT = {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1]}
FORMER = {"MINIO_ACCESS_KEY": KEYS[0], "MINIO_SECRET_KEY": KEYS[1]}
TEST_IMAGE = dict(zip(FORMER, WELL_KNOWN))
IMAGE_FILES = {
    "MINIO_ROOT_USER_FILE": "absent_user",
    "MINIO_ROOT_PASSWORD_FILE": "absent_password",
    "MINIO_KMS_SECRET_KEY_FILE": "absent_key",
    "MINIO_CONFIG_ENV_FILE": "config.env",
}
PLAIN = "minio server data"
CONSOLE = f"{PLAIN} --console-address :9001"
LIVE = "curl -fs http://localhost:9000/minio/health/live"
ALIAS = f"mc alias set mine http://localhost:9000 {' '.join(KEYS)}"
CERTIFICATE = (
    "mkdir -p c/certs; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -keyout c/certs/private.key -out c/certs/public.crt"
)
WAIT_SECONDS = 90
# What `mc anonymous set` grants. Each row is checked against the real mc, and then against the stand-in.
READS = {"GetBucketLocation", "ListBucket", "GetObject"}
WRITES = {
    "GetBucketLocation",
    "ListBucketMultipartUploads",
    "AbortMultipartUpload",
    "DeleteObject",
    "ListMultipartUploadParts",
    "PutObject",
}
GRANTED = {"download": READS, "upload": WRITES, "public": READS | WRITES, "none": set()}


@dataclass
class Start:
    line: str = PLAIN
    variables: dict[str, str] = field(default_factory=ROOT.copy)
    # A shell line that must succeed once the store serves.
    then: str = "true"
    keys: tuple[str, str] = KEYS
    url: str = "http://127.0.0.1:9000"
    # One that the start itself must make.
    bucket: str | None = None
    # What Bitnami's scripts do before MinIO runs.
    bitnami: str = ""
    # Keepstone must refuse, in these words.
    refusal: str | None = None


def init_job(permission: str, actions: set[str]) -> str:
    """A shell line that gives a new bucket this anonymous permission, and succeeds if its policy then names exactly these actions."""
    signing = f"--aws-sigv4 aws:amz:us-east-1:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD -u {':'.join(KEYS)}"
    found = f"curl -s {signing} 'http://localhost:9000/files?policy=' | grep -oP '\"s3:\\K\\w+' | sort | xargs"
    steps = f"{ALIAS} --api S3v4", "mc mb -p --region eu-west-1 mine/files", f"mc anonymous set {permission} mine/files"
    return f"""{" && ".join(steps)} && test "$({found})" = '{" ".join(sorted(actions))}' """


SET_UPS = {
    "Testcontainers for Go": Start(then=LIVE),
    "Testcontainers for Python": Start(f"{PLAIN} --address :9000", FORMER, LIVE),
    "Testcontainers for Java": Start("minio server --console-address :9001 data", TEST_IMAGE, LIVE, WELL_KNOWN),
    "Testcontainers for Rust": Start(PLAIN, TEST_IMAGE | {"MINIO_CONSOLE_ADDRESS": ":9001"}, "grep API: stderr", WELL_KNOWN),
    "OpenCTI": Start(then=LIVE),
    "Budibase": Start(CONSOLE, FORMER | {"MINIO_BROWSER": "off"}, LIVE),
    "Nextcloud's CI": Start(PLAIN, ROOT | {"MINIO_DEFAULT_BUCKETS": "nextcloud"}, bucket="nextcloud", bitnami="mkdir -p data/nextcloud"),
    "Kubeflow Pipelines": Start(PLAIN, FORMER | {"MINIO_SERVICE_SERVICE_HOST": "127.0.0.1", "MINIO_SERVICE_PORT": "tcp://127.0.0.1:9000"}),
    "docker-spark-iceberg": Start(CONSOLE, ROOT | {"MINIO_DOMAIN": "minio"}),
    "Documenso": Start(f"mkdir -p data/documenso && {CONSOLE} --address :9002", url="http://127.0.0.1:9002", bucket="documenso"),
    "La Suite Docs": Start("minio server --console-address :9001 data", then="mc ready local"),
    "Lakekeeper": Start(
        variables=ROOT | {"MINIO_API_PORT_NUMBER": "9000", "MINIO_SCHEME": "http", "MINIO_DEFAULT_BUCKETS": "examples"},
        then="mc ls local '|' grep examples && mc ls local | grep examples",
        bucket="examples",
        bitnami=f"mkdir -p data/examples; mc alias set local http://localhost:9000 {' '.join(KEYS)} --api s3v4",
    ),
    "Argo Workflows": Start(CONSOLE, FORMER, "mkdir -p data/my-bucket", bucket="my-bucket"),
    "LobeChat": Start(CONSOLE, then=f"{ALIAS} && mc mb mine/lobe", bucket="lobe"),
    "MinIO's chart, without its job": Start("docker-entrypoint.sh minio server data -S certs --address :9000 --console-address :9001"),
}
STARTS = SET_UPS | {
    "flags before the command": Start("minio -S certs --quiet server data"),
    "--json and --anonymous": Start(f"{PLAIN} --json --anonymous"),
    "-C, -S, and a key that all may read": Start(
        f"{CERTIFICATE}; chmod 644 c/certs/*; {PLAIN} -C c -S c/certs", url="https://127.0.0.1:9000"
    ),
    "the absent files of MinIO's image": Start(PLAIN, ROOT | IMAGE_FILES),
    "a file of variables": Start(
        f"echo 'export MINIO_ROOT_USER=\"other\"' >config.env; {PLAIN}", ROOT | IMAGE_FILES, keys=("other", KEYS[1])
    ),
    "MINIO_VOLUMES beside a folder": Start(PLAIN, ROOT | {"MINIO_VOLUMES": "volume"}, "test -d volume && test ! -e data"),
    "an address and a sentence as keys": Start(
        PLAIN, dict(zip(ROOT, ("ann@example.com", "four words and blanks"))), keys=("ann@example.com", "four words and blanks")
    ),
    "IPv6": Start(then="! grep -qs lo /proc/net/if_inet6 || curl -gfs 'http://[::1]:9000/minio/health/live'"),
    "the queue of connections": Start(then="ss -Hltn 'sport = 9000' | awk '$3 <= 128 { exit 1 }'"),
    "Type=notify": Start(PLAIN, ROOT | {"NOTIFY_SOCKET": "@notify"}),
    "a parity": Start("minio server 'd{1...4}'", ROOT | {"MINIO_STORAGE_CLASS_STANDARD": "EC:1"}),
    "a key for encryption": Start(PLAIN, ROOT | {"MINIO_KMS_SECRET_KEY": f"key:{'A' * 43}="}, refusal="MINIO_KMS_SECRET_KEY asks"),
    "an unknown flag": Start(f"{PLAIN} --ftp address=:8021", refusal="--ftp"),
    "mc admin in the container": Start(then=f"{ALIAS} && mc admin info mine", refusal="--apply FILE"),
    "a health check on the console's port": Start(CONSOLE, then="curl -fs http://127.0.0.2:9001/minio/health/live"),
    **{f"an init job that sets {name}": Start(then=init_job(name, actions), bucket="files") for name, actions in GRANTED.items()},
}


def observe(start: Start, is_minio: bool) -> str | None:
    """Run a start in the current folder and namespaces. Return what went wrong."""
    # Without MINIO_CI_CD, MinIO refuses several drives on the system's disk.
    variables = {"PATH": os.environ["PATH"], "HOME": os.getcwd(), "TMPDIR": os.getcwd(), "MINIO_UPDATE": "off", "MINIO_CI_CD": "on"}
    variables |= start.variables
    systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    systemd.bind("\0notify")
    systemd.settimeout(WAIT_SECONDS)
    line = f"{start.bitnami if is_minio else ''}\n{start.line}"
    server = subprocess.Popen(f"exec >stdout 2>stderr\n{line}", shell=True, env=variables)
    urllib3.disable_warnings()
    pool = urllib3.PoolManager(cert_reqs="CERT_NONE", retries=False, timeout=30)
    scheme, address = start.url.split("://")
    client = Minio(address, access_key=start.keys[0], secret_key=start.keys[1], secure=scheme == "https", http_client=pool)

    def until(check, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while True:
            try:
                return check()
            except Exception:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise
            time.sleep(0.2)

    def then() -> None:
        subprocess.run(f"exec >then 2>&1\n{start.then}", shell=True, env=variables, check=True, timeout=WAIT_SECONDS)

    try:
        until(client.list_buckets, WAIT_SECONDS)
        until(then, 5)
        while "NOTIFY_SOCKET" in variables and b"READY=1" not in systemd.recv(4096):
            pass
        bucket = start.bucket or "made"
        if not start.bucket:
            client.make_bucket(bucket)
        until(lambda: client.put_object(bucket, "key", io.BytesIO(b"content"), 7), 10)
        return None if client.get_object(bucket, "key").data == b"content" else "the object differs"
    except Exception as error:
        return f"{error}: " + "".join(path.read_text()[-600:] for path in map(Path, ("stderr", "then")) if path.exists())


def outcome(name: str, programs: Path) -> str | None:
    """`observe`, in namespaces that reach no other machine and end with all their processes."""
    unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", *(["--map-root-user"] if os.getuid() else [])]
    inside = ["sh", "-ec", 'ip link set lo up; exec "$@"', "sh", sys.executable, Path(__file__).resolve(), "--inside", name, programs.name]
    with tempfile.TemporaryDirectory(dir=programs.parent) as folder:
        variables = {"PATH": f"{programs}:/usr/sbin:/usr/bin:/sbin:/bin"}
        return json.loads(subprocess.check_output(unshare + inside, cwd=folder, env=variables, stdin=subprocess.DEVNULL))


def compare(keepstone: str, minio: str, scratch: Path, only: str = "") -> Iterator[tuple[str, str | None]]:
    """Each start's name, and what is wrong with it. The real `mc` lies beside `minio`, or on the path."""
    ours = scratch.resolve() / "keepstone"
    ours.mkdir()
    for program in "minio", "mc", "docker-entrypoint.sh":
        (ours / program).symlink_to(Path(keepstone).resolve())
    theirs = scratch.resolve() / "minio"
    theirs.mkdir()
    mc = shutil.which("mc", path=f"{Path(minio).parent}:{os.environ['PATH']}")
    for program, target in ("minio", minio), ("mc", mc), ("docker-entrypoint.sh", "/usr/bin/env"):
        (theirs / program).symlink_to(Path(target).resolve())

    for name, start in STARTS.items():
        if only not in name:
            continue
        if fault := outcome(name, theirs):
            yield name, f"MinIO itself fails: {fault}"
            continue
        fault = outcome(name, ours)
        if start.refusal:
            fault = None if start.refusal in (fault or "") else f"no refusal with {start.refusal!r}: {fault}"
        yield name, fault


def main(arguments: list[str]) -> bool:
    """Whether all is well."""
    if arguments[0] == "--inside":
        print(json.dumps(observe(STARTS[arguments[1]], arguments[2] == "minio")))
        return True
    is_well = True
    with tempfile.TemporaryDirectory() as scratch:
        for name, fault in compare(arguments[0], arguments[1], Path(scratch), *arguments[2:]):
            print(f"FAIL {name}: {fault}" if fault else f"ok {name}", flush=True)
            is_well &= not fault
    return is_well


if __name__ == "__main__":
    sys.exit(not main(sys.argv[1:]))
