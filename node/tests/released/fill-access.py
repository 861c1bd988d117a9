"""Add accounts, permissions, locks and encrypted objects to a running `keepstone up`, and write down requests with their answers.

Arguments: the file to write, the folder of that `up`, and optionally the names of the parts to run.
The test sends the requests in this order.
"""

import base64
import hashlib
import http.server
import json
import os
import random
import re
import subprocess
import sys
import tempfile
import threading
import urllib.request
from pathlib import Path

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest

FAR = "2100-01-01T00:00:00"
keys, cases, chance = {}, [], random.Random(2026)


def keepstone(line):
    return subprocess.check_output(["keepstone", *line.split(), "--data", sys.argv[2]], text=True)


def client(access=None, secret=None):
    return boto3.client("s3", "us-east-1", endpoint_url=os.environ["S3_ENDPOINT"], aws_access_key_id=access, aws_secret_access_key=secret)


def identity(name, flags):
    keys[name] = re.findall(r'(?m)^(?:access|secret)_key = "(.*)"', keepstone(f"access-key create {flags}"))
    return client(*keys[name])


def expect(caller, method, path, status=200, **more):
    """`more` holds the other fields of `Case` in integration/released/answers.rs."""
    cases.append(dict(caller=caller, method=method, path=path, status=status, **more))


def setting(path, name, *contains):
    expect("owner", "GET", path, query={name: ""}, contains=contains)


def policy(effect, resource, **more):
    statement = dict(Effect=effect, Action="s3:GetObject", Resource=f"arn:aws:s3:::{resource}", **more)
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def permissions():
    keepstone("account create shop")
    shop = identity("shop", "--account shop --root")
    shop_id = shop.list_buckets()["Owner"]["ID"]
    shop.create_bucket(Bucket="orders")
    expect("shop", "GET", "/orders")
    expect("owner", "GET", "/orders", 403)

    with tempfile.NamedTemporaryFile("w") as file:
        print(policy("Deny", "*/secret"), file=file, flush=True)
        keepstone(f"policy put no-secrets {file.name}")
    identity("backup", "--user backup --policy read-only --policy no-secrets")
    s3.create_bucket(Bucket="shared", ObjectOwnership="ObjectWriter")
    s3.put_bucket_acl(Bucket="shared", GrantWrite=f"id={shop_id}", GrantRead=f"id={shop_id}")
    public = policy("Allow", "shared/by-policy", Principal="*")
    s3.put_bucket_policy(Bucket="shared", Policy=public)
    s3.put_public_access_block(Bucket="shared", PublicAccessBlockConfiguration={"BlockPublicPolicy": True})
    everybody = ("owner", "backup", "shop", "anonymous")
    for writer, key, acl, readers in (
        (s3, "secret", {}, ["owner"]),
        (s3, "by-policy", {}, everybody),
        (s3, "by-acl", {"ACL": "public-read"}, everybody),
        (s3, "for-shop", {"GrantRead": f"id={shop_id}"}, ["owner", "backup", "shop"]),
        (shop, "of-shop", {}, ["shop"]),
    ):
        writer.put_object(Bucket="shared", Key=key, Body=b"x", **acl)
        for caller in everybody:
            expect(caller, "GET", f"/shared/{key}", 200 if caller in readers else 403)
    expect("backup", "PUT", "/shared/new", 403)
    expect("shop", "PUT", "/shared/new")
    setting("/shared", "policy", public)
    setting("/shared", "ownershipControls", "ObjectWriter")
    setting("/shared", "publicAccessBlock", "<BlockPublicPolicy>true<")

    s3.put_bucket_cors(Bucket="shared", CORSConfiguration={"CORSRules": [{"AllowedOrigins": ["https://a.example"], "AllowedMethods": ["PUT"]}]})
    for origin, status in (("https://a.example", 200), ("https://b.example", 403)):
        expect("anonymous", "OPTIONS", "/shared/new", status, headers={"origin": origin, "access-control-request-method": "PUT"})


