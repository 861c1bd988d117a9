"""The Containerfile's stage that compiles, under podman. Debian with gcc and this machine's toolchain stands in for Rust's image."""

import os
from pathlib import Path

import engine
from engine import address, podman, until_healthy
from story import PACKAGING, Ledger, must, start, step

TOOLCHAIN, CARGO_HOME = os.environ["TOOLCHAIN"], os.environ["CARGO_HOME"]
COMPILER, NAME = "localhost/compiler", "store"
# The mounts have the same paths as on this machine.
MOUNTS = [f"--volume={path}:{path}:ro" for path in (TOOLCHAIN, f"{CARGO_HOME}/registry")]
RECIPE = f"""FROM {engine.BASE}
RUN apt-get update && apt-get install --yes --no-install-recommends gcc libc6-dev
ENV PATH={TOOLCHAIN}/bin:/usr/sbin:/usr/bin:/sbin:/bin CARGO_HOME={CARGO_HOME} CARGO_NET_OFFLINE=true
"""

with step("the stand-in for Rust's image builds"):
    engine.prepare()
    Path("empty").mkdir()
    engine.build(COMPILER, "empty", RECIPE)

with step("the image builds from the checkout"):
    arguments = f"--build-arg=BASE={engine.BASE}", f"--build-arg=COMPILER={COMPILER}", f"--file={PACKAGING}/Containerfile"
    # Compiling takes longer than `podman()` waits.
    code = start("podman", *engine.BUILD, *MOUNTS, *arguments, "--tag=keepstone", PACKAGING.parents[1]).wait()
    must(code == 0, f"podman build exited with {code}")

with step("it stores objects and reads them back"):
    podman("run", "--pull=never", f"--network={engine.NETWORK}", "--detach", "--name", NAME, "keepstone")
    podman("cp", f"{NAME}:/usr/bin/keepstone", "keepstone")
    until_healthy(NAME)
    Ledger.of(podman("exec", NAME, "cat", "keepstone-data/credentials.toml")).is_served(address(NAME))
