"""Make the folders `level-8` and `level-8-mirror`: small stores with the formats that level 8 adds, and the answers that they must give.

Argument: the folder in which to make them. `keepstone`, `minio`, `tar` and `zstd` must be on PATH, and `peer.invalid` must resolve to
127.0.0.1. In the tests it does not, so links and webhooks reach nothing there.
"""

import hashlib
import json
import os
import shutil
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from botocore.awsrequest import AWSRequest

from store import ENABLED, KEYS, Store, client, free_port, is_ready, make, pack, private, processes, sign_in, spawn, until


def takeover(store: Store) -> None:
    other = Store("other", 8)
    other.s3.create_bucket(Bucket="taken")
    store.want["keys"]["taken"] = other.access_key("--user taken --policy read-only")
    other.run("backup create other-backups")
    secret = private("other.secret", other.run("encryption-key export"))
    other.stop()
    store.run(f"backup take-over other-backups --store-secret-file {secret} --apply")
    store.run("policy confirm --apply")
    store.expect("taken", "GET", "/taken")
    store.expect("taken", "PUT", "/taken/new", 403)


def iam(store: Store) -> None:
    """Rights from a group, from the second version of a policy, from an inline policy and from the operator; keys that expire."""

    def allowing(prefix: str) -> str:
        statement = {"Effect": "Allow", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::managed/{prefix}"}
        return json.dumps({"Version": "2012-10-17", "Statement": [statement]})

    def key(name: str, expiration: str) -> None:
        def add_expiration(request: AWSRequest, **_: object) -> None:
            request.data["Expiration"] = expiration

        api.meta.events.register("before-sign.iam.CreateAccessKey", add_expiration)
        made = api.create_access_key(UserName="gallery")["AccessKey"]
        api.meta.events.unregister("before-sign.iam.CreateAccessKey", add_expiration)
        store.want["keys"][name] = [made["AccessKeyId"], made["SecretAccessKey"]]

    api = client(store.port, "iam")
    store.s3.create_bucket(Bucket="managed")
    api.create_user(UserName="gallery", Path="/apps/", Tags=[{"Key": "team", "Value": "red"}])
    api.create_group(GroupName="writers")
    api.add_user_to_group(GroupName="writers", UserName="gallery")
    arn = api.create_policy(PolicyName="versioned", PolicyDocument=allowing("former"), Description="has two versions")["Policy"]["Arn"]
    api.create_policy_version(PolicyArn=arn, PolicyDocument=allowing("by-group"), SetAsDefault=True)
    api.attach_group_policy(GroupName="writers", PolicyArn=arn)
    api.put_user_policy(UserName="gallery", PolicyName="own", PolicyDocument=allowing("inline"))
    api.attach_user_policy(UserName="gallery", PolicyArn="arn:aws:iam::aws:policy/bucket:taken:read-write")
    key("gallery", "2100-01-01T00:00:00Z")
    key("expired", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 5)))
    for path, status in (("/managed/by-group", 200), ("/managed/inline", 200), ("/taken/new", 200), ("/managed/former", 403)):
        store.expect("gallery", "PUT", path, status)
    store.expect("expired", "PUT", "/managed/inline", 403)
    for query, shown in (
        ({"Action": "GetUser", "UserName": "gallery"}, [">/apps/<", ">red<"]),
        ({"Action": "ListAccessKeys", "UserName": "gallery"}, [">2100-01-01T"]),
        ({"Action": "GetPolicy", "PolicyArn": arn}, [">v2<", ">has two versions<"]),
        ({"Action": "GetPolicyVersion", "PolicyArn": arn, "VersionId": "v1"}, ["former"]),
    ):
        store.expect("owner", "POST", "/", service="iam", query=dict(query, Version="2010-05-08"), contains=shown)


