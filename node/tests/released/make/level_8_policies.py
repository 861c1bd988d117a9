"""Make the folder `level-8-policies`: the store of `level-8` with policies that select a user by its path or tag.

Level 8 ignores paths and tags, so these policies give no right, and an upgrade must not change that.

Argument: the folder that has `level-8`, in which to make it. `keepstone` of release 0.5.0, `tar` and `zstd` must be on PATH.
That release keeps a store at its level while a metadata replica is missing, so two drives are away while the script writes.
"""

import json
import os
import shutil
import subprocess
from pathlib import Path

from botocore.exceptions import ClientError

from store import Store, client, make, private, until

ACCOUNT = "arn:aws:iam::000000000001"
# Each kind of policy is about the key of its name.
KINDS = ("bucket", "stored", "inline", "managed")
BY_PATH = {"ArnLike": {"aws:PrincipalArn": f"{ACCOUNT}:user/staff/*"}}
BY_TAG = {"StringEquals": {"aws:PrincipalTag/team": "red"}}
AWAY = ("drive-5", "drive-6")


def policies(name: str) -> dict[str, str]:
    """For the user, bucket and role of this name. At level 8, the IAM API refuses a condition on a tag."""

    def document(**statement: object) -> str:
        return json.dumps({"Version": "2012-10-17", "Statement": [dict(statement, Effect="Allow")]})

    def reading(key: str, **more: object) -> str:
        return document(Action="s3:GetObject", Resource=f"arn:aws:s3:::{name}/{key}", **more)

    user = {"AWS": f"{ACCOUNT}:user/{name}"}
    return {
        "plain": reading("plain"),
        "bucket": reading("bucket", Principal=user, Condition=BY_TAG),
        "stored": reading("stored", Condition=BY_TAG),
        "inline": reading("inline", Condition=BY_PATH),
        "managed": reading("managed", Condition=BY_PATH),
        "trust": document(Action="sts:AssumeRole", Principal=user, Condition=BY_PATH),
    }


def create_user(store: Store, name: str) -> None:
    api = client(store.port, "iam")
    texts = policies(name)
    store.s3.create_bucket(Bucket=name)
    for key in ("plain", *KINDS):
        store.s3.put_object(Bucket=name, Key=key, Body=key.encode())
    api.create_user(UserName=name, Path="/staff/", Tags=[{"Key": "team", "Value": "red"}])
    store.want["keys"][name] = store.access_key(f"--user {name}")
    store.s3.put_bucket_policy(Bucket=name, Policy=texts["bucket"])
    store.run(f"policy put {name} {private('policy.json', texts['stored'])}")
    store.run(f"policy attach {name} --user {name}")
    managed = api.create_policy(PolicyName=f"{name}-managed", PolicyDocument=texts["managed"])["Policy"]["Arn"]
    api.attach_user_policy(UserName=name, PolicyArn=managed)
    api.create_role(RoleName=name, AssumeRolePolicyDocument=texts["trust"])
    for kind in ("inline", "plain"):
        api.put_user_policy(UserName=name, PolicyName=kind, PolicyDocument=texts[kind])

    user = client(store.port, keys=tuple(store.want["keys"][name]))

    def reads(key: str) -> bool:
        try:
            return bool(user.get_object(Bucket=name, Key=key))
        except ClientError:
            return False

    until(lambda: reads("plain"))
    assert not any(map(reads, KINDS))


def expect_rights(store: Store, name: str, status: int) -> None:
    store.expect(name, "GET", f"/{name}/plain")
    for key in KINDS:
        store.expect(name, "GET", f"/{name}/{key}", status)
    store.expect(name, "POST", "/", status, query={"Action": "AssumeRole", "RoleArn": f"{ACCOUNT}:role/{name}", "RoleSessionName": "job"})


def expect_changes(store: Store) -> None:
    """The rows that hold the policies of `kept` are written again. Only those of `renewed` are put again."""

    def call(action: str, **parameters: str) -> None:
        store.expect("owner", "POST", "/", service="iam", query=dict(parameters, Action=action, Version="2010-05-08"))

    call("TagUser", **{"UserName": "kept", "Tags.member.1.Key": "floor", "Tags.member.1.Value": "1"})
    call("UpdateRole", RoleName="kept", MaxSessionDuration="7200")
    call("SetDefaultPolicyVersion", PolicyArn=f"{ACCOUNT}:policy/kept-managed", VersionId="v1")
    texts = policies("renewed")
    store.expect("owner", "PUT", "/renewed", 204, query={"policy": ""}, body=texts["bucket"])
    call("PutUserPolicy", UserName="renewed", PolicyName="inline", PolicyDocument=texts["inline"])
    call("CreatePolicyVersion", PolicyArn=f"{ACCOUNT}:policy/renewed-managed", PolicyDocument=texts["managed"], SetAsDefault="true")
    call("UpdateAssumeRolePolicy", RoleName="renewed", PolicyDocument=texts["trust"])


def make_store(folder: Path) -> None:
    subprocess.run(["tar", "--zstd", "-xf", folder.parent / "level-8/one-process-killed.tar.zst"], check=True)
    for drive in AWAY:
        os.rename(f"data/{drive}", drive)
    store = Store("data", 8)
    for name in ("kept", "renewed"):
        create_user(store, name)
        expect_rights(store, name, 403)
    expect_changes(store)
    assert store.report("status")["level"] == 8
    store.stop()
    for drive in AWAY:
        shutil.rmtree(f"data/{drive}", ignore_errors=True)
        os.rename(drive, f"data/{drive}")

    keys = store.want["keys"]
    store.save(folder, "want-policies.json")
    store.want = {"keys": keys, "commands": [], "cases": []}
    expect_rights(store, "renewed", 200)
    expect_rights(store, "kept", 403)
    store.write_answers(folder / "want-renewed.json")


make({"level-8-policies": make_store})
