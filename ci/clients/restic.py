"""restic, as of Debian: two backups, of which one is pruned and the other restored."""

import json
import os

from report import ENDPOINT, LARGE, SMALL, compare_files, must, run, step

os.environ["RESTIC_PASSWORD"] = "of this test"
RESTIC = ("restic", "--no-cache", "--repo", f"s3:{ENDPOINT}/restic-bucket")


def restic(*arguments):
    run(*RESTIC, *arguments)


def prune():
    restic("forget", "--group-by", "host", "--keep-last", "1", "--prune", "--max-unused", "0")
    must(len(json.loads(run(*RESTIC, "snapshots", "--json"))) == 1, "not exactly one snapshot is left")


def restore():
    restic("restore", "latest", "--target", "restored")
    compare_files(LARGE, "restored" + LARGE)


if step("create", restic, "init"):
    step("put all", restic, "backup", LARGE, *SMALL)
    step("put one again", restic, "backup", LARGE)
    step("delete", prune)
    step("checksums", restic, "check", "--read-data")
    step("get", restore)
