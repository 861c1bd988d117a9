"""MinIO's mc, as of conda-forge."""

import json
import os
import shutil
from typing import Any

from report import ENDPOINT, FILES, LARGE, MIDDLE, bytes_of, compare_files, fetch, must, run, run_and_compare, size_name, step

os.environ["MC_UPDATE"] = "off"
MC = os.path.join(os.environ["KEEPSTONE_CONDA"], "bin/mc")
BUCKET = "keepstone/mc-bucket"
AWKWARD = "my file+1 ü&%20.txt"


def mc(*arguments: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in run(MC, "--json", *arguments).splitlines()]


def path_of(file: str) -> str:
    return f"{BUCKET}/put/{os.path.getsize(file)}"


def create() -> None:
    mc("alias", "set", "keepstone", ENDPOINT, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"])
    mc("mb", BUCKET)


def put(file: str) -> None:
    mc("cp", file, path_of(file))


def listing() -> None:
    sizes = sorted(row["size"] for row in mc("ls", f"{BUCKET}/put/"))
    must(sizes == sorted(map(os.path.getsize, FILES)), f"{sizes}")


def checksum(algorithm: str) -> None:
    """It sends the checksum as a trailer, with a line feed after the value."""
    for file in MIDDLE, LARGE:
        mc("cp", "--checksum", algorithm, file, f"{BUCKET}/summed")
        run_and_compare(file, MC, "cat", f"{BUCKET}/summed")
        [stat] = mc("stat", f"{BUCKET}/summed")
        must(algorithm in stat.get("checksum", {}), f"{stat}")


def attributes() -> None:
    """Its GET carries a header that has a meaning only in a copy."""
    shutil.copy(MIDDLE, "kept")
    os.chmod("kept", 0o640)
    os.utime("kept", (10**9, 10**9))
    mc("cp", "-a", "kept", f"{BUCKET}/kept")
    mc("cp", "-a", f"{BUCKET}/kept", f"{BUCKET}/kept again")
    mc("cp", "-a", f"{BUCKET}/kept again", "back")
    compare_files(MIDDLE, "back")
    stat = os.stat("back")
    must((stat.st_mode & 0o777, stat.st_mtime) == (0o640, 10**9), f"{stat}")


def pipe() -> None:
    with open(MIDDLE, "rb") as stream:
        run(MC, "pipe", "--part-size", "5MiB", f"{BUCKET}/piped", stdin=stream)
    run_and_compare(MIDDLE, MC, "cat", f"{BUCKET}/piped")


def move() -> None:
    mc("cp", path_of(LARGE), f"{BUCKET}/from/{AWKWARD}")
    mc("mv", f"{BUCKET}/from/{AWKWARD}", f"{BUCKET}/to/{AWKWARD}")
    run_and_compare(LARGE, MC, "cat", f"{BUCKET}/to/{AWKWARD}")
    must(not mc("ls", f"{BUCKET}/from/"), "the source is still there")


def mirror() -> None:
    os.makedirs("source/a b")
    shutil.copy(MIDDLE, f"source/a b/{AWKWARD}")
    mc("mirror", "-a", "source", f"{BUCKET}/mirror")
    mc("mirror", "-a", f"{BUCKET}/mirror", "target")
    compare_files(MIDDLE, f"target/a b/{AWKWARD}")


def tags() -> None:
    for path in BUCKET, path_of(MIDDLE):
        mc("tag", "set", path, "a=1&b=2")
        must(mc("tag", "list", path)[0]["tagset"] == {"a": "1", "b": "2"}, f"other tags on {path}")


def lifecycle() -> None:
    mc("ilm", "rule", "add", "--prefix", "logs/", "--expire-days", "30", BUCKET)
    mc("ilm", "rule", "add", "--noncurrent-expire-days", "7", BUCKET)
    must(len(mc("ilm", "rule", "export", BUCKET)[0]["config"]["Rules"]) == 2, "not two rules")


def presign() -> None:
    must(fetch(mc("share", "download", path_of(MIDDLE))[0]["share"]) == bytes_of(MIDDLE), "wrong bytes by URL")


def policy() -> None:
    mc("anonymous", "set", "download", f"{BUCKET}/put")
    must(fetch(path_of(MIDDLE).replace("keepstone", ENDPOINT)) == bytes_of(MIDDLE), "wrong bytes without a key")


def versions() -> None:
    mc("version", "enable", BUCKET)
    mc("rm", path_of(MIDDLE))
    mc("undo", path_of(MIDDLE))
    run_and_compare(MIDDLE, MC, "cat", path_of(MIDDLE))


def select() -> None:
    with open("people.csv", "w") as file:
        file.write("name,age\nAnn,100\nBob,4\n")
    sql = "SELECT * FROM s3object s WHERE s.age > 30"
    mc("cp", "people.csv", BUCKET)
    for flags, expected in ((), "Ann,100"), (("--json-output", "rd=\\n"), '{"name":"Ann","age":"100"}'):
        got = run(MC, "sql", *flags, "--query", sql, f"{BUCKET}/people.csv")
        must(got.strip() == expected, got)


def delete() -> None:
    mc("rb", "--force", BUCKET)
    must(not mc("ls", "keepstone"), "the bucket is still there")


# Without the alias, mc would take every path for a local one.
if step("create", create):
    for file in FILES:
        if step(f"put {size_name(file)}", put, file):
            step(f"get {size_name(file)}", run_and_compare, file, MC, "cat", path_of(file))
    step("list", listing)
    for algorithm in "CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256":
        step(f"checksums {algorithm}", checksum, algorithm)
    step("metadata", attributes)
    step("pipe", pipe)
    step("move", move)
    step("sync", mirror)
    step("tags", tags)
    step("lifecycle", lifecycle)
    step("select", select)
    step("presign", presign)
    step("policy", policy)
    step("versions", versions)
    step("delete", delete)
