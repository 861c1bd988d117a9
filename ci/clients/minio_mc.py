"""The commands of `mc` that both stores are given. Each story has a bucket of its own, for which `@` stands."""

import gzip
import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

from minio_pair import ACCESS_KEY, PEOPLE, SECRET_KEY, Answer, BothFail, Differs, Refused, Store

ADMIN = Refused("MinIO's admin API")
NO_KEY = Refused("service account is not found")
ZIP = Refused("x-minio-extract")
WATCH = Refused("Watch")
KMS = Refused("encryption-key create")
SSE_C = Differs("SSE-C")
QUEUE = "arn:minio:sqs::hook:webhook"
OWN_KEY = f"--enc-c @/c={'ab' * 32}"
# It selects the latest version, by a listing of versions.
REWIND = "--rewind 2100.01.01"
HEADERS = "--storage-class REDUCED_REDUNDANCY --checksum SHA256"
TIERS = "--transition-days 3 --transition-tier ABSENT --noncurrent-transition-days 3 --noncurrent-transition-tier ABSENT"
VOLATILE = {
    "lastModified",
    "modTime",
    "time",
    "date",
    "until",
    "updatedAt",
    "duration",
    "speed",
    "elapsed",
    "id",
    "ID",
    "share",
    "signature",
}
VOLATILE |= {"versionId", "versionID", "totalCount", "totalSize", "transferred", "servers", "serverMap", "writeQuorum", "Sid"}
# MinIO counts it at a time of its own.
VOLATILE |= {"Usage"}
FILES = {
    "packed.csv": gzip.compress(PEOPLE),
    "job.yaml": b"expire:\n  apiVersion: v1\n  bucket: absent\n",
    "in/file.csv": PEOPLE,
    "in/sub/other": b"other",
    "large": bytes(17 << 20),
    "cors.xml": b"<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>"
    b"</CORSConfiguration>",
    "policy.json": b'{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},"Action":["s3:GetObject"],'
    b'"Resource":["arn:aws:s3:::settings/a*"]}]}',
    "rules.json": b'{"Rules":[{"ID":"one","Status":"Enabled","Filter":{"Prefix":"logs/"},"Expiration":{"Days":9}}]}',
}

