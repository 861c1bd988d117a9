"""Make the folders `level-10*`: small stores with the formats that level 10 adds, and the answers that they must give.

Argument: the folder in which to make them. `keepstone`, `tar` and `zstd` must be on PATH, and Debian's libfaketime must be installed.
"""

import hashlib
import http.server
import json
import re
import shutil
import subprocess
import threading
import tomllib
from pathlib import Path

from store import ENABLED, KEYS, Store, client, free_port, is_ready, make, pack, private, spawn, until


def restart(store: Store) -> None:
    """All that came before is then in the checkpoints, and what follows is in the logs. The election makes the counters jump."""
    store.stop()
    store.start()


def result_of(store: Store, code: str) -> str | None:
    return next((row["result"] for row in store.report("status").get("checks", []) if row["code"] == code), None)


def snapshot(store: Store, name: str) -> None:
    store.stop()
    subprocess.run(["cp", "-a", store.data, name], check=True)
    store.start()


def set_back(store: Store, name: str, pattern: str) -> None:
    """Replace these folders of a stopped store with those of a snapshot."""
    for folder in Path(name).glob(pattern):
        target = store.data / folder.relative_to(name)
        shutil.rmtree(target, ignore_errors=True)
        subprocess.run(["cp", "-a", folder, target], check=True)


def versions(store: Store) -> None:
    store.put("jumps", "key", 20_000)
    store.put("jumps", "key", 100)


def confirmed_loss(store: Store) -> None:
    """The metadata goes back behind a PUT, and the confirmation counts its blob."""
    snapshot(store, "before-loss")
    store.s3.put_object(Bucket="jumps", Key="forgotten", Body=bytes(20_000))
    store.stop()
    set_back(store, "before-loss", "drive-*/raft")
    store.start()
    until(lambda: result_of(store, "metadata-trusted") == "failed")
    confirm(store)
    store.expect("owner", "GET", "/jumps/forgotten", 404)


def confirm(store: Store) -> None:
    until(lambda: store.run("metadata-group confirm --apply", check=False) and store.report("status")["well"])


def recovered_partition(store: Store) -> None:
    store.stop()
    kept, *lost = sorted(file.stem.split("-r")[1] for file in Path(store.data).glob("drive-*/raft/g1-r*.manifest"))
    line = f"keepstone metadata-group recover --group 1 --from {kept} --lost {','.join(lost)} --apply"
    subprocess.run([*line.split(), *Path(store.data).glob("drive-*")], check=True)
    store.start()
    confirm(store)


def declare(store: Store, name: str) -> None:
    secret = private("secret", KEYS[1])
    key = f'[[key]]\naccess_key = "{name}"\nroot = true\nsecret_key_file = "{secret}"\ndescription = "the {name} key"\n'
    store.run(f"apply {private('store.toml', key)}")


def described_key(store: Store, name: str) -> None:
    declare(store, name)
    store.want["keys"][name] = [name, KEYS[1]]
    store.expect(name, "GET", "/jumps/key")
    store.expect(
        name, "POST", "/", service="iam", query={"Action": "ListAccessKeys", "Version": "2010-05-08"}, contains=[f">the {name} key<"]
    )


def imported_export(store: Store) -> None:
    """An export replaces an object, in a bucket whose import from another store is finished."""
    other = Store("other", 10, "--folders 1")
    other.s3.create_bucket(Bucket="imported")
    other.s3.put_object(Bucket="imported", Key="key", Body=b"older")
    keys = private("other.toml", 'access_key = "{}"\nsecret_key = "{}"\n'.format(*KEYS))
    store.run(f"import http://127.0.0.1:{other.port}/imported --credentials-file {keys} --finish")
    other.s3.put_object(Bucket="imported", Key="key", Body=b"newer")
    other.stop()
    subprocess.run(["keepstone", "export", "other", "--to", "other-export"], check=True)
    store.run("import other-export --replace-older")
    stamp = store.s3.head_object(Bucket="imported", Key="key")["Metadata"]["keepstone-written"]
    store.expect("owner", "GET", "/imported/key", contains=["newer"], reply_headers={"x-amz-meta-keepstone-written": stamp})


