"""The cells that use only S3 and STS. A cell is one turn: it prepares, does its work under `timed`, and checks the result.

Its second argument is the input: the bytes of an object, or a number of keys, versions or rules.
"""

import base64
import json
import zlib
from typing import Any

from contenders import Contender, body, each, eventually, expect, names
from host import KIB, MIB

# Of a cell whose single request is too short to measure.
REPEATS = 20
PART_BYTES = 5 * MIB
Options = dict[str, str]
SSE_S3 = {"ServerSideEncryption": "AES256"}
SSE_KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "bench"}
SSE_C = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}


def keys_for(size: int) -> list[str]:
    return names(max(1, min(REPEATS, 48 * MIB // size)))


def prepare_encryption(store: Contender, options: Options) -> Options:
    """Returns what a GET needs of the options of a PUT."""
    if options == SSE_KMS and not store.is_minio:
        store.once("key", lambda: store.command("encryption-key", "create", "bench"))
    return options if options == SSE_C else {}


def put(store: Contender, size: int, **options: str) -> None:
    bucket, reading = store.bucket(), prepare_encryption(store, options)
    with store.timed():
        for key in keys_for(size):
            store.put(bucket, key, size, **options)
    for key in keys_for(size):
        store.check(bucket, key, size, **reading)


def get(store: Contender, size: int, earlier_reads: int = 0, **options: str) -> None:
    """A blob enters Keepstone's cache at its second read, so a first read shows the store without it."""
    keys, reading = keys_for(size), prepare_encryption(store, options)
    bucket = store.fill(len(keys), size, "", **options)
    for key in keys * earlier_reads:
        store.check(bucket, key, size, **reading)
    with store.timed():
        for key in keys:
            store.check(bucket, key, size, **reading)


def ranges(store: Contender, size: int) -> None:
    key, whole = names(1)[0], 48 * MIB + size
    bucket, content = store.filled(1, whole), body(key, whole)
    with store.timed():
        for start in range(1, 48 * MIB, 48 * MIB // len(keys_for(size))):
            answer = store.s3.get_object(Bucket=bucket, Key=key, Range=f"bytes={start}-{start + size - 1}")
            expect(answer["Body"].read(), content[start : start + size])


def copy(store: Contender, size: int) -> None:
    source, bucket = store.filled(len(keys_for(size)), size), store.bucket()
    with store.timed():
        for key in keys_for(size):
            store.s3.copy_object(Bucket=bucket, Key=key, CopySource=f"{source}/{key}")
    for key in keys_for(size):
        store.check(bucket, key, size)


def change_metadata(store: Contender, size: int) -> None:
    bucket = store.fill(len(keys_for(size)), size)
    with store.timed():
        for key in keys_for(size):
            store.s3.copy_object(Bucket=bucket, Key=key, CopySource=f"{bucket}/{key}", MetadataDirective="REPLACE", Metadata={"a": "b"})
    for key in keys_for(size):
        expect(store.s3.head_object(Bucket=bucket, Key=key)["Metadata"], {"a": "b"})
        store.check(bucket, key, size)


def send_parts(store: Contender, bucket: str, size: int, source: str = "", has_checksums: bool = False) -> dict[str, Any]:
    """Returns the arguments of the completion. The upload names no algorithm, whatever its parts bring."""
    key = names(1)[0]
    upload = {"Bucket": bucket, "Key": key, "UploadId": store.s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]}
    content, parts = body(key, size), []
    for number, start in enumerate(range(0, size, PART_BYTES), 1):
        piece = content[start : start + PART_BYTES]
        part: dict[str, object] = {"PartNumber": number}
        if has_checksums:
            part["ChecksumCRC32"] = base64.b64encode(zlib.crc32(piece).to_bytes(4)).decode()
        if source:
            origin = {"CopySource": f"{source}/{key}", "CopySourceRange": f"bytes={start}-{start + len(piece) - 1}"}
            answer = store.s3.upload_part_copy(**upload, **part, **origin)["CopyPartResult"]
        else:
            answer = store.s3.upload_part(**upload, **part, Body=piece)
        parts.append(part | {"ETag": answer["ETag"]})
    return upload | {"MultipartUpload": {"Parts": parts}}


def multipart(store: Contender, size: int, is_copy: bool = False) -> None:
    bucket, source = store.bucket(), store.filled(1, size) if is_copy else ""
    with store.timed():
        store.s3.complete_multipart_upload(**send_parts(store, bucket, size, source))
    store.check(bucket, names(1)[0], size)


def complete_with_checksums(store: Contender, size: int) -> None:
    bucket = store.bucket()
    completion = send_parts(store, bucket, size, has_checksums=True)
    with store.timed():
        store.s3.complete_multipart_upload(**completion)
    store.check(bucket, names(1)[0], size)


def presigned(store: Contender, size: int) -> None:
    bucket, sign = store.bucket(), store.s3.generate_presigned_url
    with store.timed():
        for key in keys_for(size):
            store.fetch(sign("put_object", {"Bucket": bucket, "Key": key}), body(key, size), {"Content-Type": "a/b"}, "PUT")
            expect(store.fetch(sign("get_object", {"Bucket": bucket, "Key": key})), body(key, size))


def post_form(store: Contender, size: int) -> None:
    bucket, boundary = store.bucket(), "9f2c7be41d6a58e0"
    opening = f"--{boundary}\r\nContent-Disposition: form-data; name="
    with store.timed():
        for key in keys_for(size):
            form = store.s3.generate_presigned_post(bucket, key)
            fields = "".join(f'{opening}"{name}"\r\n\r\n{value}\r\n' for name, value in form["fields"].items())
            data = f'{fields}{opening}"file"; filename="a"\r\n\r\n'.encode() + body(key, size) + f"\r\n--{boundary}--\r\n".encode()
            store.fetch(form["url"], data, {"Content-Type": f"multipart/form-data; boundary={boundary}"})
    for key in keys_for(size):
        store.check(bucket, key, size)


def select(store: Contender, rows: int) -> None:
    def make() -> str:
        bucket = store.bucket()
        store.s3.put_object(Bucket=bucket, Key="a.csv", Body="id,kind\n" + "".join(f"{row},k{row % 7}\n" for row in range(rows)))
        return bucket

    bucket = store.once(("csv", rows), make)
    query = {"Expression": "SELECT COUNT(*) FROM S3Object s WHERE s.kind = 'k0'", "ExpressionType": "SQL"}
    formats = {"InputSerialization": {"CSV": {"FileHeaderInfo": "USE"}}, "OutputSerialization": {"CSV": {}}}
    with store.timed():
        events = list(store.s3.select_object_content(Bucket=bucket, Key="a.csv", **query, **formats)["Payload"])
    expect(int(b"".join(event["Records"]["Payload"] for event in events if "Records" in event)), len(range(0, rows, 7)))


def versions(store: Contender, count: int) -> None:
    """Writes versions of one key, and reads and deletes each by its id."""
    bucket = store.bucket(is_versioned=True)
    with store.timed():
        written = [store.put(bucket, "key", KIB + number)["VersionId"] for number in range(count)]
        for number, version in enumerate(written):
            store.check(bucket, "key", KIB + number, VersionId=version)
            store.s3.delete_object(Bucket=bucket, Key="key", VersionId=version)
    expect(store.listed("list_object_versions", "Versions", bucket), [])


def tags(store: Contender, count: int) -> None:
    at = {"Bucket": store.fill(1, MIB), "Key": names(1)[0]}
    with store.timed():
        for repeat in range(REPEATS):
            tag_set = [{"Key": f"k{number}", "Value": str(repeat)} for number in range(min(count, 10))]
            store.s3.put_object_tagging(**at, Tagging={"TagSet": tag_set})
            expect(sorted(store.s3.get_object_tagging(**at)["TagSet"], key=lambda tag: tag["Key"]), tag_set)


def locks(store: Contender, size: int) -> None:
    at = {"Bucket": store.fill(1, size, store.bucket(ObjectLockEnabledForBucket=True), ChecksumAlgorithm="CRC32"), "Key": names(1)[0]}
    with store.timed():
        for year, hold in enumerate(["ON", "OFF"] * 5, 2100):
            store.s3.put_object_retention(**at, Retention={"Mode": "GOVERNANCE", "RetainUntilDate": f"{year}-01-01T00:00:00Z"})
            store.s3.put_object_legal_hold(**at, LegalHold={"Status": hold})
            head = store.s3.head_object(**at)
            expect((head["ObjectLockRetainUntilDate"].year, head["ObjectLockLegalHoldStatus"]), (year, hold))


def delete_objects(store: Contender, count: int) -> None:
    bucket, keys = store.fill(count, KIB), [{"Key": key} for key in names(count)]
    with store.timed():
        for start in range(0, count, 1000):
            expect(store.s3.delete_objects(Bucket=bucket, Delete={"Objects": keys[start : start + 1000]}).get("Errors"), None)
    expect(store.listed("list_objects_v2", "Contents", bucket), [])


def listing(store: Contender, count: int, call: str, field: str, **options: str) -> None:
    bucket = store.filled(count)
    with store.timed():
        entries = store.listed(call, field, bucket, **options)
    wanted = {key[:2] if options else key for key in names(count)}
    expect([entry["Prefix" if options else "Key"] for entry in entries], sorted(wanted))


def create_buckets(store: Contender, count: int) -> None:
    with store.timed():
        made = {store.bucket() for _ in range(count)}
    expect(made - {bucket["Name"] for bucket in store.s3.list_buckets()["Buckets"]}, set())
    each(lambda bucket: store.s3.delete_bucket(Bucket=bucket), made)


def delete_buckets(store: Contender, count: int) -> None:
    made = {store.bucket() for _ in range(count)}
    with store.timed():
        for bucket in made:
            store.s3.delete_bucket(Bucket=bucket)
    expect(made & {bucket["Name"] for bucket in store.s3.list_buckets()["Buckets"]}, set())


def bucket_settings(store: Contender, count: int) -> None:
    """Sets and reads lifecycle rules, tags and versioning."""
    bucket = store.bucket()
    rules = [{"ID": key, "Status": "Enabled", "Filter": {"Prefix": key}, "Expiration": {"Days": 9}} for key in names(count)]
    with store.timed():
        for state in ["Enabled", "Suspended"] * 2:
            store.s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": rules})
            expect(store.s3.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"], rules)
            store.s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "state", "Value": state}]})
            expect(store.s3.get_bucket_tagging(Bucket=bucket)["TagSet"][0]["Value"], state)
            store.s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": state})
            expect(store.s3.get_bucket_versioning(Bucket=bucket)["Status"], state)


