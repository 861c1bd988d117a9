"""Makes the volumes in this folder with real MinIO servers, and records what MinIO answers about them over S3.

    python make.py --new MINIO_OF_2025 --old MINIO_OF_2023 --mc MC [NAME...]

It needs boto3, msgpack, xxhash and the program openssl. Each NAME.tar.gz holds the drives and `answers.json`. The answers come from a
server that was started on a copy of the finished drives, so MinIO also judges the files that this script has rewritten.
"""

import argparse
import base64
import contextlib
import datetime
import hashlib
import json
import os
import random
import shlex
import shutil
import socket
import struct
import subprocess
import tarfile
import tempfile
import time
import uuid
import warnings
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import boto3
import botocore.config
import msgpack
import xxhash
from botocore.exceptions import BotoCoreError, ClientError

MIB = 1 << 20
ROOT_USER = "rootkey"
ROOT_PASSWORD = "root-secret-0123"
MASTER_KEY = "site-key:" + base64.b64encode(b"0123456789abcdef" * 2).decode()
SEALED = {"MINIO_KMS_SECRET_KEY": MASTER_KEY, "MINIO_COMPRESSION_ENABLE": "on", "MINIO_COMPRESSION_ALLOW_ENCRYPTION": "on"}
# As on a processor without AES instructions, where MinIO seals its settings with ChaCha20-Poly1305.
NO_AES = {"GODEBUG": "cpu.aes=off"}
CONTENT_HEADERS = ["cache-control", "content-disposition", "content-encoding", "content-language", "content-type", "expires"]
DICE = random.Random(1)

Json = dict[str, Any]


@dataclass(frozen=True)
class Programs:
    new: str
    old: str
    mc: str


@dataclass(frozen=True)
class Site:
    """How a server is started. `drives` are its arguments, relative to `folder`."""

    minio: str
    mc: str
    folder: Path
    drives: str
    variables: dict[str, str] = field(default_factory=dict)
    has_tls: bool = False