def make_store(folder: Path) -> None:
    store = Store("data", 9, "--folders 3", KEEPSTONE_HOLD_LEVEL="9")
    # A newer copy would make the groups wait instead of raising a doubt.
    store.run("backup copy --off")
    store.s3.create_bucket(Bucket="jumps")
    store.s3.put_bucket_versioning(Bucket="jumps", VersioningConfiguration=ENABLED)
    versions(store)
    restart(store)
    until(lambda: store.report("status")["level"] == 10)
    for fill in (recovered_partition, versions, confirmed_loss):
        fill(store)
    described_key(store, "used")
    client(store.port, keys=("used", KEYS[1])).list_buckets()
    declare(store, "removed")
    store.run("access-key remove removed")
    restart(store)
    store.run("backup copy --on")
    described_key(store, "logged")
    imported_export(store)
    versions(store)
    store.expect_report("access-key list", "access_keys", "access_key", "description", "last_used_ms", "last_used_service")
    store.expect_report("usage", "buckets", "name", "usage", "objects", "bytes")
    store.run("backup create backups")
    (folder / "metadata-copy.txt").write_text(store.run("backup copy"))
    store.save(folder)
    pack("backups", folder / "backups.tar.zst")


def delete(store: Store, key: str) -> None:
    """Returns once the slots have its tombstones. It must be the first deletion since the start."""
    store.s3.delete_object(Bucket="doubted", Key=key)
    until(lambda: re.search("reclaimed since the nodes started: [1-9]", store.run("status", check=False)))


def make_doubt(folder: Path) -> None:
    """Metadata, shards, notes and metadata copies are all of different times."""
    store = Store("data", 10, "--folders 3")
    store.run("backup copy --off")
    store.s3.create_bucket(Bucket="doubted")
    for key in ("kept", "short"):
        store.put("doubted", key, 20_000)
    revoked = store.want["keys"]["revoked"] = store.access_key("--root")
    store.s3.put_object(Bucket="doubted", Key="vanished", Body=bytes(20_000))
    snapshot(store, "earlier")
    store.run(f"access-key remove {revoked[0]}")
    delete(store, "vanished")
    snapshot(store, "between")
    delete(store, "short")
    store.run("backup copy --on")
    store.run("backup copy")
    store.stop()
    # A copy that is ahead would make the groups wait, so it returns only after the doubts are raised.
    copy, *others = Path(store.data).glob("drive-*/metadata-copy")
    copy.rename("ahead")
    for other in others:
        shutil.rmtree(other)
    set_back(store, "earlier", "drive-*/raft")
    set_back(store, "between", "drive-[12]/slots")
    store.start()
    until(lambda: all(result_of(store, code) == "failed" for code in ("metadata-trusted", "objects-readable", "objects-whole")))
    store.stop()
    Path("ahead").rename(copy)
    store.start()
    until(lambda: result_of(store, "copy-not-ahead") == "failed")
    store.expect_report("status", "well", "objects_lost")
    store.expect("owner", "GET", "/doubted/vanished", 500)
    store.expect("revoked", "GET", "/doubted/kept", 503)
    store.save(folder, "want-doubt.json")


class Engine(http.server.BaseHTTPRequestHandler):
    """A Transit engine whose ciphertext is the plaintext behind a prefix, so that the tests need no key."""

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if "plaintext" in asked:
            data = {"ciphertext": "vault:v1:" + asked["plaintext"]}
        else:
            data = {"plaintext": asked["ciphertext"].removeprefix("vault:v1:")}
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps({"data": data}).encode())


def make_transit(folder: Path) -> None:
    """One key has moved to the engine, and the move of another was interrupted. The token file is not kept."""

    def encrypted(name: str) -> None:
        store.put("wrapped", f"{name}-inline", 100, ServerSideEncryption="AES256")
        store.put("wrapped", f"{name}-kms", 20_000, ServerSideEncryption="aws:kms", SSEKMSKeyId="payroll")

    engine = http.server.HTTPServer(("127.0.0.1", 0), Engine)
    threading.Thread(target=engine.serve_forever, daemon=True).start()
    store = Store("data", 10, "--folders 1")
    store.s3.create_bucket(Bucket="wrapped")
    store.run("encryption-key create payroll")
    encrypted("moved")
    upload = store.s3.create_multipart_upload(Bucket="wrapped", Key="open", ServerSideEncryption="AES256")["UploadId"]
    etag = store.s3.upload_part(Bucket="wrapped", Key="open", UploadId=upload, PartNumber=1, Body=b"part" * 3000)["ETag"]
    parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    store.expect("owner", "POST", "/wrapped/open", query={"uploadId": upload}, body=parts)
    store.expect("owner", "GET", "/wrapped/open", sha256=hashlib.sha256(b"part" * 3000).hexdigest())
    flags = f"--token-file {private('token', 'token')} --mount keys --namespace team"
    store.run(f"encryption-key transit set http://127.0.0.1:{engine.server_port} {flags}")
    store.run("encryption-key move s3 --to-transit first --apply")
    restart(store)
    move = spawn(f"keepstone encryption-key move payroll --to-transit second --apply --data {store.data}")
    until(lambda: result_of(store, "key-moves-finished") == "failed")
    encrypted("logged")
    store.expect_report("encryption-key transit show", "address", "mount", "namespace", "token_file")
    store.expect_report("encryption-key list", "encryption_keys", "name", "transit_key")
    move.kill()
    store.save(folder, "want-transit.json")


