"""Times every feature of Keepstone at a small and a large input, beside MinIO where that has the feature.

The stores take turns, and the processor time of servers and commands counts. Needs `minio`, `mc`, `openssl`, `unshare` and `ip`.
Exits with 1 if a cell got an error or a wrong result, except from the base. No time is judged.
"""

import argparse
import contextlib
import json
import os
import re
import shutil
import statistics
import sys
import tempfile
import traceback
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "hardware"))

import operator_cells as operator
import s3_cells as s3
from contenders import SECOND_ADDRESS, Contender, Figures
from host import ENVIRONMENT, KIB, MIB, Scope

OURS, BASE, MINIO = "keepstone", "base", "minio"
# Below and above a blob, and no multiples of a block or a part.
BYTES = (23 * KIB + 1, 43 * MIB + 1)
KEYS = (30, 1300)
# For cells that write their keys anew in each turn.
FEW_KEYS = (10, 200)


@dataclass(frozen=True)
class Cell:
    name: str
    turn: Callable[[Contender, int], None]
    inputs: tuple[int, ...]
    is_in_minio: bool = True


def report(name: str, ours: str, theirs: str, shows: str) -> Cell:
    return Cell(name, partial(operator.report, ours=ours, theirs=theirs, shows=shows), KEYS, bool(theirs))


def with_options(turn: Callable[..., None], options: s3.Options) -> Callable[[Contender, int], None]:
    return partial(turn, **options)


def bulk(name: str, turn: Callable[..., None], counts: tuple[int, int] = FEW_KEYS, is_in_minio: bool = True) -> list[Cell]:
    return [
        Cell(f"{name}-keys", partial(turn, size=4 * KIB), counts, is_in_minio),
        Cell(f"{name}-bytes", turn, (MIB, 16 * MIB), is_in_minio),
    ]


# Each section has fresh stores with these traits, which bounds the space that a run takes.
SECTIONS: list[tuple[tuple[str, ...], list[Cell]]] = [
    ((), [Cell("idle", operator.idle, (1, 50)), Cell("stop", operator.stop, FEW_KEYS), Cell("start", operator.start, FEW_KEYS)]),
    (
        (),
        [
            Cell("put", s3.put, (BYTES[0], 16 * MIB)),
            Cell("put-checksum", partial(s3.put, ChecksumAlgorithm="SHA256"), BYTES),
            Cell("get-first", s3.get, BYTES),
            Cell("get-repeated", partial(s3.get, earlier_reads=2), BYTES),
            Cell("get-range", s3.ranges, (BYTES[0], 5 * MIB + 1)),
            Cell("presigned", s3.presigned, BYTES),
            Cell("post-form", s3.post_form, BYTES),
        ],
    ),
    (
        (),
        [
            Cell("copy", s3.copy, BYTES),
            Cell("change-metadata", s3.change_metadata, BYTES),
            Cell("multipart", s3.multipart, BYTES),
            Cell("part-copy", partial(s3.multipart, is_copy=True), BYTES),
            Cell("complete-with-checksums", s3.complete_with_checksums, BYTES),
            Cell("locks", s3.locks, BYTES),
            Cell("tags", s3.tags, (1, 10)),
            Cell("versions", s3.versions, (5, 60)),
            Cell("select", s3.select, (1000, 1_000_000)),
        ],
    ),
    (
        ("tls",),
        [
            Cell(f"{name}-{verb.__name__}", with_options(verb, options), BYTES)
            for name, options in {"tls": {}, "sse-s3": s3.SSE_S3, "sse-kms": s3.SSE_KMS, "sse-c": s3.SSE_C}.items()
            for verb in (s3.put, s3.get)
        ],
    ),
    (
        ("events",),
        [
            Cell("create-buckets", s3.create_buckets, (2, 30)),
            Cell("delete-buckets", s3.delete_buckets, (2, 30)),
            Cell("bucket-settings", s3.bucket_settings, (1, 100)),
            Cell("bucket-policy", s3.bucket_policy, (1, 100)),
            Cell("sts", s3.sessions, (1, 12)),
            Cell("mc-admin", operator.mc_admin, (1, 40)),
            Cell("events", s3.events, FEW_KEYS),
            Cell("delete-objects", s3.delete_objects, (10, 500)),
        ],
    ),
    (
        (),
        [
            Cell("list", partial(s3.listing, call="list_objects_v2", field="Contents"), KEYS),
            Cell("list-delimiter", partial(s3.listing, call="list_objects_v2", field="CommonPrefixes", Delimiter="/"), KEYS),
            Cell("list-versions", partial(s3.listing, call="list_object_versions", field="Versions"), KEYS),
            report("status", "status", "admin info m", "drives"),
            report("usage", "usage --bucket {bucket}", "du m/{bucket}", r":\s*{bytes}\b"),
            report("settings", "settings", "admin config get m api", "cors"),
            report("audit", "audit {bucket}", "", "{last}"),
            Cell("backup", operator.backup, KEYS, is_in_minio=False),
            Cell("console-overview", operator.console_overview, KEYS, is_in_minio=False),
            Cell("console-list", operator.console_folder, KEYS, is_in_minio=False),
            Cell("console-zip", partial(operator.console_folder, is_downloaded=True), KEYS, is_in_minio=False),
        ],
    ),
    ((), bulk("replicate", operator.replicate)),
    ((), bulk("import", operator.import_bucket) + bulk("export", operator.export)),
    ((), bulk("convert", operator.convert, (300, 3000), is_in_minio=False)),
    (
        ("cluster",),
        [
            Cell("cluster-get-first", s3.get, (MIB, 16 * MIB)),
            Cell("cluster-get-repeated", partial(s3.get, earlier_reads=2), (MIB, 16 * MIB)),
        ],
    ),
]


