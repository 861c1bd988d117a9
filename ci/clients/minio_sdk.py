"""The calls of minio-py that both stores are given. Each story has a bucket of its own, which is the first argument of its calls."""

import dataclasses
import io
import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

from minio import Minio, S3Error, lifecycleconfig, replicationconfig, select, sseconfig
from minio.commonconfig import ComposeSource, CopySource, Filter, SnowballObject
from minio.datatypes import PostPolicy
from minio.deleteobjects import DeleteObject
from minio.notificationconfig import NotificationConfig
from minio.objectlockconfig import ObjectLockConfig
from minio.retention import Retention
from minio.versioningconfig import VersioningConfig
from minio_pair import ACCESS_KEY, HTTP, SECRET_KEY, Answer, BothFail, Differs, Refused, Store, tags
from urllib3 import BaseHTTPResponse

TOMORROW = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
VOLATILE = {"last_modified", "version_id", "owner_id", "owner_name", "http_headers", "location"}
STATEMENT = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::sdk-settings/*"]}
EXPIRY = lifecycleconfig.Rule("Enabled", rule_filter=Filter(prefix="a/"), rule_id="one", expiration=lifecycleconfig.Expiration(days=3))
REPLICATION = replicationconfig.Rule(destination=replicationconfig.Destination("arn:aws:s3:::absent"), status="Enabled", prefix="")
QUERY = select.SelectRequest("select * from s3object", select.CSVInputSerialization(), select.CSVOutputSerialization())


@dataclasses.dataclass
class Call:
    method: str
    run: Callable[[Store, str], Any]
    remark: str = ""

    def __str__(self) -> str:
        return f"{self.method} {self.remark}".strip()


def call(method: str, *arguments: Any, then: Callable[[Any], Any] = lambda result: result, **named: Any) -> Call:
    """Bytes stand for a stream of them. `then` takes from the result what is compared."""

    def run(store: Store, bucket: str) -> Any:
        given = [io.BytesIO(argument) if isinstance(argument, bytes) else argument for argument in arguments]
        return then(getattr(store.client, method)(bucket, *given, **named))

    return Call(method, run, " ".join(named))


def post_form(store: Store, bucket: str) -> int:
    policy = PostPolicy(bucket, TOMORROW)
    policy.add_equals_condition("key", "posted")
    policy.add_equals_condition("Content-Type", "text/plain")
    fields = store.client.presigned_post_policy(policy) | {"key": "posted", "Content-Type": "text/plain", "file": ("name", b"form")}
    return HTTP.request("POST", f"http://{store.address}/{bucket}", fields=fields).status


def download(store: Store, bucket: str) -> bytes:
    store.client.fget_object(bucket, "kept.csv", str(store.folder / "fetched"))
    return (store.folder / "fetched").read_bytes()


def read_in_region_us(store: Store, bucket: str) -> list[BaseHTTPResponse]:
    client = Minio(store.address, access_key=ACCESS_KEY, secret_key=SECRET_KEY, secure=False, region="US")
    return [client.get_object(bucket, "kept.csv"), HTTP.request("GET", client.presigned_get_object(bucket, "kept.csv"))]


def listen(store: Store, bucket: str) -> None:
    """Opens the stream. Its iterator would also wait for an event."""
    store.client.listen_bucket_notification(bucket)._func().close()


STORIES = {
    "sdk-reads": [
        Call("list_buckets", lambda store, bucket: bucket in [found.name for found in store.client.list_buckets()]),
        call("bucket_exists"),
        call("list_objects"),
        call("list_objects", recursive=True, start_after="a.zip", fetch_owner=True),
        call("list_objects", use_api_v1=True),
        call("list_objects", include_user_meta=True),
        call("list_objects", include_user_meta=True, include_version=True),
        call("stat_object", "kept.csv", then=lambda found: (found.size, found.etag, found.metadata["x-amz-meta-my-colour"])),
        call("get_object", "kept.csv", offset=2, length=5),
        (call("get_object", "absent"), BothFail()),
        Call("get_object", read_in_region_us, "in the region US"),
        Call("fget_object", download),
        call("presigned_get_object", "kept.csv", then=lambda url: HTTP.request("GET", url)),
        Call("get_presigned_url", lambda store, bucket: HTTP.request("HEAD", store.client.get_presigned_url("HEAD", bucket, "a.zip"))),
        call("select_object_content", "kept.csv", QUERY, then=lambda reader: b"".join(reader.stream())),
        (call("get_object", "a.zip/inner", request_headers={"x-minio-extract": "true"}), Refused("x-minio-extract")),
        (call("prompt_object", "kept.csv", "who?"), Refused("lambdaArn")),
        (Call("listen_bucket_notification", listen), Refused("events")),
    ],
    "sdk-writes": [
        call("put_object", "a", b"a", 1, metadata={"x-amz-acl": "public-read"}),
        call("put_object", "b", bytes(6 << 20), -1, part_size=5 << 20),
        call("fput_object", "c", __file__, tags=tags(a="1")),
        call("copy_object", "d", CopySource("sdk-writes", "kept.csv")),
        call("compose_object", "e", [ComposeSource("sdk-writes", "b"), ComposeSource("sdk-writes", "c")]),
        call("presigned_put_object", "f", then=lambda url: HTTP.request("PUT", url, body=b"f")),
        Call("presigned_post_policy", post_form),
        call("set_object_tags", "b", tags(b="2")),
        call("get_object_tags", "b"),
        call("delete_object_tags", "kept.csv"),
        (call("append_object", "c", b"more", 4), Refused("x-amz-write-offset-bytes")),
        (call("upload_snowball_objects", [SnowballObject("packed", filename=__file__)]), Refused("snowball")),
    ],
    "sdk-removal": [
        (call("remove_bucket"), BothFail()),
        call("remove_object", "a.zip"),
        call("remove_objects", [DeleteObject(key) for key in ("kept.csv", "dir/plain", "absent")]),
        call("remove_bucket"),
        call("make_bucket", location="eu-west-3"),
    ],
    "sdk-settings": [
        call("set_bucket_policy", json.dumps({"Version": "2012-10-17", "Statement": [STATEMENT]})),
        call("get_bucket_policy", then=json.loads),
        call("delete_bucket_policy"),
        call("set_bucket_notification", NotificationConfig()),
        call("get_bucket_notification"),
        call("delete_bucket_notification"),
        call("set_bucket_encryption", sseconfig.SSEConfig(sseconfig.Rule.new_sse_s3_rule())),
        call("get_bucket_encryption"),
        call("delete_bucket_encryption"),
        call("set_bucket_lifecycle", lifecycleconfig.LifecycleConfig([EXPIRY])),
        call("get_bucket_lifecycle"),
        call("delete_bucket_lifecycle"),
        call("set_bucket_tags", tags(a="1")),
        call("get_bucket_tags"),
        call("delete_bucket_tags"),
        call("set_bucket_versioning", VersioningConfig("Enabled")),
        call("get_bucket_versioning"),
        call("get_bucket_replication"),
        (call("delete_bucket_replication"), Differs("`mc replicate`")),
        (call("set_bucket_replication", replicationconfig.ReplicationConfig("role", [REPLICATION])), Refused("remote")),
    ],
    "locked-sdk": [
        call("enable_object_legal_hold", "a.zip"),
        call("is_object_legal_hold_enabled", "a.zip"),
        call("disable_object_legal_hold", "a.zip"),
        call("set_object_retention", "a.zip", Retention("GOVERNANCE", TOMORROW)),
        call("get_object_retention", "a.zip"),
        call("set_object_lock_config", ObjectLockConfig("GOVERNANCE", 2, "Days")),
        call("get_object_lock_config"),
        call("delete_object_lock_config"),
    ],
}


def uncovered() -> set[str]:
    """The methods of this release of minio-py that no story has, without those that only configure the client."""
    methods = {name for name in vars(Minio) if not name.startswith(("_", "trace_", "set_app_info")) and not name.endswith("_endpoint")}
    return methods - {(case if isinstance(case, Call) else case[0]).method for story in STORIES.values() for case in story}


def ask(store: Store, bucket: str, case: Call) -> Answer:
    try:
        return Answer(True, stable(case.run(store, bucket)))
    except S3Error as error:
        return Answer(False, error.code, error.message)


def stable(value: Any) -> Any:
    if isinstance(value, BaseHTTPResponse):
        return value.status, value.data
    if dataclasses.is_dataclass(value):
        return {name: stable(inner) for name, inner in vars(value).items() if name not in VOLATILE and inner is not None}
    return list(map(stable, value)) if isinstance(value, Iterator | list) else value