def make_clock(folder: Path) -> None:
    """The clock of a store with a lock bucket jumps three days ahead, to the true time."""
    [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    offset = Path(private("offset", "-3d")).resolve()
    locked = private("store.toml", '[[bucket]]\nname = "locked"\nobject_lock = true\n')
    faked = {"LD_PRELOAD": str(library), "FAKETIME_TIMESTAMP_FILE": str(offset), "FAKETIME_CACHE_DURATION": "1"}
    store = Store("data", 10, f"--folders 1 --apply {locked}", FAKETIME_DONT_FAKE_MONOTONIC="1", **faked)
    until(lambda: "cluster time: 2" in store.run("clock accept", check=False))
    offset.write_text("+0")
    until(lambda: "have jumped" in store.run("status", check=False))
    restart(store)
    store.process.kill()
    store.process.wait()
    pack(store.data, folder / "one-process-killed.tar.zst")
    shutil.rmtree(store.data)


def make_server(folder: Path) -> None:
    """Three folders of `server` with generated keys, and their export. The object has all that the index has gained."""
    port = free_port()
    process = spawn(f"keepstone server disks/1 disks/2 disks/3 --address 127.0.0.1:{port} --console-address off --metrics off")
    until(lambda: is_ready(f"http://127.0.0.1:{port}/health/ready"))
    keys = tomllib.loads(Path("disks/1/credentials.toml").read_text())
    s3 = client(port, keys=(keys["access_key"], keys["secret_key"]))
    subprocess.run(["keepstone", "encryption-key", "create", "payroll", "--data", "disks/1"], check=True)
    s3.create_bucket(Bucket="spread")
    s3.put_bucket_versioning(Bucket="spread", VersioningConfiguration=ENABLED)
    place = {"Bucket": "spread", "Key": "key"}
    older = s3.put_object(Body=b"older", **place)["VersionId"]
    encryption = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "payroll", "SSEKMSEncryptionContext": "eyJhIjoiYiJ9"}
    upload = dict(place, UploadId=s3.create_multipart_upload(ChecksumAlgorithm="CRC32", **place, **encryption)["UploadId"])
    part = s3.upload_part(PartNumber=1, Body=b"part" * 3000, ChecksumAlgorithm="CRC32", **upload)
    s3.complete_multipart_upload(
        MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"], "ChecksumCRC32": part["ChecksumCRC32"]}]}, **upload
    )
    head = s3.head_object(ChecksumMode="ENABLED", **place)["ResponseMetadata"]["HTTPHeaders"]
    kept = {name: head[name] for name in ("etag", "x-amz-version-id", "x-amz-checksum-crc32", "x-amz-server-side-encryption")}
    get = {"caller": "owner", "method": "GET", "path": "/spread/key", "status": 200}
    cases = [
        dict(get, query={"versionId": older}, contains=["older"]),
        dict(get, headers={"x-amz-checksum-mode": "ENABLED"}, reply_headers=kept, sha256=hashlib.sha256(b"part" * 3000).hexdigest()),
    ]
    (folder / "want-server.json").write_text(json.dumps({"keys": {}, "cases": cases}) + "\n")
    until(Path("disks/3/drive-3/reached").exists)
    process.kill()
    process.wait()
    pack("disks", folder / "server-killed.tar.zst")
    subprocess.run(["keepstone", "export", "disks/1", "disks/2", "disks/3", "--versions", "--to", "export"], check=True)
    pack("export", folder / "export.tar.zst")


make(
    {
        "level-10": make_store,
        "level-10-doubt": make_doubt,
        "level-10-transit": make_transit,
        "level-10-clock": make_clock,
        "level-10-server": make_server,
    }
)
