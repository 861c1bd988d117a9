"""Sends drawn histories of admin calls to the real MinIO and to `keepstone server`, and compares the answers and each key's rights.

Keepstone may refuse more only where the manual says so. It may allow more only on a key's own uploads, which no probe touches.
Any Python with minio-py can run this file.
"""

import argparse
import json
import random
import re
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from admin_calls import ACCOUNTS, SECRETS, STRICTER, USERS, Call, Json, Refusal, ask, draw_history
from drawn_policies import RESOURCES, draw_statement
from minio import MinioAdmin
from minio.credentials.providers import StaticProvider
from minio.crypto import encrypt
from minio_pair import ACCESS_KEY, MANUAL, SECRET_KEY, Answer, Store, serving
from minio_programs import parser_with_programs
from permission_probes import Prober, send
from stricter_requests import Denial, excuse

ROOT = (ACCESS_KEY, SECRET_KEY)
ADMIN = "minio/admin/v3"
BUCKETS = ["pay", "pay-log"]
QUICK_PROBES = [("GET", "pay/a/k"), ("GET", "pay-log/a/k"), ("PUT", "pay/user1/new"), ("DELETE", "pay/a/gone"), ("GET", "pay?list-type=2")]
# Clients branch on these codes.
CODES = re.compile("XMinioAdmin(NoSuch.*|PolicyChangeAlreadyApplied)|XMinioIAMPolicyInUse|XMinioInvalidIAMCredentials")
# The manual's words for a difference that `Pair.remember` evens out.
KEPT_POLICY = "An edit without a policy keeps the policy"
# A gateway may learn of a change a moment after it was acknowledged.
SETTLING_SECONDS = 5
RESIDENT_MIB_MAX = 256


class Difference(Exception):
    pass


class Pair:
    """Both servers, and what the judge must remember of their common state."""

    def __init__(self, options: argparse.Namespace, stack: ExitStack, counts: Counter[str]) -> None:
        self.options = options
        self.counts = counts
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.servers = stack.enter_context(ExitStack())
        self.secrets = {ACCESS_KEY: SECRET_KEY}
        self.parents: dict[str, str] = {}
        self.account_policies: dict[str, Json | None] = {}
        self.start()
        for prober in self.probers:
            for bucket in BUCKETS:
                prober.must("PUT", bucket, x_amz_bucket_object_lock_enabled="true")
                prober.must("PUT", f"{bucket}/a/k", "1", x_amz_tagging="a=b")

    def start(self) -> None:
        self.servers.close()
        self.theirs = self.servers.enter_context(serving(self.options.minio, self.folder / "minio", True))
        self.ours = self.servers.enter_context(serving(self.options.keepstone, self.folder / "keepstone", False))
        self.probers = [Prober(store.address, ROOT) for store in (self.theirs, self.ours)]

    def ask(self, store: Store, call: Call) -> Answer:
        return ask(self.options.mc, store, call, self.secrets.get(call.caller, SECRETS[0]))

    def apply(self, call: Call) -> bool:
        """Makes the call on both servers. Returns whether rights may have changed."""
        if call.verb == "restart":
            self.start()
            return True
        if call.verb == "bucket":
            # MinIO reserves this name. Here the bucket must not catch the later calls.
            send(self.ours.address, ROOT, "PUT", call.name)
            return False
        ours = self.ask(self.ours, call)
        if not ours.is_success and (words := self.excuse(call, ours)):
            # MinIO does not get the call, so that both keep the same state.
            self.counts[f'calls under "{words}"'] += 1
            return not call.is_read
        theirs = self.ask(self.theirs, call)
        is_value_compared = theirs.is_success or call.caller == ACCESS_KEY and CODES.fullmatch(theirs.value or "")
        if theirs.is_success != ours.is_success or is_value_compared and theirs.value != ours.value:
            raise Difference(f"MinIO: {theirs}; Keepstone: {ours}")
        self.counts["calls served" if ours.is_success else "calls refused"] += 1
        if ours.is_success:
            self.remember(call)
        # A refused call must change nothing, so it is followed by probes too.
        return not call.is_read

    def excuse(self, call: Call, ours: Answer) -> str | None:
        """The manual's words for this refusal, if it has any."""
        parents = {"account add": call.more.get("parent"), "account list": call.name}
        parents |= dict.fromkeys(["account info", "account remove"], self.parents.get(call.name))
        is_self_service = call.caller in USERS and parents.get(call.verb) == call.caller
        statements = self.statements_of(call.caller) if is_self_service else []
        denied = [action for statement in statements if statement["Effect"] == "Deny" for action in statement["Action"]]
        refusal = Refusal(call, ours.error, is_self_service, any(not action.startswith("s3:") for action in denied))
        return next((words for words, covers in STRICTER.items() if covers(refusal)), None)

    def statements_of(self, key: str) -> list[Json]:
        """From all policies that apply to the key at MinIO."""
        if key in self.parents:
            own: list[Json] = (self.account_policies[key] or {"Statement": []})["Statement"]
            return self.statements_of(self.parents[key]) + own
        status, body, _ = send(self.theirs.address, (key, self.secrets.get(key, SECRETS[0])), "GET", f"{ADMIN}/accountinfo")
        return status == 200 and json.loads(body)["Policy"]["Statement"] or []

    def remember(self, call: Call) -> None:
        if call.verb == "account add":
            self.parents[call.name] = call.more["parent"]
        if "secret" in call.more:
            self.secrets[call.name] = call.more["secret"]
        if call.verb == "account add" or call.verb == "account edit" and "policy" in call.more:
            self.account_policies[call.name] = call.more.get("policy")
        elif call.verb in ("account edit", "account enable", "account disable") and (policy := self.account_policies.get(call.name)):
            # MinIO drops the policy in an update that does not repeat it, and Keepstone must keep it.
            restored = self.ask(self.theirs, Call("account edit", call.name, {"policy": policy}))
            assert restored.is_success, restored

    def compare_rights(self, is_thorough: bool) -> None:
        for keys in [(key, secret) for key in USERS + ACCOUNTS for secret in SECRETS]:
            theirs = rights(self.probers[0], keys, is_thorough)
            deadline = time.monotonic() + SETTLING_SECONDS
            while True:
                try:
                    self.counts.update(self.judge_rights(keys[0], theirs, rights(self.probers[1], keys, is_thorough)))
                    break
                except Difference:
                    if time.monotonic() > deadline:
                        raise
                    time.sleep(0.5)

    def judge_rights(self, key: str, theirs: dict[str, bool], ours: dict[str, bool]) -> list[str]:
        """What the requests of one key count as."""
        counted = []
        for request in theirs | ours:
            is_allowed = theirs.get(request, False)
            if is_allowed == ours.get(request, False):
                counted += ["requests allowed" if is_allowed else "requests denied"]
                counted += ["requests allowed to service accounts"] * (is_allowed and key in ACCOUNTS)
                continue
            statements = self.statements_of(key)
            words = is_allowed and ours and excuse(Denial(request, ours, statements, self.parents.get(key, key)))
            if not words:
                raise Difference(f"only {'MinIO' if is_allowed else 'Keepstone'} allows {key}: {request}, under {json.dumps(statements)}")
            counted += [f'requests under "{words}"']
        return counted


