"""SelectObjectContent through boto3, with DuckDB as the oracle. KEEPSTONE_SEED draws other queries."""

import bz2
import csv
import gzip
import io
import json
import math
import os
import sys
from collections.abc import Iterable
from decimal import Decimal
from random import Random
from typing import Any

# This folder has a file that is named after boto3: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
import duckdb
from botocore.config import Config
from botocore.exceptions import ClientError

from drawn_queries import COLUMNS, draw_query, draw_row
from report import ENDPOINT, Failed, must, step

BUCKET = "select-bucket"
SEED = int(os.environ.get("KEEPSTONE_SEED", 1))
QUERIES = 1000
# What a node admits by default.
QUERIES_AT_ONCE = 3
USE = {"CSV": {"FileHeaderInfo": "Use"}}
ALL = "SELECT * FROM S3Object"
PEOPLE = b"name,age\nAnn,100\nBob,4\n"
ROWS = 40_000
LONG = b"id,text\n" + b"".join(b"%d,%s\n" % (row, b"x" * 1000) for row in range(ROWS))
s3 = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}))


def put(key: str, body: bytes, **more: Any) -> None:
    s3.put_object(Bucket=BUCKET, Key=key, Body=body, **more)


def events(key: str, sql: str, **more: Any) -> Any:
    settings = {"InputSerialization": USE, "OutputSerialization": {"CSV": {}}} | more
    return s3.select_object_content(Bucket=BUCKET, Key=key, Expression=sql, ExpressionType="SQL", **settings)["Payload"]


def result(stream: Iterable[dict[str, Any]]) -> bytes:
    *others, stats, end = stream
    records = b"".join(event["Records"]["Payload"] for event in others if "Records" in event)
    must("End" in end and stats["Stats"]["Details"]["BytesReturned"] == len(records), f"it ends with {stats}, {end}")
    return records


def gives(expected: bytes, key: str, sql: str, **more: Any) -> None:
    got = result(events(key, sql, **more))
    must(got == expected, f"{sql} {more}: {got[:200]!r}")


def refused(status: int, words: str, key: str, sql: str, **more: Any) -> None:
    try:
        events(key, sql, **more)
    except ClientError as error:
        return must(error.response["ResponseMetadata"]["HTTPStatusCode"] == status and words in str(error), error)
    raise Failed(f"not refused with {words}")


def create() -> None:
    s3.create_bucket(Bucket=BUCKET)
    for key, body in ("people", PEOPLE), ("long", LONG), ("empty", b""):
        put(key, body)


def formats() -> None:
    gives(b"Ann,100\n", "people", "SELECT * FROM s3object s WHERE s.age > 30")
    gives(b"0\n", "empty", "SELECT COUNT(*) FROM S3Object")
    output = {"CSV": {"FieldDelimiter": " ", "RecordDelimiter": "\r\n", "QuoteFields": "ALWAYS", "QuoteCharacter": "'"}}
    gives(b"'Ann' '100'\r\n", "people", f"{ALL} LIMIT 1", OutputSerialization=output)
    must(any("Progress" in event for event in list(events("people", ALL, RequestProgress={"Enabled": True}))), "no Progress")


def refusals() -> None:
    refused(400, "ORDER BY", "people", f"{ALL} ORDER BY age")
    refused(400, "levels deep", "people", f"{ALL} WHERE {'(' * 100_000}")
    refused(400, "no column", "people", "SELECT nme FROM S3Object")
    refused(400, "FileHeaderInfo", "people", ALL, InputSerialization={"CSV": {"FileHeaderInfo": "yes"}})
    refused(400, "ScanRange", "people", ALL, ScanRange={"Start": 2, "End": 1})
    refused(501, "Parquet", "people", ALL, InputSerialization={"Parquet": {}})
    refused(404, "NoSuchKey", "missing", ALL)


def ranges() -> None:
    parts = [{"Start": start, "End": start + 6_999_999} for start in range(0, len(LONG) + 7_000_000, 7_000_000)]
    ids = b"".join(result(events("long", "SELECT id FROM S3Object", ScanRange=part)) for part in parts)
    must(list(map(int, ids.split())) == list(range(ROWS)), "the ranges do not give each row once")
    for part in {"End": 6}, {"Start": 10}, {"Start": 17, "End": 2**63 - 1}:
        gives(b"Bob,4\n", "people", ALL, ScanRange=part)
    for key in "people", "empty":
        gives(b"", key, ALL, ScanRange={"Start": 99}, InputSerialization={"CSV": {}})
    for stream in events("long", f"{ALL} LIMIT 1"), events("long", ALL, ScanRange={"End": 5000}):
        scanned = list(stream)[-2]["Stats"]["Details"]["BytesScanned"]
        must(scanned < 2 << 20, f"{scanned} bytes were read")