@dataclass
class Row:
    """One cell at one input. A store has either all its turns or a failure."""

    cell: str
    input: int
    turns: dict[str, list[Figures]] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)

    def median(self, store: str, figure: str = "processor_ms") -> float | None:
        values = [turn[figure] for turn in self.turns.get(store, []) if figure in turn]
        return statistics.median(values) if values else None

    def ratio(self, other: str) -> float | None:
        ours, theirs = self.median(OURS), self.median(other)
        return theirs / ours if ours and theirs is not None else None

    def spread(self, store: str) -> str:
        times = [turn["processor_ms"] for turn in self.turns.get(store, [])]
        return f"{self.median(store):.1f} ({min(times):.1f} to {max(times):.1f})" if times else "FAILED" * (store in self.failures)

    def line(self, others: list[str]) -> str:
        def shown(value: float | None, digits: int = 1) -> str:
            return "" if value is None else f"{value:.{digits}f}"

        columns = [self.cell, f"{self.input:,}", *(shown(self.ratio(other), 2) for other in others), *map(self.spread, [OURS, *others])]
        columns += [shown(self.median(OURS, figure)) for figure in ("command_ms", "clock_ms", "written_mib", "syncs")]
        more = {figure: self.median(OURS, figure) for figure in ("objects_per_s", "mib_per_s", "resident_peak_mib")}
        return f"| {' | '.join(columns)} | {', '.join(f'{figure} {shown(value)}' for figure, value in more.items() if value)} |"


def measure(cell: Cell, amount: int, stores: dict[str, Contender], rounds: int) -> Row:
    row = Row(cell.name, amount, {name: [] for name in stores if cell.is_in_minio or name != MINIO})
    for number in range(rounds):
        for name in list(row.turns)[:: -1 if number % 2 else 1]:
            try:
                cell.turn(stores[name], amount)
                row.turns[name].append(stores[name].turns.pop())
            except Exception as error:  # noqa: BLE001 (whatever went wrong, the other cells still run)
                traceback.print_exc(file=stores[name].scope.log)
                row.failures[name] = f"{type(error).__name__}: {error}"
                del row.turns[name]
    return row


