"""boto3 on who may do what: accounts, policies, ACLs, temporary credentials, encryption, locks, forms, and the events that tell of it."""

import json
import os
import queue
import re
import sys
from datetime import datetime, timedelta, timezone

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
import urllib3
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import ClientError

from report import CERTIFICATE, ENDPOINT, LARGE, MIDDLE, bytes_of, compare, fetch, must, run, serve, step

ACCOUNT = "000000000001"


def client(signature=None, **keys):
    config = Config(signature_version=signature, retries={"total_max_attempts": 1}, s3={"addressing_style": "path"}, read_timeout=600)
    return boto3.client("s3", endpoint_url=ENDPOINT, config=config, **keys)


s3, anonymous = client(), client(signature=UNSIGNED)


def keepstone(*arguments):
    return run(os.environ["KEEPSTONE_BINARY"], *arguments, "--data", os.environ["KEEPSTONE_DATA_FOLDER"])


def identity(*flags):
    keys = dict(re.findall(r'(\w+) = "(.*)"', keepstone("access-key", "create", *flags)))
    return {"aws_access_key_id": keys["access_key"], "aws_secret_access_key": keys["secret_key"]}


def bucket(name, **options):
    """A new bucket with one object. Returns the arguments that name the object."""
    s3.create_bucket(Bucket=name, **options)
    s3.put_object(Bucket=name, Key="key", Body=b"hello")
    return {"Bucket": name, "Key": "key"}


def refused(call, code="AccessDenied", **arguments):
    try:
        call(**arguments)
    except ClientError as error:
        return must(error.response["Error"]["Code"] == code, f"not {code}: {error}")
    must(False, f"{call.__name__} succeeded")


def reads(who, **arguments):
    must(who.get_object(**arguments)["Body"].read() == b"hello", "wrong bytes")


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def post(who, name, status, fields=None):
    """Upload MIDDLE as the key `form`."""
    form = who.generate_presigned_post(name, "form", Fields=fields, Conditions=[dict([pair]) for pair in (fields or {}).items()])
    reply = urllib3.PoolManager(retries=False).request("POST", form["url"], fields={**form["fields"], "file": ("a", bytes_of(MIDDLE))})
    must(reply.status == status, f"a form got {reply.status}, not {status}: {reply.data}")


def accounts():
    at = bucket("owned", ObjectOwnership="ObjectWriter")
    keepstone("account", "create", "tenant")
    tenant = client(**identity("--account", "tenant"))
    listed = tenant.list_buckets()
    must(listed["Buckets"] == [], "it sees the buckets of another account")
    refused(tenant.create_bucket, "BucketAlreadyExists", Bucket="owned")
    refused(tenant.get_object, **at)
    s3.put_object_acl(**at, GrantRead=f"id={listed['Owner']['ID']}")
    reads(tenant, **at, ExpectedBucketOwner=ACCOUNT)
    refused(tenant.get_object, **at, ExpectedBucketOwner="000000000009")


def read_only():
    at, reader = bucket("backups"), client(**identity("--policy", "read-only"))
    reads(reader, **at)
    refused(reader.put_object, **at)
    refused(reader.delete_object, **at)
    post(reader, "backups", 403)


