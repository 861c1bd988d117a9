"""The commands of `mc` that both stores are given. Each story has a bucket of its own, for which `@` stands."""

import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from typing import Any

from minio_pair import ACCESS_KEY, PEOPLE, SECRET_KEY, Answer, BothFail, Differs, Refused, Store

# All but `admin` call MinIO's company.
LEFT_OUT = {"admin", "license", "support", "update"}
ADMIN = Refused("MinIO's admin API")
ZIP = Refused("x-minio-extract")
WATCH = Refused("Watch")
QUEUE = "arn:minio:sqs::absent:webhook"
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
FILES = {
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
        "alias set other {url} {keys}",
        "ls s",
        "ready s",
        "ready --cluster-read s",
        ("ready --maintenance s", BothFail()),
        "ping --count 1 s",
        ("ping --count 1 --distributed s", Differs("`mc ping --distributed`")),
        "alias set old {url} {keys} --api S3v2",
        ("ls old/service", Refused("AWS4-HMAC-SHA256")),
        ("batch list s", ADMIN),
        ("idp openid list s", ADMIN),
        ("idp ldap list s", ADMIN),
        ("ilm tier list s", ADMIN),
        ("quota set @ --size 1GiB", ADMIN),
        ("quota info @", ADMIN),
        ("quota clear @", ADMIN),
    ],
    "reads": [
        "ls @",
        "ls --recursive --summarize --storage-class STANDARD @",
        "ls --incomplete @",
        "tree --files @",
        "du --depth 2 @",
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
        "stat @",
        "share download --expire 1h @/kept.csv",
        "share upload --content-type text/csv @/new",
        "sql --query 'select s.name from s3object s' --csv-input fh=USE @/kept.csv",
        "sql --query 'select * from s3object' --json-output 'rd=\\n' @/kept.csv",
        ("ls --zip @/a.zip/", ZIP),
        ("cat --zip @/a.zip/inner", ZIP),
        ("head --zip @/a.zip/inner", ZIP),
        ("cp --zip @/a.zip/inner got", ZIP),
        ("watch @", WATCH),
        ("find --watch @", WATCH),
        ("mirror --watch @ watched", WATCH),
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
        (f"event add --event put --suffix .csv @ {QUEUE}", BothFail()),
        "event list @",
        "event remove --force @",
        ("cors set @ cors.xml", Differs("`mc cors`")),
        ("cors get @", Differs("`mc cors`")),
        ("cors remove @", Differs("`mc cors`")),
    ],
    "encryption": [
        ("cp --enc-kms @/a=default in/file.csv @/a", Refused("encryption-key create")),
        "encrypt set sse-kms default @",
        (f"cp --enc-c @/b={'ab' * 32} in/file.csv @/b", Differs("SSE-C")),
    ],
    "lifecycle": [
        "ilm rule import @ < rules.json",
        "ilm rule edit --id one --expire-days 8 @",
        "ilm rule add --prefix a/ --tags a=1 --size-gt 1KiB --size-lt 1MiB --expire-days 3 @",
        "ilm rule add --noncurrent-expire-days 3 --noncurrent-expire-newer 2 --expire-delete-marker @",
        "ilm rule list @",
        "ilm rule remove --id one @",
        "ilm rule export @",
        "ilm rule remove --all --force @",
        ("ilm rule add --transition-days 3 --transition-tier ABSENT @", BothFail()),
        ("ilm restore @/kept.csv", BothFail()),
        ("ilm rule add --noncurrent-expire-newer 2 @", Refused("NoncurrentDays")),
        ("ilm rule add --expire-days 3 --expire-all-object-versions @", Refused("ExpiredObjectAllVersions")),
    ],
    "locked-replication": [
        ("replicate list @", BothFail()),
        ("replicate import @ < rules.json", BothFail()),
        "replicate export @",
        ("replicate update --id one --state disable @", BothFail()),
        ("replicate remove --all --force @", BothFail()),
        ("replicate add @ --remote-bucket s/absent", ADMIN),
        ("replicate backlog @", ADMIN),
        ("replicate status @", Refused("replication-metrics")),
        ("replicate resync start @ --remote-bucket arn", Refused("replication-reset")),
        ("replicate resync status @", Refused("replication-reset-status")),
    ],
}


def uncovered(mc: str, home: Path) -> set[str]:
    """The commands of this release of `mc` that no story has."""
    text = subprocess.run([mc, "--help"], env=variables(mc, home), check=False, capture_output=True, text=True).stdout
    commands = re.findall(r"^  (\w+)", text.split("COMMANDS:")[1].split("GLOBAL")[0], re.MULTILINE)
    lines = [case if isinstance(case, str) else case[0] for story in STORIES.values() for case in story]
    return set(commands) - LEFT_OUT - {line.split()[0] for line in lines}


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
    # These wait for ever.
    command = ["timeout", "5" if re.search("watch|--maintenance|--distributed", line) else "60", mc, "--json", *shlex.split(line)]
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