def tiers(store: Store) -> None:
    """A version in each cold tier. The legal hold keeps one out of the last, which promises less, so neither cools further."""
    store.s3.create_bucket(Bucket="tiered", ObjectLockEnabledForBucket=True)
    store.run("class set STANDARD_IA rs(3,3)")
    store.run("class set GLACIER_IR rs(5,1) --survives nothing --weaken")
    store.put("tiered", "infrequent", 140_000, StorageClass="INTELLIGENT_TIERING", ObjectLockLegalHoldStatus="ON")
    store.put("tiered", "archived", 150_000, StorageClass="INTELLIGENT_TIERING")
    store.stop()
    store.start("--lifecycle-every 1 --test-day-ms 100")

    def usage() -> Any:
        return store.report("usage --bucket tiered")["buckets"][0]["usage"]["tiers"]

    until(lambda: [tier["bytes"] for name, tier in sorted(usage().items())] == [150_000, 0, 140_000])
    store.stop()
    store.start()


def weights(store: Store) -> None:
    """Keyed ids, heavy metadata, and an unfinished upload that the test completes."""
    store.s3.create_bucket(Bucket="split")
    store.s3.put_bucket_versioning(Bucket="split", VersioningConfiguration=ENABLED)
    names = [f"{number:02}" for number in range(48)]
    for number, name in enumerate(names):
        store.put("split", name, 100 if number % 12 else 20_000, Metadata={"padding": "x" * 1500})
    store.expect("owner", "GET", "/split", query={"list-type": "2"}, contains=[f"<KeyCount>{len(names)}<"])
    upload = store.s3.create_multipart_upload(Bucket="split", Key="open", Metadata={"padding": "x" * 1500})["UploadId"]
    etag = store.s3.upload_part(Bucket="split", Key="open", UploadId=upload, PartNumber=1, Body=b"part" * 3000)["ETag"]
    parts = f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    store.expect("owner", "POST", "/split/open", query={"uploadId": upload}, body=parts)
    store.expect("owner", "GET", "/split/open", sha256=hashlib.sha256(b"part" * 3000).hexdigest())


def recovered_child(store: Store) -> None:
    """A child that has claimed its range after a recovery."""
    child = store.report("partition split 1")["child"]
    store.stop()
    files = Path(store.data).glob(f"drive-*/raft/g{child}-r*.manifest")
    kept, *lost = sorted(file.stem.split("-r")[1] for file in files)
    drives = [str(drive) for drive in Path(store.data).glob("drive-*")]
    line = f"keepstone metadata-group recover --group {child} --from {kept} --lost {','.join(lost)} --apply"
    subprocess.run(line.split() + drives, check=True)
    store.start()
    until(lambda: store.run("metadata-group confirm --apply", check=False) and store.report("status")["well"])


def copies(store: Store) -> None:
    """Versions with MinIO's ids, and an event that waits with one. A link to MinIO that knows of deletions by id."""
    port = free_port()
    spawn(
        f"minio server --address 127.0.0.1:{port} minio",
        MINIO_ROOT_USER=KEYS[0],
        MINIO_ROOT_PASSWORD=KEYS[1],
        MINIO_BROWSER="off",
        MINIO_UPDATE="off",
    )
    until(lambda: is_ready(f"http://127.0.0.1:{port}/minio/health/cluster"))
    minio, s3 = client(port), store.s3
    keys = private("minio.toml", 'access_key = "{}"\nsecret_key = "{}"\n'.format(*KEYS))
    for bucket in ("imported", "copy"):
        minio.create_bucket(Bucket=bucket)
        minio.put_bucket_versioning(Bucket=bucket, VersioningConfiguration=ENABLED)
    for text in ("older", "newer"):
        version = minio.put_object(Bucket="imported", Key="key", Body=text * 3000)["VersionId"]
        store.expect(
            "owner", "GET", "/imported/key", query={"versionId": version}, contains=[text], reply_headers={"x-amz-version-id": version}
        )
    store.run(f"import http://127.0.0.1:{port}/imported --credentials-file {keys} --finish --accept uncounted")

    hook = processes.enter_context(socket.create_server(("127.0.0.1", 0)))
    arn = store.run(f"webhook add hook http://peer.invalid:{hook.getsockname()[1]}/events").strip()
    rules = {"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectTagging:*"]}]}
    s3.put_bucket_notification_configuration(Bucket="imported", NotificationConfiguration=rules, SkipDestinationValidation=True)
    s3.put_object_tagging(Bucket="imported", Key="key", Tagging={"TagSet": [{"Key": "team", "Value": "red"}]})
    # The event is posted, and never answered.
    hook.settimeout(60)
    hook.accept()[0].close()

    s3.create_bucket(Bucket="sender")
    store.put("sender", "null", 100)
    s3.put_bucket_versioning(Bucket="sender", VersioningConfiguration=ENABLED)
    store.run("encryption-key create payroll")
    store.run(f"remote add peer http://peer.invalid:{port}/copy --credentials-file {keys} --no-tags --kms-key payroll=alias/copies")
    rule = dict(ENABLED, Priority=1, Filter={}, DeleteMarkerReplication=ENABLED, ExistingObjectReplication=ENABLED)
    rule["Destination"] = {"Bucket": "arn:aws:s3:::peer"}
    s3.put_bucket_replication(Bucket="sender", ReplicationConfiguration={"Role": "", "Rules": [rule]})
    noted = store.put("sender", "rolled-back", 100)
    removed = {key: s3.put_object(Bucket="sender", Key=key)["VersionId"] for key in ("rolled-back", "gone")}
    store.run("replication wait sender")
    for key, version in removed.items():
        s3.delete_object(Bucket="sender", Key=key, VersionId=version)
    # It passes only if the link knows of both deletions.
    store.run("replication verify sender")
    store.run("replication pause sender")
    store.expect_report("remote list", "remotes", "name", "kind", "no_tags", "kms_keys", "payroll")
    # This reads the version's note.
    store.expect("owner", "DELETE", "/sender/rolled-back", 204, query={"versionId": noted})
    store.expect("owner", "GET", "/sender/null", reply_headers={"x-amz-replication-status": "COMPLETED"})