def locks():
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    for key, lock, name, shown in (
        ("retained", dict(ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=FAR + "Z"), "retention", ["COMPLIANCE", FAR]),
        ("held", dict(ObjectLockLegalHoldStatus="ON"), "legal-hold", [">ON<"]),
    ):
        version = s3.put_object(Bucket="locked", Key=key, Body=b"x", **lock)["VersionId"]
        expect("owner", "DELETE", f"/locked/{key}", 403, query={"versionId": version}, headers={"x-amz-bypass-governance-retention": "true"})
        setting(f"/locked/{key}", name, *shown)
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 7}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=default)
    setting("/locked", "object-lock", "GOVERNANCE", "<Days>7<")


def encrypted(name, writing, headers, shown, sizes=(0, 100, 66_000)):
    """Empty, inline, and two chunks; a completed and an open upload. Those have one part, since a second would cost 5 MiB."""

    def reads(key, body):
        expect("owner", "GET", f"/encrypted/{key}", headers=headers, reply_headers=shown, sha256=hashlib.sha256(body).hexdigest())

    for size in sizes:
        body = chance.randbytes(size)
        s3.put_object(Bucket="encrypted", Key=f"{name}/{size}", Body=body, **writing)
        reads(f"{name}/{size}", body)
    for key in (f"{name}/completed", f"{name}/open"):
        body, at = chance.randbytes(9000), dict(Bucket="encrypted", Key=key)
        at.update(writing if headers else {}, UploadId=s3.create_multipart_upload(**at, **writing)["UploadId"])
        etag = s3.upload_part(**at, PartNumber=3, Body=body)["ETag"]
        if key.endswith("completed"):
            s3.complete_multipart_upload(**at, MultipartUpload={"Parts": [{"PartNumber": 3, "ETag": etag}]})
        else:
            parts = f"<CompleteMultipartUpload><Part><PartNumber>3</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
            expect("owner", "POST", f"/encrypted/{key}", query={"uploadId": at["UploadId"]}, headers=headers, body=parts)
        reads(key, body)


def encryption():
    sse, text = "x-amz-server-side-encryption", lambda raw: base64.b64encode(raw).decode()
    s3.create_bucket(Bucket="encrypted")
    encrypted("s3", dict(ServerSideEncryption="AES256"), {}, {sse: "AES256"})

    key = b"thirty-two bytes of the customer"
    shown = {f"{sse}-customer-algorithm": "AES256", f"{sse}-customer-key-md5": text(hashlib.md5(key).digest())}
    encrypted("customer", dict(SSECustomerAlgorithm="AES256", SSECustomerKey=key), {**shown, f"{sse}-customer-key": text(key)}, shown)
    expect("owner", "GET", "/encrypted/customer/100", 400)

    kms = dict(ServerSideEncryption="aws:kms", SSEKMSKeyId="payroll", SSEKMSEncryptionContext=text(b'{"team":"ops"}'))
    keepstone("encryption-key create payroll")
    encrypted("rewrapped", kms, {}, {sse: "aws:kms"}, [100])
    keepstone("encryption-key rotate payroll")
    keepstone("encryption-key retire payroll")
    encrypted("former-generation", kms, {}, {sse: "aws:kms"})
    keepstone("encryption-key rotate payroll")

    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "payroll"}}
    s3.put_bucket_encryption(Bucket="encrypted", ServerSideEncryptionConfiguration={"Rules": [rule]})
    encrypted("by-default", {}, {}, {sse: "aws:kms"}, [100])
    expect("owner", "PUT", "/encrypted/new", body="written later", reply_headers={sse: "aws:kms"})
    expect("owner", "GET", "/encrypted/new", contains=["written later"])


