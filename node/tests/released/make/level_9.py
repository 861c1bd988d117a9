"""Make the folders `level-9*`: small stores with the formats that level 9 adds, and the answers that they must give.

Argument: the folder in which to make them. `keepstone`, `tar` and `zstd` must be on PATH, and Debian's libfaketime must be installed.
"""

import json
import shutil
from pathlib import Path

from botocore.awsrequest import AWSRequest

from store import ENABLED, Store, client, make, pack, private, sign_in, until

# No piece; a remainder; a remainder and an end; a full piece alone, with an end, and with a remainder; two full pieces.
INLINE_SIZES = (256, 257, 2100, 4069, 4100, 7000, 8192)


def founded_ahead() -> Store:
    """Its first clock is a day ahead. Then the true one is accepted."""
    [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    store = Store("data", 9, LD_PRELOAD=str(library), FAKETIME="+1d", FAKETIME_DONT_FAKE_MONOTONIC="1")
    until(lambda: "cluster time: 2" in store.run("clock accept", check=False))
    store.stop()
    store.start("--lifecycle-every 1")
    store.s3.create_bucket(Bucket="pieces")
    store.s3.put_bucket_versioning(Bucket="pieces", VersioningConfiguration=ENABLED)
    rule = dict(ENABLED, Filter={"Prefix": "never/"}, Expiration={"Days": 1})
    store.s3.put_bucket_lifecycle_configuration(Bucket="pieces", LifecycleConfiguration={"Rules": [rule]})
    until(lambda: "ahead of the clocks" in store.run("status", check=False))
    store.run("clock accept --apply")
    until(lambda: store.report("status")["well"])
    return store


def pieces(store: Store) -> None:
    for size in (*INLINE_SIZES, 20_000):
        store.put("pieces", f"plain-{size}", size)
    for size in (250, 4069):
        store.put("pieces", f"encrypted-{size}", size, ServerSideEncryption="AES256")


def conditional_upload(store: Store) -> None:
    """It was begun for a key without an object, so it cannot be completed while the key has one."""

    def add_condition(request: AWSRequest, **_: object) -> None:
        request.headers["if-none-match"] = "*"

    s3 = client(store.port)
    s3.meta.events.register("before-sign.s3.CreateMultipartUpload", add_condition)
    upload = s3.create_multipart_upload(Bucket="pieces", Key="open")["UploadId"]
    etag = s3.upload_part(Bucket="pieces", Key="open", UploadId=upload, PartNumber=1, Body=b"part")["ETag"]
    store.put("pieces", "open", 10)
    parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    store.expect("owner", "POST", "/pieces/open", 412, query={"uploadId": upload}, body=parts)


def rights(store: Store) -> None:
    """Policies that give a right only with their mark, a ready-made policy, and the buckets of a second account."""

    def allowing(key: str, **more: object) -> str:
        condition = {"StringEquals": {"aws:PrincipalTag/team": "red"}}
        statement = dict(Effect="Allow", Action="s3:PutObject", Resource=f"arn:aws:s3:::pieces/{key}", Condition=condition, **more)
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    api = client(store.port, "iam")
    store.s3.put_bucket_policy(Bucket="pieces", Policy=allowing("by-bucket", Principal="*"))
    managed = api.create_policy(PolicyName="red", PolicyDocument=allowing("managed"))["Policy"]["Arn"]
    for team, status in (("red", 200), ("blue", 403)):
        api.create_user(UserName=team, Tags=[{"Key": "team", "Value": team}])
        api.put_user_policy(UserName=team, PolicyName="own", PolicyDocument=allowing("inline"))
        for arn in (managed, "arn:aws:iam::aws:policy/ReadOnlyAccess"):
            api.attach_user_policy(UserName=team, PolicyArn=arn)
        store.want["keys"][team] = store.access_key(f"--user {team}")
        for key in ("by-bucket", "managed", "inline"):
            store.expect(team, "PUT", f"/pieces/{key}", status)
    store.expect("blue", "GET", "/pieces/plain-256")

    store.run("account create shop")
    store.run("bucket create orders --account shop")
    store.want["keys"]["shop"] = store.access_key("--account shop --root")
    for caller, bucket in (("owner", "pieces"), ("shop", "orders")):
        store.expect(caller, "GET", "/", contains=[f"<Name>{bucket}<"])


def names(store: Store) -> None:
    """Session names from `sub`, and a password that is typed otherwise than it was set."""
    sign_in(store)
    store.expect_report("sign-on list", "sign_ons", "session_names")
    file = private("password", "the cafe\u0301 of\u00a0bob ")
    store.run(f"operator reset ann --password-file {file}")
    store.want["passwords"]["ann"] = "the caf\u00e9 of bob"


def make_store(folder: Path) -> None:
    store = founded_ahead()
    for fill in (pieces, conditional_upload, rights, names):
        fill(store)
    # All that came before is then in the states, and the second versions are in the logs.
    store.stop()
    store.start()
    pieces(store)
    store.expect_report("usage", "buckets", "name", "usage", "objects", "bytes", "uploads")
    store.run("backup create backups")
    (folder / "metadata-copy.txt").write_text(store.run("backup copy"))
    store.save(folder)
    pack("backups", folder / "backups.tar.zst")


def make_lost(folder: Path) -> None:
    """Both copies of an object rot, and a scrub finds that. The metadata copy is off."""
    store = Store("data", 9, "--folders 2")
    store.run("backup copy --off")
    store.s3.create_bucket(Bucket="rotten")
    store.put("rotten", "kept", 20_000)
    store.s3.put_object(Bucket="rotten", Key="lost", Body=b"it rots " * 2500)
    store.stop()
    for file in filter(Path.is_file, Path(store.data).glob("drive-*/slots/**/*")):
        file.write_bytes(file.read_bytes().replace(b"it rots ", b"is gone "))
    store.start()
    store.run("scrub", check=False)
    until(lambda: store.report("status")["objects_lost"] == 1)
    store.expect_report("status", "well", "objects_lost")
    store.expect("owner", "GET", "/rotten/lost", 500)
    store.expect("owner", "DELETE", "/rotten/lost", 204)
    store.save(folder, "want-damaged.json")


def make_mirror(folder: Path) -> None:
    """One of two drives fails. The store fails over by itself, so its writes are paused."""
    store = Store("data", 9, "--folders 2")
    store.s3.create_bucket(Bucket="mirror")
    for size in (5000, 20_000):
        store.put("mirror", str(size), size)
    until(lambda: store.report("status")["well"])
    shutil.move("data/drive-2", "away")
    until(lambda: Path("data/drive-1/paused").exists() and store.report("usage"))
    store.expect_report("usage", "buckets", "name", "usage", "objects", "bytes")
    store.expect("owner", "PUT", "/mirror/later", 503, contains=["serves only reads"])
    store.save(folder, "want-damaged.json")


make({"level-9": make_store, "level-9-lost": make_lost, "level-9-mirror": make_mirror})