def splits(store: Store) -> None:
    """Children of founders and of a child, and garbage that a backup's hold keeps through these splits."""
    # All that came before is then in the states, and these splits are in the logs.
    store.stop()
    store.start()
    store.run("backup create earlier-backups")
    for key in ("0-deleted", "9-deleted"):
        store.s3.put_object(Bucket="managed", Key=key, Body=bytes(20_000))
        store.s3.delete_object(Bucket="managed", Key=key)
    child = store.report("partition split 2")["child"]
    for partition in (3, child):
        store.run(f"partition split {partition}")
    until(lambda: all(row["split"] is None for row in store.report("partition list")["partitions"]))
    store.expect_report("partition list --ranges", "partitions", "partition", "parent", "above", "bucket", "key")


def make_store(folder: Path) -> None:
    store = Store("data", 8)
    for fill in (takeover, iam, sign_in, weights, tiers, recovered_child, copies, splits):
        fill(store)
    amounts = ("objects", "bytes", "uploads", "part_bytes", "metadata_bytes")
    store.expect_report("usage", "buckets", "name", "usage", "tiers", "INFREQUENT", "ARCHIVE_INSTANT", *amounts)
    store.run("backup create backups")
    store.save(folder)
    pack("backups", folder / "backups.tar.zst")


def make_mirror(folder: Path) -> None:
    """Five voters fall to two. Then the store goes on from one drive, and the other returns."""
    store = Store("data", 8)
    store.run("class set STANDARD replicas(2) --weaken")
    store.s3.create_bucket(Bucket="mirror")
    store.put("mirror", "before", 20_000)
    for drive in store.report("status")["nodes"][0]["drives"][2:]:
        store.run(f"drive drain {drive['drive']}")
        store.run(f"drive remove {drive['drive']}")
    until(lambda: store.report("status")["well"])
    store.stop()
    os.rename("data/drive-2", "away")
    store.start(is_serving=False)
    store.run("drive failover")
    until(lambda: is_ready(f"http://127.0.0.1:{store.port}/health/ready"))
    for number in range(8):
        store.put("mirror", f"alone-{number}", 100)
    store.stop()
    shutil.rmtree("data/drive-2", ignore_errors=True)
    os.rename("away", "data/drive-2")
    store.start()
    until(lambda: store.report("status")["well"])
    store.expect("owner", "PUT", "/mirror/later", body="x" * 9000)
    store.expect_report("status", "well", "groups_short_of_voters")
    store.save(folder)


make({"level-8": make_store, "level-8-mirror": make_mirror})