class Server:
    def __init__(self, site: Site, home: Path, port: int) -> None:
        self.site = site
        self.home = home
        self.url = f"{'https' if site.has_tls else 'http'}://127.0.0.1:{port}"
        config = botocore.config.Config(
            proxies={},
            retries={"total_max_attempts": 1},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
        )
        self.s3: Any = boto3.client(
            "s3",
            "us-east-1",
            endpoint_url=self.url,
            verify=False,
            aws_access_key_id=ROOT_USER,
            aws_secret_access_key=ROOT_PASSWORD,
            config=config,
        )
        # The release of 2023 wants Content-MD5 here.
        self.s3.meta.events.register("before-sign.s3.PutBucketLifecycleConfiguration", add_md5)

    def mc(self, line: str) -> str:
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "MC_HOST_m": self.url.replace("//", f"//{ROOT_USER}:{ROOT_PASSWORD}@"),
        }
        command = [self.site.mc, "--insecure", *shlex.split(line)]
        return subprocess.run(command, env=variables, cwd=self.home, check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout

    def put(self, bucket: str, key: str, body: bytes, **more: Any) -> Any:
        return self.s3.put_object(Bucket=bucket, Key=key, Body=body, ContentMD5=md5(body), **more)

    def put_parts(self, bucket: str, key: str, parts: dict[int, bytes], algorithm: str = "", **more: Any) -> None:
        checksum = {"ChecksumAlgorithm": algorithm} if algorithm else {}
        upload = {"Bucket": bucket, "Key": key}
        upload["UploadId"] = self.s3.create_multipart_upload(**upload, **checksum, **more)["UploadId"]
        done = []
        for number, body in parts.items():
            answer = self.s3.upload_part(**upload, **checksum, PartNumber=number, Body=body)
            done.append({"PartNumber": number} | {name: answer[name] for name in ("ETag", "Checksum" + algorithm) if name in answer})
        # Only uploads of one part ask for the checksum of the whole.
        whole = {"ChecksumType": "FULL_OBJECT", "Checksum" + algorithm: answer["Checksum" + algorithm]} if "ChecksumType" in more else {}
        self.s3.complete_multipart_upload(**upload, **whole, MultipartUpload={"Parts": done})

    def set_versioning(self, bucket: str, status: str) -> None:
        self.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})

    def policy_file(self, resource: str) -> str:
        statement = {"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::" + resource]}
        (self.home / "policy.json").write_text(json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
        return "policy.json"


def md5(body: bytes) -> str:
    return base64.b64encode(hashlib.md5(body).digest()).decode()


def add_md5(request: Any, **_: Any) -> None:
    request.headers.add_header("Content-MD5", md5(request.body))


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def wait_until(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        with contextlib.suppress(BotoCoreError, ClientError):
            if is_done():
                return
        time.sleep(0.3)
    raise TimeoutError(what)


@contextlib.contextmanager
def running(site: Site) -> Iterator[Server]:
    with tempfile.TemporaryDirectory() as home:
        if site.has_tls:
            request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout private.key -out public.crt"
            subprocess.run(request.split(), cwd=home, check=True, capture_output=True)
        port = free_port()
        variables = {"PATH": os.environ["PATH"], "HOME": home, "MINIO_ROOT_USER": ROOT_USER, "MINIO_ROOT_PASSWORD": ROOT_PASSWORD}
        # With MINIO_CI_CD, folders on the system's disk count as drives.
        variables |= {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off", "MINIO_CI_CD": "on"}
        command = [site.minio, "server", "--quiet", "--certs-dir", home, "--address", f"127.0.0.1:{port}", *site.drives.split()]
        with subprocess.Popen(command, env=variables | site.variables, cwd=site.folder, stdin=subprocess.DEVNULL) as process:
            try:
                server = Server(site, Path(home), port)
                wait_until("MinIO starts", server.s3.list_buckets)
                yield server
            finally:
                process.terminate()


def pattern(size: int) -> bytes:
    """Bytes that pack well, also as parity, although no two blocks are equal."""
    period = DICE.randbytes(251)
    return b"".join(DICE.randbytes(4) + period * 200 for _ in range(size // 50_000 + 1))[:size]


def log_lines(size: int) -> bytes:
    return b"".join(b"%d GET /shop/%d 200 %s\n" % (n, DICE.randrange(99), b"ab" * DICE.randrange(40)) for n in range(size // 18))[:size]


def fill_files(server: Server) -> None:
    for bucket in ("files", "nothing"):
        server.s3.create_bucket(Bucket=bucket)
    for size in (0, 1, 1000, 300_000, MIB, 2 * MIB + 5):
        server.put("files", f"size/{size}", pattern(size))
    server.put("files", "folder/", b"")
    for key in (
        "folder/inner",
        "folder-x",
        "both",
        "both/inner",
        "both-x",
        "both-y",
        "a b+c%20&<f>?",
        "größe/日本語",
        ".hidden",
        "xl.meta",
        "n" * 255,
    ):
        server.put("files", key, key.encode())
    headers = {"ContentType": "application/x-own", "ContentEncoding": "br", "ContentLanguage": "de", "CacheControl": "max-age=60"}
    headers |= {"ContentDisposition": 'attachment; filename="a.json"', "Tagging": "a=1&b%20c=d%2Be&empty="}
    server.put("files", "described", b"{}", Metadata={"Mixed-Case": "One, two"}, Expires=datetime.datetime(2099, 1, 2), **headers)
    for algorithm in ("CRC32", "SHA1", "SHA256"):
        server.put("files", f"checksum/{algorithm}", pattern(300), ChecksumAlgorithm=algorithm)
    # The checksums of "123456789" are the check values of these CRCs. boto3 computes neither without a further library.
    server.put("files", "checksum/CRC32C", b"123456789", ChecksumCRC32C=base64.b64encode(bytes.fromhex("e3069283")).decode())
    server.put("files", "checksum/CRC64NVME", b"123456789", ChecksumCRC64NVME=base64.b64encode(bytes.fromhex("ae8b14860a799888")).decode())
    server.put_parts("files", "parts", {1: pattern(5 * MIB + 3), 4: pattern(700)}, "CRC32")
    server.put_parts("files", "checksum/parts", {1: pattern(700)}, "SHA256")
    server.s3.copy_object(Bucket="files", Key="checksum/copy", CopySource="files/checksum/parts")
    server.s3.create_multipart_upload(Bucket="files", Key="unfinished")


def fill_rewritten(server: Server) -> None:
    """Copies, whose records say wrong things about their shards. The names choose different orders of the drives."""
    server.s3.create_bucket(Bucket="rewritten")
    for key, size in [("a", 90), ("b", 91), ("c", 92), ("large", 600_000)]:
        server.put("rewritten", key, pattern(size))
        server.s3.copy_object(Bucket="rewritten", Key=key, CopySource=f"rewritten/{key}", MetadataDirective="REPLACE", Metadata={"a": "b"})
    server.put("rewritten", "inline", pattern(60_000))
    server.set_versioning("rewritten", "Enabled")
    # With versioning, this size is no longer stored inline, but the copy inherits the flag.
    server.s3.copy_object(Bucket="rewritten", Key="flagged", CopySource="rewritten/inline")
    source = {"Bucket": "rewritten", "Key": "restored", "VersionId": server.put("rewritten", "restored", b"an old version")["VersionId"]}
    server.s3.copy_object(Bucket="rewritten", Key="restored", CopySource=source, MetadataDirective="REPLACE")


def fill_history(server: Server) -> None:
    server.s3.create_bucket(Bucket="history")
    server.put("history", "doc", b"before versioning")
    server.set_versioning("history", "Enabled")
    for body in (b"one", pattern(300_000), b"three"):
        server.put("history", "doc", body, Tagging="kind=old")
    for key in ("gone", "paused"):
        server.put("history", key, b"soon hidden")
    for key in ("doc", "gone"):
        server.s3.delete_object(Bucket="history", Key=key)
    server.put("history", "doc", b"back")
    server.set_versioning("history", "Suspended")
    server.s3.delete_object(Bucket="history", Key="paused")
    server.set_versioning("history", "Enabled")
    server.s3.create_bucket(Bucket="vault", ObjectLockEnabledForBucket=True)
    server.put("vault", "kept", b"kept", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=datetime.datetime(2099, 1, 2))
    server.put("vault", "held", b"held", ObjectLockLegalHoldStatus="ON")


def fill_settings(server: Server) -> None:
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 30}}
    server.s3.put_bucket_lifecycle_configuration(Bucket="history", LifecycleConfiguration={"Rules": [rule]})
    server.mc("anonymous set download m/nothing")
    server.mc("tag set m/files team=red")
    server.mc("admin user add m ann ann-secret-123")
    server.mc("admin policy attach m readwrite --user ann")
    server.mc("admin group add m team ann")
    server.mc("admin policy create m sizes " + server.policy_file("files/size/*"))
    server.mc("admin policy attach m sizes --group team")
    # This policy fills more than one fragment of a sealed file.
    server.mc("admin policy create m long " + server.policy_file("files/" + "long/" * 3400))
    server.mc(
        "admin user svcacct add m ann --access-key annnarrow --secret-key narrow-secret-123 --policy " + server.policy_file("vault/*")
    )


def fill_sealed(server: Server) -> None:
    """MinIO compresses keys that end in `.log`."""
    server.s3.create_bucket(Bucket="packed")
    server.put("packed", "lines.log", log_lines(20_000))
    server.put("packed", "noise.log", DICE.randbytes(4200))
    server.put_parts("packed", "parts.log", {2: pattern(5 * MIB), 7: log_lines(999)})
    server.s3.create_bucket(Bucket="sealed")
    server.mc("encrypt set sse-s3 m/sealed")
    for key, body in [
        ("empty", b""),
        ("small", b"secret"),
        ('a&b <c>\u2028"\\\t\b\f\x7f', b"escaped"),
        ("folder/", b""),
        ("long.log", pattern(MIB + 9)),
    ]:
        server.put("sealed", key, body)
    server.put("sealed", "checksum", pattern(90), ChecksumAlgorithm="SHA256")
    server.put_parts("sealed", "parts.log", {1: pattern(5 * MIB), 3: pattern(99)})
    server.put_parts("sealed", "part", {5: pattern(99)}, "CRC32")
    kms = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "site-key"}
    server.put("sealed", "kms", b"under a named key", **kms)
    server.put("sealed", "kms-context", b"with a context", SSEKMSEncryptionContext=base64.b64encode(b'{"z":"<1>","a":"2"}').decode(), **kms)
    server.put("sealed", "kms-bucket", b"names its bucket", SSEKMSEncryptionContext=base64.b64encode(b'{"sealed":"x"}').decode(), **kms)
    for bucket in ("packed", "sealed"):
        server.s3.copy_object(Bucket=bucket, Key="copy", CopySource="sealed/checksum")
    server.put_parts("sealed", "kms-part", {1: pattern(99)}, **kms)


def make_one_drive(programs: Programs, folder: Path) -> Site:
    site = Site(programs.new, programs.mc, folder, "drive")
    with running(site) as server:
        for fill in (fill_files, fill_history, fill_settings):
            fill(server)
    return site


def make_sealed_2023(programs: Programs, folder: Path) -> Site:
    site = Site(programs.old, programs.mc, folder, "drive", SEALED)
    with running(site) as server:
        for fill in (fill_files, fill_history, fill_settings, fill_sealed):
            fill(server)
        server.put("sealed", "two-packages", pattern(65_537))
    # The newer release answers, because the older one stores composite checksums, but does not return them.
    return replace(site, minio=programs.new)


def make_no_aes_2023(programs: Programs, folder: Path) -> Site:
    site = Site(programs.old, programs.mc, folder, "drive", SEALED | NO_AES)
    with running(site) as server:
        server.s3.create_bucket(Bucket="sealed")
        server.put("sealed", "small", b"secret", ServerSideEncryption="AES256")
    return site


def make_four_drives(programs: Programs, folder: Path) -> Site:
    """After `set_drive_back`, `drive1` has missed the last writes to the bucket `changed`, and the removal of the bucket `removed`."""
    site = Site(programs.new, programs.mc, folder, "drive{1...4}", SEALED | NO_AES)
    with running(site) as server:
        for fill in (fill_files, fill_history, fill_settings, fill_sealed, fill_rewritten):
            fill(server)
        server.put_parts("files", "checksum/whole", {1: b"123456789"}, "CRC32", ChecksumType="FULL_OBJECT")
        for bucket in ("changed", "removed"):
            server.s3.create_bucket(Bucket=bucket)
        for key in ("deleted", "replaced", "tagged"):
            server.put("changed", key, b"before", Tagging="state=before")
        for bucket in ("changed", "removed"):
            shutil.copytree(folder / "drive1" / bucket, folder / "stale" / bucket)
        server.s3.delete_object(Bucket="changed", Key="deleted")
        server.s3.delete_bucket(Bucket="removed")
        server.s3.put_object_tagging(Bucket="changed", Key="tagged", Tagging={"TagSet": [{"Key": "state", "Value": "after"}]})
        for key in ("new", "replaced"):
            server.put("changed", key, b"after!")
    return site


def set_drive_back(folder: Path) -> None:
    """This follows the answers, because MinIO may serve the old tags of a stale drive."""
    shutil.rmtree(folder / "drive1/changed")
    shutil.copytree(folder / "stale", folder / "drive1", dirs_exist_ok=True)
    shutil.rmtree(folder / "stale")


def make_pools(programs: Programs, folder: Path) -> Site:
    """A set of five drives, and a later pool of two such sets."""
    first = Site(programs.old, programs.mc, folder, "a{1...5}", {"MINIO_ERASURE_SET_DRIVE_COUNT": "5"})
    with running(first) as server:
        fill_history(server)
        server.s3.create_bucket(Bucket="spread")
        server.put("spread", "blocks", pattern(2 * MIB + 1))
        server.put("spread", "reduced", pattern(1001), StorageClass="REDUCED_REDUNDANCY")
    both = replace(first, drives="a{1...5} b{1...10}")
    with running(both) as server:
        fill_rewritten(server)
        server.put("history", "doc", b"after the expansion")
        for number in range(12):
            server.put("spread", f"{number % 3}/{number}", pattern(number))
    return both


def make_old_containers(programs: Programs, folder: Path) -> Site:
    site = Site(programs.new, programs.mc, folder, "drive")
    with running(site) as server:
        for minor in range(3):
            bucket = f"container-{minor}"
            server.s3.create_bucket(Bucket=bucket)
            server.put(bucket, "doc", b"the null version")
            server.set_versioning(bucket, "Enabled")
            server.put(bucket, "doc", pattern(200_000))
            server.s3.delete_object(Bucket=bucket, Key="doc")
            server.put(bucket, "doc", b"the newest", Tagging="a=1")
    for minor in range(3):
        rewrite_container(folder / f"drive/container-{minor}/doc/xl.meta", minor)
    return site


def rewrite_container(path: Path, minor: int) -> None:
    """Turns container 1.3 into 1.`minor`, with the oldest version first and no flag for inline shards."""
    outer = msgpack.Unpacker()
    outer.feed(path.read_bytes()[8:])
    listed, _checksum, _inline_version, shards = outer
    inner = msgpack.Unpacker()
    inner.feed(listed)
    versions = [msgpack.unpackb(body) for body in list(inner)[4::2]][::-1]
    for record in (version["V2Obj"] for version in versions if version["Type"] == 1):
        record["MetaSys"] = {name: value for name, value in (record["MetaSys"] or {}).items() if not name.endswith("inline-data")}
        name = str(uuid.UUID(bytes=record["ID"])) if any(record["ID"]) else "null"
        if minor == 0 and name in shards:
            part = path.parent / str(uuid.UUID(bytes=record["DDir"])) / "part.1"
            part.parent.mkdir()
            part.write_bytes(shards[name])
    document = msgpack.packb({"Versions": versions})
    if minor == 0:
        path.write_bytes(b"XL2 1   " + document)
        return
    checksum = b"\xce" + struct.pack(">I", xxhash.xxh64_intdigest(document) & 0xFFFFFFFF) if minor == 2 else b""
    path.write_bytes(b"XL2 " + struct.pack("<HH", 1, minor) + msgpack.packb(document) + checksum + b"\x01" + msgpack.packb(shards))


def make_refused(programs: Programs, folder: Path) -> Site:
    """Objects whose bytes the drives alone do not give: under a client's key, and in a remote tier."""
    site = Site(programs.new, programs.mc, folder, "drive", has_tls=True)
    with (
        tempfile.TemporaryDirectory() as far,
        running(Site(programs.new, programs.mc, Path(far), "drive")) as tier,
        running(site) as server,
    ):
        tier.s3.create_bucket(Bucket="cold")
        server.mc(f"ilm tier add minio m COLD --endpoint {tier.url} --access-key {ROOT_USER} --secret-key {ROOT_PASSWORD} --bucket cold")
        server.s3.create_bucket(Bucket="refused")
        server.set_versioning("refused", "Enabled")
        server.mc("ilm rule add m/refused --prefix tiered --transition-days 0 --transition-tier COLD")
        server.put("refused", "customer", b"an older version")
        server.put("refused", "customer", b"only the client has the key", SSECustomerAlgorithm="AES256", SSECustomerKey="k" * 32)
        for key in ("tiered", "tiered-deleted"):
            server.put("refused", key, b"far away")
        wait_until(
            "the transition", lambda: [o["StorageClass"] for o in server.s3.list_objects(Bucket="refused")["Contents"]].count("COLD") == 2
        )
        version = server.s3.head_object(Bucket="refused", Key="tiered-deleted")["VersionId"]
        server.s3.delete_object(Bucket="refused", Key="tiered-deleted", VersionId=version)
    return site


def describe(server: Server, bucket: str, key: str, version: str) -> Json:
    named = {"Bucket": bucket, "Key": key, "VersionId": version}
    answer = server.s3.get_object(**named, ChecksumMode="ENABLED")
    headers = answer["ResponseMetadata"]["HTTPHeaders"]
    # The raw stream, because the library would undo a Content-Encoding.
    body = answer["Body"]._raw_stream.read()
    etag = answer["ETag"].strip('"')
    part_count = int(etag.partition("-")[2] or 0)
    shown = ("x-amz-meta-", "x-amz-object-lock-", "x-amz-storage-class")
    checksums = {name: value for name, value in headers.items() if name.startswith("x-amz-checksum-") and not name.endswith("type")}
    return {
        "bytes": len(body),
        "sha256": hashlib.sha256(body).hexdigest(),
        "etag": etag,
        "headers": {name: value for name, value in headers.items() if name in CONTENT_HEADERS or name.startswith(shown)},
        "tags": {tag["Key"]: tag["Value"] for tag in server.s3.get_object_tagging(**named)["TagSet"]},
        # MinIO gives a copy the checksum of parts that the copy lacks.
        "checksums": {name: value for name, value in checksums.items() if part_count or "-" not in value},
        "encryption": answer.get("ServerSideEncryption"),
        "first_part_bytes": server.s3.head_object(**named, PartNumber=1)["ContentLength"] if part_count > 1 else len(body),
    }


def list_versions(server: Server, bucket: str, reads: bool, prefix: str = "") -> list[Json]:
    """By key, and within a key the newest first."""
    page = server.s3.list_object_versions(Bucket=bucket, Prefix=prefix)
    entries = page.get("Versions", []) + page.get("DeleteMarkers", [])
    entries.sort(key=lambda entry: (entry["Key"].encode(), not entry["IsLatest"], -entry["LastModified"].timestamp()))
    return [
        {"key": entry["Key"], "id": entry["VersionId"], "modified_ms": round(entry["LastModified"].timestamp() * 1000)}
        | {"object": describe(server, bucket, entry["Key"], entry["VersionId"]) if reads and "ETag" in entry else None}
        for entry in entries
    ]


def record_answers(site: Site, reads: bool) -> Json:
    with tempfile.TemporaryDirectory() as scratch:
        shutil.copytree(site.folder, scratch, dirs_exist_ok=True)
        with running(replace(site, folder=Path(scratch))) as server:
            names = [bucket["Name"] for bucket in server.s3.list_buckets()["Buckets"]]
            answers: Json = {"buckets": {name: list_versions(server, name, reads) for name in names}}
            answers["versioning"] = {name: server.s3.get_bucket_versioning(Bucket=name).get("Status") for name in names}
            if "files" in names:
                # MinIO serves `both/inner`, but lists it only once `both` is gone.
                for file in Path(scratch).glob("*/files/both/xl.meta"):
                    file.unlink()
                answers["buckets"]["files"] += list_versions(server, "files", reads, "both/")
                answers["buckets"]["files"].sort(key=lambda entry: entry["key"].encode())
                answers["policy"] = json.loads(server.s3.get_bucket_policy(Bucket="nothing")["Policy"])
            return answers


def without_owner(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Also leaves out MinIO's trash, which is large."""
    return None if "/.minio.sys/tmp/" in entry.name else entry.replace(uid=0, gid=0, uname="", gname="", mtime=0, deep=False)


MAKERS = {
    "one-drive": make_one_drive,
    "sealed-2023": make_sealed_2023,
    "no-aes-2023": make_no_aes_2023,
    "four-drives": make_four_drives,
    "pools-2023": make_pools,
    "old-containers": make_old_containers,
    "refused": make_refused,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for option in ("--new", "--old", "--mc"):
        parser.add_argument(option, required=True, type=os.path.abspath)
    parser.add_argument("names", nargs="*", default=list(MAKERS))
    arguments = parser.parse_args()
    warnings.filterwarnings("ignore", "Unverified HTTPS request")
    for name in arguments.names:
        with tempfile.TemporaryDirectory() as folder:
            site = MAKERS[name](Programs(arguments.new, arguments.old, arguments.mc), Path(folder))
            (site.folder / "answers.json").write_text(json.dumps(record_answers(site, reads=name != "refused"), indent=1))
            if name == "four-drives":
                set_drive_back(site.folder)
            with tarfile.open(Path(__file__).with_name(f"{name}.tar.gz"), "w:gz") as archive:
                archive.add(folder, ".", filter=without_owner)


if __name__ == "__main__":
    main()
