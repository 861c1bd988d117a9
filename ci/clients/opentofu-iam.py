"""OpenTofu with the AWS provider, as of conda-forge: the life of the user, group and role in opentofu-iam.tf, and their rights in S3."""

import json
import os
import shutil
import sys
from pathlib import Path

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
from botocore.exceptions import ClientError

from report import ENDPOINT, documented, eventually, must, run, step

CONDA = os.environ["KEEPSTONE_CONDA"]
# No service has another endpoint, whether the provider block names it or not.
os.environ.update(AWS_ENDPOINT_URL=ENDPOINT, CHECKPOINT_DISABLE="1")
s3, iam = boto3.client("s3"), boto3.client("iam")
app: dict[str, str] = {}


def tofu(verb: str, *arguments: str) -> str:
    return run(f"{CONDA}/bin/tofu", verb, "-no-color", *arguments)


def of_app() -> boto3.Session:
    return boto3.Session(app["id"], app["secret"])


def is_allowed(session: boto3.Session, operation: str, **parameters: str) -> bool:
    try:
        getattr(session.client("s3"), operation)(**{"Bucket": "reports", **parameters})
    except ClientError as error:
        must(error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, f"{error}")
        return False
    return True


def create() -> None:
    s3.create_bucket(Bucket="reports")
    s3.create_bucket(Bucket="others")
    for key in ("open", "top secret+100%/plan"):
        s3.put_object(Bucket="reports", Key=key, Body=b"text")
    shutil.copy(Path(__file__).with_suffix(".tf"), ".")
    block = documented("hcl")[0].replace("https://s3.example.com", ENDPOINT)
    Path("provider.tf").write_text(block.replace("{\n", "{\n  max_retries = 1\n", 1))
    tofu("init", "-input=false", f"-plugin-dir={CONDA}/plugins")
    apply(False)


def apply(may_write: bool) -> None:
    Path("terraform.tfvars.json").write_text(json.dumps({"may_write": may_write}))
    tofu("apply", "-input=false", "-auto-approve")
    app.update(json.loads(Path("terraform.tfstate").read_text())["outputs"]["app"]["value"])


def plan() -> None:
    tofu("plan", "-input=false", "-detailed-exitcode")


def rights(may_write: bool) -> None:
    eventually(lambda: is_allowed(of_app(), "get_object", Key="open"), "the managed policy does not allow reading")
    eventually(lambda: is_allowed(of_app(), "put_object", Key="new") == may_write, f"writing is allowed: {not may_write}")
    eventually(lambda: is_allowed(of_app(), "list_objects_v2"), "the group's policy does not allow listing")
    eventually(lambda: not is_allowed(of_app(), "get_object", Key="top secret+100%/plan"), "the inline policy does not deny")
    must(not is_allowed(of_app(), "list_objects_v2", Bucket="others"), "the user lists another bucket")
    given = of_app().client("sts").assume_role(RoleArn=app["role"], RoleSessionName="audit")["Credentials"]
    auditor = boto3.Session(given["AccessKeyId"], given["SecretAccessKey"], given["SessionToken"])
    eventually(lambda: is_allowed(auditor, "list_objects_v2", Bucket="others"), "the role does not read")
    must(not is_allowed(auditor, "put_object", Key="new"), "the role writes")


def destroy() -> None:
    tofu("destroy", "-input=false", "-auto-approve")
    left = iam.list_users()["Users"] + iam.list_groups()["Groups"] + iam.list_roles()["Roles"] + iam.list_policies(Scope="Local")["Policies"]
    must(not left, f"these are left: {left}")
    eventually(lambda: not is_allowed(of_app(), "get_object", Key="open"), "the key still works")


if step("create", create):
    step("plan without drift", plan)
    step("rights as configured", rights, False)
    step("policy, tags and role changed", apply, True)
    step("plan after the change", plan)
    step("rights after the change", rights, True)
    step("delete", destroy)
