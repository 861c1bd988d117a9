"""Make the folders `level-11*`: small stores with the formats that level 11 adds, and the answers that they must give.

Argument: the folder in which to make them. `keepstone`, `tar` and `zstd` must be on PATH, and minio-py must be installed.
"""

import hashlib
import http.server
import json
import re
import shutil
import subprocess
import threading
from pathlib import Path
from typing import Any

from minio import MinioAdmin
from minio.credentials.providers import StaticProvider

from store import ENABLED, KEYS, Store, client, free_port, is_ready, make, pack, private, spawn, until

VOLUMES = Path(__file__).resolve().parents[4] / "crates/minio-volume/tests/volumes"
MASTER_KEY = "site-key:MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
# The store remembers these ports, so `integration/released/features.rs` holds them while the tests run.
RECEIVER_PORT, REMOTE_PORT = 59411, 59412


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response_only(200)
        self.end_headers()


def minio_admin(store: Store, access_key: str, secret_key: str) -> Any:
    return MinioAdmin(endpoint=f"127.0.0.1:{store.port}", credentials=StaticProvider(access_key, secret_key), secure=False)


def allowing(resource: str) -> dict[str, Any]:
    statement = {"Sid": "AsWritten", "Effect": "Allow", "Action": ["s3:GetObject"], "Resource": [f"arn:aws:s3:::{resource}"]}
    return {"Version": "2012-10-17", "Statement": [statement]}


def rights(store: Store, name: str) -> None:
    """A policy of MinIO, a user whose secret was replaced, and a service account that may do less than that user."""
    for key in ("narrow", "wide"):
        store.put(name, key, 100)
    root = minio_admin(store, *KEYS)
    root.policy_add(name, policy=allowing(f"{name}/*"))
    root.user_add(name, "former-secret")
    root.policy_set(name, user=name)
    root.user_add(name, KEYS[1])
    service = f"{name}-service"
    minio_admin(store, name, KEYS[1]).add_service_account(access_key=service, secret_key=KEYS[1], policy=allowing(f"{name}/narrow"))
    store.want["keys"] |= {name: [name, KEYS[1]], service: [service, KEYS[1]], f"{name}-former": [name, "former-secret"]}
    store.expect(name, "GET", f"/{name}/wide")
    store.expect(f"{name}-former", "GET", f"/{name}/wide", 403)
    store.expect(service, "GET", f"/{name}/narrow")
    store.expect(service, "GET", f"/{name}/wide", 403)
    # Only the stored setting `like_minio` turns this API on.
    store.expect("owner", "GET", "/minio/admin/v3/info-canned-policy", query={"name": name}, contains=['"AsWritten"', f"{name}/*"])


def begin_upload(store: Store, place: dict[str, str], body: bytes) -> tuple[str, dict[str, Any]]:
    """The upload names no kind of checksum, so the part's row keeps the one that was sent beside its own."""
    upload = store.s3.create_multipart_upload(**place)["UploadId"]
    return upload, store.s3.upload_part(UploadId=upload, PartNumber=1, Body=body, ChecksumAlgorithm="CRC32", **place)


def sent_checksum(store: Store, name: str) -> None:
    body = name.encode() * 3000
    upload, part = begin_upload(store, {"Bucket": name, "Key": "open"}, body)
    for checksum, status in (("AAAAAA==", 400), (part["ChecksumCRC32"], 200)):
        fields = f"<PartNumber>1</PartNumber><ETag>{part['ETag']}</ETag><ChecksumCRC32>{checksum}</ChecksumCRC32>"
        parts = f"<CompleteMultipartUpload><Part>{fields}</Part></CompleteMultipartUpload>"
        store.expect("owner", "POST", f"/{name}/open", status, query={"uploadId": upload}, body=parts)
    store.expect("owner", "GET", f"/{name}/open", sha256=hashlib.sha256(body).hexdigest())


def self_copy(store: Store, name: str) -> None:
    body, place = name.encode() * 4000, {"Bucket": name, "Key": "copied"}
    upload, part = begin_upload(store, place, body)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    etag = store.s3.complete_multipart_upload(UploadId=upload, MultipartUpload=parts, **place)["ETag"]
    store.s3.copy_object(CopySource=place, MetadataDirective="REPLACE", Metadata={"copied": "yes"}, **place)
    # A copy that wrote new blobs would have an ETag without a dash.
    headers = {"etag": etag, "x-amz-meta-copied": "yes"}
    store.expect("owner", "GET", f"/{name}/copied", reply_headers=headers, sha256=hashlib.sha256(body).hexdigest())


def paused_link(store: Store) -> None:
    other = Store("other", 11, "--folders 1")
    for s3 in (store.s3, other.s3):
        s3.create_bucket(Bucket="sender")
        s3.put_bucket_versioning(Bucket="sender", VersioningConfiguration=ENABLED)
    other.run(f"replication accept sender --access-key {KEYS[0]}")
    other.stop()
    other.port = REMOTE_PORT
    other.start()
    keys = private("other.toml", 'access_key = "{}"\nsecret_key = "{}"\n'.format(*KEYS))
    store.run(f"remote add peer http://127.0.0.1:{other.port}/sender --credentials-file {keys}")
    rule = dict(ENABLED, Priority=1, Filter={}, DeleteMarkerReplication=ENABLED, Destination={"Bucket": "arn:aws:s3:::peer"})
    store.s3.put_bucket_replication(Bucket="sender", ReplicationConfiguration={"Role": "", "Rules": [rule]})
    store.run("replication pause sender")
    other.stop()


