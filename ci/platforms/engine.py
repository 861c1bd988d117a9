"""A podman of the driver's own, whose images and volumes are in the current folder. It knows no registry, and has no route to one."""

import atexit
import json
import os
import resource
import shutil
from pathlib import Path
from typing import Any

from story import BINARY, PACKAGING, Word, eventually, execute, must, run

BASE, NETWORK = "localhost/base", "inner"
# Where `apt-get` finds packages.
POOL = f"--volume={os.environ['BASE']}/pool:/var/pool:ro"
# Only Docker's format has health checks.
BUILD = "build", "--format=docker", "--pull=never", "--network=none", POOL
# Podman's default limits can exceed what this process may grant.
OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
# crun refuses machines that have both versions of cgroups.
SETTINGS = f"""
[containers]
default_ulimits = ["nofile={OPEN_FILES}:{OPEN_FILES}", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "{Path.cwd()}/networks"
"""
STORAGE = f'[storage]\ndriver = "overlay"\nrunroot = "/run/containers"\ngraphroot = "{Path.cwd()}/storage"\n'


def podman(*arguments: Word, stdin: str = "") -> str:
    return run("podman", *arguments, stdin=stdin)


def prepare() -> None:
    """Make the network and the base image."""
    for variable, text in ("CONTAINERS_CONF", SETTINGS), ("CONTAINERS_STORAGE_CONF", STORAGE), ("CONTAINERS_REGISTRIES_CONF", ""):
        os.environ[variable] = os.path.abspath(variable.lower())
        Path(os.environ[variable]).write_text(text)
    must(podman("info", "--format={{.Store.GraphRoot}}") == os.path.abspath("storage"), "podman ignores its settings")
    atexit.register(remove_all)
    podman("network", "create", "--internal", NETWORK)
    left_out = [f"--exclude=./{path}/*" for path in ("var/cache/apt", "var/lib/apt/lists", "usr/share/locale", "usr/share/doc", "dev")]
    Path("base").mkdir()
    run("tar", "--create", "--file=base/root.tar", "--directory", f"{os.environ['BASE']}/root", *left_out, ".")
    build(BASE, "base", "FROM scratch\nADD root.tar /\nRUN echo 'deb [trusted=yes] file:/var/pool ./' >/etc/apt/sources.list")
    shutil.rmtree("base")


def remove_all() -> None:
    """Keep the containers' logs. Their cgroups would outlast the namespaces."""
    for container in podman("ps", "--all", "--format={{.Names}}").split():
        logs(container)
    execute("podman", "rm", "--all", "--force", "--time=0")


def build(tag: str, folder: Word, recipe: str, *flags: str) -> None:
    Path("Containerfile").write_text(recipe)
    podman(*BUILD, f"--file={Path.cwd()}/Containerfile", "-t", tag, *flags, folder)


def build_images() -> None:
    """`keepstone`, `keepstone:server` and `keepstone:test`, and `keepstone:released` with the binary of the last release."""
    recipe, arguments = (PACKAGING / "Containerfile").read_text(), (f"--build-arg=BASE={BASE}", "--build-arg=BINARY=given")
    Path("given").mkdir()
    run("strip", "-o", "given/keepstone", os.environ["RELEASED"])
    build("keepstone:released", "given", recipe, *arguments)
    run("strip", "-o", "given/keepstone", BINARY)
    build("keepstone", "given", recipe, *arguments)
    build("keepstone:server", "given", recipe, *arguments, "--target=server")
    build("keepstone:test", "given", recipe, *arguments, "--target=test")


def inspect(container: str) -> Any:
    return json.loads(
        podman("container", "inspect", '--format={"state": {{json .State}}, "on": {{json .NetworkSettings.Networks}}}', container)
    )


def address(container: str) -> str:
    [network] = inspect(container)["on"].values()
    return str(network["IPAddress"])


def logs(container: str) -> str:
    done = execute("podman", "logs", container)
    return done.stdout + done.stderr


def until_healthy(container: str) -> None:
    """Without systemd, nothing else runs the image's health check."""

    def is_healthy() -> None:
        if inspect(container)["state"]["Status"] == "exited":
            raise RuntimeError(f"{container} has ended: {logs(container)}")
        podman("healthcheck", "run", container)

    eventually(is_healthy)


def must_have_ended(container: str, code: int) -> None:
    found = podman("wait", container)
    must(found == str(code), f"{container} exited with {found}")


def must_run_as(container: str, user: int) -> None:
    """No thread of its first process has anything of root's."""
    threads = execute("sh", "-c", f"grep -hE '^(Uid|Gid|Groups|CapPrm):' /proc/{inspect(container)['state']['Pid']}/task/*/status").stdout
    values = {value for line in threads.splitlines() for value in line.split()[1:]}
    must(values == {str(user), "0" * 16}, f"{container} runs with {threads}")