def rights(prober: Prober, keys: tuple[str, str], is_thorough: bool) -> dict[str, bool]:
    """Whether each request is allowed. Empty if the store does not know these keys, as it must not know a replaced secret."""
    if re.search(b"InvalidAccessKeyId|SignatureDoesNotMatch", send(prober.address, keys, "GET", "pay/a/k")[1]):
        return {}
    answers = [(f"{method} {target}", prober.allows(keys, method, target)) for method, target in QUICK_PROBES]
    if is_thorough:
        answers += [*prober.of_object(keys, "pay/a/k"), *prober.of_bucket(keys, "pay", ["a/", "user1/"])]
    return dict(answers)


def draw_policies(draw: random.Random, minio: Store) -> list[Json]:
    """Policies that MinIO takes. Half of them have only plain statements, so that enough of them translate without a loss."""

    def plain(effect: str) -> Json:
        actions = draw.sample(["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:ListBucket"], draw.randint(1, 3))
        resources = draw.choice([["*"], ["pay", "pay/*"], ["pay", "pay/a/*"], ["pay", "pay/${aws:username}/*"], ["pay-log", "pay-log/*"]])
        return {"Effect": effect, "Action": actions, "Resource": [f"arn:aws:s3:::{resource}" for resource in resources]}

    policies: list[Json] = []
    for _ in range(5000):
        effects = draw.choice(["Allow", "Allow", "Allow Allow", "Allow Allow Deny", "Deny"]).split()
        statements = [plain(effect) if len(policies) % 2 else draw_statement(draw, effect, RESOURCES) for effect in effects]
        if len(policies) == 5:
            statements.append({"Effect": "Deny", "Action": ["admin:CreateServiceAccount"]})
        policy = {"Version": "2012-10-17", "Statement": statements}
        if send(minio.address, ROOT, "PUT", f"{ADMIN}/add-canned-policy?name=trial", json.dumps(policy))[0] == 200:
            policies.append(policy)
        if len(policies) == 12:
            return policies
    raise RuntimeError("MinIO takes too few policies")


def replay(options: argparse.Namespace, history: list[Call]) -> str | None:
    """The difference at the end of a history, on new servers."""
    with ExitStack() as stack:
        pair = Pair(options, stack, Counter())
        try:
            for call in history[:-1]:
                pair.apply(call)
        except Difference:
            return None
        try:
            pair.apply(history[-1])
            pair.compare_rights(is_thorough=True)
        except Difference as difference:
            return str(difference)
    return None


def shorten(options: argparse.Namespace, history: list[Call], difference: str) -> tuple[list[Call], str]:
    """Leaves out ever smaller runs of calls while the servers still differ, and the replays last."""
    replays = options.replays
    size = len(history) // 2
    while size and replays:
        end = len(history) - 1
        while end > 0 and replays:
            start = max(end - size, 0)
            shorter = history[:start] + history[end:]
            replays -= 1
            if found := replay(options, shorter):
                history, difference = shorter, found
            end = start
        size //= 2
    return history, difference