def task_with_cause(store: Store, name: str) -> None:
    store.put("sender", name, 100)
    store.s3.put_object_tagging(Bucket="sender", Key=name, Tagging={"TagSet": [{"Key": "team", "Value": "red"}]})
    store.expect("owner", "GET", f"/sender/{name}", reply_headers={"x-amz-replication-status": "PENDING"})
    # This reads the task's row, and writes it again.
    store.expect("owner", "DELETE", f"/sender/{name}", 204, query={"tagging": ""})


def fill(store: Store, name: str) -> None:
    store.s3.create_bucket(Bucket=name)
    for add in (rights, sent_checksum, self_copy, task_with_cause):
        add(store, name)
    store.s3.delete_object(Bucket=name, Key="audited")


def rotate_root_key(store: Store, file: Path) -> None:
    """Only the cluster knows the new secret. A start with the former pair must not bring that back."""
    [secret] = re.findall(r'(?m)^secret_key = "(.*)"', store.run(f"access-key rotate {KEYS[0]}"))
    get = {"method": "GET", "path": "/logged/wide"}
    cases = [dict(get, caller="rotated", status=200), dict(get, caller="former", status=403)]
    file.write_text(json.dumps({"keys": {"rotated": [KEYS[0], secret], "former": KEYS}, "cases": cases}) + "\n")


def make_store(folder: Path) -> None:
    receiver = http.server.HTTPServer(("127.0.0.1", RECEIVER_PORT), Receiver)
    threading.Thread(target=receiver.serve_forever, daemon=True).start()
    store = Store("data", 11, "--folders 3")
    store.run("settings set like_minio=true audit_days=3650 s3.cors_origins=https://app.test")
    store.run(f"webhook add --audit siem http://127.0.0.1:{RECEIVER_PORT}/audit --token-file {private('token', 'token')} --batch-size 7")
    paused_link(store)
    fill(store, "saved")
    # All that came before is then in the checkpoints, and what follows is in the logs.
    store.stop()
    store.start()
    store.run("settings set s3.drop_leading_slash=true")
    fill(store, "logged")
    store.expect("owner", "GET", "/logged//wide")
    preflight = {"origin": "https://app.test", "access-control-request-method": "GET"}
    store.expect(
        "anonymous", "OPTIONS", "/saved/wide", headers=preflight, reply_headers={"access-control-allow-origin": "https://app.test"}
    )
    store.expect_report("webhook list --audit", "audit_webhooks", "name", "host", "batch_size")
    until(lambda: any(Path(store.data).glob("*/audit-cursors")) and "audited" in store.run("audit logged/audited", check=False))
    rotate_root_key(store, folder / "want-root.json")
    store.run("backup create backups")
    (folder / "metadata-copy.txt").write_text(store.run("backup copy"))
    store.save(folder)
    pack("backups", folder / "backups.tar.zst")


def make_converted(folder: Path) -> None:
    """A drive of MinIO after its conversion, with a sealed store secret. A second conversion would undo the changes since."""
    subprocess.run(["tar", "-xzf", VOLUMES / "one-drive.tar.gz"], check=True)
    # The paths of the longest key and of the unfinished upload do not fit into the archive.
    for path in (*Path("drive/files").glob("nnnn*"), *Path("drive/.minio.sys/multipart").iterdir()):
        shutil.rmtree(path)
    port = free_port()
    variables = {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "MINIO_KMS_SECRET_KEY": MASTER_KEY}
    process = spawn(f"keepstone server drive --address 127.0.0.1:{port} --console-address off --metrics off", **variables)
    until(lambda: is_ready(f"http://127.0.0.1:{port}/health/ready"))
    assert "sealed_store_secret" in Path("drive/.keepstone/cluster.toml").read_text()
    s3 = client(port)
    s3.delete_object(Bucket="files", Key="size/1")
    s3.put_object(Bucket="files", Key="since", Body=b"since the conversion", ServerSideEncryption="AES256")
    kept = hashlib.sha256(s3.get_object(Bucket="vault", Key="kept")["Body"].read()).hexdigest()
    get = {"caller": "owner", "method": "GET", "status": 200}
    cases = [
        dict(get, path="/files/size/1", status=404),
        dict(get, path="/files/since", contains=["since the conversion"]),
        dict(get, path="/vault/kept", sha256=kept, reply_headers={"x-amz-object-lock-mode": "COMPLIANCE"}),
        dict(get, caller="narrow", path="/vault/kept", sha256=kept),
        dict(get, caller="narrow", path="/files/since", status=403),
    ]
    (folder / "want-converted.json").write_text(json.dumps({"keys": {"narrow": ["annnarrow", "narrow-secret-123"]}, "cases": cases}) + "\n")
    process.kill()
    process.wait()
    # Its 4 MiB are random, and the next start writes them again.
    Path("drive/.keepstone/minio-reserve").unlink()
    pack("drive", folder / "converted-killed.tar.zst")


make({"level-11": make_store, "level-11-converted": make_converted})
