"""A client that draws writes, remembers them, and reads them back by name. It needs no listing to know what a bucket should hold."""

import base64
import datetime
import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

from botocore.exceptions import ClientError
from stores import Store

FAR = datetime.datetime(2099, 1, 1, tzinfo=datetime.UTC)
KEYS = ["a b", "a+b", "a%2Fb", "t=00%3A00/x", "p/q?x=1&y#z", "p/<&\"'>", "p/ü/日本/😀", "p/end ", "p.txt", "_u", "~*"]


@dataclass(frozen=True)
class Reading:
    """What a client gets for a version."""

    # Of the write: the first bytes of every body count them.
    number: int
    md5: str
    metadata: tuple[tuple[str, str], ...]
    tags: tuple[tuple[str, str], ...]
    retention: tuple[str | None, datetime.datetime | None]
    is_held: bool


@dataclass
class Write:
    key: str
    version: str | None
    # None for a delete marker.
    number: int | None
    was_locked: bool = False
    # When it was deleted by id, the store knew that its remote had a copy. S3 does not tell this of a delete marker.
    was_replicated: bool = False


def read(store: Store, bucket: str, key: str, version: str | None = None) -> Reading | None:
    """None if the store serves nothing under this name."""
    where = {"Bucket": bucket, "Key": key} | ({"VersionId": version} if version else {})
    try:
        answer = store.s3.get_object(**where)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] in (400, 404, 405):
            return None
        raise
    body, tags = answer["Body"].read(), store.s3.get_object_tagging(**where).get("TagSet", [])
    return Reading(
        number=int(body[:8]),
        md5=hashlib.md5(body).hexdigest(),
        metadata=tuple(sorted((name.lower(), value) for name, value in answer["Metadata"].items())),
        tags=tuple(sorted((tag["Key"], tag["Value"]) for tag in tags)),
        retention=(answer.get("ObjectLockMode"), answer.get("ObjectLockRetainUntilDate")),
        is_held=answer.get("ObjectLockLegalHoldStatus") == "ON",
    )


def listed(store: Store, bucket: str, kinds: tuple[str, ...] = ("Versions", "DeleteMarkers")) -> list[dict[str, Any]]:
    """In one page, because boto3 misreads Ceph's markers too."""
    page = store.s3.list_object_versions(Bucket=bucket)
    assert not page["IsTruncated"]
    return [entry for kind in kinds for entry in page.get(kind, [])]


class Ledger:
    """Writes to `keys` of a new bucket. With `is_versioned`, that has object lock too."""

    def __init__(self, random: Random, store: Store, bucket: str, keys: list[str], is_versioned: bool, say: Callable[[str], None]) -> None:
        self.random, self.store, self.bucket, self.keys, self.is_versioned, self.say = random, store, bucket, keys, is_versioned, say
        # Those that exist, oldest first.
        self.writes: list[Write] = []
        self.removed: list[Write] = []
        self.count = 0
        store.s3.create_bucket(Bucket=bucket, **({"ObjectLockEnabledForBucket": True} if is_versioned else {}))

    def draw(self) -> None:
        kinds = [self.put] * 8 + [self.delete, self.tag] * 3 + [self.put_parts]
        self.random.choice(kinds + ([self.remove, self.retain, self.hold] * 2 if self.is_versioned else []))()

    def body(self, size: int) -> bytes:
        self.count += 1
        return b"%08d" % self.count + self.random.randbytes(size)

    def tags(self) -> dict[str, str]:
        return {name: f"{self.random.randrange(1000)} +=" for name in self.random.sample(["a", "b c", "d/e"], self.random.randrange(3))}

    def note(self, what: str, write: Write) -> None:
        self.say(f"{what} {write.key!r}, write {write.number}")
        self.writes = [other for other in self.writes if self.is_versioned or other.key != write.key]
        if self.is_versioned or write.number:
            self.writes.append(write)

    def put(self, key: str | None = None) -> None:
        key, tags, more = key or self.random.choice(self.keys), self.tags(), {}
        if tags:
            more["Tagging"] = urlencode(tags, quote_via=quote)
        if self.is_versioned and self.random.random() < 0.15:
            more |= {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": FAR}
        body = self.body(self.random.choice([0, 100, 20_000]))
        digest = base64.b64encode(hashlib.md5(body).digest()).decode()
        answer = self.store.s3.put_object(Bucket=self.bucket, Key=key, Body=body, ContentMD5=digest, Metadata={"n": str(self.count)}, **more)
        self.note(f"put {list(more)}", Write(key, answer.get("VersionId"), self.count, "ObjectLockMode" in more))

    def put_parts(self) -> None:
        s3, where = self.store.s3, {"Bucket": self.bucket, "Key": self.random.choice(self.keys)}
        where["UploadId"] = s3.create_multipart_upload(**where, **({"Tagging": "in=parts"} if self.count % 2 else {}))["UploadId"]
        bodies = enumerate([self.body(5 << 20), b"end"], 1)
        parts = [{"PartNumber": number, "ETag": s3.upload_part(**where, PartNumber=number, Body=body)["ETag"]} for number, body in bodies]
        answer = s3.complete_multipart_upload(**where, MultipartUpload={"Parts": parts})
        self.note("put in parts", Write(where["Key"], answer.get("VersionId"), self.count))

    def delete(self) -> None:
        current = {write.key: write for write in self.writes}
        if keys := [key for key, write in current.items() if write.number]:
            key = self.random.choice(keys)
            self.note("delete", Write(key, self.store.s3.delete_object(Bucket=self.bucket, Key=key).get("VersionId"), None))

    def pick(self, what: str, writes: list[Write]) -> tuple[Write, dict[str, str]] | None:
        if not writes:
            return None
        write = self.random.choice(writes[-6:])
        self.say(f"{what} {write.key!r}, write {write.number}")
        return write, {"Bucket": self.bucket, "Key": write.key} | ({"VersionId": write.version} if write.version else {})

    def objects(self) -> list[Write]:
        return [write for write in self.writes if write.number]

    def remove(self) -> None:
        if picked := self.pick("delete by id", [write for write in self.writes if not write.was_locked]):
            write, where = picked
            write.was_replicated = bool(write.number) and self.store.s3.head_object(**where).get("ReplicationStatus") == "COMPLETED"
            self.store.s3.delete_object(**where)
            self.writes.remove(write)
            self.removed.append(write)

    def tag(self) -> None:
        if picked := self.pick("tag", self.objects()):
            if tags := self.tags():
                self.store.s3.put_object_tagging(**picked[1], Tagging={"TagSet": [{"Key": key, "Value": tags[key]} for key in tags]})
            else:
                self.store.s3.delete_object_tagging(**picked[1])

    def retain(self) -> None:
        if picked := self.pick("retain", self.objects()):
            self.count += 1
            self.store.s3.put_object_retention(**picked[1], Retention={"Mode": "COMPLIANCE", "RetainUntilDate": FAR + datetime.timedelta(self.count)})
            picked[0].was_locked = True

    def hold(self) -> None:
        status = self.random.choice(["ON", "ON", "ON", "OFF"])
        if picked := self.pick(f"legal hold {status}", self.objects()):
            self.store.s3.put_object_legal_hold(**picked[1], LegalHold={"Status": status})
            picked[0].was_locked = True
