"""Calls of MinIO's admin API: how they are drawn, how mc and minio-py make them, and where Keepstone may refuse more than MinIO."""

import datetime
import json
import os
import random
import re
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import urllib3
from minio import MinioAdmin
from minio.credentials.providers import StaticProvider
from minio.error import MinioAdminException
from minio_pair import ACCESS_KEY, Answer, Store

Json = dict[str, Any]

# So few names that the calls meet each other's results.
USERS = ["user0", "user1", "user2"]
ACCOUNTS = ["service0", "service1", "service2", "service3"]
GROUPS = ["group0", "group1"]
POLICIES = ["drawn0", "drawn1", "drawn2"]
BUILT_IN = ["readwrite", "readonly", "writeonly", "consoleAdmin"]
SECRETS = ["first-secret", "second-secret"]
# MinIO takes an expiry only between 15 minutes and a year from now, so no key expires within a run.
EXPIRIES = {
    name: f"{datetime.date.today() + datetime.timedelta(days)}T00:00:00Z" for name, days in [("past", -2), ("near", 9), ("far", 99)]
}
# The fields of an answer that both servers must fill alike.
COMPARED = {"policyName", "userStatus", "memberOf", "members", "groupPolicy", "groups", "parentUser", "accountStatus", "impliedPolicy"}
COMPARED |= {"accessKey", "accounts", "expiration", "quota", "status", "policy", "name", "policies", *USERS}


@dataclass(frozen=True)
class Call:
    verb: str
    name: str = ""
    # `secret`, `members`, `policies`, `policy`, `expiry`, `parent` or `bytes`.
    more: Json = field(default_factory=dict)
    caller: str = ACCESS_KEY
    client: str = "minio-py"

    def __str__(self) -> str:
        return f"{self.caller} with {self.client}: {self.verb} {self.name} {json.dumps(self.more) if self.more else ''}"

    @property
    def is_read(self) -> bool:
        return self.verb.endswith(("info", "list"))


@dataclass(frozen=True)
class Refusal:
    """A call that Keepstone has refused."""

    call: Call
    error: str
    # Whether the caller adds, lists, reads or removes a service account of its own.
    is_self_service: bool
    # Whether the caller's policies at MinIO deny an action outside S3.
    denies_administration: bool


# What Keepstone may refuse although MinIO might not, by the words with which `mc-admin.md` or `from-minio.md` says so.
STRICTER: dict[str, Callable[[Refusal], bool]] = {
    "actions give no right here": lambda refusal: refusal.call.caller != ACCESS_KEY and not refusal.is_self_service,
    "denies any action outside S3": lambda refusal: refusal.denies_administration,
    "`mc admin group disable` | is refused": lambda refusal: refusal.call.verb == "group disable",
    "lose some of its meaning is refused": lambda refusal: "policy" in refusal.call.more and "has no equivalent" in refusal.error,
}


