"""polars, as of PyPI. It speaks S3 through the Rust crate object_store."""

import os
import sys

# This file is named after the package that it tries: its own folder is searched last.
sys.path.append(sys.path.pop(0))

import boto3
import polars as pl

from report import ENDPOINT, LARGE, must, step

BUCKET = "polars-bucket"
OPTIONS = {name.lower(): os.environ[name] for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")}
OPTIONS.update(aws_endpoint_url=ENDPOINT, aws_region="us-east-1", aws_allow_http="true")
STORE = {"storage_options": OPTIONS, "credential_provider": None}
TABLE = pl.select(id=pl.int_range(os.path.getsize(LARGE) // 8)).with_columns(noise=pl.col("id").hash())


def put():
    boto3.client("s3", endpoint_url=ENDPOINT).create_bucket(Bucket=BUCKET)
    TABLE.head(10).write_parquet(f"s3://{BUCKET}/table/a.parquet", **STORE)
    TABLE.slice(10).lazy().sink_parquet(f"s3://{BUCKET}/table/b.parquet", row_group_size=50_000, **STORE)


def scan(condition):
    got = pl.scan_parquet(f"s3://{BUCKET}/table/*.parquet", **STORE).filter(condition).collect()
    must(got.equals(TABLE.filter(condition)), "other rows")


if step("put", put):
    step("get", scan, pl.lit(True))
    step("range", scan, pl.col("id").is_between(60_000, 60_010))