def read_policy(bucket: str, statements: int, **more: str) -> str:
    """Only its last statement allows the first key of `names`."""
    allowed = [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{bucket}/{key}"} for key in names(statements)]
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more for statement in reversed(allowed)]})


def bucket_policy(store: Contender, statements: int) -> None:
    bucket, key = store.fill(1, KIB), names(1)[0]
    with store.timed():
        store.s3.put_bucket_policy(Bucket=bucket, Policy=read_policy(bucket, statements, Principal="*"))
        for _ in range(REPEATS):
            expect(store.fetch(f"{store.url}/{bucket}/{key}"), body(key, KIB))


def sessions(store: Contender, statements: int) -> None:
    """Begins sessions under a policy, and reads with the last."""
    bucket, key, sts = store.filled(1), names(1)[0], store.client("sts", *store.keys)
    role = {"RoleArn": "arn:xxx:xxx:xxx:xxxx", "RoleSessionName": "bench", "Policy": read_policy(bucket, statements)}
    with store.timed():
        keys = [sts.assume_role(**role)["Credentials"] for _ in range(5)][-1]
        s3 = store.client("s3", keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])
        for _ in range(REPEATS):
            expect(s3.get_object(Bucket=bucket, Key=key)["Body"].read(), body(key, KIB))


def events(store: Contender, count: int) -> None:
    bucket, queue = store.bucket(), {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
    store.s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration={"QueueConfigurations": [queue]})
    with store.timed():
        store.fill(count, KIB, bucket)
        eventually("all events have arrived", lambda: store.events.count(bucket) >= count)
