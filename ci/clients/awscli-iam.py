"""awscli, as of PyPI: `aws iam` for users, keys, groups, policies and roles, and the rights in S3 that follow."""

import json
import os
from typing import Any

from report import BIN, ENDPOINT, Failed, eventually, must, run, step

os.environ["AWS_MAX_ATTEMPTS"] = "1"
ANN, TEAM, AUDITOR = ("--user-name", "ann"), ("--group-name", "team"), ("--role-name", "auditor")
READERS = "arn:aws:iam::000000000001:policy/readers"
READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
LIST = ("s3api", "list-objects-v2", "--bucket", "reports")
# The variables that make a command ann's.
ann: list[str] = []


def aws(*arguments: str, signer: list[str] | None = None) -> Any:
    text = run("env", *(signer or []), os.path.join(BIN, "aws"), "--endpoint-url", ENDPOINT, "--output", "json", *arguments)
    return json.loads(text) if text.strip() else {}


def is_refused(code: str, *arguments: str, signer: list[str] | None = None) -> bool:
    try:
        aws(*arguments, signer=signer)
    except Failed as error:
        return f"({code})" in str(error)
    return False


def is_served(*arguments: str, signer: list[str]) -> bool:
    try:
        aws(*arguments, signer=signer)
    except Failed:
        return False
    return True


def policy(**statement: Any) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def variables(key: dict[str, str]) -> list[str]:
    names = {"AccessKeyId": "AWS_ACCESS_KEY_ID", "SecretAccessKey": "AWS_SECRET_ACCESS_KEY", "SessionToken": "AWS_SESSION_TOKEN"}
    return [f"{variable}={key[name]}" for name, variable in names.items() if name in key]


def key_of_ann() -> tuple[str, ...]:
    return (*ANN, "--access-key-id", ann[0].split("=")[1])


def create() -> None:
    aws("s3api", "create-bucket", "--bucket", "reports")
    aws("iam", "create-user", *ANN, "--tags", "Key=team,Value=a b")
    must(aws("iam", "get-user", *ANN)["User"]["Tags"] == [{"Key": "team", "Value": "a b"}], "the tags differ")
    must(is_refused("EntityAlreadyExists", "iam", "create-user", *ANN), "a name is given twice")
    ann.extend(variables(aws("iam", "create-access-key", *ANN)["AccessKey"]))
    must(is_refused("AccessDenied", *LIST, signer=ann), "a new user has rights")
    must(is_refused("AccessDenied", "iam", "attach-user-policy", *ANN, "--policy-arn", READ_ONLY, signer=ann), "it gives itself rights")


def group() -> None:
    document = policy(Effect="Allow", Action="s3:ListBucket", Resource="arn:aws:s3:::reports")
    must(aws("iam", "create-policy", "--policy-name", "readers", "--policy-document", document)["Policy"]["Arn"] == READERS, "another ARN")
    aws("iam", "create-group", *TEAM)
    aws("iam", "attach-group-policy", *TEAM, "--policy-arn", READERS)
    aws("iam", "add-user-to-group", *TEAM, *ANN)
    eventually(lambda: is_served(*LIST, signer=ann), "a member lacks the group's rights")
    must(is_refused("DeleteConflict", "iam", "delete-policy", "--policy-arn", READERS), "an attached policy is deleted")


def inline() -> None:
    document = policy(Effect="Deny", Action="s3:*", Resource=["arn:aws:s3:::reports", "arn:aws:s3:::reports/a b+100%/ü"])
    named = (*ANN, "--policy-name", "stop")
    aws("iam", "put-user-policy", *named, "--policy-document", document)
    must(aws("iam", "get-user-policy", *named)["PolicyDocument"] == json.loads(document), "the document reads back changed")
    eventually(lambda: is_refused("AccessDenied", *LIST, signer=ann), "a Deny does not win")
    aws("iam", "delete-user-policy", *named)


def role() -> None:
    trust = policy(Effect="Allow", Action="sts:AssumeRole", Principal={"AWS": "arn:aws:iam::000000000001:user/ann"})
    arn = aws("iam", "create-role", *AUDITOR, "--assume-role-policy-document", trust)["Role"]["Arn"]
    aws("iam", "attach-role-policy", *AUDITOR, "--policy-arn", READ_ONLY)
    session = variables(aws("sts", "assume-role", "--role-arn", arn, "--role-session-name", "audit", signer=ann)["Credentials"])
    eventually(lambda: is_served("s3api", "list-buckets", signer=session), "a session lacks the role's rights")
    aws("iam", "detach-role-policy", *AUDITOR, "--policy-arn", READ_ONLY)
    aws("iam", "delete-role", *AUDITOR)


def pages() -> None:
    aws("iam", "create-user", "--user-name", "bob")
    names = [user["UserName"] for user in aws("iam", "list-users", "--page-size", "1")["Users"]]
    must(names == ["ann", "bob"], f"the users are {names}")


def disable() -> None:
    aws("iam", "update-access-key", *key_of_ann(), "--status", "Inactive")
    must([key["Status"] for key in aws("iam", "list-access-keys", *ANN)["AccessKeyMetadata"]] == ["Inactive"], "it is not listed so")
    eventually(lambda: is_refused("InvalidAccessKeyId", *LIST, signer=ann), "an inactive key works")


def delete() -> None:
    must(is_refused("DeleteConflict", "iam", "delete-user", *ANN), "a user with a key is deleted")
    aws("iam", "delete-access-key", *key_of_ann())
    aws("iam", "remove-user-from-group", *TEAM, *ANN)
    aws("iam", "delete-user", *ANN)
    must(is_refused("NoSuchEntity", "iam", "get-user", *ANN), "the user is still there")


if step("create", create):
    step("group with a managed policy", group)
    step("inline policy", inline)
    step("role", role)
    step("list in pages", pages)
    step("inactive key", disable)
    step("delete", delete)
