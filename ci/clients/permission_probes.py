"""Requests that show what a caller may do. They are signed here, because boto3 would take ten times as long."""

import base64
import hashlib
import hmac
import http.client
import re
import time
from collections.abc import Iterator
from urllib.parse import quote

Keys = tuple[str, str] | None
TAGS = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
LIFECYCLE = "<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter>"
LIFECYCLE += "<Expiration><Days>9</Days></Expiration></Rule></LifecycleConfiguration>"
SETTINGS = "location versions uploads policy policyStatus acl cors versioning tagging lifecycle encryption object-lock notification"
SETTINGS += " replication website logging requestPayment accelerate"


def send(address: str, keys: Keys, method: str, target: str, body: str | bytes = b"", region: str = "us-east-1", **more: str) -> tuple[int, bytes, str]:
    """The status, body and version id of the answer. `target` is not encoded, and `more` has headers with `_` for `-`."""
    body = body.encode() if isinstance(body, str) else body
    path, _, query = target.partition("?")
    pairs = sorted(pair.partition("=") for pair in query.split("&") if pair)
    query = "&".join(f"{name}={quote(value, safe='')}" for name, _, value in pairs)
    headers = {"host": address} | {name.replace("_", "-"): value for name, value in more.items()}
    if body:
        headers["content-md5"] = base64.b64encode(hashlib.md5(body).digest()).decode()
    if keys:
        stamp, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        headers = dict(sorted((headers | {"x-amz-date": stamp, "x-amz-content-sha256": digest}).items()))
        scope, names = f"{stamp[:8]}/{region}/s3/aws4_request", ";".join(headers)
        request = "\n".join([method, f"/{path}", query, *(f"{name}:{value}" for name, value in headers.items()), "", names, digest])
        signature = f"AWS4{keys[1]}".encode()
        for part in [*scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={keys[0]}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
    connection = http.client.HTTPConnection(address, timeout=300)
    try:
        connection.request(method, f"/{path}?{query}".rstrip("?"), body, headers)
        answer = connection.getresponse()
        return answer.status, answer.read(), answer.getheader("x-amz-version-id", "")
    finally:
        connection.close()


class Prober:
    """Asks one store. Its buckets have object lock, and so versions."""

    def __init__(self, address: str, root: Keys) -> None:
        self.address, self.root = address, root
        self.versions: dict[str, str] = {}
        self.uploads: dict[str, str] = {}

    def must(self, method: str, target: str, body: str | bytes = b"", **headers: str) -> tuple[bytes, str]:
        """A request of the root."""
        status, answer, version = send(self.address, self.root, method, target, body, **headers)
        if status >= 300:
            raise RuntimeError(f"{method} {target}: {status} {answer[:300]!r}")
        return answer, version

    def allows(self, keys: Keys, method: str, target: str, body: str = "", **headers: str) -> bool:
        status, answer, _ = send(self.address, keys, method, target, body, **headers)
        if status >= 500 and status != 501 or b"SignatureDoesNotMatch" in answer:
            raise RuntimeError(f"{method} {target}: {status} {answer[:300]!r}")
        # DeleteObjects answers 200 with an error for each key, at MinIO even if the access key is disabled.
        return status != 403 and not re.search(rb"<Code>(AccessDenied|InvalidAccessKeyId)", answer)

    def of_bucket(self, keys: Keys, bucket: str, prefixes: list[str]) -> Iterator[tuple[str, bool]]:
        """Each request, and whether it is allowed. The bucket must not be empty."""
        requests = [("GET", f"?{name}", "") for name in SETTINGS.split()]
        requests += [("GET", f"?{kind}&prefix={prefix}", "") for prefix in prefixes for kind in ("list-type=2", "versions", "uploads")]
        requests += [(method, "", "") for method in ("GET", "HEAD", "PUT", "DELETE")]
        requests += [("PUT", "?tagging", TAGS), ("PUT", "?versioning", VERSIONING), ("PUT", "?lifecycle", LIFECYCLE), ("PUT", "?policy", "{}")]
        for method, query, body in requests:
            yield f"{method} {bucket}{query}", self.allows(keys, method, bucket + query, body)

    def of_object(self, keys: Keys, path: str) -> Iterator[tuple[str, bool]]:
        """The same for `BUCKET/KEY`. It writes and deletes `KEY-spare`, and `KEY` keeps its bytes and tags."""
        spare = f"{path}-spare"
        if path not in self.versions:
            self.versions[path] = self.must("PUT", path, "1", x_amz_tagging="a=b")[1]
            self.uploads[path] = re.findall("<UploadId>(.*?)<", self.must("POST", f"{path}?uploads")[0].decode())[0]
        bucket, key = spare.split("/", 1)
        named = f"versionId={self.versions[path]}"
        requests: dict[str, tuple[str, str, str, dict[str, str]]] = {}
        for label, version in (("", ""), (" of a version", named)):
            requests |= {f"GET {name}{label}": ("GET", f"{path}?{name}&{version}", "", {}) for name in ("", "tagging", "acl", "retention", "legal-hold")}
            requests[f"GET attributes{label}"] = ("GET", f"{path}?attributes&{version}", "", {"x_amz_object_attributes": "ETag"})
            requests[f"PUT tagging{label}"] = ("PUT", f"{path}?tagging&{version}", TAGS, {})
            requests[f"DELETE{label}"] = ("DELETE", f"{spare}?{version}", "", {})
            entry = f"<Key>{key}</Key>" + (version and f"<VersionId>{self.versions[path]}</VersionId>")
            requests[f"POST delete{label}"] = ("POST", f"{bucket}?delete", f"<Delete><Object>{entry}</Object></Delete>", {})
        requests["GET with a referer"] = ("GET", path, "", {"referer": "http://site.test/a"})
        requests["GET parts"] = ("GET", f"{path}?uploadId={self.uploads[path]}", "", {})
        requests["PUT"] = ("PUT", spare, "1", {})
        requests["PUT with tags"] = ("PUT", path, "1", {"x_amz_tagging": "a=b"})
        requests["PUT if-match"] = ("PUT", path, "1", {"if_match": f'"{"0" * 32}"'})
        requests["PUT copy"] = ("PUT", spare, "", {"x_amz_copy_source": path})
        requests["PUT legal-hold"] = ("PUT", f"{path}?legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>", {})
        for label, (method, target, body, headers) in requests.items():
            yield f"{label} {path}", self.allows(keys, method, target, body, **headers)
        # The copy needs this right here. On a missing object, the stores would answer differently.
        self.must("PUT", spare, "1")
        yield f"PUT tagging of the spare {path}", self.allows(keys, "PUT", f"{spare}?tagging", TAGS)
