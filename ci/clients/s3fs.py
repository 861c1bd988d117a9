"""s3fs, the file system of fsspec and pandas, as of PyPI."""

import os
import sys

# This file is named after the package that it tries: its own folder is searched last.
sys.path.append(sys.path.pop(0))

import s3fs

from report import ENDPOINT, FILES, LARGE, MIDDLE, bytes_of, compare, fetch, must, size_name, step

BUCKET = "s3fs-bucket"
# Its event loop also computes the checksums of ten parts of 50 MiB, which on a busy machine outlasts its own 5 s for a connection.
CONFIG = {"retries": {"total_max_attempts": 1}, "connect_timeout": 60}
fs = s3fs.S3FileSystem(endpoint_url=ENDPOINT, use_listings_cache=False, config_kwargs=CONFIG)
fs.retries = 1


def path(file):
    return f"{BUCKET}/put/{os.path.getsize(file)}"


def get(file):
    with fs.open(path(file)) as stream:
        compare(file, stream)


def append():
    fs.copy(path(LARGE), f"{BUCKET}/a b+ü")
    with fs.open(f"{BUCKET}/a b+ü", "ab") as stream:
        stream.write(b"more")
    must(fs.cat_file(f"{BUCKET}/a b+ü") == bytes_of(LARGE) + b"more", "wrong bytes")


def delete():
    fs.rm(BUCKET, recursive=True)
    must(BUCKET not in fs.ls(""), "the bucket is still there")


step("create", fs.mkdir, BUCKET)
for file in FILES:
    if step(f"put {size_name(file)}", fs.put_file, file, path(file)):
        step(f"get {size_name(file)}", get, file)
step("range", lambda: must(fs.cat_file(path(MIDDLE), start=65530, end=65551) == bytes_of(MIDDLE)[65530:65551], "wrong bytes"))
step("list", lambda: must(fs.glob(f"{BUCKET}/p*/*") == sorted(map(path, FILES)), "other names"))
step("copy and append", append)
step("presign", lambda: must(fetch(fs.url(path(MIDDLE))) == bytes_of(MIDDLE), "wrong bytes"))
step("delete", delete)
