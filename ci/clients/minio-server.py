"""A real MinIO as the source of an import, and as a remote of replication. It listens on loopback, and its update check is off."""

import datetime
import gzip
import http.client
import http.server
import json
import os
import re
import socket
import subprocess
import sys
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from report import ENDPOINT, must, running, step
from stores import minio_count, until

ACCESS_KEY, SECRET_KEY = "minio.admin", "minio/secret+key"
KEYS = ["a b", "a!", "a+b", "a%2Fb", "a-b", "a/", "a/b", "a/b c/d", "a0", "q?x=1&y#z", "<&\"'>", "tab\there", "ü/日本/😀", "end ", "~*"]
KEPT = ["ETag", "LastModified", "ContentType", "ContentEncoding", "CacheControl", "ContentDisposition", "ServerSideEncryption"]
KEPT += ["ObjectLockMode", "ObjectLockRetainUntilDate", "ObjectLockLegalHoldStatus", "ChecksumCRC32", "ChecksumSHA256"]
UNTIL = datetime.datetime(2099, 1, 1, tzinfo=datetime.UTC)
PART_SIZES = [(5 << 20) + 1, 6 << 20, 17]

with socket.create_server(("127.0.0.1", 0)) as probe:
    ADDRESS = f"127.0.0.1:{probe.getsockname()[1]}"


def client(endpoint: str, *keys: str, service: str = "s3") -> Any:
    named = dict(zip(["aws_access_key_id", "aws_secret_access_key", "aws_session_token"], keys))
    return boto3.client(service, endpoint_url=endpoint, config=Config(s3={"addressing_style": "path"}), **named)


minio, ours = client(f"http://{ADDRESS}", ACCESS_KEY, SECRET_KEY), client(ENDPOINT)


def keepstone(*arguments: str, code: int = 0) -> str:
    command = [os.environ["KEEPSTONE_BINARY"], *arguments, "--data", os.environ["KEEPSTONE_DATA_FOLDER"]]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    must(done.returncode == code, f"{arguments[0]} exited with {done.returncode}: {done.stdout[:400]} {done.stderr[-200:]}")
    return done.stdout


def await_count(bucket: str, keys: int) -> None:
    until("MinIO's scanner", lambda: minio_count(f"http://{ADDRESS}", bucket, ACCESS_KEY, SECRET_KEY) == keys)


def run_import(bucket: str, *flags: str, code: int = 0, address: str = ADDRESS) -> dict[str, Any]:
    if {"--verify", "--finish"} & set(flags) and bucket not in ("shadows", "locked"):
        await_count(bucket, len({entry["Key"] for entry in versions(minio, bucket)}))
        # The count is current now, so the command need not wait for 18 more scans.
        flags += ("--accept", "uncounted")
    return json.loads(keepstone("import", f"http://{address}/{bucket}", "--credentials-file", "keys", "--json", *flags, code=code))


def set_versioning(store: Any, bucket: str, status: str = "Enabled") -> None:
    store.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def put_parts(store: Any, bucket: str, key: str, numbers: tuple[int, ...] = (1, 2, 3), algorithm: str = "CRC32") -> None:
    where = {"Bucket": bucket, "Key": key}
    where["UploadId"] = store.create_multipart_upload(**where, ChecksumAlgorithm=algorithm, Tagging="in=parts")["UploadId"]
    parts = []
    for number, size in zip(numbers, PART_SIZES):
        part = store.upload_part(**where, PartNumber=number, Body=os.urandom(size), ChecksumAlgorithm=algorithm)
        parts.append({"PartNumber": number} | {name: part[name] for name in ("ETag", f"Checksum{algorithm}")})
    store.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})


def versions(store: Any, bucket: str) -> list[dict[str, Any]]:
    pages = list(store.get_paginator("list_object_versions").paginate(Bucket=bucket))
    entries = [entry for kind in ("Versions", "DeleteMarkers") for page in pages for entry in page.get(kind, [])]
    # Keepstone shows whole seconds, as S3 does.
    return [entry | {"LastModified": entry["LastModified"].replace(microsecond=0)} for entry in entries]


def same_listing(bucket: str, fields: tuple[str, ...] = ("Key", "IsLatest", "ETag", "Size", "LastModified")) -> None:
    theirs, here = ([[entry.get(name) for name in fields] for entry in versions(store, bucket)] for store in (minio, ours))
    must(theirs == here, f"{len(theirs)} and {len(here)} versions: {[pair for pair in zip(theirs, here) if pair[0] != pair[1]][:1]}")


