"""The cells of an operator: commands, the console's API, MinIO's admin API, and the life of a store. `s3_cells` says what a cell is."""

import json
import re
import shutil
import time
from collections.abc import Callable
from pathlib import Path

from contenders import NUMBERS, Contender, body, each, eventually, expect, names
from host import KIB, MIB, TrialError, run
from s3_cells import read_policy


def installed_minio() -> str:
    if program := shutil.which("minio"):
        return program
    raise TrialError("`minio` is not on PATH")


def shape(amount: int, size: int) -> tuple[int, int]:
    """The count and size of the objects. With a fixed `size` the input is their count, and otherwise the size of three."""
    return (amount, size) if size else (3, amount)


def keys_file(store: Contender) -> Path:
    return store.file(f'access_key = "{store.keys[0]}"\nsecret_key = "{store.keys[1]}"\n')


def idle(store: Contender, buckets: int) -> None:
    """One second. Buckets of earlier inputs stay."""

    def make() -> None:
        each(lambda _: store.fill(1, KIB), range(buckets))
        time.sleep(8)

    store.once(("idle", buckets), make)
    with store.timed():
        time.sleep(0.95)
    store.s3.list_buckets()


def stop(store: Contender, count: int) -> None:
    with store.another() as other:
        bucket = other.start().fill(count, KIB)
        with store.timed(other):
            other.stop()
        expect(len(other.start().listed("list_objects_v2", "Contents", bucket)), count)


def start(store: Contender, count: int) -> None:
    with store.another() as other:
        bucket = other.start().fill(count, KIB)
        other.stop()
        other.pids = []
        with store.timed(other):
            other.start()
        expect(len(other.listed("list_objects_v2", "Contents", bucket)), count)


def report(store: Contender, count: int, ours: str, theirs: str, shows: str) -> None:
    """A command that only reads, beside the nearest one of `mc`. Its output must match `shows`."""
    facts = {"bucket": store.filled(count), "bytes": count * KIB, "last": names(count)[-1]}
    with store.timed():
        printed = store.mc(*theirs.format(**facts).split()) if store.is_minio else store.command(*ours.format(**facts).split(), "--json")
    if not re.search(shows.format(**facts), printed):
        raise TrialError(f"no {shows} in {printed:.300}")


def backup(store: Contender, count: int) -> None:
    store.filled(count)
    folder = store.folder / f"backup-{next(NUMBERS)}"
    with store.timed():
        store.command("backup", "create", folder)
    run(store.program, "backup", "verify", folder, "--store-secret-file", store.file(store.command("encryption-key", "export")))


def export(store: Contender, amount: int, size: int = 0) -> None:
    """MinIO has no export of stopped drives, so `mc mirror` reads from the running store."""
    count, size = shape(amount, size)

    def make() -> tuple[Contender, str]:
        other = store.scope.enter_context(store.another()).start()
        bucket = other.fill(count, size)
        if not other.is_minio:
            other.stop()
        return other, bucket

    other, bucket = store.once(("export", count, size), make)
    out = store.folder / f"export-{next(NUMBERS)}"
    with store.timed(other):
        if store.is_minio:
            other.mc("mirror", f"m/{bucket}", out / bucket)
            # An export is durable when it ends.
            run("sync", "--file-system", out)
        else:
            run(store.program, "export", *other.data.glob("drive-*"), "--to", out)
    [top] = out.glob(f"**/{bucket}")
    for key in names(count):
        expect((top / key).read_bytes(), body(key, size))
    shutil.rmtree(out)


def import_bucket(store: Contender, amount: int, size: int = 0) -> None:
    """From a running MinIO, whose time does not count. Into MinIO, `mc mirror` copies."""
    count, size = shape(amount, size)
    source = store.once("source", lambda: store.scope.enter_context(store.another(installed_minio())).start())
    bucket = source.filled(count, size)
    with store.another() as target:
        target.start()
        line = ["import", f"{source.url}/{bucket}", "--credentials-file", keys_file(source)]
        if not store.is_minio:
            # It returns once the new store is ready for an import.
            target.command(*line, "--dry-run")
        with store.timed(target):
            if store.is_minio:
                target.s3.create_bucket(Bucket=bucket)
                target.mc("mirror", f"source/{bucket}", f"m/{bucket}", source=source)
            else:
                target.command(*line)
        each(lambda key: target.check(bucket, key, size), names(count))