def bucket_policy():
    at = bucket("published")
    public = {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::published/*"}
    s3.put_bucket_policy(Bucket="published", Policy=policy(public))
    must(s3.get_bucket_policy_status(Bucket="published")["PolicyStatus"]["IsPublic"], "it is not told to be public")
    reads(anonymous, **at)
    post(anonymous, "published", 204)
    refused(anonymous.list_objects_v2, Bucket="published")
    deny = {**public, "Effect": "Deny", "Condition": {"Bool": {"aws:SecureTransport": "true" if CERTIFICATE else "false"}}}
    s3.put_bucket_policy(Bucket="published", Policy=policy(public, deny))
    refused(s3.get_object, **at)
    s3.delete_bucket_policy(Bucket="published")
    refused(anonymous.get_object, **at)
    post(anonymous, "published", 403)


def acls():
    at = bucket("granted")
    refused(s3.put_object_acl, "AccessControlListNotSupported", **at, ACL="public-read")
    s3.put_bucket_ownership_controls(Bucket="granted", OwnershipControls={"Rules": [{"ObjectOwnership": "ObjectWriter"}]})
    post(s3, "granted", 204, {"acl": "public-read"})
    refused(anonymous.get_object, **at)
    acl = s3.get_object_acl(Bucket="granted", Key="form")
    s3.put_object_acl(**at, AccessControlPolicy={"Owner": acl["Owner"], "Grants": acl["Grants"]})
    reads(anonymous, **at)
    s3.put_public_access_block(Bucket="granted", PublicAccessBlockConfiguration={"IgnorePublicAcls": True, "BlockPublicAcls": True})
    refused(anonymous.get_object, **at)
    refused(s3.put_object, **at, ACL="public-read")


def encryption(name, writing, reading):
    at = bucket(name)
    s3.upload_file(LARGE, **at, ExtraArgs=dict(writing))
    reply = s3.get_object(**at, **reading)
    must(all(reply.get(told) == writing.get(told) for told in ("ServerSideEncryption", "SSECustomerAlgorithm")), f"{reply}")
    compare(LARGE, reply["Body"])
    must(s3.get_object(**at, **reading, Range="bytes=65510-65540")["Body"].read() == bytes_of(LARGE)[65510:65541], "wrong range")
    s3.copy_object(Bucket=name, Key="plain", CopySource=at, **{f"CopySource{field}": value for field, value in reading.items()})
    compare(LARGE, s3.get_object(Bucket=name, Key="plain")["Body"])
    return at


def store_key():
    encryption("sse-s3", {"ServerSideEncryption": "AES256"}, {})
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
    s3.put_bucket_encryption(Bucket="sse-s3", ServerSideEncryptionConfiguration={"Rules": [rule]})
    post(s3, "sse-s3", 204)
    reply = s3.get_object(Bucket="sse-s3", Key="form")
    must(reply.get("ServerSideEncryption") == "AES256", "the bucket's default was not applied")
    compare(MIDDLE, reply["Body"])


def named_key():
    keepstone("encryption-key", "create", "payroll")
    at = encryption("sse-kms", {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "payroll"}, {})
    keepstone("encryption-key", "rotate", "payroll")
    compare(LARGE, s3.get_object(**at)["Body"])


def customer_key():
    right, wrong = ({"SSECustomerAlgorithm": "AES256", "SSECustomerKey": letter * 32} for letter in "ab")
    at = encryption("sse-c", right, right)
    refused(s3.get_object, "InvalidRequest", **at)
    refused(s3.get_object, **at, **wrong)


def locks():
    at = bucket("locked", ObjectLockEnabledForBucket=True)
    default = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}}
    s3.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration=default)
    version = {**at, "VersionId": s3.put_object(**at, Body=b"hello")["VersionId"]}
    refused(s3.delete_object, **version)
    s3.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    refused(s3.delete_object, **version, BypassGovernanceRetention=True)
    s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    s3.delete_object(**version, BypassGovernanceRetention=True)
    until = datetime.now(timezone.utc).replace(microsecond=0) + timedelta(days=2)
    version["VersionId"] = s3.put_object(**at, Body=b"hello", ObjectLockMode="COMPLIANCE", ObjectLockRetainUntilDate=until)["VersionId"]
    must(s3.get_object_retention(**version)["Retention"] == {"Mode": "COMPLIANCE", "RetainUntilDate": until}, "another retention")
    refused(s3.delete_object, **version, BypassGovernanceRetention=True)


def events():
    at, requests = bucket("watched"), queue.Queue()
    keepstone("webhook", "add", "hook", serve({}, requests))
    rule = {"QueueArn": f"arn:aws:sqs:us-east-1:{ACCOUNT}:hook", "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}
    s3.put_bucket_notification_configuration(Bucket="watched", NotificationConfiguration={"QueueConfigurations": [rule]})
    s3.put_object(**at)
    post(s3, "watched", 204)
    s3.delete_object(**at)
    missing = {("ObjectCreated:Put", "key"), ("ObjectCreated:Post", "form"), ("ObjectRemoved:Delete", "key")}
    try:
        while missing:
            records = json.loads(requests.get(timeout=30)[1]).get("Records", [])
            missing -= {(record["eventName"], record["s3"]["object"]["key"]) for record in records}
    except queue.Empty:
        must(False, f"no events {missing}")


def logging():
    """Only the setting: the first log object comes minutes later."""
    bucket("logged")
    bucket("logs")
    target = {"TargetBucket": "logs", "TargetPrefix": "access/"}
    s3.put_bucket_logging(Bucket="logged", BucketLoggingStatus={"LoggingEnabled": target})
    must(target.items() <= s3.get_bucket_logging(Bucket="logged")["LoggingEnabled"].items(), "another target")


def sts(**keys):
    return boto3.client("sts", endpoint_url=ENDPOINT, **keys)


def temporary(answer):
    keys = answer["Credentials"]
    must(keys["Expiration"] > datetime.now(timezone.utc), "it has expired")
    return dict(aws_access_key_id=keys["AccessKeyId"], aws_secret_access_key=keys["SecretAccessKey"], aws_session_token=keys["SessionToken"])


def role(name, action, principal, condition, *flags):
    with open("trust.json", "w") as file:
        file.write(policy({"Effect": "Allow", "Action": action, "Principal": principal, "Condition": {"StringEquals": condition}}))
    return keepstone("role", "put", name, "trust.json", *flags).strip()


def session_token():
    key, keys = bucket("session"), temporary(sts().get_session_token(DurationSeconds=900))
    must(sts(**keys).get_caller_identity()["Arn"] == f"arn:aws:iam::{ACCOUNT}:root", "another caller")
    for signature in None, "s3v4":
        who = client(signature, **keys)
        who.upload_file(LARGE, "session", "large")
        reads(who, **key)
        must(fetch(who.generate_presigned_url("get_object", key)) == b"hello", "wrong bytes by a link")
        post(who, "session", 204)
    refused(sts(**keys).get_session_token)
    refused(client(**{**keys, "aws_session_token": None}).get_object, "InvalidAccessKeyId", **key)


def assumed_role():
    key, user = bucket("assumed"), sts(**identity("--user", "guest", "--no-policy"))
    arn = role("visitor", "sts:AssumeRole", {"AWS": user.get_caller_identity()["Arn"]}, {"sts:ExternalId": "known"}, "--policy", "full")
    wish = {"RoleArn": arn, "RoleSessionName": "visit"}
    refused(user.assume_role, **wish)
    refused(user.assume_role, "MalformedPolicyDocument", **wish, Policy="{}")
    only_reading = policy({"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::assumed/*"})
    who = client(**temporary(user.assume_role(**wish, ExternalId="known", Policy=only_reading)))
    reads(who, **key)
    refused(who.delete_object, **key)
    keepstone("role", "remove", "visitor")
    refused(who.get_object, "InvalidAccessKeyId", **key)


def web_identity():
    """As in a pod: another process, which has only a token and three variables."""
    bucket("workload")
    signed = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../crates/keys/tests/oidc")
    url = serve({"/keys": bytes_of(f"{signed}/keys.json")}, queue.Queue()) + "/keys"
    provider = keepstone("oidc", "put", "https://cluster.test", "--audience", "keepstone", "--keys-url", url).strip()
    subject = {"cluster.test:sub": "system:serviceaccount:shop:backup"}
    arn = role("pod", "sts:AssumeRoleWithWebIdentity", {"Federated": provider}, subject, "--policy", "bucket:workload")
    variables = [f"AWS_ENDPOINT_URL={ENDPOINT}", f"AWS_ROLE_ARN={arn}", f"AWS_WEB_IDENTITY_TOKEN_FILE={signed}/rs256.jwt"]
    program = """import boto3
print(boto3.client("s3").get_object(Bucket="workload", Key="key")["Body"].read(), boto3.client("sts").get_caller_identity()["Arn"])"""
    said = run("env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY", *variables, sys.executable, "-c", program)
    must(said.startswith(f"b'hello' arn:aws:sts::{ACCOUNT}:assumed-role/pod/"), said)
    refused(sts().assume_role_with_web_identity, "InvalidIdentityToken", RoleArn=arn, RoleSessionName="job", WebIdentityToken="a.b.c")


step("accounts", accounts)
step("policy of an identity", read_only)
step("policy of a bucket", bucket_policy)
step("acl", acls)
step("session token", session_token)
step("role", assumed_role)
step("web identity", web_identity)
step("encryption SSE-S3", store_key)
step("encryption SSE-KMS", named_key)
step("encryption SSE-C", customer_key)
step("lock", locks)
step("events", events)
step("logging", logging)
