"""Rendered pods as processes, in place of a kubelet. The caller is root, in network, mount and process namespaces of its own.

A pod is a network namespace on a bridge. A container is a bubblewrap sandbox with a read-only root, the pod's mounts and the image's user.
Run as a program, this file is `kubectl exec` and `kubectl wait` for the pods in the current folder.
"""

import argparse
import base64
import json
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

from kubernetes_api import Document, of_kind, pods_of

# As in node/packaging/Containerfile.
USER, ENTRYPOINT = 10001, ["keepstone"]
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def until(what: str, is_done: Callable[[], object], seconds: float = 300) -> None:
    deadline = time.monotonic() + seconds
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.3)


def ip(arguments: str) -> None:
    subprocess.run(["ip", *arguments.split()], check=True)


def make_bridge() -> None:
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    for arguments in "link set lo up", "link add pods type bridge", "address add 10.0.0.254/24 dev pods", "link set pods up":
        ip(arguments)
    ip("address add fd00::254/64 dev pods nodad")


class Pod:
    """Its folder has its volumes and its log, the sandbox of the running container in CONTAINER.json, and the file `ready`."""

    count = 0

    def __init__(self, cluster: "Cluster", name: str) -> None:
        Pod.count += 1
        self.cluster, self.name, self.folder = cluster, name, cluster.folder / name
        self.address, self.network = f"fd00::{Pod.count}" if cluster.is_ipv6 else f"10.0.0.{Pod.count}", f"pod{Pod.count}"
        self.host, prefix = (f"[{self.address}]", "64 nodad") if cluster.is_ipv6 else (self.address, "24")
        self.process: subprocess.Popen[bytes] | None = None
        self.thread: threading.Thread | None = None
        self.folder.mkdir()
        ip(f"netns add {self.network}")
        ip(f"link add {self.network} master pods up type veth peer name eth0 netns {self.network}")
        for arguments in "link set lo up", f"address add {self.address}/{prefix} dev eth0", "link set eth0 up":
            ip(f"-n {self.network} {arguments}")

    def start(self, stateful_set: Document) -> None:
        """Returns once the init container runs, or has ended, if there is one."""
        spec = stateful_set["spec"]["template"]["spec"]
        group = spec["securityContext"]["fsGroup"]
        existing = [volume["name"] for volume in spec["volumes"] if "persistentVolumeClaim" in volume]
        for name in existing + [claim["metadata"]["name"] for claim in stateful_set["spec"].get("volumeClaimTemplates", [])]:
            volume = self.folder / name
            (volume / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
            # The worst that `fsGroup` does: it opens every file to the group.
            subprocess.run(["chgrp", "-R", str(group), volume], check=True)
            subprocess.run(["chmod", "-R", "g+rwX", volume], check=True)
        for projected in spec["volumes"]:
            if projected["name"] not in existing:
                self.project(projected, group)
        [node] = spec["containers"]
        setup = self.launch(spec["initContainers"][0], group) if "initContainers" in spec else None
        self.thread = threading.Thread(target=self.supervise, args=(setup, node, group), daemon=True)
        self.thread.start()

    def project(self, volume: Document, group: int) -> None:
        """Write a ConfigMap or a Secret as root's files, behind links."""
        source = volume.get("configMap") or volume["secret"]
        folder = self.folder / volume["name"]
        shutil.rmtree(folder, ignore_errors=True)
        (folder / "..data").mkdir(parents=True)
        for name, text in self.cluster.files[source.get("name") or source["secretName"]].items():
            file = folder / "..data" / name
            file.write_text(text)
            file.chmod(source["defaultMode"])
            os.chown(file, 0, group)
            (folder / name).symlink_to(f"..data/{name}")

    def launch(self, container: Document, group: int) -> subprocess.Popen[bytes]:
        sandbox = ["ip", "netns", "exec", self.network, self.cluster.bwrap, "--unshare-pid", "--as-pid-1", "--die-with-parent", "--clearenv"]
        sandbox += ["--proc", "/proc", "--dev", "/dev", "--dir", "/etc", "--dir", "/image", "--setenv", "PATH", "/image:/usr/bin:/bin"]
        mounts = {path: path for path in ("/usr", "/bin", "/lib", "/lib64") if os.path.exists(path)}
        for inside, outside in (mounts | {"/image/keepstone": self.cluster.binary, "/etc/hosts": str(self.cluster.hosts)}).items():
            sandbox += ["--ro-bind", outside, inside]
        for mount in container["volumeMounts"]:
            sandbox += ["--ro-bind" if mount.get("readOnly") else "--bind", str(self.folder / mount["name"]), mount["mountPath"]]
        for variable in container["env"]:
            sandbox += ["--setenv", variable["name"], self.value_of(variable)]
        sandbox += ["--remount-ro", "/", "--chdir", "/data", "setpriv", f"--reuid={USER}", f"--regid={USER}", f"--groups={group}"]
        (self.folder / f"{container['name']}.json").write_text(json.dumps(sandbox))
        # Two files, because a container's streams are two pipes, and a program can tell.
        with open(self.folder / "stdout", "ab") as stdout, open(self.folder / "stderr", "ab") as stderr:
            command = container.get("command", ENTRYPOINT) + container.get("args", [])
            self.process = subprocess.Popen(sandbox + command, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr)
        return self.process

    def log(self) -> list[str]:
        """The lines of stdout, and then those of stderr."""
        return [line for stream in ("stdout", "stderr") for line in (self.folder / stream).read_text().splitlines()]

    def value_of(self, variable: Document) -> str:
        source = variable.get("valueFrom", {})
        if secret := source.get("secretKeyRef"):
            return self.cluster.files[secret["name"]][secret["key"]]
        return self.name if source == {"fieldRef": {"fieldPath": "metadata.name"}} else variable["value"]

    def supervise(self, setup: subprocess.Popen[bytes] | None, node: Document, group: int) -> None:
        if setup:
            code = setup.wait()
            (self.folder / "setup.json").unlink()
            if code:
                return
        process = self.launch(node, group)
        while process.poll() is None:
            if all(self.passes(node, probe) for probe in ("startupProbe", "livenessProbe", "readinessProbe")):
                (self.folder / "ready").touch()
            else:
                (self.folder / "ready").unlink(missing_ok=True)
            time.sleep(0.5)
        (self.folder / "ready").unlink(missing_ok=True)
        (self.folder / "node.json").unlink()

    def passes(self, container: Document, probe: str) -> bool:
        request = container[probe]["httpGet"]
        [port] = [port["containerPort"] for port in container["ports"] if port["name"] == request["port"]]
        try:
            DIRECT.open(f"http://{self.host}:{port}{request['path']}", timeout=container[probe]["timeoutSeconds"]).close()
        except OSError:
            return False
        return True

    def is_ready(self) -> bool:
        return (self.folder / "ready").exists()

    def send(self, number: signal.Signals) -> None:
        """Signal the first process of the running container."""
        if self.process and self.process.poll() is None:
            for child in Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split():
                os.kill(int(child), number)

    def ended(self, seconds: float) -> int:
        """Wait for the container's exit code."""
        assert self.thread and self.process
        self.thread.join(seconds)
        return self.process.wait(0)


class Cluster:
    """The pods of one release."""

    def __init__(self, folder: Path, binary: str, bwrap: str, is_ipv6: bool) -> None:
        self.is_ipv6 = is_ipv6
        self.folder, self.binary, self.bwrap, self.hosts = folder.absolute(), binary, bwrap, folder.absolute() / "hosts"
        self.pods: dict[str, Pod] = {}
        self.sets: dict[str, Document] = {}
        # The content of ConfigMaps and Secrets, by their names.
        self.files: dict[str, dict[str, str]] = {}
        self.folder.mkdir()

    def apply(self, documents: list[Document]) -> None:
        """Start new pods and stop those that are gone. A pod whose template has changed restarts, except with `OnDelete`."""
        self.files |= {one["metadata"]["name"]: one["data"] for one in of_kind(documents, "ConfigMap")}
        for one in of_kind(documents, "Secret"):
            self.files[one["metadata"]["name"]] = {key: base64.b64decode(value).decode() for key, value in one["data"].items()}
        former, self.sets = self.sets, pods_of(documents)
        for name in former.keys() & self.sets.keys():
            spec, pod = self.sets[name]["spec"], self.pods[name]
            if spec.get("updateStrategy") != {"type": "OnDelete"} and spec["template"] != former[name]["spec"]["template"]:
                pod.send(signal.SIGTERM)
                pod.ended(spec["template"]["spec"]["terminationGracePeriodSeconds"])
                pod.start(self.sets[name])
        for name in self.pods.keys() - self.sets.keys():
            self.pods.pop(name).send(signal.SIGKILL)
        new = {name: Pod(self, name) for name in self.sets if name not in self.pods}
        self.pods |= new
        headless = [one["metadata"]["name"] for one in of_kind(documents, "Service") if one["spec"].get("publishNotReadyAddresses")]
        names = {name: one["spec"]["serviceName"] for name, one in self.sets.items() if one["spec"]["serviceName"] in headless}
        self.hosts.write_text("".join(f"{self.pods[name].address} {name}.{service}\n" for name, service in names.items()))
        for name, pod in new.items():
            pod.start(self.sets[name])

    def shell(self, script: str) -> str:
        """Run an operator's commands; returns what they printed."""
        kubectl = f'kubectl() {{ "{sys.executable}" "{Path(__file__).absolute()}" "$@"; }}\n'
        command = ["bash", "-eo", "pipefail", "-c", kubectl + script]
        done = subprocess.run(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900, check=False)
        if done.returncode:
            raise RuntimeError(f"exit code {done.returncode}: {done.stdout[-400:]}")
        return done.stdout


def kubectl(arguments: list[str]) -> None:
    split = arguments.index("--") if "--" in arguments else len(arguments)
    parser = argparse.ArgumentParser("kubectl")
    parser.add_argument("verb", choices=["exec", "wait"])
    parser.add_argument("pod")
    parser.add_argument("-n")
    parser.add_argument("-c", default="node")
    parser.add_argument("-i", action="store_true")
    parser.add_argument("--for", choices=["condition=Ready"])
    parser.add_argument("--timeout", choices=["5m"])
    flags = parser.parse_intermixed_args(arguments[:split])
    folder = Path(flags.pod.removeprefix("pod/"))
    if flags.verb == "wait":
        until(f"{flags.pod} to be ready", (folder / "ready").exists)
        return
    sandbox = folder / f"{flags.c}.json"
    if not sandbox.exists():
        sys.exit(f"the container {flags.c} of {flags.pod} is not running")
    process = subprocess.Popen(json.loads(sandbox.read_text()) + arguments[split + 1 :], stdin=None if flags.i else subprocess.DEVNULL)
    sys.exit(process.wait())


if __name__ == "__main__":
    kubectl(sys.argv[1:])
