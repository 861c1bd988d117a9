"""Moves a real MinIO with drawn users, groups, service accounts and policies, and sends both stores the same requests.

Keepstone must allow nothing that MinIO denies. Unless the import has named a loss, it may deny more only where the manual says so.
"""

import argparse
import io
import json
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import zipfile
from pathlib import Path
from typing import Any

# This folder has a file that is named like the package boto3: it is searched last.
sys.path.append(sys.path.pop(0))

from drawn_policies import RESOURCES, draw_statement
from permission_probes import Keys, Prober, send
from stores import ACCESS_KEY, SECRET_KEY, Keepstone, Minio, until
from stricter_requests import Denial, excuse

ADMIN, SECRET = "minio/admin/v3", "a-drawn-secret"
BUCKETS = ["pay", "pay-log"]
LIFECYCLE = """<LifecycleConfiguration><Rule><ID>few</ID><Status>Enabled</Status><Filter/><NoncurrentVersionExpiration>
    <NewerNoncurrentVersions>3</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule><Rule><ID>all</ID><Status>Enabled</Status>
    <Filter><And><Tag><Key>a</Key><Value>b</Value></Tag><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>
    <Expiration><Days>3</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration></Rule></LifecycleConfiguration>"""


class Move:
    def __init__(self, seed: int, users: int, minio: Minio, ours: Keepstone) -> None:
        self.random, self.users, self.ours = random.Random(seed), [f"user{number}" for number in range(users)], ours
        self.old, self.new = (Prober(store.address, (ACCESS_KEY, SECRET_KEY)) for store in (minio, ours))
        self.source = ("import", minio.url, "--credentials-file", minio.keys)
        self.policies: dict[str, Any] = {}
        self.faults: list[str] = []
        self.counts = {"allowed by both": 0, "denied by both": 0, "allowed only by MinIO": 0}

    def put_policy(self, name: str, is_of_bucket: bool = False) -> None:
        """Draws policies until MinIO takes one."""
        target = f"{name}?policy" if is_of_bucket else f"{ADMIN}/add-canned-policy?name={name}"
        resources = [pattern.replace("pay", name) for pattern in RESOURCES] if is_of_bucket else RESOURCES
        effects = self.random.choice(["Allow", "Allow Allow", "Allow Deny", "Allow Allow Deny", "Deny"]).split()
        for _ in range(2000):
            statements = [draw_statement(self.random, effect, resources) for effect in effects]
            if effects == ["Deny"]:
                statements.append({"Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"]})
            if is_of_bucket:
                statements = [each | {"Principal": {"AWS": [self.random.choice(["*"] * 7 + ["user0"])]}} for each in statements]
            self.policies[name] = {"Version": "2012-10-17", "Statement": statements}
            if send(self.old.address, self.old.root, "PUT", target, json.dumps(self.policies[name]))[0] < 300:
                return
        raise RuntimeError(f"MinIO takes no policy at {target}")

    def create_identities(self) -> dict[str, tuple[str, list[str]]]:
        """Returns the user and the policies of each key. MinIO's own import is the one way to add keys that needs no encryption."""
        draw = self.random
        status = lambda: "disabled" if draw.random() < 0.05 else "enabled"
        groups = {f"group{number}": {"status": "enabled", "members": draw.sample(self.users, 2)} for number in range(len(self.users) // 6)}
        groups["idle"] = {"status": "enabled", "members": self.users[-1:]}
        keys = {user: (user, [user, *(name for name in groups if user in groups[name]["members"])]) for user in self.users}
        for name in [*self.users, *groups]:
            self.put_policy(name)
        accounts = {}
        for number, parent in enumerate([ACCESS_KEY, self.users[-1], *draw.sample(self.users, len(self.users) // 2)]):
            name = f"service{number}"
            if number % 4 != 1:
                self.put_policy(name)
            accounts[name] = {"parent": parent, "accessKey": name, "secretKey": SECRET, "status": "on", "claims": {}}
            accounts[name] |= {"sessionPolicy": self.policies[name]} if name in self.policies else {}
            keys[name] = (parent, [name, *keys.get(parent, ("", []))[1]])
        files = {"users": {user: {"secretKey": SECRET, "status": status()} for user in self.users}, "groups": groups, "svcaccts": accounts}
        files |= {f"{kind}_mappings": {name: {"policy": name} for name in names} for kind, names in (("user", self.users), ("group", groups))}
        with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
            for name, content in files.items():
                archive.writestr(f"iam-assets/{name}.json", json.dumps(content))
        self.old.must("PUT", f"{ADMIN}/import-iam", buffer.getvalue())
        self.old.must("PUT", f"{ADMIN}/set-group-status?group=idle&status=disabled")
        return keys

    def compare(self, keys: Keys, user: str, buckets: list[str], policies: list[str], is_whole: bool) -> None:
        def answers(store: Prober) -> dict[str, bool]:
            paths = [*(f"{bucket}/a/k" for bucket in buckets), f"{buckets[0]}/{user}/x-log"]
            found = [answer for path in paths for answer in store.of_object(keys, path)]
            found += [answer for bucket in buckets for answer in store.of_bucket(keys, bucket, ["", "a/", f"{user}/"])]
            listing = send(store.address, keys, "GET", "")[1]
            return dict(found) | {f"ListBuckets shows {bucket}": f"<Name>{bucket}<".encode() in listing for bucket in buckets}

        theirs, here = answers(self.old), answers(self.new)
        documents = json.dumps({name: self.policies.get(name) for name in policies})
        statements = [each for name in policies if name in self.policies for each in self.policies[name]["Statement"]]
        # A bucket policy applies only to unsigned requests, so it excuses no denial of a signed one.
        statements = [each for each in statements if not (keys and "Principal" in each)]
        for request, allowed in theirs.items():
            if here[request] == allowed:
                self.counts["allowed by both" if allowed else "denied by both"] += 1
            elif allowed and (not is_whole or excuse(Denial(request, here, statements, user))):
                self.counts["allowed only by MinIO"] += 1
            else:
                self.faults.append(f"only {'MinIO' if allowed else 'Keepstone'} allows {keys and keys[0]}: {request}, under {documents}")

    def import_identities(self) -> str:
        export = self.ours.folder / "iam.zip"
        export.touch(0o600)
        export.write_bytes(self.old.must("GET", f"{ADMIN}/export-iam")[0])
        code, printed = self.ours.run("access-key", "import", export, "--minio-root", ACCESS_KEY)
        # The first service account is the root's, and the manual says that its policy cannot use the root's name.
        left_out = re.findall(r"\S+ is left out.*", printed)
        assert all(line.startswith("service0 ") and "cannot use aws:username" in line for line in left_out), printed
        policy = json.dumps(self.policies["service0"])
        assert not left_out or re.search("aws:user(name|id)", policy), f"service0 is left out, but {policy} does not use the root's name"
        assert code == bool("but narrowed" in printed or left_out), printed
        assert self.ours.run("access-key", "import", export, "--minio-root", ACCESS_KEY) == (code, printed), "a repeat differs"
        return printed

    def import_buckets(self, buckets: list[str]) -> str:
        _, printed = self.ours.run(*self.source, "--finish", "--bucket", ",".join(buckets))
        assert printed.count("its import is finished") == len(buckets), printed
        assert all("no equivalent" in line for line in printed.splitlines() if line.startswith("left out:")), printed
        return printed

    def drawn_policies(self) -> str:
        keys, sites = self.create_identities(), [f"site{number}-log" for number in range(len(self.users) // 2)]
        for bucket in BUCKETS + sites:
            self.old.must("PUT", bucket, x_amz_bucket_object_lock_enabled="true")
        for bucket in sites:
            self.put_policy(bucket, is_of_bucket=True)
        narrowed = set(re.findall(r"(\S+) is (?:imported.*but narrowed|left out)", self.import_identities()))
        narrowed |= set(re.findall(r"left out: (\S+):", self.import_buckets(BUCKETS + sites)))
        for key, (user, policies) in keys.items():
            self.compare((key, SECRET), user, BUCKETS, policies, narrowed.isdisjoint(policies))
        for bucket in sites:
            self.compare(None, "user0", [bucket], [bucket], bucket not in narrowed)
            self.compare(("user0", SECRET), "user0", [bucket], [bucket, *keys["user0"][1]], narrowed.isdisjoint(keys["user0"][1]))
        assert not self.faults, "\n".join([f"{len(self.faults)} answers differ", *self.faults])
        assert self.counts["allowed by both"] and self.counts["denied by both"], self.counts
        return ", ".join(f"{count} {verdict}" for verdict, count in self.counts.items())

    def settings(self) -> str:
        """The last pass as the manual has it, with the real count."""
        self.old.must("PUT", "small")
        self.old.must("PUT", "small/a", "1")
        self.old.must("PUT", "small?lifecycle", LIFECYCLE)
        self.old.must("PUT", f"{ADMIN}/set-bucket-quota?bucket=small", '{"quota":1000,"quotatype":"hard"}')
        code, printed = self.ours.run(*self.source, "--bucket", "small", "--dry-run")
        assert code == 1 and "loses ExpiredObjectAllVersions" in printed and "lifecycle, quota" in printed, printed
        code, printed = self.ours.run(*self.source, "--bucket", "small", "--verify", "--finish", "--count-later", "--accept", "settings")
        assert code == 0 and 0 <= printed.find("may switch") < printed.find("Keep MinIO"), printed
        assert self.new.must("GET", "small?lifecycle")[0].count(b"<Rule>") == 2, "a lifecycle rule is missing"
        until("the quota", lambda: b"Quota" in send(self.new.address, self.new.root, "PUT", "small/b", "1" * 2000)[1], 60)
        code, printed = self.ours.run(*self.source, "--bucket", "small", "--verify", "--dry-run", "--accept", "uncounted,written-here")
        assert code == 1 and printed.count("` setting") == 1, printed
        return ""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog="It needs boto3.")
    parser.add_argument("--binary", default=os.environ.get("KEEPSTONE_BINARY", "keepstone"))
    parser.add_argument("--minio", default=f"{os.environ['KEEPSTONE_CONDA']}/bin/minio" if "KEEPSTONE_CONDA" in os.environ else "minio")
    parser.add_argument("--seeds", nargs="+", type=int, default=[1, 2])
    parser.add_argument("--users", type=int, default=30, help="for each seed, with half as many service accounts and bucket policies")
    parser.add_argument("files", nargs="*", help=argparse.SUPPRESS)
    options, failures = parser.parse_args(), 0
    program = lambda name: os.path.abspath(shutil.which(name) or parser.error(f"{name} is no program"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    for name, seed, check in [("settings", 0, Move.settings), *((f"policies, seed {seed}", seed, Move.drawn_policies) for seed in options.seeds)]:
        with (
            tempfile.TemporaryDirectory() as folder,
            Minio(Path(folder, "minio"), program(options.minio)) as minio,
            Keepstone(Path(folder, "ours"), program(options.binary)) as ours,
        ):
            try:
                print(f"{name}\tok\t{check(Move(seed, options.users, minio, ours))}", flush=True)
            except Exception as error:
                print(error, file=sys.stderr)
                print(f"{name}\tFAIL\t{' '.join(repr(error).split())[:600]}", flush=True)
                failures += 1
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