def same_object(fields: list[str], **where: str) -> None:
    theirs, here = (store.get_object(**where, ChecksumMode="ENABLED") for store in (minio, ours))
    must(theirs["Body"].read() == here["Body"].read(), f"{where}: the bytes differ")
    for name in fields:
        must(theirs.get(name) == here.get(name), f"{where}: {name} is {here.get(name)}, not {theirs.get(name)}")
    must({name.lower(): value for name, value in theirs["Metadata"].items()} == here["Metadata"], f"{where}: the metadata differs")
    must(minio.get_object_tagging(**where)["TagSet"] == ours.get_object_tagging(**where)["TagSet"], f"{where}: the tags differ")


def same_versions(bucket: str) -> None:
    """Reads each version on both sides, by MinIO's id."""
    same_listing(bucket)
    for entry in versions(minio, bucket):
        if "ETag" in entry:
            same_object(KEPT, Bucket=bucket, Key=entry["Key"], VersionId=entry["VersionId"])


def history() -> None:
    """Passes before versioning, with it, and while it is suspended."""
    minio.create_bucket(Bucket="history")
    described = {"ContentEncoding": "gzip", "ContentType": "text/x; a=b", "CacheControl": "no-cache", "Metadata": {"a": "b  c"}}
    for status, keys in ((None, KEYS), ("Enabled", KEYS), ("Enabled", KEYS[::2]), ("Suspended", KEYS[::3])):
        if status:
            set_versioning(minio, "history", status)
        for key in keys:
            body = b"" if key.endswith("/") else gzip.compress(os.urandom(9000))
            minio.put_object(Bucket="history", Key=key, Body=body, Tagging="a%20b=c%2Bd", **described)
        minio.delete_object(Bucket="history", Key=keys[1])
        run_import("history", "--verify", code=int(status == "Suspended"))
    same_versions("history")


def hidden_key() -> None:
    """MinIO stops listing `a/b` once it has `a`. That must not pass for a deletion."""
    minio.create_bucket(Bucket="hidden")
    set_versioning(minio, "hidden")
    gone = minio.put_object(Bucket="hidden", Key="c/d", Body=b"0")["VersionId"]
    minio.put_object(Bucket="hidden", Key="a/b", Body=b"1")
    minio.delete_object(Bucket="hidden", Key="a/b")
    run_import("hidden")
    minio.put_object(Bucket="hidden", Key="a", Body=b"2")
    minio.delete_object(Bucket="hidden", Key="c/d", VersionId=gone)
    run_import("hidden", "--delete", "--max-delete", "3", code=int(len(versions(minio, "hidden")) == 1))
    must([entry["Key"] for entry in versions(ours, "hidden")] == ["a", "a/b", "a/b"], "the wrong versions were deleted")


def hidden_from_the_start() -> None:
    """Only MinIO's own count shows the keys below another key, or below a deleted one."""
    minio.create_bucket(Bucket="shadows")
    set_versioning(minio, "shadows")
    for key in ("docs", "docs/a", "docs/b/c", "logs", "logs/1"):
        minio.put_object(Bucket="shadows", Key=key, Body=b"1")
    minio.delete_object(Bucket="shadows", Key="logs")
    await_count("shadows", 5)
    report = run_import("shadows", "--verify", "--finish", code=1)
    must("counts 5 keys and lists 2" in report["findings"][0]["reason"] and not report["buckets"][0]["finished"], report)
    must(run_import("shadows", "--finish", "--accept", "hidden")["buckets"][0]["finished"], "the gap was not accepted")


def pages() -> None:
    minio.create_bucket(Bucket="pages")
    set_versioning(minio, "pages")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda number: minio.put_object(Bucket="pages", Key=f"k +{number % 150}", Body=str(number)), range(1050)))
    set_versioning(minio, "pages", "Suspended")
    must([run_import("pages")["buckets"][0]["copied"] for _ in range(2)] == [1050, 0], "not each version was copied once")
    same_listing("pages")


def parts() -> None:
    minio.create_bucket(Bucket="parts")
    put_parts(minio, "parts", "three")
    put_parts(minio, "parts", "one", (1,), "SHA256")
    run_import("parts", "--verify")
    same_versions("parts")
    sizes = [ours.head_object(Bucket="parts", Key="three", PartNumber=number)["ContentLength"] for number in (1, 2, 3)]
    must(sizes == PART_SIZES, f"the parts have {sizes} bytes")
    put_parts(minio, "parts", "gaps", (2, 5, 9))
    run_import("parts", "--verify")
    same_object(["ETag"], Bucket="parts", Key="gaps")


