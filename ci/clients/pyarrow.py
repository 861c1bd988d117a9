"""pyarrow, as of PyPI: AWS's C++ SDK, and with it all that reads tables from S3."""

import os
import sys

# This file is named after the package that it tries: its own folder is searched last.
sys.path.append(sys.path.pop(0))

import pyarrow
import pyarrow.dataset
import pyarrow.parquet
from pyarrow import fs

from report import CERTIFICATE, FILES, HOST, LARGE, LARGEST, MIDDLE, bytes_of, compare, must, size_name, step

BUCKET = "pyarrow-bucket"
s3 = fs.S3FileSystem(
    access_key=os.environ["AWS_ACCESS_KEY_ID"],
    secret_key=os.environ["AWS_SECRET_ACCESS_KEY"],
    endpoint_override=HOST,
    scheme="https" if CERTIFICATE else "http",
    region="us-east-1",
    allow_bucket_creation=True,
    allow_bucket_deletion=True,
    retry_strategy=fs.AwsStandardS3RetryStrategy(max_attempts=1),
)


def path_of(file):
    return f"{BUCKET}/put/{os.path.getsize(file)}"


def create():
    s3.create_dir(BUCKET)
    names = [entry.path for entry in s3.get_file_info(fs.FileSelector(""))]
    must(BUCKET in names, f"not among {names}")


def put(file):
    with open(file, "rb") as source, s3.open_output_stream(path_of(file)) as target:
        while piece := source.read(1 << 20):
            target.write(piece)


def get(file):
    with s3.open_input_stream(path_of(file)) as stream:
        compare(file, stream)


def head(file):
    entry = s3.get_file_info(path_of(file))
    must(entry.is_file and entry.size == os.path.getsize(file), f"{entry}")
    must(s3.get_file_info(f"{BUCKET}/missing").type == fs.FileType.NotFound, "a missing key is there")


def ranges(file):
    body = bytes_of(file)
    with s3.open_input_file(path_of(file)) as stream:
        for begin, count in ((0, 10), (65530, 21), (len(body) - 77, 100)):
            stream.seek(begin)
            must(stream.read(count) == body[begin : begin + count], f"wrong bytes from {begin}")


def metadata():
    with s3.open_output_stream(f"{BUCKET}/metadata", metadata={"Content-Type": "text/plain"}) as stream:
        stream.write(b"x")
    with s3.open_input_stream(f"{BUCKET}/metadata") as stream:
        got = {name.lower(): value for name, value in stream.metadata().items()}
    must(got.get("content-type") == b"text/plain", f"{got}")


def tables():
    table = pyarrow.table({"n": list(range(200_000)), "word": ["a b", "c+d"] * 100_000})
    pyarrow.parquet.write_table(table, f"{BUCKET}/tables/one.parquet", filesystem=s3)
    got = pyarrow.parquet.read_table(f"{BUCKET}/tables/one.parquet", filesystem=s3, columns=["n"])
    must(got.equals(table.select(["n"])), "a column of a table differs")
    pyarrow.dataset.write_dataset(table, f"{BUCKET}/parts", format="parquet", partitioning=["word"], filesystem=s3)
    parts = pyarrow.dataset.dataset(f"{BUCKET}/parts", format="parquet", partitioning=["word"], filesystem=s3)
    must(parts.count_rows() == 200_000, f"{parts.count_rows()} rows")


def listing():
    rows = s3.get_file_info(fs.FileSelector(f"{BUCKET}/put", recursive=True))
    want = sorted(os.path.getsize(file) for file in FILES)
    must(sorted(row.size for row in rows) == want, f"{[row.path for row in rows]}")


def copy():
    s3.copy_file(path_of(MIDDLE), f"{BUCKET}/copy of+it")
    with s3.open_input_stream(f"{BUCKET}/copy of+it") as stream:
        compare(MIDDLE, stream)


def move():
    s3.move(f"{BUCKET}/copy of+it", f"{BUCKET}/moved")
    with s3.open_input_stream(f"{BUCKET}/moved") as stream:
        compare(MIDDLE, stream)
    must(s3.get_file_info(f"{BUCKET}/copy of+it").type == fs.FileType.NotFound, "what was moved is still there")


def delete():
    s3.delete_file(f"{BUCKET}/moved")
    s3.delete_dir_contents(BUCKET)
    must(not s3.get_file_info(fs.FileSelector(BUCKET, recursive=True)), "something is left")
    s3.delete_dir(BUCKET)


step("create", create)
for file in FILES:
    if step(f"put {size_name(file)}", put, file):
        step(f"get {size_name(file)}", get, file)
        step(f"head {size_name(file)}", head, file)
step(f"range {size_name(MIDDLE)}", ranges, MIDDLE)
step("metadata", metadata)
step("tables", tables)
step("list", listing)
step("copy", copy)
step("move", move)
step("delete", delete)