def parse() -> argparse.Namespace:
    cells = " ".join(cell.name for _, section in SECTIONS for cell in section)
    parser = argparse.ArgumentParser(prog="cargo ci bench --only features", description=__doc__, epilog=f"cells: {cells}")
    parser.add_argument("--keepstone", type=os.path.abspath, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--out", type=os.path.abspath, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--only", choices=["features"], help=argparse.SUPPRESS)
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("--cell", type=re.compile, default="", metavar="REGEX", help="only the cells whose names contain a match")
    parser.add_argument("--against", type=os.path.abspath, metavar="BASE", help="also measure this commit or binary")
    parser.add_argument("--rounds", type=int, default=3, metavar="N", help="turns of each store; the median counts (default: 3)")
    parser.add_argument("--input", type=int, nargs="+", metavar="N", help="these bytes or counts in place of each cell's own")
    parser.add_argument("--quick", action="store_true", help="one round, and only the small inputs")
    options = parser.parse_args()
    if min([options.rounds, *(options.input or [])]) < 1:
        parser.error("--rounds and --input must be at least 1")
    if not any(map(options.cell.search, cells.split())):
        parser.error(f"--cell matches none of: {cells}")
    if missing := [
        program for program in ("minio", "mc", "openssl", "unshare", "ip") if not shutil.which(program, path=ENVIRONMENT["PATH"])
    ]:
        parser.error(f"not on PATH: {', '.join(missing)} (conda-forge has minio-server and minio-client)")
    return options


def isolate() -> None:
    """Starts this program again in a network without a way out, and without the caller's keys and proxies. No store outlives it."""
    script = f'ip link set lo up && ip address add {SECOND_ADDRESS}/32 dev lo && "$@"; exit'
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c"]
    environment = ENVIRONMENT | {"AWS_EC2_METADATA_DISABLED": "true"}
    os.execvpe(unshare[0], [*unshare, script, "sh", sys.executable, "-Bu", *sys.argv, "--isolated"], environment)


def main() -> int:
    options = parse()
    if not options.isolated:
        isolate()
    programs = {OURS: options.keepstone, MINIO: operator.installed_minio()} | ({BASE: options.against} if options.against else {})
    others, out = list(programs)[1:], Path(options.out, "features")
    out.mkdir(parents=True, exist_ok=True)
    log = out / "stores.log"
    log.unlink(missing_ok=True)
    rows: list[Row] = []
    for traits, section in SECTIONS:
        if not (cells := [cell for cell in section if options.cell.search(cell.name)]):
            continue
        with tempfile.TemporaryDirectory(dir=out) as folder, contextlib.chdir(folder), Scope(log) as scope:
            stores = {name: Contender(scope, program, name == MINIO, *traits).start() for name, program in programs.items()}
            for cell in cells:
                for amount in options.input or cell.inputs[: 1 if options.quick else None]:
                    rows.append(measure(cell, amount, stores, 1 if options.quick else options.rounds))
                    print(rows[-1].line(others), *rows[-1].failures.values(), file=sys.stderr)
                    (out / "features.json").write_text(json.dumps(list(map(asdict, rows)), indent=1))
    heads = ["cell", "input", *(f"{other} over ours" for other in others), *(f"{store}: processor ms" for store in programs)]
    heads += ["of ours, the command's", "our ms by the clock", "our MiB written", "our syncs", "more"]
    print(f"| {' | '.join(heads)} |\n{'|---' * len(heads)}|")
    for row in sorted(rows, key=lambda row: (OURS not in row.failures, row.ratio(MINIO) is None, row.ratio(MINIO))):
        print(row.line(others))
    for row in rows:
        for store, failure in row.failures.items():
            print(f"FAILED: {row.cell} at {row.input} on {store}: {failure}")
    print(f"all turns, and the stores' log: {out}")
    return int(any(row.failures.keys() - {BASE} for row in rows))


if __name__ == "__main__":
    sys.exit(main())