def locks_and_settings() -> None:
    bucket = {"Bucket": "locked"}
    minio.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    held = minio.put_object(**bucket, Key="held", Body=b"1")["VersionId"]
    minio.put_object(**bucket, Key="kept", Body=b"2", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=UNTIL)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 3}}}
    minio.put_object_lock_configuration(**bucket, ObjectLockConfiguration=lock)
    encryption = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
    run_import("locked")
    minio.put_bucket_encryption(**bucket, ServerSideEncryptionConfiguration=encryption)
    minio.put_object(**bucket, Key="encrypted", Body=b"3")
    put_parts(minio, "locked", "encrypted parts")
    minio.put_object_legal_hold(**bucket, Key="held", LegalHold={"Status": "ON"})
    rules = [{"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Expiration": {"Days": 30}}]
    minio.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": rules})
    minio.put_bucket_tagging(**bucket, Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::locked/kept"}
    minio.put_bucket_policy(**bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [public]}))
    run_import("locked", "--finish", "--verify")
    same_versions("locked")
    must(ours.get_object_lock_configuration(**bucket)["ObjectLockConfiguration"] == lock, "the default retention differs")
    must(ours.get_bucket_lifecycle_configuration(**bucket)["Rules"] == rules, "the lifecycle differs")
    must(ours.get_bucket_tagging(**bucket)["TagSet"] and ours.get_bucket_encryption(**bucket), "settings are missing")
    must(urllib.request.urlopen(f"{ENDPOINT}/locked/kept").read() == b"2", "the policy does not apply")
    must(refusal(ours.delete_object, **bucket, Key="held", VersionId=held) == "AccessDenied", "a held version can be deleted")


