"""What boto3 must be able to do through a reverse proxy. The proxy always serves TLS; the run's scheme is that of its upstream."""

import gzip
import json
import socket
import sys
from collections.abc import Callable
from urllib.parse import urlencode, urlsplit

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
import urllib3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.client import BaseClient
from botocore.config import Config

from report import DOMAIN, ENDPOINT, FILES, HOST, LARGE, MIDDLE, bytes_of, compare, documented, must, run, size_name, step

BUCKET = "proxy-bucket"
KEYS = ["a b+c", "a//b", "/first", "last/", "a/./b", "a/../b", "100%", "a%2Fb", "a?b#c&d=e;f", "a\\b", "a\tb\nc", "ü€😀", "ü" * 512]
# Not the address of the proxy, so that a policy can tell the two apart.
CLIENT_ADDRESS = "127.0.0.2"
with socket.create_server(("127.0.0.1", 0)) as free:
    PORT = free.getsockname()[1]


def configuration(language: str, changes: dict[str, str]) -> str:
    """The manual's, for this run's server and with `changes`. Also makes `s3.crt` and `s3.key`."""
    names = "-subj", "/CN=proxy", "-addext", "subjectAltName=IP:127.0.0.1"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "s3.key", "-out", "s3.crt", *names)
    [site] = documented(language)
    for example, ours in {"127.0.0.1:9000": HOST, "http://": f"{urlsplit(ENDPOINT).scheme}://", **changes}.items():
        must(example in site, f"the manual's configuration lacks {example}")
        site = site.replace(example, ours)
    return site


def client(host: str = "127.0.0.1", style: str = "path", signature: str = "s3v4") -> BaseClient:
    config = Config(signature_version=signature, retries={"total_max_attempts": 1}, s3={"addressing_style": style}, read_timeout=600)
    return boto3.client("s3", endpoint_url=f"https://{host}:{PORT}", verify="s3.crt", config=config)


def send(method: str, url: str, body: bytes | None = None, status: int = 200, headers: dict[str, str] | None = None) -> bytes:
    """Send a request to the proxy, whatever host the URL names."""
    _, _, host, target = url.split("/", 3)
    with urllib3.HTTPSConnectionPool("127.0.0.1", PORT, ca_certs="s3.crt", source_address=(CLIENT_ADDRESS, 0), timeout=60) as pool:
        reply = pool.urlopen(method, f"/{target}", body, {"Host": host, **(headers or {})}, retries=False, decode_content=False)
    must(reply.status == status, f"{method} /{target[:60]} got {reply.status}, not {status}: {reply.data[:300]!r}")
    return reply.data


def put(file: str) -> None:
    with open(file, "rb") as stream:
        s3.put_object(Bucket=BUCKET, Key="whole", Body=stream)
    compare(file, s3.get_object(Bucket=BUCKET, Key="whole")["Body"])


def multipart() -> None:
    s3.upload_file(LARGE, BUCKET, "parts")
    s3.copy_object(Bucket=BUCKET, Key="copy", CopySource=f"{BUCKET}/parts")
    compare(LARGE, s3.get_object(Bucket=BUCKET, Key="copy")["Body"])


def keys() -> None:
    for key in KEYS:
        s3.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
    pages = s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, PaginationConfig={"PageSize": 1})
    listed = list(pages.search("Contents[].Key"))
    must(listed == sorted(KEYS), f"{listed}")


def metadata(spelling: Callable[[str], str]) -> None:
    """The headers exceed nginx's default buffers in both directions."""
    names = {"under_score": "1", "dot.ted": "2", **{f"n{number}": "x" for number in range(80)}, "long": "x" * 1500}
    tags = urlencode({str(number): "ü" * 200 for number in range(7)})
    s3.put_object(Bucket=BUCKET, Key="metadata", Metadata=names, ContentDisposition="x" * 1000, Tagging=tags)
    served = s3.head_object(Bucket=BUCKET, Key="metadata")["Metadata"]
    must(served == {spelling(name): value for name, value in names.items()}, f"other metadata: {sorted(served)}")


def presign(signer: BaseClient) -> None:
    for key in KEYS:
        must(send("GET", signer.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": key})) == key.encode(), f"wrong {key}")
    send("PUT", signer.generate_presigned_url("put_object", {"Bucket": BUCKET, "Key": "presigned"}), bytes_of(MIDDLE))
    compare(MIDDLE, s3.get_object(Bucket=BUCKET, Key="presigned")["Body"])


def allow_reading(**elements: object) -> None:
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{BUCKET}/*", **elements}
    s3.put_bucket_policy(Bucket=BUCKET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))


def policy() -> None:
    """Policies see the client's address and scheme, not those of the proxy or those that the client claims."""
    claimed = {"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "http"}
    for address, status in (CLIENT_ADDRESS, 200), ("127.0.0.1", 403), ("192.0.2.1", 403):
        allow_reading(Condition={"IpAddress": {"aws:SourceIp": address}, "Bool": {"aws:SecureTransport": "true"}})
        send("GET", f"https://{DOMAIN}/{BUCKET}/last/", status=status, headers=claimed)


def cdn() -> None:
    """CloudFront adds this header to the requests that it forwards."""
    allow_reading()
    send("GET", f"https://{DOMAIN}/{BUCKET}/last/", headers={"X-Amz-Cf-Id": "abc"})


def signed_headers() -> None:
    """Proxies drop some of these. Veeam signs the first."""

    class Signer(S3SigV4Auth):
        def headers_to_sign(self, request):
            return AWSRequest(headers={name.lower(): value for name, value in request.headers.items()}).headers

    for name, value in ("content-length", "0"), ("expect", "100-continue"), ("connection", "keep-alive"):
        request = AWSRequest("GET", f"https://{DOMAIN}/{BUCKET}/last/", {"host": DOMAIN, name: value})
        Signer(boto3.Session().get_credentials(), "s3", "us-east-1").add_auth(request)
        send("GET", request.url, headers={name: value for name, value in request.headers.items() if name != "host"})


def packed() -> None:
    """A client that names no encoding gets the stored bytes."""
    body = gzip.compress(b"text")
    s3.put_object(Bucket=BUCKET, Key="packed", Body=body, ContentEncoding="gzip")
    url = s3.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": "packed"})
    must(send("GET", url, headers={"Accept-Encoding": urllib3.util.SKIP_HEADER}) == body, "the proxy unpacked it")


def steps(spelling: Callable[[str], str] = str) -> None:
    """`spelling` is what the proxy does to the name of a metadata entry."""
    s3.create_bucket(Bucket=BUCKET)
    step("list odd keys", keys)
    for file in FILES:
        step(f"put and get {size_name(file)}", put, file)
    step("multipart", multipart)
    step("metadata", metadata, spelling)
    step("presign", presign, s3)
    step("presign version 2", presign, client(signature="s3"))
    step("presign for a virtual host", presign, client(DOMAIN, "virtual"))
    step("get with signed headers", signed_headers)
    step("get packed bytes", packed)
    step("policy", policy)
    step("get as a CDN", cdn)


s3 = client()