def events():
    """Only settings. No event may wait or arise later: the test would post it to a port that is not its own."""

    class Hook(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(204)
            self.end_headers()

    hook = http.server.HTTPServer(("127.0.0.1", 0), Hook)
    threading.Thread(target=hook.serve_forever, daemon=True).start()
    arn = keepstone(f"webhook add hook http://127.0.0.1:{hook.server_port}/s3").strip()
    s3.create_bucket(Bucket="watched")
    rules = {"QueueConfigurations": [{"QueueArn": arn, "Events": ["s3:ObjectCreated:*"]}]}
    s3.put_bucket_notification_configuration(Bucket="watched", NotificationConfiguration=rules)
    setting("/watched", "notification", arn, "s3:ObjectCreated:*")
    s3.create_bucket(Bucket="logs")
    s3.put_bucket_logging(Bucket="watched", BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": "logs", "TargetPrefix": "access/"}})
    setting("/watched", "logging", ">logs<", ">access/<")


def role(name: str, **statement: object) -> dict[str, str]:
    """Returns the parameters with which it is assumed."""
    with tempfile.NamedTemporaryFile("w") as file:
        print(json.dumps({"Statement": dict(Effect="Allow", **statement)}), file=file, flush=True)
        arn = keepstone(f"role put {name} {file.name} --policy read-only").strip()
    return dict(Action=str(statement["Action"]).removeprefix("sts:"), RoleArn=arn, RoleSessionName="check")


def namesakes() -> None:
    """Both users lose their key and get another. `replaced` is removed in between."""
    statuses = {"kept": 200, "replaced": 403}
    users = {name: identity(name, f"--user {name} --policy bucket:uploads") for name in statuses}
    named = {"AWS": [f"arn:aws:iam::000000000001:user/{name}" for name in users]}
    assume = role("named", Action="sts:AssumeRole", Principal=named)
    for bucket in ("named", "uploads"):
        s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket="named", Key="key")
    statements = [dict(Sid="Twice", Effect="Allow", Principal=named, Action="s3:GetObject", Resource="arn:aws:s3:::named/*")] * 2
    s3.put_bucket_policy(Bucket="named", Policy=json.dumps({"Statement": statements}))
    for name, status in statuses.items():
        upload = users[name].create_multipart_upload(Bucket="uploads", Key=name)["UploadId"]
        keepstone(f"access-key remove {keys[name][0]}")
        if name == "replaced":
            keepstone(f"user remove {name}")
        identity(name, f"--user {name} --no-policy")
        expect(name, "GET", "/named/key", status)
        expect(name, "GET", f"/uploads/{name}", status, query={"uploadId": upload})
        expect(name, "POST", "/", status, query=assume)
        [user_id] = re.findall(rf"(AIDA\w+) +\S+ +{name} ", keepstone("user list"))
        expect(name, "POST", "/", query={"Action": "GetCallerIdentity"}, contains=[f">{user_id}<"])
    setting("/named", "policy", "removed:" + named["AWS"][1])


def provider() -> None:
    """Keys of all sizes, and a condition on a claim. The token file is gone afterwards, so the test fetches nothing."""
    folder = Path(__file__).parents[3] / "crates/keys/tests/oidc"
    server = http.server.HTTPServer(("127.0.0.1", 0), lambda *request: http.server.SimpleHTTPRequestHandler(*request, directory=folder))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    with tempfile.NamedTemporaryFile("w") as file:
        print("token", file=file, flush=True)
        source = f"--keys-url http://127.0.0.1:{server.server_port}/sizes.json --token-file {file.name}"
        arn = keepstone(f"oidc put https://cluster.test --audience keepstone {source}").strip()
    condition = {"Null": {"cluster.test:azp": "false"}}
    assume = role("pod", Action="sts:AssumeRoleWithWebIdentity", Principal={"Federated": arn}, Condition=condition)
    for token in (folder / "sizes.txt").read_text().split()[2:6]:
        expect("anonymous", "POST", "/", query=dict(assume, WebIdentityToken=token))


def additions() -> None:
    """Blocked encryption types, a tag from S3 Control, and a form's metadata whose name fits no header."""
    s3.create_bucket(Bucket="added")
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}, "BlockedEncryptionTypes": {"EncryptionType": ["SSE-C"]}}
    s3.put_bucket_encryption(Bucket="added", ServerSideEncryptionConfiguration={"Rules": [rule]})
    setting("/added", "encryption", ">AES256<", ">SSE-C<")

    # boto3 would send this call to another host name.
    url = os.environ["S3_ENDPOINT"] + "/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Aadded"
    body = b"<TagResourceRequest><Tags><Tag><Key>team</Key><Value>red</Value></Tag></Tags></TagResourceRequest>"
    call = AWSRequest("POST", url, {"x-amz-account-id": "000000000001", "content-type": "application/xml"}, body)
    S3SigV4Auth(boto3.Session().get_credentials(), "s3", "us-east-1").add_auth(call)
    urllib.request.urlopen(urllib.request.Request(url, body, dict(call.headers)))
    setting("/added", "tagging", ">team<", ">red<")

    form = s3.generate_presigned_post("added", "form", {"x-amz-meta-a b": "c"}, [{"x-amz-meta-a b": "c"}])
    fields = dict(form["fields"], file="posted").items()
    parts = "".join(f'--b\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n' for name, value in fields) + "--b--\r\n"
    urllib.request.urlopen(urllib.request.Request(form["url"], parts.encode(), {"content-type": "multipart/form-data; boundary=b"}))
    expect("owner", "GET", "/added/form", contains=["posted"], reply_headers={"x-amz-missing-meta": "1"})


