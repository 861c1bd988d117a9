"""Master keys in a real Vault: `keepstone server` on two drives over HTTP, and three nodes over TLS.

Keys move there and back. In between, Vault rotates, is sealed, refuses token and key, objects are replicated, and a disk is replaced.
A restart makes the nodes forget their keys; the drill `transit` waits out the five minutes.
It starts all servers itself, so it also runs without `cargo ci clients`.
"""

import argparse
import base64
import json
import os
import re
import shutil
import signal
import ssl
import subprocess
import sys
import tempfile
import traceback
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
from botocore.exceptions import ClientError
from stores import ACCESS_KEY, SECRET_KEY, Keepstone, Store, free_port, until

MANUAL = Path(__file__).resolve().parents[2] / "docs/operating/vault.md"
KEY = "transit/keys/keepstone"
# The headers of a write, by the key that they choose. The first is the bucket's default.
FORMS = {"s3": {}, "payroll": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "payroll"}}


class Vault(Store):
    """`vault server -dev`, which forgets everything when it stops."""

    name = "Vault"

    def __init__(self, folder: Path, program: str, has_tls: bool) -> None:
        super().__init__(folder)
        self.program = program
        self.ca_file = self.folder / "vault-ca.pem" if has_tls else None
        self.url = f"{'https' if has_tls else 'http'}://{self.address}"
        self.token_file = self.folder / "token"

    def launch(self) -> subprocess.Popen[bytes]:
        # Clustering would take the next port too.
        (self.folder / "vault.hcl").write_text("disable_clustering = true\n")
        flags = ["-dev", "-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address={self.address}", "-config=vault.hcl"]
        return self.spawn(self.program, "server", *flags, *(["-dev-tls", f"-dev-tls-cert-dir={self.folder}"] if self.ca_file else []))

    def is_ready(self) -> object:
        return self.unseal_key()

    def unseal_key(self) -> str:
        return re.findall(r"Unseal Key: (\S+)", (self.folder / "log").read_text())[0]

    def post(self, path: str, **body: object) -> Any:
        trust = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.ca_file))
        request = urllib.request.Request(f"{self.url}/v1/{path}", json.dumps(body).encode(), {"X-Vault-Token": "root"})
        return json.loads(urllib.request.build_opener(urllib.request.ProxyHandler({}), trust).open(request, timeout=60).read() or "{}")

    def set_up(self) -> None:
        self.post("sys/mounts/transit", type="transit")
        self.post(KEY)
        self.post("sys/policies/acl/keepstone", policy=re.findall("```hcl\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0])
        self.issue_token()

    def issue_token(self, ttl: str = "2h") -> None:
        """Replaces the file, as Vault's agent does."""
        draft = self.folder / "token.new"
        draft.write_text(self.post("auth/token/create", policies=["keepstone"], ttl=ttl)["auth"]["client_token"])
        draft.replace(self.token_file)

    def flags(self, prefix: str) -> list[object]:
        return [f"--{prefix}token-file", self.token_file, *([f"--{prefix}ca-file", self.ca_file] if self.ca_file else [])]


class TwoDrives(Keepstone):
    name = "two drives"
    drives = ("disk1/drive-1", "disk2/drive-2")
    store_flags = ("--data", "disk1")
    # The export finds the secret beside the drives.
    secret_flags: tuple[str, ...] = ()
    server_flags: tuple[str, ...] = ()

    def launch(self) -> subprocess.Popen[bytes]:
        flags = ["--address", self.address, "--console-address", "off", "--metrics", "off", "--credentials-file", self.keys]
        return self.spawn(self.program, "server", "disk1", "disk2", *flags, *self.server_flags)

    def run(self, *arguments: object) -> tuple[int, str]:
        flags = self.secret_flags if arguments[0] == "export" else () if "replace" in arguments else self.store_flags
        command = [self.program, *map(str, arguments), *flags]
        done = subprocess.run(command, cwd=self.folder, env={}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=600, check=False)
        return done.returncode, done.stdout

    def restart(self) -> None:
        self.stop()
        self.start()

    def replace_disk(self) -> None:
        until("metadata on all drives", lambda: "voters-" not in self.run("status")[1])
        drive = self.folder / self.drives[1]
        shutil.rmtree(drive.rename(self.folder / "dead"))
        drive.mkdir()
        until("the loss of the drive", lambda: "offline" in self.run("drive", "list")[1])
        self.must("drive", "replace", drive, "--wait", "8m")


class Remote(TwoDrives):
    """Encrypted objects are replicated only over TLS."""

    server_flags = ("--tls",)

    def prepare(self) -> None:
        self.url = f"https://{self.address}"
        self.ca_file = self.folder / "disk1/self-signed.crt"
        keys = {"aws_access_key_id": ACCESS_KEY, "aws_secret_access_key": SECRET_KEY}
        self.s3 = boto3.client("s3", "us-east-1", endpoint_url=self.url, verify=str(self.ca_file), config=self.s3.meta.config, **keys)


class ThreeNodes(TwoDrives):
    name = "three nodes"
    drives = tuple(f"node{node}/drive-{drive}" for node in (1, 2, 3) for drive in (1, 2))
    store_flags = ("--config", "node1.toml")
    secret_flags = ("--store-secret-file", "store.secret")

    def prepare(self) -> None:
        for name in ("cluster.secret", "store.secret"):
            (self.folder / name).touch(0o600)
            (self.folder / name).write_text(os.urandom(32).hex())
        head = f'id = "{os.urandom(16).hex()}"\nsecret_file = "cluster.secret"\nstore_secret_file = "store.secret"\n'
        nodes = "".join(f'[[node]]\nid = {node}\nzone = "z{node}"\naddress = "127.0.0.1:{free_port()}"\ndrives = 2\n' for node in (1, 2, 3))
        (self.folder / "cluster.toml").write_text(f'{head}scheme = "rs(4,2)"\nbest_effort = true\npartitions = 2\n{nodes}')
        for node in (1, 2, 3):
            # Clients use another node than the commands do.
            listen = self.address if node == 3 else f"127.0.0.1:{free_port()}"
            (self.folder / f"node{node}.toml").write_text(
                f'cluster_file = "cluster.toml"\nnode = {node}\ndrives = ["node{node}/drive-1", "node{node}/drive-2"]\n'
                f'[s3]\nlisten = "{listen}"\ncredentials_file = "keys"\n[metrics]\nlisten = "off"\n[admin]\nlisten = "off"\n'
            )
            assert self.spawn(self.program, "bootstrap", "--config", f"node{node}.toml").wait() == 0, (self.folder / "log").read_text()

    def launch(self) -> subprocess.Popen[bytes]:
        self.daemons = [self.spawn(self.program, "node", "--config", f"node{node}.toml") for node in (1, 2, 3)]
        return self.daemons[0]

    def stop(self) -> None:
        for node in self.daemons:
            node.kill()
            node.wait()


def for_each_key(store: TwoDrives, verb: str, *flags: str) -> None:
    """Side by side, because a move waits for 30 s."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: store.must("encryption-key", verb, name, *flags), FORMS))


def status_of(request: Any, **arguments: object) -> int:
    try:
        return request(Bucket="secret", **arguments)["ResponseMetadata"]["HTTPStatusCode"]
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


class Trial:
    """Each step begins where the one before it has ended."""

    STEPS = ("fill", "move", "rotation", "drives_alone", "export_and_import", "sealed", "replication")
    STEPS += ("expired_token", "revoked_key", "replaced_disk", "move_back")

    def __init__(self, vault: Vault, ours: TwoDrives) -> None:
        self.vault = vault
        self.ours = ours
        self.s3 = ours.s3
        self.objects: dict[str, bytes] = {}

    def write(self, label: str) -> None:
        for name, form in FORMS.items():
            for size in (100, 300_000):
                key = f"{name}/{label}-{size}"
                self.objects[key] = os.urandom(size)
                until(f"a PUT of {key}", lambda: self.s3.put_object(Bucket="secret", Key=key, Body=self.objects[key], **form))

    def read_all(self, s3: Any = None) -> None:
        s3 = s3 or self.s3
        for key, body in self.objects.items():
            until(f"a HEAD of {key}", lambda: s3.head_object(Bucket="secret", Key=key))
            reply = s3.get_object(Bucket="secret", Key=key)
            assert reply["Body"].read() == body, f"{key} has other bytes"
            assert reply["ServerSideEncryption"] and reply.get("SSEKMSKeyId", "s3").split("/")[-1] == key.split("/")[0], reply

    def key_command(self, *arguments: object) -> None:
        self.ours.must("encryption-key", *arguments)

    def refused(self, *arguments: object) -> None:
        code, printed = self.ours.run("encryption-key", *arguments)
        assert code == 1, f"{arguments} exited with {code}: {printed}"

    def keys_in_vault(self) -> int:
        return self.ours.run("encryption-key", "list", "--json")[1].count('"keepstone"')

    def open_checks(self) -> dict[str, str]:
        printed = self.ours.run("status", "--json")[1]
        status, _ = json.JSONDecoder().raw_decode(printed[printed.index("{") :])
        return {check["code"]: check["text"] for check in status["checks"] if check["result"] != "passed"}

    def fails_for(self, cause: str) -> None:
        self.ours.restart()
        until("the plain object", lambda: self.s3.get_object(Bucket="plain", Key="a")["Body"].read() == b"plain")
        until(f"the status to say: {cause}", lambda: cause in self.open_checks()["transit-keys-usable"])
        assert self.ours.run("status")[0] != 0, "the status is well"
        until("a status without losses", lambda: not {"objects-readable", "keys-usable"} & set(self.open_checks()))
        assert {status_of(self.s3.get_object, Key=key) for key in self.objects} == {503}, "a GET does not get 503"
        assert status_of(self.s3.put_object, Key="refused", Body=b"text") == 503, "a PUT does not get 503"
        assert {listed["Key"] for listed in self.s3.list_objects_v2(Bucket="secret")["Contents"]} == set(self.objects), "the listing differs"

    def resumes(self) -> None:
        self.read_all()
        until("a status without faults of keys", lambda: not any(code.startswith(("transit-", "key-moves")) for code in self.open_checks()))

    def exported(self, folder: str, *flags: object) -> tuple[int, str, dict[str, bytes]]:
        code, printed = self.ours.run("export", *self.ours.drives, "--to", folder, *flags)
        out = self.ours.folder / folder
        assert (out / "plain/a").is_file(), printed
        return code, printed, {key: (out / "secret" / key).read_bytes() for key in self.objects if (out / "secret" / key).exists()}

    def fill(self) -> None:
        self.vault.set_up()
        until("a key", lambda: self.ours.must("encryption-key", "create", "payroll"))
        for bucket in ("plain", "secret"):
            until("a bucket", lambda: self.s3.create_bucket(Bucket=bucket))
        until("a PUT", lambda: self.s3.put_object(Bucket="plain", Key="a", Body=b"plain"))
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        self.s3.put_bucket_encryption(Bucket="secret", ServerSideEncryptionConfiguration={"Rules": rules})
        self.write("before")

    def move(self) -> None:
        self.refused("move", "s3", "--to-transit", "keepstone", "--apply")
        self.key_command("transit", "set", self.vault.url, *self.vault.flags(""))
        assert self.vault.url in self.ours.run("encryption-key", "transit", "show")[1], "the address is not shown"
        self.refused("move", "s3", "--to-transit", "mistyped", "--apply")
        code, printed = self.ours.run("encryption-key", "move", "s3", "--to-transit", "keepstone")
        assert code == 0 and "WARNING" in printed and self.keys_in_vault() == 0, printed
        listed = self.s3.list_objects_v2(Bucket="secret")["Contents"]
        for_each_key(self.ours, "move", "--to-transit", "keepstone", "--apply")
        assert self.keys_in_vault() == len(FORMS), "the list does not show the move"
        assert self.s3.list_objects_v2(Bucket="secret")["Contents"] == listed, "clients see the move"
        self.refused("transit", "remove")
        self.write("after")
        self.ours.restart()
        self.resumes()

    def rotation(self) -> None:
        self.vault.post(f"{KEY}/rotate")
        for_each_key(self.ours, "rotate")
        for_each_key(self.ours, "retire")
        self.vault.post(f"{KEY}/config", min_decryption_version=2)
        self.write("rotated")
        self.ours.restart()
        self.resumes()

    def drives_alone(self) -> None:
        self.ours.stop()
        code, printed, files = self.exported("stolen")
        assert code == 1 and not files and "--transit-url" in printed, printed
        stored = [file for file in self.ours.folder.rglob("*") if file.is_file()]
        secrets = [self.vault.token_file.read_bytes(), *(body[:32] for body in self.objects.values())]
        wrapped = {text for file in stored for text in re.findall(rb"vault:v2:[\w+/]{80}", file.read_bytes())}
        answer = self.vault.post("transit/decrypt/keepstone", batch_input=[{"ciphertext": text.decode()} for text in wrapped], partial_failure_response_code=200)
        unwrapped = [result["plaintext"] for result in answer["data"]["batch_results"] if result.get("plaintext")]
        assert len(unwrapped) >= len(FORMS), "the search finds no wrapped keys"
        secrets += [form for text in unwrapped for form in (text.encode(), base64.b64decode(text))]
        for file in stored:
            content = file.read_bytes()
            assert not any(secret in content for secret in secrets), f"{file} has a token, an unwrapped key or plain text"

    def export_and_import(self) -> None:
        code, printed, files = self.exported("rescued", "--transit-url", self.vault.url, *self.vault.flags("transit-"))
        assert code == 0 and files == self.objects, printed
        with TwoDrives(self.ours.folder.with_name("new"), self.ours.program) as new:
            until("a key", lambda: new.must("encryption-key", "create", "payroll"))
            assert "was in a Transit engine" in new.run("import", self.ours.folder / "rescued", "--dry-run")[1], "the import does not warn"
            new.must("encryption-key", "transit", "set", self.vault.url, *self.vault.flags(""))
            for_each_key(new, "move", "--to-transit", "keepstone", "--apply")
            code, printed = new.run("import", self.ours.folder / "rescued", "--verify")
            assert code == 0 and "Transit" not in printed, printed
            self.read_all(new.s3)
        self.ours.start()

    def sealed(self) -> None:
        self.read_all()
        self.vault.post("sys/seal")
        self.write("sealed")
        self.read_all()
        self.fails_for("is sealed")
        self.refused("rotate", "s3")
        self.vault.post("sys/unseal", key=self.vault.unseal_key())
        self.resumes()

    def replication(self) -> None:
        """Ends with the preview of a takeover."""
        rule = {"Status": "Enabled", "Priority": 1, "Filter": {}, "Destination": {"Bucket": "arn:aws:s3:::far"}}
        rule |= {name: {"Status": "Enabled"} for name in ("DeleteMarkerReplication", "ExistingObjectReplication")}
        with Remote(self.ours.folder.with_name("far"), self.ours.program) as far:
            until("a key", lambda: far.must("encryption-key", "create", "payroll"))
            until("a bucket", lambda: far.s3.create_bucket(Bucket="secret"))
            for s3 in (self.s3, far.s3):
                s3.put_bucket_versioning(Bucket="secret", VersioningConfiguration={"Status": "Enabled"})
            issued = far.run("access-key", "create", "--name", "sender", "--policy", "bucket:secret:replica")[1]
            keys = far.folder / "sender.key"
            keys.touch(0o600)
            keys.write_text("".join(re.findall(r"(?:access|secret)_key = .*\n", issued)))
            far.must("replication", "accept", "secret", "--access-key", "sender")
            self.ours.must("remote", "add", "far", f"{far.url}/secret", "--credentials-file", keys, "--ca-file", far.ca_file)
            until("a rule", lambda: self.s3.put_bucket_replication(Bucket="secret", ReplicationConfiguration={"Role": "", "Rules": [rule]}))
            self.read_all(far.s3)

            # The remote is away, so that these are still queued when the nodes forget their keys.
            far.stop()
            self.write("queued")
            self.vault.post("sys/seal")
            self.ours.restart()
            far.start()
            until("a retry", lambda: self.ours.must("replication", "resume", "secret"))
            until("failures with their cause", lambda: "is sealed" in self.ours.run("replication", "failed", "secret")[1])
            assert self.ours.run("replication", "wait", "secret", "--timeout", "2s")[0] != 0, "unsent objects count as replicated"
            assert {status_of(far.s3.head_object, Key=key) for key in self.objects if "queued" in key} == {404}, "sent without a key"
            until("a status without losses", lambda: not {"objects-readable", "keys-usable"} & set(self.open_checks()))

            self.vault.post("sys/unseal", key=self.vault.unseal_key())
            self.resumes()
            drain = (("resume", "secret"), ("wait", "secret", "--timeout", "20s"))
            until("an empty queue", lambda: all(self.ours.must("replication", *command) for command in drain))
            self.read_all(far.s3)
            self.ours.must("replication", "verify", "secret", "--bytes")
            self.s3.delete_bucket_replication(Bucket="secret")

            backups = self.ours.folder.with_name("backups")
            self.ours.must("backup", "create", backups)
            secret = far.folder / "sender.secret"
            secret.touch(0o600)
            command = [self.ours.program, "encryption-key", "export", *self.ours.store_flags]
            secret.write_bytes(subprocess.check_output(command, cwd=self.ours.folder, env={}, timeout=60))
            printed = far.run("backup", "take-over", backups, "--store-secret-file", secret)[1]
            assert "a Transit engine wrapped encryption key payroll" in printed, printed

    def expired_token(self) -> None:
        self.vault.issue_token("1s")
        until("the expiry", lambda: self.ours.run("encryption-key", "transit", "set", self.vault.url, *self.vault.flags(""))[0])
        self.fails_for("refuses the token")
        self.vault.issue_token()
        self.resumes()

    def revoked_key(self) -> None:
        self.vault.post(f"{KEY}/rotate")
        self.vault.post(f"{KEY}/config", min_decryption_version=3)
        self.fails_for("refuses the key")

    def replaced_disk(self) -> None:
        """The key is still revoked."""
        self.ours.replace_disk()
        self.vault.post(f"{KEY}/config", min_decryption_version=2)
        self.resumes()

    def move_back(self) -> None:
        for_each_key(self.ours, "move", "--to-store-secret", "--apply")
        self.key_command("transit", "remove")
        self.vault.stop()
        self.ours.restart()
        self.resumes()
        self.ours.stop()
        _, printed, files = self.exported("back")
        assert files == self.objects, printed


def main() -> int:
    layouts = {"two-drives": TwoDrives, "three-nodes": ThreeNodes}
    parser = argparse.ArgumentParser(description=__doc__, epilog="It needs boto3.")
    parser.add_argument("--binary", default=os.environ.get("KEEPSTONE_BINARY", "keepstone"))
    parser.add_argument("--vault", default=f"{os.environ['KEEPSTONE_CONDA']}/bin/vault" if "KEEPSTONE_CONDA" in os.environ else "vault")
    parser.add_argument("--layout", choices=layouts, help="default: both")
    parser.add_argument("files", nargs="*", help=argparse.SUPPRESS)
    options = parser.parse_args()
    failures = 0
    program = lambda name: os.path.abspath(shutil.which(name) or parser.error(f"{name} is no program"))
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    for layout in [layouts[options.layout]] if options.layout else layouts.values():
        with (
            tempfile.TemporaryDirectory() as folder,
            Vault(Path(folder, "vault"), program(options.vault), layout is ThreeNodes) as vault,
            layout(Path(folder, "ours"), program(options.binary)) as ours,
        ):
            trial = Trial(vault, ours)
            for step in Trial.STEPS:
                name = f"{ours.name}, {step.replace('_', ' ')}"
                try:
                    getattr(trial, step)()
                    print(f"{name}\tok\t", flush=True)
                except Exception as error:
                    print(traceback.format_exc(), ours.run("status")[1], (ours.folder / "log").read_text()[-3000:], file=sys.stderr)
                    print(f"{name}\tFAIL\t{' '.join(repr(error).split())[:600]}", flush=True)
                    failures += 1
                    break
    return int(failures > 0)


if __name__ == "__main__":
    sys.exit(main())