STORIES = {
    "service": [
        "alias set other {url} {keys} --path on",
        "ls s",
        "ready s",
        "ready --cluster-read s",
        ("ready --maintenance s", BothFail()),
        "ping --count 1 s",
        "ping --count 1 --distributed s",
        ("ping --count 1 --node absent s", BothFail()),
        "alias set old {url} {keys} --api S3v2",
        ("ls old/service", Refused("AWS4-HMAC-SHA256")),
    ],
    "administration": [
        ("batch generate s expire", ADMIN),
        ("batch start s job.yaml", ADMIN),
        ("batch list s", ADMIN),
        *[(f"batch {verb} s absent", ADMIN) for verb in ("status", "describe", "cancel")],
        *[(f"idp {kind} {verb} s enable=off", ADMIN) for kind in ("openid", "ldap") for verb in ("add", "update")],
        *[(f"idp {kind} {verb} s", ADMIN) for kind in ("openid", "ldap") for verb in ("list", "info", "enable", "disable", "remove")],
        *[(f"idp {kind} accesskey list s absent", ADMIN) for kind in ("openid", "ldap")],
        # These use the calls of `mc admin accesskey`.
        *[
            (f"idp {kind} accesskey {verb} s absent", NO_KEY)
            for kind in ("openid", "ldap")
            for verb in ("info", "edit --name a", "enable", "disable", "remove")
        ],
        *[(f"idp ldap accesskey {verb} s absent", ADMIN) for verb in ("create", "sts-revoke --all")],
        ("idp ldap accesskey create-with-login {url} --ldap-username a --ldap-password b", BothFail()),
        *[(f"idp ldap policy {verb} s readonly --user a", ADMIN) for verb in ("attach", "detach")],
        ("idp ldap policy entities s", ADMIN),
        ("ilm tier add minio s COLD --endpoint {url} --access-key a --secret-key b --bucket absent", ADMIN),
        ("ilm tier update s COLD --access-key a --secret-key b", ADMIN),
        *[(f"ilm tier {verb} s", ADMIN) for verb in ("list", "info")],
        *[(f"ilm tier {verb} s COLD", ADMIN) for verb in ("check", "remove")],
        "quota set @ --size 1GiB",
        "quota info @",
        "quota clear @",
    ],
    "reads": [
        "ls @",
        "ls --recursive --summarize --storage-class STANDARD @",
        "ls --incomplete @",
        "tree --files @",
        "du --recursive --depth 2 @",
        "diff in @",
        "cat @/kept.csv",
        "cat --offset 3 @/kept.csv",
        "cat --tail 3 @/kept.csv",
        "cat --part-number 1 @/kept.csv",
        ("cat @/absent", BothFail()),
        "head -n 1 @/kept.csv",
        "get @/kept.csv got",
        "stat @/kept.csv",
        "stat --no-list @/kept.csv",
        "stat --recursive @/dir",
        "stat --verbose @",
        "share download --recursive --expire 1h @/dir",
        "share upload --recursive --expire 1h --content-type text/csv @/new",
        "sql --query 'select s.name from s3object s' --csv-input fh=USE @/kept.csv",
        "sql --query 'select * from s3object' --json-output 'rd=\\n' @/kept.csv",
        ("ls --zip @/a.zip/", ZIP),
        ("cat --zip @/a.zip/inner", ZIP),
        ("head --zip @/a.zip/inner", ZIP),
        ("cp --zip @/a.zip/inner got", ZIP),
        ("watch --recursive --events put --prefix a --suffix b @", WATCH),
        ("find --watch @", WATCH),
        ("mirror --watch @ watched", WATCH),
        ("mirror --active-active @ watched", WATCH),
    ],
    "find": [
        "find @ --name '*.csv' --larger 1B --newer-than 1d",
        "find @ --tags keep=yes",
        "find @ --metadata X-Amz-Meta-My-Colour=red",
        "find @ --metadata content-type=text/csv",
        "find @ --tags keep= --exec 'mc rm {{}}'",
    ],
    "writes": [
        "cp --attr 'Cache-Control=max-age=9;a=b' --tags 'a=1&b=2' in/file.csv @/a",
        "cp --recursive --preserve in/ @/b",
        "cp --attr x-amz-acl=public-read in/file.csv @/c",
        "cp --storage-class REDUCED_REDUNDANCY --checksum CRC32C in/file.csv @/d",
        "stat @/d",
        "cp --enc-s3 @/e in/file.csv @/e",
        "cp --disable-multipart --md5 in/file.csv @/f",
        "cp @/kept.csv @/g",
        "cp --preserve --attr a=b --tags a=1 @/kept.csv @/h",
        "mv @/a @/moved",
        "put --part-size 5MiB --parallel 2 large @/j",
        "pipe --quiet --attr a=b --tags a=1 --part-size 5MiB @/k < in/file.csv",
        "od if=in/file.csv of=@/l",
    ],
    "headers": [
        f"put {HEADERS} --enc-s3 @/a --disable-multipart in/file.csv @/a",
        f"pipe --quiet {HEADERS} --enc-s3 @/b @/b < in/file.csv",
        f"mirror {HEADERS} --enc-s3 @/c --disable-multipart --region eu-west-3 in @/c",
        f"mv {HEADERS} --enc-s3 @/d --disable-multipart --recursive --preserve --attr a=b --tags a=1 @/dir/ @/d",
        "cp --checksum CRC32C large @/e",
        "cp rules.json @/",
        "sql --json-input type=lines --query 'select count(*) from s3object' @/rules.json",
        "cp packed.csv @/f/",
        "sql --recursive --compression GZIP --csv-output 'fd=;' --csv-output-header a,b --query 'select * from s3object' @/f",
    ],
    "mirror": [
        "mirror --exclude 'sub/*' in @/a",
        "mirror --preserve --attr a=b @/dir @/b",
        "mirror --overwrite --remove @/a @/dir",
        "mirror @/dir out",
    ],
    "removal": [
        "rm @/a.zip",
        "rm --incomplete --recursive --force @",
        "rm --recursive --force --older-than 1d @",
        "rm --recursive --force @/dir",
        ("rm --force --purge @/kept.csv", Refused("x-minio-force-delete")),
    ],
    "buckets": [
        "mb --ignore-existing @",
        ("mb @", Differs("`mc mb` of your own bucket")),
        ("rb @", BothFail()),
        "rb --force @",
        "mb --with-lock @",
        "rb @",
        "mb --with-versioning --region eu-west-3 @",
        "version suspend @",
        "version enable @",
        "version info @",
        ("version enable --excluded-prefixes tmp/ @", Refused("ExcludedPrefixes")),
        ("version enable --exclude-folders @", Refused("ExcludeFolders")),
    ],
    "locked-versions": [
        "ls --versions @",
        "ls --rewind 1d @",
        "du --versions @",
        "find @ --versions --tags keep=yes",
        "stat --versions @/kept.csv",
        "cat --version-id {old} @/kept.csv",
        "cp --version-id {old} @/kept.csv @/copy",
        "tag set --version-id {old} @/kept.csv a=1",
        "tag list --versions @/kept.csv",
        "rm @/kept.csv",
        "undo @/kept.csv",
        "rm --version-id {old} @/kept.csv",
        "cp in/file.csv @/dir/plain",
        "rm --recursive --force --versions --non-current @/dir",
        "rm --force --versions @/a.zip",
        "rm @/copy",
        ("rm --force --versions @/copy", Differs("`deleteMarker`")),
    ],
    "locked-reads": [
        *[f"{command} {REWIND} @/kept.csv" for command in ("cat", "head", "stat")],
        *[f"{command} {REWIND} @" for command in ("du", "tree")],
        *[f"{command} --version-id {{old}} @/kept.csv" for command in ("head", "stat", "share download")],
        "get --version-id {old} @/kept.csv got",
        f"cp {REWIND} @/kept.csv @/copy",
        f"rm --recursive --force --versions {REWIND} @/dir",
        "undo --recursive --force --action PUT @",
    ],
    "locked-selections": [
        command.replace("@", selection)
        for selection in ("--version-id {old} @/kept.csv", f"--recursive --versions {REWIND} @")
        for command in (
            *("tag set @ a=1", "tag list @", "tag remove @"),
            *("legalhold set @", "legalhold info @", "legalhold clear @"),
            *("retention set --bypass governance 1d @", "retention info @", "retention clear @"),
        )
    ],
    "locked-objects": [
        "legalhold set --recursive @/dir",
        "legalhold info @/dir/plain",
        "legalhold clear @/dir/plain",
        "retention set --versions governance 1d @/kept.csv",
        "retention info @/kept.csv",
        ("rm --version-id {old} @/kept.csv", BothFail()),
        "rm --bypass --version-id {old} @/kept.csv",
        "retention clear @/kept.csv",
        "cp --retention-mode compliance --retention-duration 1d --legal-hold on in/file.csv @/held",
        "retention set --default governance 2d @",
        "retention info --default @",
        "retention clear --default @",
    ],
    "settings": [
        "tag set @ a=1",
        "tag list @",
        "tag remove @",
        "tag set --recursive @/dir 'a=1&b=x y'",
        "find @ --tags 'b=x y'",
        "tag remove @/kept.csv",
        "anonymous set download @/dir",
        "anonymous list @",
        "anonymous links --recursive @",
        "anonymous set public @",
        "anonymous get-json @",
        "anonymous set none @",
        "anonymous set-json policy.json @",
        "anonymous get @",
        "encrypt set sse-s3 @",
        "encrypt info @",
        "encrypt clear @",
        ("cors set @ cors.xml", Differs("`mc cors`")),
        ("cors get @", Differs("`mc cors`")),
        ("cors remove @", Differs("`mc cors`")),
    ],
    "events": [
        ("event add @ arn:minio:sqs::absent:webhook", BothFail()),
        f"event add --event put --prefix a/ --suffix .csv @ {QUEUE}",
        f"event add --ignore-existing --event put --prefix a/ --suffix .csv @ {QUEUE}",
        f"event add --event put,delete --prefix b/ @ {QUEUE}",
        "event list @",
        f"event remove --event put --prefix a/ --suffix .csv @ {QUEUE}",
        f"event list @ {QUEUE}",
        "event remove --force @",
        "event list @",
        f"event add --event put @ {QUEUE}",
        (f"event add --ignore-existing --event put,delete --prefix c/ @ {QUEUE}", Refused("overlap")),
        (f"event add @ {QUEUE}", Refused("s3:ObjectAccessed")),
        (f"event add --event ilm @ {QUEUE}", Refused("s3:ObjectTransition")),
        (f"event add --event replica @ {QUEUE}", Refused("s3:Replication")),
        (f"event add --event scanner @ {QUEUE}", Refused("s3:Scanner")),
    ],
    "encryption": [
        *[(f"{command} --enc-kms @/a=default in/file.csv @/a", KMS) for command in ("cp", "put")],
        ("mv --enc-kms @/a=default @/a.zip @/a", KMS),
        ("mirror --enc-kms @/b=default in @/b", KMS),
        ("pipe --enc-kms @/a=default @/a < in/file.csv", KMS),
        "encrypt set sse-kms default @",
        *[(f"{command} {OWN_KEY} in/file.csv @/c.csv", SSE_C) for command in ("cp", "put")],
        (f"pipe {OWN_KEY} @/c.csv < in/file.csv", SSE_C),
        *[(f"{command} {OWN_KEY} @/c.csv", SSE_C) for command in ("cat", "head", "stat", "sql")],
        (f"get {OWN_KEY} @/c.csv got", SSE_C),
        (f"mv {OWN_KEY} @/c.csv @/c2", SSE_C),
        (f"mirror {OWN_KEY} in @/c3", SSE_C),
    ],
    "lifecycle": [
        "ilm rule import @ < rules.json",
        "ilm rule edit --id one --expire-days 8 @",
        "ilm rule add --prefix a/ --tags a=1 --size-gt 1KiB --size-lt 1MiB --expire-days 3 @",
        "ilm rule add --noncurrent-expire-days 3 --noncurrent-expire-newer 2 --expire-delete-marker @",
        "ilm rule edit --id one --disable --noncurrent-expire-days 3 --noncurrent-expire-newer 2 @",
        "ilm rule edit --id one --enable --prefix b/ --tags a=1 --size-gt 1KiB --size-lt 1MiB @",
        (f"ilm rule edit --id one {TIERS} @", BothFail()),
        "ilm rule list @",
        "ilm rule remove --id one @",
        "ilm rule export @",
        "ilm rule remove --all --force @",
        "ilm rule import @ < rules.json",
        "ilm rule edit --id one --expire-delete-marker @",
        (f"ilm rule add {TIERS} @", BothFail()),
        ("ilm restore --days 2 --version-id null @/kept.csv", BothFail()),
        (f"ilm restore --recursive --versions {OWN_KEY} @/dir", BothFail()),
        ("ilm rule edit --id one --expire-days 3 --expire-all-object-versions @", Refused("ExpiredObjectAllVersions")),
        ("ilm rule add --noncurrent-expire-newer 2 @", Refused("NoncurrentDays")),
        ("ilm rule add --expire-days 3 --expire-all-object-versions @", Refused("ExpiredObjectAllVersions")),
    ],
    "locked-replication": [
        ("replicate list @", BothFail()),
        ("replicate import @ < rules.json", BothFail()),
        "replicate export @",
        ("replicate update --id one --state disable @", BothFail()),
        "replicate remove --id one @",
        ("replicate remove --all --force @", BothFail()),
        ("replicate add @ --remote-bucket s/absent", ADMIN),
        ("replicate backlog @", ADMIN),
        ("replicate status @", Refused("replication-metrics")),
        ("replicate resync start @ --remote-bucket arn", Refused("replication-reset")),
        ("replicate resync status @ --remote-bucket arn", Refused("replication-reset-status")),
    ],
}