def draw_history(draw: random.Random, length: int, policies: list[Json]) -> list[Call]:
    """Begins with users that have rights, because random calls alone would mostly fail."""
    history = [Call("user add", user, {"secret": SECRETS[0]}) for user in USERS]
    history += [Call("policy add", name, {"policy": draw.choice(policies)}) for name in POLICIES]
    history += [Call("user attach", USERS[0], {"policies": ["readwrite"]}), Call("user attach", USERS[1], {"policies": POLICIES[:1]})]
    history += [Call("group add", GROUPS[0], {"members": USERS[1:]}), Call("group attach", GROUPS[0], {"policies": POLICIES[1:2]})]
    history += [Call("account add", ACCOUNTS[0], {"secret": SECRETS[0], "parent": USERS[0]}, client="mc")]
    history += [Call("user add", ACCOUNTS[0], {"secret": SECRETS[1]})]
    drawn = [draw_call(draw, policies) for _ in range(length)]
    drawn.insert(draw.randrange(length // 2, length), Call("restart"))
    drawn.insert(draw.randrange(length // 2), Call("bucket", "minio"))
    return history + drawn


def draw_call(draw: random.Random, policies: list[Json]) -> Call:
    kind = draw.choice(["user"] * 5 + ["account"] * 6 + ["group"] * 3 + ["policy"] * 2 + ["quota"])
    verbs, names = {
        "user": ("add add remove enable disable info list attach attach attach detach detach set", USERS),
        "group": ("add add leave remove disable info list attach attach detach set", GROUPS),
        "policy": ("add add add remove info", POLICIES),
        "account": ("add add add add edit edit remove enable disable info list", ACCOUNTS),
        "quota": ("set set info", ["pay-log", "pay-log", "absent"]),
    }[kind]
    verb = f"{kind} {draw.choice(verbs.split())}"
    name = draw.choice(USERS if verb == "account list" else names)
    client = draw.choice(["mc", "minio-py"])
    caller = draw.choice(USERS * 3 + ACCOUNTS) if draw.random() < (0.4 if kind == "account" else 0.12) else ACCESS_KEY
    more: Json = {}
    match verb.split():
        case ["user", "add"]:
            more["secret"] = draw.choice(SECRETS * 5 + ["short"])
            name = draw.choice([name] * 9 + [ACCESS_KEY])
        case ["group", "add" | "leave"]:
            more["members"] = draw.sample(USERS, draw.randint(1, 2))
        case ["quota", "set"]:
            more["bytes"] = draw.choice([0, 1 << 30, 1 << 40])
        case [_, "attach" | "detach" | "set"]:
            more["policies"] = draw.sample(POLICIES + BUILT_IN, draw.choice([1, 1, 2]))
            # mc has dropped `policy set`.
            client = "minio-py" if verb.endswith("set") else client
        case ["policy", "add"]:
            more["policy"] = draw.choice(policies)
        case ["account", "add" | "edit" as action]:
            more["secret"] = draw.choice(SECRETS)
            if draw.random() < 0.5:
                more["policy"] = draw.choice([*policies, {"Version": "2012-10-17", "Statement": []}])
                # mc checks this policy itself, and would send nothing.
                client = client if more["policy"]["Statement"] else "minio-py"
            if draw.random() < 0.3:
                more["expiry"] = draw.choice(["near", "near", "far", "past"])
            if action == "add":
                more["parent"] = draw.choice([caller] * 2 + USERS if caller == ACCESS_KEY else [caller] * 9 + USERS + [ACCESS_KEY])
                # minio-py cannot name another parent.
                client = client if more["parent"] == caller else "mc"
    return Call(verb, name, more, caller, client)


def ask(mc: str, store: Store, call: Call, secret: str) -> Answer:
    """The value of a failure is its error code."""
    answer = ask_mc(mc, store, call, secret) if call.client == "mc" else ask_library(store, call, secret)
    if not answer.is_success:
        codes = re.findall(r'"Code": ?"(\w+)"', answer.error)
        return Answer(False, codes[0] if codes else None, answer.error)
    if not call.is_read or call.verb == "policy info":
        return Answer(True, None)
    return Answer(True, comparable([json.loads(line) for line in answer.value.splitlines()]))


def comparable(value: Any, name: str = "") -> Any:
    """Without order, times and empty fields. Documents of policies are left out, because their effect is compared."""
    if isinstance(value, dict):
        fields = {name: comparable(inner, name) for name, inner in sorted(value.items()) if name in COMPARED}
        return {name: inner for name, inner in fields.items() if inner}
    if isinstance(value, list):
        return sorted((comparable(inner) for inner in value), key=str)
    if name == "expiration" and str(value).startswith(("1970", "0001")) or name == "policy" and str(value).startswith(("{", "null")):
        return None
    if name == "expiration" and value:
        return datetime.datetime.fromisoformat(value).timestamp()
    return sorted(filter(None, value.split(","))) if isinstance(value, str) else value


def ask_mc(mc: str, store: Store, call: Call, secret: str) -> Answer:
    more = call.more
    kind, action = call.verb.split()
    file = store.folder / "policy.json"
    file.write_text(json.dumps(more.get("policy")))
    terms = ["--secret-key", more["secret"]] if "secret" in more else []
    terms += ["--policy", str(file)] if "policy" in more else []
    terms += ["--expiry", EXPIRIES[more["expiry"]]] if "expiry" in more else []
    match kind, action:
        case "quota", "set":
            words = ["quota", *(["set", "--size", str(more["bytes"])] if more["bytes"] else ["clear"]), f"s/{call.name}"]
        case "quota", _:
            words = ["quota", "info", f"s/{call.name}"]
        case "account", "add":
            words = ["admin", "user", "svcacct", "add", "s", more["parent"], "--access-key", call.name, *terms]
        case "account", _:
            words = ["admin", "user", "svcacct", action, "s", call.name, *terms]
        case _, "attach" | "detach":
            words = ["admin", "policy", action, "s", *more["policies"], f"--{kind}", call.name]
        case "policy", "add":
            words = ["admin", "policy", "create", "s", call.name, str(file)]
        case "user", "add":
            words = ["admin", "user", "add", "s", call.name, more["secret"]]
        case _, "list":
            words = ["admin", kind, "list", "s"]
        case _:
            words = ["admin", kind, action.replace("leave", "remove"), "s", call.name, *more.get("members", [])]
    variables = {"PATH": os.environ["PATH"], "HOME": str(store.folder), "MC_HOST_s": f"http://{call.caller}:{secret}@{store.address}"}
    done = subprocess.run([mc, "--json", *words], env=variables, capture_output=True, text=True, timeout=120, check=False)
    return Answer(done.returncode == 0, done.stdout, done.stdout + done.stderr)


def ask_library(store: Store, call: Call, secret: str) -> Answer:
    http = urllib3.PoolManager(retries=False, timeout=120)
    admin = MinioAdmin(endpoint=store.address, credentials=StaticProvider(call.caller, secret), secure=False, http_client=http)
    name, more = call.name, call.more
    holder: Json = {call.verb.split()[0]: name}
    terms: Json = {"secret_key": more.get("secret"), "policy": more.get("policy"), "expiration": EXPIRIES.get(more.get("expiry", ""))}
    calls: dict[str, Callable[[], str]] = {
        "user add": lambda: admin.user_add(name, more["secret"]),
        "user remove": lambda: admin.user_remove(name),
        "user enable": lambda: admin.user_enable(name),
        "user disable": lambda: admin.user_disable(name),
        "user info": lambda: admin.user_info(name),
        "user list": admin.user_list,
        "group add": lambda: admin.group_add(name, more["members"]),
        "group leave": lambda: admin.group_remove(name, more["members"]),
        "group remove": lambda: admin.group_remove(name),
        "group disable": lambda: admin.group_disable(name),
        "group info": lambda: admin.group_info(name),
        "group list": lambda: json.dumps({"groups": json.loads(admin.group_list())}),
        "policy add": lambda: admin.policy_add(name, policy=more["policy"]),
        "policy remove": lambda: admin.policy_remove(name),
        "policy info": lambda: admin.policy_info(name),
        "account add": lambda: admin.add_service_account(access_key=name, **terms),
        "account edit": lambda: admin.update_service_account(access_key=name, **terms),
        "account enable": lambda: admin.update_service_account(access_key=name, status="on"),
        "account disable": lambda: admin.update_service_account(access_key=name, status="off"),
        "account remove": lambda: admin.delete_service_account(name),
        # Only Keepstone repeats the key.
        "account info": lambda: json.dumps(json.loads(admin.get_service_account(name)) | {"accessKey": name}),
        "account list": lambda: admin.list_service_account(name),
        "quota set": lambda: admin.bucket_quota_set(name, more["bytes"]),
        # MinIO fills only the field that the writer used.
        "quota info": lambda: json.dumps({"quota": max(map(json.loads(admin.bucket_quota_get(name)).get, ["quota", "size"], [0, 0]))}),
        "attach": lambda: admin.attach_policy(more["policies"], **holder),
        "detach": lambda: admin.detach_policy(more["policies"], **holder),
        "set": lambda: admin.policy_set(",".join(more["policies"]), **holder),
    }
    try:
        return Answer(True, (calls.get(call.verb) or calls[call.verb.split()[1]])())
    except MinioAdminException as error:
        return Answer(False, None, str(error))
