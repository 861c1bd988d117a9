"""The targets `node` and `server` of the Containerfile under podman."""

import os
from pathlib import Path

import engine
from engine import address, logs, must_have_ended, must_run_as, podman, until_healthy
from story import BUCKET, Ledger, eventually, must, must_say, refused, run, step, upgraded

USER, NAME, KEYS = 10001, "store", ("tester", "not-for-the-log")
RUN = "run", "--pull=never", f"--network={engine.NETWORK}"
ROOT_KEYS = f"--env=MINIO_ROOT_USER={KEYS[0]}", f"--env=MINIO_ROOT_PASSWORD={KEYS[1]}"


def replace(*arguments: str) -> None:
    podman("rm", "--force", "--ignore", "--time=60", NAME)
    podman(*RUN, "--detach", "--name", NAME, *arguments)
    until_healthy(NAME)


def survives_a_stop_and_a_kill(ledger: Ledger) -> None:
    for command, code in (["stop", "--time=60"], 0), (["kill"], 137):
        podman(*command, NAME)
        must_have_ended(NAME, code)
        podman("start", NAME)
        until_healthy(NAME)
        ledger.is_served(address(NAME))
    must_run_as(NAME, USER)
    must(ledger.keys["aws_secret_access_key"] not in logs(NAME), "the log has the secret key")


def is_well(*flags: str) -> None:
    eventually(lambda: must_say(podman("exec", NAME, "keepstone", "status", *flags), *upgraded(1)))


def folder(name: str) -> Path:
    Path(name).mkdir()
    return Path(name).absolute()


with step("the images build"):
    engine.prepare()
    engine.build_images()

for image, command, flags in ("keepstone", [], []), ("keepstone:server", ["server", "keepstone-data"], ["--data=keepstone-data"]):
    with step(f"{image} upgrades a volume of the last release, and survives a stop and a kill"):
        volume = f"--volume={image.replace(':', '-')}:/data"
        replace(volume, "keepstone:released")
        ledger = Ledger.of(podman("exec", NAME, "cat", "keepstone-data/credentials.toml"))
        ledger.is_served(address(NAME))
        replace(volume, image, *command)
        ledger.is_served(address(NAME))
        is_well(*flags)
        survives_a_stop_and_a_kill(ledger)

with step("server takes over root's folder, but no foreign file and nothing behind a link"):
    data, outside, ledger = folder("of-root"), folder("outside"), Ledger(*KEYS)
    (data / "notes.txt").touch()
    (outside / "password").touch(0o600)
    (outside / "password").write_text(KEYS[1])
    arguments = (
        f"-v{data}:/data",
        f"-v{outside}:/outside",
        ROOT_KEYS[0],
        "--env=MINIO_ROOT_PASSWORD_FILE=/outside/password",
        "keepstone:server",
    )
    replace(*arguments)
    ledger.is_served(address(NAME))
    is_well()
    podman("stop", "--time=60", NAME)
    # As after a restore by root.
    run("chown", "-R", "0:0", data)
    (data / "state/link").symlink_to("/outside")
    replace(*arguments)
    ledger.is_served(address(NAME))
    must_run_as(NAME, USER)
    owners = [path.stat().st_uid for path in (data, data / "notes.txt", outside, outside / "password")]
    must(owners == [USER, 0, 0, 0], f"the owners are {owners}")

with step("another container reaches MinIO's health path by name, with curl"):
    podman(*RUN, "--rm", "--entrypoint=curl", "keepstone:server", "--fail", f"http://{NAME}:9000/minio/health/live")

with step("behind a shell that expands braces to make buckets' folders, server becomes the volume's owner"):
    data = folder("of-user")
    os.chown(data, 1000, 1000)
    script = f"mkdir -p /export/{{{BUCKET},other}} && exec minio server /export"
    replace(f"-v{data}:/export", *ROOT_KEYS, "--entrypoint=sh", "keepstone:server", "-c", script)
    Ledger(*KEYS).client(address(NAME)).head_bucket(Bucket=BUCKET)
    must_run_as(NAME, 1000)

with step("a set-up for Bitnami's image stores in its volume, and its health checks pass"):
    data = folder("of-bitnami")
    replace(f"-v{data}:/bitnami/minio/data", *ROOT_KEYS, f"--env=MINIO_DEFAULT_BUCKETS={BUCKET}", "keepstone:server")
    must((data / "cluster.toml").exists(), "the store is not in the volume")
    podman("exec", NAME, "mc", "ready", "local")
    must_say(podman("exec", NAME, "mc", "ls", "local"), BUCKET)

with step("an init job in another container makes a public bucket, and finds the console's port healthy"):
    replace(*ROOT_KEYS, "keepstone:server", "server", "/data", "--console-address", ":9001")
    job = (
        f"mc alias set store http://{NAME}:9000 {' '.join(KEYS)}",
        "mc mb store/shown",
        "mc anonymous set download store/shown",
        f"curl --fail http://{NAME}:9000/shown",
        f"curl --fail http://{NAME}:9001/minio/health/live http://{NAME}:9001/",
    )
    must_say(podman(*RUN, "--rm", "--entrypoint=sh", "keepstone:server", "-c", " && ".join(job)), "--admin-plain")

with step("as in a pod with fsGroup, server starts twice, with a TLS key that only root may read"):
    data = folder("of-pod")
    certs = folder("certs")
    pair = "-keyout", certs / "private.key", "-out", certs / "public.crt"
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", *pair)
    pod = f"-v{data}:/data", f"-v{certs}:/certs:ro", "--group-add=2000", "--entrypoint=/usr/bin/docker-entrypoint.sh"
    for _ in range(2):
        run("chgrp", "-R", "2000", data)
        run("chmod", "-R", "g+rwX", data)
        replace(*pod, "keepstone:server", "minio", "server", "/data", "-S", "/certs")
        eventually(lambda: must_say(logs(NAME), "API: https://"))
        podman("stop", "--time=60", NAME)
        must(data.stat().st_gid == 2000, "the volume has lost its group")

with step("on a drive of MinIO that cannot be read, server stops and changes nothing"):
    data = folder("of-minio")
    (folder("of-minio/.minio.sys") / "format.json").write_text("{}")
    listing = "find", data, "-printf", "%p %U %G %m %C@\n"
    before = run(*listing)
    must_say(refused("podman", *RUN, "--rm", f"-v{data}:/data", "keepstone:server"), "keepstone import")
    must(run(*listing) == before, "the volume has changed")

with step("a server that cannot leave root stops"):
    must_say(refused("podman", *RUN, "--rm", "--cap-drop=SETUID", "keepstone:server"), "cannot become user", "--user")