def convert(store: Contender, amount: int, size: int = 0) -> None:
    """From the start on MinIO's drives until S3 answers."""
    count, size = shape(amount, size)

    def make() -> tuple[Path, str]:
        minio = store.scope.enter_context(store.another(installed_minio())).start()
        bucket = minio.fill(count, size)
        minio.stop()
        return minio.data, bucket

    volume, bucket = store.once(("volume", count, size), make)
    with store.another() as other:
        shutil.copytree(volume, other.data)
        # Otherwise the conversion's first sync would wait for this copy.
        run("sync", "--file-system", other.data)
        with store.timed(other) as figures:
            begun = time.monotonic()
            other.start()
            per_s = count / (time.monotonic() - begun)
            figures |= {"objects_per_s": per_s, "mib_per_s": per_s * size / MIB, "resident_peak_mib": other.resident_peak / MIB}
        each(lambda key: other.check(bucket, key, size), names(count))


def replicate(store: Contender, amount: int, size: int = 0) -> None:
    """From the first PUT until another store of the same program has all objects. The time of both counts."""
    count, size = shape(amount, size)
    far = store.once("far", lambda: store.scope.enter_context(store.another()).start())
    bucket, replica = store.bucket(is_versioned=True), far.bucket(is_versioned=True)
    if store.is_minio:
        store.mc("replicate", "add", f"m/{bucket}", "--remote-bucket", f"http://{':'.join(far.keys)}@{far.address}/{replica}")
    else:
        keys = store.file(far.command("access-key", "create", "--name", bucket, "--policy", f"bucket:{replica}:replica"))
        far.command("replication", "accept", replica, "--access-key", bucket)
        store.command("remote", "add", replica, f"{far.url}/{replica}", "--credentials-file", keys)
        rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": f"arn:aws:s3:::{replica}"}}
        configuration = {"Role": "arn:aws:iam::000000000000:role/bench", "Rules": [rule]}
        store.s3.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=configuration)
    missing = names(count)

    def have_arrived() -> bool:
        # Repeated listings would cost more than the replication does.
        while missing:
            far.s3.head_object(Bucket=replica, Key=missing[-1])
            missing.pop()
        return True

    with store.timed(store, far):
        store.fill(count, size, bucket)
        eventually("all objects have arrived", have_arrived)
    each(lambda key: far.check(replica, key, size), names(count))


def console(store: Contender) -> Callable[[str], bytes]:
    """GETs a path of the admin port."""
    token = store.once("token", lambda: re.findall(r"#token=(\S+)", store.command("console"))[0])
    return lambda path: store.fetch(f"http://{store.console}/{path}", headers={"Authorization": f"Bearer {token}"})


def console_overview(store: Contender, count: int) -> None:
    bucket, fetch = store.filled(count), console(store)
    with store.timed():
        pages = [fetch(f"admin/v1/{page}") for page in ("status", "hardware", "traffic", "identities", "buckets")]
    expect(f'"{bucket}"'.encode() in pages[-1], True)


def console_folder(store: Contender, count: int, is_downloaded: bool = False) -> None:
    """The browser makes the ZIP, so the store's share of it is a listing and a GET of each object."""
    bucket, fetch = store.filled(count), console(store)
    with store.timed():
        keys: list[str] = []
        while page := re.findall("<Key>(.*?)</Key>", fetch(f"s3/{bucket}?list-type=2&start-after={''.join(keys[-1:])}").decode()):
            keys += page
        for key in keys * is_downloaded:
            expect(fetch(f"s3/{bucket}?key={key}"), body(key, KIB))
    expect(keys, sorted(names(count)))


def mc_admin(store: Contender, statements: int) -> None:
    """Gives a new user a policy, a group and a service account, reads with that, and lists the users."""
    bucket, key, name, secret = store.filled(1), names(1)[0], f"name{next(NUMBERS)}", "a-bench-secret"
    lines = [
        f"user add m {name} {secret}",
        f"policy create m {name} {store.file(read_policy(bucket, statements))}",
        f"policy attach m {name} --user {name}",
        f"group add m team{name} {name}",
        f"user svcacct add m {name} --access-key key{name} --secret-key {secret}",
        "user list m",
    ]
    with store.timed() as figures:
        printed = [store.mc("admin", *line.split()) for line in lines]
        # The same `mc` runs for both stores, and its time would hide theirs.
        figures["command_ms"] = 0
    expect(name in [json.loads(line)["accessKey"] for line in printed[-1].splitlines()], True)
    expect(store.client("s3", f"key{name}", secret).get_object(Bucket=bucket, Key=key)["Body"].read(), body(key, KIB))