def variables(mc: str, home: Path) -> dict[str, str]:
    return {"HOME": str(home), "PATH": f"{Path(mc).parent}:{os.environ['PATH']}", "MC_UPDATE": "off"}


def prepare(store: Store) -> None:
    for name, body in FILES.items():
        (store.folder / name).parent.mkdir(exist_ok=True)
        (store.folder / name).write_bytes(body)


def ask(mc: str, store: Store, bucket: str, line: str) -> Answer:
    old = store.old_version(bucket) if "{old}" in line else None
    line = line.replace("@", f"s/{bucket}").format(url=f"http://{store.address}", keys=f"{ACCESS_KEY} {SECRET_KEY}", old=old)
    line, _, source = line.partition(" < ")
    # With `--json`, `mc sql` would ask for two formats at once.
    form = "--quiet" if "--csv-output" in line else "--json"
    # These wait for ever.
    command = ["timeout", "5" if re.search("watch|--maintenance|--node ", line) else "60", mc, form, *shlex.split(line)]
    environment = variables(mc, store.folder) | {"MC_HOST_s": f"http://{ACCESS_KEY}:{SECRET_KEY}@{store.address}"}
    done = subprocess.run(command, cwd=store.folder, env=environment, input=FILES.get(source, b""), check=False, capture_output=True)
    text = (done.stdout + done.stderr).decode().replace(store.address, "ADDRESS").replace(str(store.folder), "")
    if done.returncode != 0 or re.search(r'"status": ?"(error|failure)"', text):
        return Answer(False, None, text)
    # It works on several objects at once, so the order of its lines varies.
    return Answer(True, sorted(json.dumps(stable(json.loads(row))) if row.startswith("{") else row for row in text.splitlines()))


def stable(value: Any) -> Any:
    if isinstance(value, dict):
        # As S3 does, Keepstone gives this checksum to an upload that brings none.
        ignored = VOLATILE | {"checksum"} if "CRC64NVME" in value.get("checksum", {}) else VOLATILE
        return {name: stable(inner) for name, inner in sorted(value.items()) if name not in ignored}
    return sorted(map(stable, value), key=str) if isinstance(value, list) else value