def refusal(call: Any, **arguments: str) -> str | None:
    try:
        call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def omissions() -> None:
    minio.create_bucket(Bucket="omissions")
    minio.put_object(Bucket="omissions", Key="good", Body=b"1")
    minio.put_object(Bucket="omissions", Key="reserved tag", Body=b"2", Tagging="aws:a=b")
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::omissions/${aws:username}/*"}
    minio.put_bucket_policy(Bucket="omissions", Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))
    report = run_import("omissions", "--finish", code=1)
    found = [(finding["kind"], finding["key"]) for finding in report["findings"]]
    must(found == [("left_out", None), ("left_out", "reserved tag")] and report["buckets"][0]["copied"] == 2, report)
    must(refusal(ours.get_bucket_policy, Bucket="omissions") == "NoSuchBucketPolicy", "a part of the policy was set")


class FaultyProxy(http.server.BaseHTTPRequestHandler):
    """Passes only GET and HEAD to MinIO. An object suffers the fault that its key names."""

    faults: set[str] = set()

    def do_GET(self) -> None:
        upstream = http.client.HTTPConnection(ADDRESS)
        upstream.request(self.command, self.path, headers=dict(self.headers))
        answer, key = upstream.getresponse(), self.path.removeprefix("/faults/")
        status, body, length = answer.status, answer.read(), answer.getheader("Content-Length")
        match key if key in self.faults and body else None:
            case "flipped" | "flipped-parts" | "rotten":
                body = bytes([body[0] ^ 1]) + body[1:]
            case "cut":
                self.faults.remove(key)
                body = body[:100]
            case "archived":
                status, body, length = 403, b"<Error><Code>InvalidObjectState</Code></Error>", None
            case "busy":
                minio.put_object(Bucket="faults", Key="added", Body=b"")
        if "unlisted" in self.faults and "list-type" in self.path:
            body, length = re.sub(b"<Contents><Key>unlisted<.*?</Contents>", b"", body), None
        self.send_response_only(501 if key.startswith("borderless?partNumber") else status)
        self.send_header("Content-Length", length or str(len(body)))
        for name, value in answer.getheaders():
            if not name.lower().startswith(("content-length", "transfer-encoding", "x-amz-checksum")):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_HEAD = do_GET


def faults() -> None:
    proxy = http.server.ThreadingHTTPServer(("127.0.0.1", 0), FaultyProxy)
    threading.Thread(target=proxy.serve_forever, daemon=True).start()

    def expect(active: set[str], flag: str, reasons: dict[str | None, str]) -> None:
        FaultyProxy.faults = active
        report = run_import("faults", flag, code=1, address=f"127.0.0.1:{proxy.server_port}")
        found = {finding["key"]: f"{finding['kind']} {finding['reason']}" for finding in report["findings"]}
        must(found.keys() == reasons.keys() and all(reasons[key] in found[key] for key in found), found)

    minio.create_bucket(Bucket="faults")
    for key in ("flipped", "cut", "archived", "rotten", "unlisted"):
        minio.put_object(Bucket="faults", Key=key, Body=os.urandom(20000))
    for key in ("flipped-parts", "borderless"):
        put_parts(minio, "faults", key)
    reasons = {"flipped": "do not match", "flipped-parts": "do not match", "archived": "left_out", "borderless": "part borders"}
    expect({"cut", *reasons}, "--finish", reasons | {None: "not finished"})
    must(not ours.list_multipart_uploads(Bucket="faults").get("Uploads"), "an upload was left behind")
    expect({"rotten"}, "--verify", {"rotten": "bytes differ"})
    expect({"unlisted"}, "--delete", {"unlisted": "does not list it"})
    minio.put_object(Bucket="faults", Key="busy", Body=b"1")
    expect({"busy"}, "--finish", {None: "the source changed"})
    run_import("faults", "--finish", "--verify", "--same-source")
    same_listing("faults")


def key_pair() -> None:
    keepstone("access-key", "import", "keys", "--policy", "full")
    session = client(ENDPOINT, ACCESS_KEY, SECRET_KEY, service="sts").get_session_token()["Credentials"]
    temporary = client(ENDPOINT, session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"])
    temporary.list_buckets()
    keepstone("access-key", "remove", ACCESS_KEY)
    keepstone("access-key", "import", "keys", "--policy", "full")
    client(ENDPOINT, ACCESS_KEY, SECRET_KEY).list_buckets()
    must(refusal(temporary.list_buckets) == "InvalidAccessKeyId", "a second import revived a session")


def replication() -> None:
    bucket = {"Bucket": "mirror"}
    for store in (minio, ours):
        store.create_bucket(**bucket, ObjectLockEnabledForBucket=True)
    ours.put_object(**bucket, Key="existing", Body=b"0")
    keepstone("remote", "add", "minio", f"http://{ADDRESS}/mirror", "--credentials-file", "keys")
    enabled = {"Status": "Enabled"}
    rule = enabled | {"Priority": 1, "Filter": {}, "Destination": {"Bucket": "arn:aws:s3:::minio"}}
    rule |= {"DeleteMarkerReplication": enabled, "ExistingObjectReplication": enabled}
    ours.put_bucket_replication(**bucket, ReplicationConfiguration={"Role": "arn:aws:iam::000000000000:role/any", "Rules": [rule]})
    for key in KEYS + KEYS[:3]:
        ours.put_object(**bucket, Key=key, Body=b"" if key.endswith("/") else os.urandom(9000), Metadata={"a": "b"}, Tagging="a=b")
    ours.put_object(**bucket, Key="kept", Body=b"1", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=UNTIL)
    put_parts(ours, "mirror", "parts")
    ours.delete_object(**bucket, Key=KEYS[0])
    keepstone("replication", "wait", "mirror")
    ours.put_object_legal_hold(**bucket, Key="kept", LegalHold={"Status": "ON"})
    ours.put_object_tagging(**bucket, Key="existing", Tagging={"TagSet": [{"Key": "set", "Value": "later"}]})
    keepstone("replication", "wait", "mirror")
    keepstone("replication", "verify", "mirror", "--bytes")
    # A plain remote gets parts of equal size, and so has another ETag for them.
    same_listing("mirror", ("Key", "IsLatest", "Size"))
    for key in [*KEYS[1:], "existing", "kept", "parts"]:
        same_object([name for name in KEPT if name.startswith("ObjectLock")], **bucket, Key=key)
        must(ours.head_object(**bucket, Key=key)["ReplicationStatus"] == "COMPLETED", f"{key} is not completed")
    # MinIO hides the second key from listings, and refuses the third.
    for key in ("shadow", "shadow/hidden", "two//slashes"):
        ours.put_object(**bucket, Key=key, Body=b"2")
    keepstone("replication", "wait", "mirror", code=1)
    must(" 2 different" in keepstone("replication", "verify", "mirror", "--bytes", code=1), "the hidden and the refused key differ")


def is_ready() -> bool:
    try:
        return urllib.request.urlopen(f"http://{ADDRESS}/minio/health/cluster", timeout=5).status == 200
    except OSError:
        return False


Path("keys").touch(0o600)
Path("keys").write_text(f"[default]\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n")
settings = [f"MINIO_ROOT_USER={ACCESS_KEY}", f"MINIO_ROOT_PASSWORD={SECRET_KEY}", f"MINIO_KMS_SECRET_KEY=test:{'A' * 43}="]
settings += ["MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_SCANNER_SPEED=fastest", f"HOME={os.getcwd()}"]
server = [f"{os.environ['KEEPSTONE_CONDA']}/bin/minio", "server", "minio", "--quiet", "--address", ADDRESS]
with running(is_ready, "env", "-i", *settings, *server):
    for check in (history, hidden_key, hidden_from_the_start, pages, parts, locks_and_settings, omissions, faults, key_pair):
        step(f"import {check.__name__.replace('_', ' ')}", check)
    step("replication", replication)
