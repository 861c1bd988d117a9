"""minio-py, as of PyPI."""

import os
from datetime import datetime, timedelta, timezone

import urllib3
from minio import Minio
from minio.commonconfig import CopySource
from minio.datatypes import PostPolicy
from minio.deleteobjects import DeleteObject
from minio.select import CSVInputSerialization, CSVOutputSerialization, SelectRequest
from minio.sse import SseCustomerKey, SseS3

from report import CERTIFICATE, ENDPOINT, FILES, HOST, LARGE, MIDDLE, bytes_of, compare, fetch, must, size_name, step

BUCKET = "minio-py-bucket"
http = urllib3.PoolManager(retries=False, maxsize=10, timeout=600)
client = Minio(HOST, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"], secure=bool(CERTIFICATE), http_client=http)


def key(file):
    return f"put/{os.path.getsize(file)}"


def put(name, file, sse=None):
    client.fput_object(BUCKET, name, file, sse=sse)


def get(name, file, ssec=None):
    compare(file, client.get_object(BUCKET, name, ssec=ssec))


def names():
    return [row.object_name for row in client.list_objects(BUCKET, recursive=True)]


def copy():
    client.copy_object(BUCKET, "a b+ü", CopySource(BUCKET, key(MIDDLE)))
    get("a b+ü", MIDDLE)


def encryption():
    # It sends customer keys only over TLS.
    customer = SseCustomerKey(os.urandom(32)) if CERTIFICATE else None
    put("secret", LARGE, customer or SseS3())
    get("secret", LARGE, customer)


def form():
    policy = PostPolicy(BUCKET, datetime.now(timezone.utc) + timedelta(hours=1))
    policy.add_starts_with_condition("key", "form/")
    fields = {**client.presigned_post_policy(policy), "key": "form/${filename}", "file": ("a", bytes_of(LARGE))}
    reply = http.request("POST", f"{ENDPOINT}/{BUCKET}", fields=fields)
    must(reply.status == 204, reply.data)
    get("form/a", LARGE)


def select() -> None:
    with open("people.csv", "w") as file:
        file.write("name,age\nAnn,100\nBob,4\n")
    sql = "SELECT * FROM s3object s WHERE s.age > 30"
    put("people.csv", "people.csv")
    request = SelectRequest(sql, CSVInputSerialization(file_header_info="USE"), CSVOutputSerialization(), request_progress=True)
    with client.select_object_content(BUCKET, "people.csv", request) as result:
        must(b"".join(result.stream()) == b"Ann,100\n", "other rows")


def delete():
    errors = list(client.remove_objects(BUCKET, map(DeleteObject, names())))
    must(not errors, errors)
    client.remove_bucket(BUCKET)
    must(not client.bucket_exists(BUCKET), "the bucket is still there")


step("create", client.make_bucket, BUCKET)
for file in FILES:
    if step(f"put {size_name(file)}", put, key(file), file):
        step(f"get {size_name(file)}", get, key(file), file)
step("list", lambda: must(names() == sorted(map(key, FILES)), "other names"))
step("copy", copy)
step("select", select)
step("presign", lambda: must(fetch(client.presigned_get_object(BUCKET, key(MIDDLE))) == bytes_of(MIDDLE), "wrong bytes"))
step("encryption", encryption)
step("form", form)
step("delete", delete)
