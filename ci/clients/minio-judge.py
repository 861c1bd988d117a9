"""Gives the same input to the real MinIO and to `keepstone server`: commands of mc, calls of minio-py, and a table of starts.

Each result must be the same, a refusal that names the cause, or a row of *What differs* in the manual.
`cargo ci clients` names the programs by variables. Any Python with minio-py can also run this file directly.
"""

import argparse
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import minio_mc
import minio_mc_coverage
import minio_sdk
import minio_starts
from minio_pair import Answer, Differs, Refused, Store, fault, serving
from minio_programs import parser_with_programs

# The name of each check, and what is wrong, if anything.
Verdicts = Iterator[tuple[str, str | None]]


def compare_story(theirs: Store, ours: Store, bucket: str, story: list, ask: Callable[..., Answer]) -> Verdicts:
    theirs.seed(bucket)
    ours.seed(bucket)
    cases = [case if isinstance(case, tuple) else (case, None) for case in story]
    # After these cases the buckets may differ, so they run last.
    refused = [case for case in cases if isinstance(case[1], Refused)]
    differing = [case for case in cases if isinstance(case[1], Differs)]

    def compare(chosen: list) -> Verdicts:
        for case, expected in chosen:
            yield str(case), fault(ask(theirs, bucket, case), ask(ours, bucket, case), expected)

    yield from compare([case for case in cases if case not in refused + differing])
    contents = ours.contents(bucket)
    yield "leaves the same objects", fault(theirs.contents(bucket), contents)
    if refused:
        yield from compare(refused)
        yield "refusals change no object", None if ours.contents(bucket) == contents else f"{ours.contents(bucket)}"
    yield from compare(differing)


def compare_all(options: argparse.Namespace, scratch: Path) -> Verdicts:
    if not options.only or "coverage" in options.only:
        missing = minio_mc_coverage.uncovered(options.mc, scratch) | minio_sdk.uncovered()
        yield "coverage", f"no case for {sorted(missing)}" if missing else None
    clients = [("mc", minio_mc.STORIES, partial(minio_mc.ask, options.mc)), ("minio-py", minio_sdk.STORIES, minio_sdk.ask)]
    with serving(options.minio, scratch / "minio", True) as theirs, serving(options.keepstone, scratch / "keepstone", False) as ours:
        minio_mc.prepare(theirs)
        minio_mc.prepare(ours)
        for client, stories, ask in clients:
            for bucket, story in stories.items():
                if not options.only or {client, bucket} & set(options.only):
                    yield from ((f"{client} {bucket}: {name}", wrong) for name, wrong in compare_story(theirs, ours, bucket, story, ask))
    if not options.only or "starts" in options.only:
        (scratch / "starts").mkdir()
        yield from ((f"starts {name}", wrong) for name, wrong in minio_starts.compare(options.keepstone, options.minio, scratch / "starts"))


def main() -> int:
    parser = parser_with_programs(__doc__)
    parser.add_argument("--only", nargs="+", choices=["coverage", "mc", "minio-py", "starts", *minio_mc.STORIES, *minio_sdk.STORIES])
    options = parser.parse_args()
    has_failed = False
    with tempfile.TemporaryDirectory() as scratch:
        for name, wrong in compare_all(options, Path(scratch)):
            print(name, "FAIL" if wrong else "ok", " ".join((wrong or "").split()), sep="\t", flush=True)
            has_failed |= bool(wrong)
    return int(has_failed)


sys.exit(main())