def website() -> None:
    """A website, a page, and an object that redirects."""
    s3.create_bucket(Bucket="site")
    rule = {"Condition": {"KeyPrefixEquals": "old/"}, "Redirect": {"ReplaceKeyPrefixWith": "new/"}}
    site = {"IndexDocument": {"Suffix": "index.html"}, "ErrorDocument": {"Key": "404.html"}, "RoutingRules": [rule]}
    s3.put_bucket_website(Bucket="site", WebsiteConfiguration=site)
    setting("/site", "website", ">index.html<", ">404.html<", ">old/<", ">new/<")
    s3.put_object(Bucket="site", Key="index.html", Body=b"<p>" * 10_000 + b"end")
    expect("owner", "GET", "/site/index.html", contains=["<p>end"])
    s3.put_object(Bucket="site", Key="moved", WebsiteRedirectLocation="/index.html")
    expect("owner", "GET", "/site/moved", reply_headers={"x-amz-website-redirect-location": "/index.html"})


def classes() -> None:
    """A re-encoded object, a class with its own scheme, a restore and a transition rule."""
    body = b"<p>" * 10_000 + b"end"
    s3.create_bucket(Bucket="tiers")
    s3.put_object(Bucket="tiers", Key="moved", Body=body)
    keepstone("class set STANDARD rs(3,3)")
    keepstone("class set GLACIER rs(2,4)")
    for key in ("archived", "restored"):
        s3.put_object(Bucket="tiers", Key=key, Body=body, StorageClass="GLACIER")
    s3.restore_object(Bucket="tiers", Key="restored", RestoreRequest={"Days": 30_000})
    rule = {"Status": "Enabled", "Filter": {"Prefix": "logs/"}, "Transitions": [{"Days": 45, "StorageClass": "STANDARD_IA"}]}
    s3.put_bucket_lifecycle_configuration(Bucket="tiers", LifecycleConfiguration={"Rules": [rule]})
    expect("owner", "GET", "/tiers/moved", contains=["<p>end"])
    expect("owner", "GET", "/tiers/archived", 403, contains=["InvalidObjectState"])
    expect("owner", "GET", "/tiers/restored", contains=["<p>end"], reply_headers={"x-amz-storage-class": "GLACIER"})
    setting("/tiers", "lifecycle", ">45<", ">STANDARD_IA<")


def tenants() -> None:
    """A quota with room for one more object, a rate limit and an admin token."""
    s3.create_bucket(Bucket="bounded")
    s3.put_object(Bucket="bounded", Key="first", Body=b"x")
    keepstone("quota set --bucket bounded --objects 2")
    keepstone("account create paced")
    keepstone("rate-limit set --account paced --requests 500")
    keepstone("token create monitor --scope view")
    expect("owner", "PUT", "/bounded/second")
    expect("owner", "PUT", "/bounded/third", 403, contains=["QuotaExceeded"])


