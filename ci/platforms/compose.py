"""Both Compose files, by Docker Compose against the driver's podman."""

import json
import os
import re
import time
from pathlib import Path

import engine
from engine import address, logs, podman
from story import PACKAGING, SURVIVES_A_ZONE, Ledger, documented, eventually, execute, must, must_say, refused, run, start, step, upgraded

SERVICES = ["node-a", "node-b", "node-c"]
NODES, FOUND, SINGLE = [f"keepstone-{service}-1" for service in SERVICES], "keepstone-found-1", "keepstone-single-keepstone-1"


def choose(file: str) -> None:
    Path("override.yaml").write_text(json.dumps({"networks": {"default": {"external": True, "name": engine.NETWORK}}}))
    os.environ["COMPOSE_FILE"] = f"{PACKAGING / file}:{Path.cwd()}/override.yaml"


def compose(*arguments: str) -> str:
    return run("docker-compose", *arguments)


def up(*services: str) -> None:
    """`up --wait`, while this runs the health checks in place of systemd."""
    waiting = start("timeout", "900", "docker-compose", "up", "--wait", *services)
    while waiting.poll() is None:
        time.sleep(3)
        for container in execute("podman", "ps", "--quiet").stdout.split():
            execute("podman", "healthcheck", "run", container)
    must(waiting.returncode == 0, f"up exited with {waiting.returncode}")


def serves(ledger: Ledger, containers: list[str], *said: str) -> None:
    eventually(lambda: must_say(podman("exec", containers[0], "keepstone", "status"), *said))
    ledger.is_served(*map(address, containers))


def survives_a_stop_and_a_kill(ledger: Ledger, containers: list[str]) -> None:
    for command, code in ("stop", 0), ("kill", 137):
        compose(command)
        for container in containers:
            engine.must_have_ended(container, code)
        compose("down")
        up()
        serves(ledger, containers)


def volume(service: str) -> Path:
    return Path(podman("volume", "inspect", "--format={{.Mountpoint}}", f"keepstone_{service}"))


with step("the images build"):
    engine.prepare()
    engine.build_images()
    os.environ["DOCKER_HOST"] = "unix:///run/engine.sock"
    start("podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"])
    eventually(compose, "ls")

with step("three nodes: an interrupted founding goes on"):
    choose("compose.yaml")
    os.environ["KEEPSTONE_IMAGE"] = "keepstone:released"
    for unfinished in SERVICES, SERVICES[1:]:
        must_say(compose("run", "--rm", "-T", "found"), "NEW cluster")
        for service in unfinished:
            (volume(service) / "node.toml").rename(volume(service) / "draft.toml")
    must_say(compose("run", "--rm", "-T", "found"), "Nothing is founded")
    must(all((volume(service) / "node.toml").exists() for service in SERVICES), "a draft is left")

with step("three nodes: they are upgraded one by one"):
    up()
    ledger = Ledger.of(compose("exec", "-T", "node-a", "cat", "credentials.toml"))
    serves(ledger, NODES, SURVIVES_A_ZONE)
    del os.environ["KEEPSTONE_IMAGE"]
    for number, service in enumerate(SERVICES, 1):
        eventually(compose, "exec", "-T", service, "keepstone", "node", "ok-to-stop", str(number))
        up(service)
        ledger.is_served(address(NODES[number - 1]))
    serves(ledger, NODES, SURVIVES_A_ZONE, *upgraded(len(NODES)))

with step("three nodes: nothing is founded beside one drive that has lost its files"):
    compose("down")
    podman("volume", "rm", "keepstone_node-a", "keepstone_node-b")
    run("find", volume("node-c"), "-maxdepth", "1", "-type", "f", "-delete")
    must_say(compose("run", "--rm", "-T", "found"), "Nothing is founded")
    must(not run("find", *map(volume, SERVICES), "-maxdepth", "1", "-type", "f"), "files were written")
    compose("down", "--volumes")

with step("three nodes: one command founds them, and they survive a stop and a kill"):
    up()
    must_say(logs(FOUND), "NEW cluster")
    ledger = Ledger.of(compose("exec", "-T", "node-a", "cat", "credentials.toml"))
    serves(ledger, NODES, SURVIVES_A_ZONE)
    survives_a_stop_and_a_kill(ledger, NODES)

with step("three nodes: two serve beside a lost volume, and the manual's commands replace it"):
    compose("down")
    podman("volume", "rm", "keepstone_node-a")
    up("node-b", "node-c")
    must_say(logs(FOUND), "Nothing is founded", "node-a has no node.toml")
    ledger.is_served(address(NODES[1]))
    recipe = documented("containers", "A lost volume").replace("docker compose", "docker-compose")
    # Against podman 4, `run --rm` exits with 0 even if its command fails.
    preparation, question, replacement = re.split(r"(?m)^(.* recover)$", recipe.replace(" --rm", ""))
    run("sh", "-ec", preparation)
    eventually(lambda: must_say(refused("sh", "-ec", question), "format the empty"))
    [digest] = re.findall(r"--accept (\w+)", refused("sh", "-ec", question))
    run("sh", "-ec", replacement.replace("DIGEST", digest))
    podman("container", "prune", "--force")
    serves(ledger, NODES, SURVIVES_A_ZONE)
    compose("down", "--volumes")

with step("one node: it announces a new store once, and survives a stop and a kill"):
    choose("compose.single.yaml")
    up()
    must_say(logs(SINGLE), "NEW and empty")
    engine.must_run_as(SINGLE, 10001)
    ledger = Ledger.of(compose("exec", "-T", "keepstone", "cat", "credentials.toml"))
    serves(ledger, [SINGLE])
    survives_a_stop_and_a_kill(ledger, [SINGLE])
    must("NEW and empty" not in logs(SINGLE), "an old store is announced as new")
    compose("down", "--volumes")

with step("one node: it upgrades a store of the last release, and takes keys from the shell"):
    compose("create")
    ledger = Ledger("tester", "from-the-shell")
    command = "up", "--data=/data", "--listen=:9000", "--access-key=tester", "--secret-key=from-the-shell"
    podman("run", "--detach", "--name=old", f"--network={engine.NETWORK}", "-vkeepstone-single_data:/data", "keepstone:released", *command)
    ledger.is_served(address("old"))
    podman("stop", "--time=60", "old")
    os.environ.update(MINIO_ROOT_USER="tester", MINIO_ROOT_PASSWORD="from-the-shell")
    up()
    serves(ledger, [SINGLE], *upgraded(1))
