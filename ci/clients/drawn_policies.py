"""Statements of MinIO's policies, drawn for the buckets `pay` and `pay-log`. MinIO refuses many of them."""

import random
from typing import Any

ACTIONS = """* * * * Get* Put* List* Delete* *Object *Version* *Bucket* GetObject GetObject PutObject DeleteObject ListBucket ListBucket
    GetObjectVersion DeleteObjectVersion ListBucketVersions GetObjectTagging GetObjectVersionTagging PutObjectVersionTagging
    GetObjectVersionAttributes GetBucketPolicy PutBucketPolicy GetBucketLocation ListAllMyBuckets ListBucketMultipartUploads""".split()  # noqa: SIM905
RESOURCES = """* * */* pay pay/ pay/* pay/* pay* pay? p?y *-log *-log/* pay*/* p*g/* pay/a/* pay/a* */a/* pay/a/k *k pay-log pay-log/*
    pay/${aws:username}/* pay/${aws:userid}* pay/${jwt:sub}/*""".split()  # noqa: SIM905
CONDITIONS = [
    *((operator, "s3:prefix", value) for operator in ("StringLike", "StringNotLike") for value in ("a/*", "*", "${aws:username}/*")),
    *((operator, "aws:SourceIp", value) for operator in ("IpAddress", "NotIpAddress") for value in ("127.0.0.0/8", "10.0.0.0/8")),
    *((operator, "aws:Referer", value) for operator in ("StringLike", "StringNotLike") for value in ("http://site.test/*", "*")),
    *((operator, key, "user1*") for operator in ("StringLike", "StringNotLike") for key in ("aws:username", "aws:userid")),
    *(("Null", key, "true") for key in ("s3:prefix", "aws:Referer", "s3:versionid", "s3:x-amz-server-side-encryption")),
    ("StringEquals", "s3:prefix", ""),
    ("ForAllValues:StringNotEquals", "s3:prefix", "a/"),
    ("NumericNotEquals", "s3:max-keys", "5"),
    ("StringEquals", "aws:groups", "group0"),
    ("StringEquals", "s3:ExistingObjectTag/a", "b"),
    ("Bool", "aws:SecureTransport", "false"),
    ("DateGreaterThan", "aws:CurrentTime", "2020-01-01T00:00:00Z"),
]


def draw_statement(draw: random.Random, effect: str, resources: list[str]) -> dict[str, Any]:
    """Never with NotAction, which MinIO 2025-01 takes but cannot export."""
    actions = ["*"] if effect == "Deny" and draw.random() < 0.03 else [f"s3:{name}" for name in draw.sample(ACTIONS, draw.randint(1, 3))]
    arns = sorted({f"arn:aws:s3:::{pattern}" for pattern in draw.sample(resources, draw.randint(1, 2))})
    statement: dict[str, Any] = {
        "Effect": effect,
        "Action": sorted(set(actions)),
        "NotResource" if draw.random() < 0.1 else "Resource": arns,
    }
    if draw.random() < 0.4:
        operator, key, value = draw.choice(CONDITIONS)
        statement["Condition"] = {operator: {key: [value]}}
    return statement