def encryption() -> None:
    key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
    put("customer", PEOPLE, **key)
    put("store", PEOPLE, ServerSideEncryption="AES256")
    gives(b"Bob,4\n", "customer", ALL, ScanRange={"End": 6}, **key)
    gives(b"104\n", "store", "SELECT SUM(age) FROM S3Object")
    refused(400, "InvalidRequest", "customer", f"{ALL} LIMIT 0")
    refused(403, "AccessDenied", "customer", ALL, **key | {"SSECustomerKey": "x" * 32})


def late_failure() -> None:
    put("broken", LONG + b'1,"open')
    seen: set[str] = set()
    try:
        for event in events("broken", "SELECT id FROM S3Object"):
            seen.update(event)
    except ClientError as error:
        return must(f"row {ROWS + 2}" in str(error) and seen - {"Cont"} == {"Records"}, f"{seen}, then {error}")
    raise Failed("no error")


def leaving() -> None:
    """Queries that compute for minutes without a record take all places. Other requests go on, and the places return."""
    slow = f"{ALL} WHERE " + " OR ".join([f"text LIKE '%{'_' * 200}y'"] * 20)
    streams = [events("long", slow) for _ in range(QUERIES_AT_ONCE)]
    must("Cont" in next(iter(streams[0])), "no Cont")
    refused(503, "SlowDown", "people", ALL)
    put("beside", LONG)
    must(s3.get_object(Bucket=BUCKET, Key="beside")["Body"].read() == LONG, "wrong bytes")
    for stream in streams:
        stream.close()
    streams = [events("beside", ALL) for _ in range(QUERIES_AT_ONCE)]
    put("beside", PEOPLE)
    must(all(result(stream) == LONG[8:] for stream in streams), "a query did not keep its version")


def put_in_all_formats(rows: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    """Returns the InputSerialization of each key."""
    texts = [("\n".join(map(json.dumps, rows)), {"JSON": {"Type": "Lines"}}), (json.dumps(rows, indent=1), {"JSON": {"Type": "Document"}})]
    for delimiter, quoting, mark in (",", csv.QUOTE_MINIMAL, ""), (";", csv.QUOTE_ALL, "\ufeff"), ("\t", csv.QUOTE_MINIMAL, ""):
        text = io.StringIO()
        csv.writer(text, delimiter=delimiter, quoting=quoting).writerows([COLUMNS, *(row.values() for row in rows)])
        texts.append((mark + text.getvalue(), {"CSV": {"FileHeaderInfo": "USE", "FieldDelimiter": delimiter}}))
    stored = {}
    for number, (text, serialization) in enumerate(texts):
        for name, compress in ("NONE", bytes), ("GZIP", gzip.compress), ("BZIP2", bz2.compress):
            put(f"{number}.{name}", compress(text.encode()))
            stored[f"{number}.{name}"] = serialization | {"CompressionType": name}
    return stored


def is_same(ours: Any, theirs: Any) -> bool:
    return math.isclose(ours, theirs, rel_tol=1e-12) if isinstance(theirs, float) and ours is not None else ours == theirs


def drawn() -> str:
    random, values = Random(SEED), 0
    rows = [draw_row(random, number) for number in range(60)]
    stored = list(put_in_all_formats(rows).items())
    oracle = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "enable_external_access": False})
    oracle.execute(f"CREATE TABLE S3Object ({', '.join(map(' '.join, COLUMNS.items()))})")
    oracle.executemany("INSERT INTO S3Object VALUES (?, ?, ?, ?, ?, ?)", [list(row.values()) for row in rows])
    for _ in range(QUERIES):
        (sql, equivalent), (key, serialization) = draw_query(random), random.choice(stored)
        lines = result(events(key, sql, InputSerialization=serialization, OutputSerialization={"JSON": {}})).splitlines()
        ours = [value for line in lines for value in json.loads(line, parse_float=Decimal).values()]
        theirs = [value for row in oracle.execute(equivalent).fetchall() for value in row]
        wrong = [pair for pair in zip(ours, theirs) if not is_same(*pair)]
        must(len(ours) == len(theirs) and not wrong, f"seed {SEED}, {key}: {len(ours)} values for {len(theirs)}, {wrong[:2]}: {sql}")
        values += len(ours)
    return f"{QUERIES} queries, {values} values"


if step("create", create):
    for check in formats, refusals, ranges, encryption, late_failure, leaving, drawn:
        step(f"select {check.__name__}", check)