def replication() -> None:
    """A link between two buckets of the store, with completed and pending versions.

    `peer.invalid` must resolve to the store while this runs. In the test it does not, so the link reaches nothing.
    """

    def put(text: str, statuses: dict[str, str]) -> None:
        version = s3.put_object(Bucket="sender", Key="key", Body=text * 3000)["VersionId"]
        for bucket, status in statuses.items():
            shown = {"x-amz-replication-status": status}
            expect("owner", "GET", f"/{bucket}/key", query={"versionId": version}, contains=[text], reply_headers=shown)

    sent = {"sender": "COMPLETED", "receiver": "REPLICA"}
    for bucket in sent:
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    put("existing", sent)
    with tempfile.NamedTemporaryFile("w") as file:
        print(keepstone("access-key create --name link --policy bucket:receiver:replica"), file=file, flush=True)
        keepstone("replication accept receiver --access-key link")
        keepstone(f"remote add peer {os.environ['S3_ENDPOINT'].replace('127.0.0.1', 'peer.invalid')}/receiver --credentials-file {file.name}")
    on = {"Status": "Enabled"}
    rule = dict(on, Priority=1, Filter={}, DeleteMarkerReplication=on, ExistingObjectReplication=on, Destination={"Bucket": "arn:aws:s3:::peer"})
    s3.put_bucket_replication(Bucket="sender", ReplicationConfiguration={"Role": "", "Rules": [rule]})
    put("ranked", sent)
    s3.delete_object(Bucket="sender", Key="key")
    for verb in ("wait", "verify", "pause"):
        keepstone(f"replication {verb} sender")
    put("pending", {"sender": "PENDING"})
    expect("owner", "GET", "/receiver/key", 404, reply_headers={"x-amz-delete-marker": "true"})
    expect("owner", "PUT", "/sender/key", body="written later", reply_headers={"x-amz-replication-status": "PENDING"})
    expect("owner", "GET", "/sender/key", contains=["written later"])
    setting("/sender", "replication", ":::peer<")


def imports() -> None:
    """Versions and the key pair of the empty store that `SOURCE_ENDPOINT`, `SOURCE_ACCESS_KEY` and `SOURCE_SECRET_KEY` name."""
    url, access, secret = (os.environ[f"SOURCE_{name}"] for name in ("ENDPOINT", "ACCESS_KEY", "SECRET_KEY"))
    source = boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id=access, aws_secret_access_key=secret)
    keys["imported"] = [access, secret]
    source.create_bucket(Bucket="imported")
    for text in ("unversioned", "older", "newer"):
        version = source.put_object(Bucket="imported", Key="key", Body=text * 3000).get("VersionId", "null")
        expect("imported", "GET", "/imported/key", query={"versionId": version}, contains=[text])
        source.put_bucket_versioning(Bucket="imported", VersioningConfiguration={"Status": "Enabled"})
    with tempfile.NamedTemporaryFile("w") as file:
        print(f'access_key = "{access}"\nsecret_key = "{secret}"', file=file, flush=True)
        keepstone(f"access-key import {file.name} --policy read-only")
        keepstone(f"import {url} --credentials-file {file.name} --finish")
    expect("imported", "GET", "/imported/key", contains=["newer"])
    expect("imported", "PUT", "/imported/key", 403)


s3 = client()
FILLS = (permissions, locks, encryption, events, namesakes, provider, additions, website, classes, tenants, replication, imports)
PARTS = {fill.__name__: fill for fill in FILLS}
for part in sys.argv[3:] or PARTS:
    PARTS[part]()
with open(sys.argv[1], "w") as out:
    out.write('{"keys": %s, "cases": [\n%s\n]}\n' % (json.dumps(keys), ",\n".join(map(json.dumps, cases))))
print(len(cases), "requests")
