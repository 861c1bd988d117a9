"""The Debian package under systemd, on three machines that are containers."""

import atexit
import os
from pathlib import Path

import engine
from engine import address, podman
from story import BINARY, PACKAGING, SURVIVES_A_ZONE, Ledger, documented, eventually, execute, must, must_say, run, step, upgraded

MACHINES = ["node-a", "node-b", "node-c"]
KEEPSTONE = "runuser -u keepstone -- keepstone"
RECIPE = f"""FROM {engine.BASE}
RUN apt-get update && apt-get install --yes --no-install-recommends dbus systemd systemd-sysv ca-certificates \\
    && rm -f /etc/machine-id /var/lib/dbus/machine-id && touch /etc/machine-id && echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf \\
    && systemctl mask systemd-binfmt.service proc-sys-fs-binfmt_misc.automount sys-kernel-debug.mount sys-kernel-tracing.mount
CMD ["/sbin/init"]
"""
# Without the right to mount, systemd would silently leave out the unit's sandbox.
BOOT = (
    "--systemd=always",
    "--cap-add=SYS_ADMIN,SYS_PTRACE",
    "--security-opt=apparmor=unconfined",
    f"--network={engine.NETWORK}",
    engine.POOL,
)


def on(machine: str, script: str, stdin: str = "") -> str:
    return podman("exec", "--interactive", machine, "bash", "-eo", "pipefail", "-c", script, stdin=stdin)


def unit(machine: str, name: str) -> str:
    return on(machine, f"systemctl show --value --property {name} keepstone")


def serves(*said: str) -> None:
    eventually(lambda: must_say(on("node-a", f"{KEEPSTONE} status"), SURVIVES_A_ZONE, *said))
    ledger.is_served(*map(address, MACHINES))


def is_logged(machine: str, priority: str, text: str) -> None:
    must_say(on(machine, f"journalctl --boot --identifier keepstone --priority {priority}"), text)


with step("the packages build, and three machines boot"):
    engine.prepare()
    for name, binary in ("released", os.environ["RELEASED"]), ("tested", BINARY):
        Path("packages", name).mkdir(parents=True)
        run(PACKAGING / "debian/build.sh", binary, f"packages/{name}")
    engine.build("machine", "packages", RECIPE)
    for machine in MACHINES:
        mounts = f"--volume={Path.cwd()}/packages:/packages:ro", f"--volume={machine}:/srv"
        podman("run", "--detach", "--pull=never", f"--name={machine}", f"--hostname={machine}", *BOOT, *mounts, "machine")
        atexit.register(execute, "podman", "exec", machine, "journalctl", "--unit=keepstone")
        eventually(on, machine, "systemctl is-active multi-user.target")

with step("the manual's commands found a cluster with the last release"):
    on("node-a", "cd /packages/released\n" + documented("packages", "Debian and systemd"))
    ledger = Ledger.of(on("node-a", "cat /etc/keepstone/credentials.toml"))
    ledger.is_served(address("node-a"))

with step("an installation starts nothing, and two machines join"):
    for machine in MACHINES[1:]:
        on(machine, "apt-get install /packages/released/*.deb; install -d -o keepstone -g keepstone -m 0700 /srv/{1,2}/drive")
        must((unit(machine, "ActiveState"), unit(machine, "UnitFileState")) == ("inactive", "disabled"), "the package starts the node")
        join = f"{KEEPSTONE} node join --no-serve --token-file - --zone {machine[-1]} --address {machine}:7100 /srv/[12]/drive"
        on(machine, f"{join}; systemctl enable --now keepstone", on("node-a", f"{KEEPSTONE} node invite"))
    eventually(on, "node-a", f"{KEEPSTONE} class set STANDARD --survives zone")
    serves()

with step("an upgrade restarts nothing, and the nodes restart one by one"):
    for number, machine in enumerate(MACHINES, 1):
        before = unit(machine, "MainPID")
        must_say(on(machine, "dpkg --install /packages/tested/*.deb"), "keeps its release")
        must(unit(machine, "MainPID") == before, "the upgrade has restarted the node")
        eventually(on, machine, f"{KEEPSTONE} node ok-to-stop {number}")
        on(machine, "systemctl stop keepstone")
        must(unit(machine, "Result") == "success", "the node has not stopped in order")
        on(machine, "systemctl start keepstone")
        ledger.is_served(address(machine))
    serves(*upgraded(len(MACHINES)))

with step("the node runs in the unit's sandbox, and returns after a kill"):
    process = unit("node-b", "MainPID")
    must_say(on("node-b", f"cat /proc/{process}/status"), "NoNewPrivs:\t1", "CapBnd:\t" + "0" * 16)
    on("node-b", f"grep ' / / ro,' /proc/{process}/mountinfo; kill -KILL {process}")
    eventually(lambda: must(unit("node-b", "MainPID") not in ("0", process), "the node was not restarted"))
    serves()

with step("all machines reboot at once, one without a shutdown"):
    podman("kill", "node-a")
    podman("stop", "--time=120", *MACHINES)
    podman("start", *MACHINES)
    serves()

with step("warnings and errors have their priority in the journal"):
    eventually(is_logged, "node-c", "warning", "without TLS")
    eventually(is_logged, "node-c", "info..info", "serves S3")
    on("node-c", "echo 'mistyped = 1' >>/etc/keepstone/node.toml; systemctl restart keepstone")
    eventually(is_logged, "node-c", "err", "node.toml")
    on("node-c", "sed -i /mistyped/d /etc/keepstone/node.toml; systemctl restart keepstone")

with step("a purge stops the node, and keeps all that a new installation needs"):
    on("node-c", "apt-get purge keepstone")
    must(unit("node-c", "MainPID") == "0", "the node still runs")
    on("node-c", "apt-get install /packages/tested/*.deb; systemctl enable --now keepstone")
    serves()