def judge_history(options: argparse.Namespace, seed: int, counts: Counter[str]) -> None:
    draw = random.Random(seed)
    done: list[Call] = []
    try:
        with ExitStack() as stack:
            pair = Pair(options, stack, counts)
            for call in draw_history(draw, options.calls, draw_policies(draw, pair.theirs)):
                done.append(call)
                if pair.apply(call):
                    pair.compare_rights(is_thorough=len(done) % 25 == 0)
            pair.compare_rights(is_thorough=True)
    except Difference as error:
        history, difference = shorten(options, done, str(error))
        print(f"The history of seed {seed}, in {len(history)} of {len(done)} calls:", *history, difference, sep="\n  ", file=sys.stderr)
        raise Difference(f"after `{history[-1]}`: {difference}") from None


def judge_counts(options: argparse.Namespace, counts: Counter[str]) -> str:
    """Two servers that refuse everything would agree too."""
    calls = options.calls * options.seeds
    floors = {"calls served": calls // 3, "calls refused": calls // 20, "requests allowed": calls, "requests denied": calls}
    floors["requests allowed to service accounts"] = calls // 4
    assert all(counts[name] >= floor for name, floor in floors.items()), f"{dict(counts)}, but at least {floors} are needed"
    return ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))


def judge_manual() -> None:
    both = " ".join((MANUAL.read_text() + MANUAL.with_name("mc-admin.md").read_text()).split())
    for words in [*STRICTER, KEPT_POLICY]:
        assert words in both, f'the manual no longer says "{words}"'


def judge_bucket_named_minio(options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as folder, serving(options.keepstone, Path(folder), False) as store:
        root = Prober(store.address, ROOT)
        root.must("PUT", "minio")
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:GetObject"], "Resource": ["arn:aws:s3:::*"]}]}
        for client in ("mc", "minio-py"):
            for call in (Call("policy add", client, {"policy": policy}, client=client), Call("policy info", client, client=client)):
                answer = ask(options.mc, store, call, SECRET_KEY)
                assert answer.is_success, f"{call}: {answer}"
        regional = MinioAdmin(endpoint=store.address, credentials=StaticProvider(*ROOT), region="us-east-1", secure=False)
        regional.policy_add("regional", policy=policy)
        regional.add_service_account(access_key="regional", secret_key=SECRETS[0])
        assert "regional" in regional.policy_list(), "a call that is signed for a region was not served"
        assert b"<Key>" not in root.must("GET", "minio")[0], "an admin call has stored an object"
        root.must("PUT", f"{ADMIN}/info", "an object")
        assert root.must("GET", f"{ADMIN}/info")[0] == b"an object", "an S3 request was taken for an admin call"


def judge_memory(options: argparse.Namespace) -> str:
    """Each encrypted body needs 64 MiB for its key, so four at once would pass the limit."""
    body = encrypt(json.dumps({"status": "enabled", "secretKey": SECRETS[0]}).encode(), SECRET_KEY)
    calls = [call for number in range(16) for call in [("PUT", f"add-user?accessKey=user{number}", body), ("GET", "list-users", b"")]]
    with tempfile.TemporaryDirectory() as folder, serving(options.keepstone, Path(folder), False) as store:
        with ThreadPoolExecutor(len(calls)) as pool:
            answers = list(pool.map(lambda call: send(store.address, ROOT, call[0], f"{ADMIN}/{call[1]}", call[2], region=""), calls))
        peak_mib = int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{store.pid}/status").read_text())[0]) >> 10
    failed = [answer for answer in answers if answer[0] != 200]
    assert not failed, f"{len(failed)} calls failed: {failed[0]}"
    assert peak_mib < RESIDENT_MIB_MAX, f"{peak_mib} MiB were resident"
    return f"{len(calls)} calls at once, {peak_mib} MiB resident"


def main() -> int:
    parser = parser_with_programs(__doc__)
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=3, help="how many histories")
    parser.add_argument("--calls", type=int, default=80, help="drawn calls in each history")
    parser.add_argument("--replays", type=int, default=40, help="the most runs that may be spent on shortening a history")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    counts: Counter[str] = Counter()
    seeds = range(options.seed, options.seed + options.seeds)
    checks: dict[str, Callable[[], str | None]] = {
        f"history of seed {seed}": partial(judge_history, options, seed, counts) for seed in seeds
    }
    checks["coverage"] = partial(judge_counts, options, counts)
    checks["manual"] = judge_manual
    checks["bucket named minio"] = partial(judge_bucket_named_minio, options)
    checks["encryption within 256 MiB"] = partial(judge_memory, options)
    has_failed = False
    for name, check in checks.items():
        try:
            print(name, "ok", check() or "", sep="\t", flush=True)
        except Exception as error:  # noqa: BLE001, since any way of failing is a finding
            print(name, "FAIL", " ".join(f"{type(error).__name__}: {error}".split())[:900], sep="\t", flush=True)
            has_failed = True
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
