"""The Helm chart against the API server and controllers of Kubernetes. No kubelet runs the pods: `ci/clients/helm.py` does that."""

import json
import os
import secrets
from pathlib import Path

from story import PACKAGING, eventually, must, must_say, refused, run, start, step

CHART = "keepstone", str(PACKAGING / "helm")
INSTALL = "helm", "upgrade", "--install", *CHART
ONE_ZONE = '--set-json=zones=[{"name": "a"}]'


def start_kubernetes() -> None:
    token, names = secrets.token_hex(), ("-subj", "/CN=api", "-addext", "subjectAltName=IP:127.0.0.1")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "key", "-out", "certificate", *names)
    Path("tokens").write_text(f"{token},admin,admin,system:masters\n")
    os.environ["KUBECONFIG"] = os.path.abspath("kubeconfig")
    run("kubectl", "config", "set-cluster", "test", "--server=https://127.0.0.1:6443", "--certificate-authority=certificate")
    run("kubectl", "config", "set-credentials", "admin", f"--token={token}")
    run("kubectl", "config", "set-context", "test", "--cluster=test", "--user=admin")
    run("kubectl", "config", "use-context", "test")
    start("etcd", "--log-level=error", "--data-dir=/run/etcd")
    eventually(run, "etcdctl", "--endpoints=127.0.0.1:2379", "endpoint", "health")
    flags = """--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none
        --tls-cert-file=certificate --tls-private-key-file=key --token-auth-file=tokens --service-cluster-ip-range=10.96.0.0/24
        --service-account-issuer=test --service-account-key-file=key --service-account-signing-key-file=key"""
    start("kube-apiserver", *flags.split())
    eventually(run, "kubectl", "get", "--raw=/readyz")
    controllers = "statefulset,serviceaccount,garbagecollector,persistentvolume-binder,pvc-protection,disruption"
    start("kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", f"--controllers={controllers}")
    eventually(run, "kubectl", "get", "serviceaccount/default")
    run("kubectl", "label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")


def get(kind: str, field: str) -> list[str]:
    return run("kubectl", "get", kind, f"--output=jsonpath={{.items[*].{field}}}").split()


def until_pods(count: int) -> None:
    eventually(lambda: must(len(get("pods", "metadata.name")) == count, f"there are not {count} pods"))


def bind_claims() -> None:
    """In place of a provisioner."""
    for name in get("pvc", "metadata.name"):
        spec = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "csi": {"driver": "none", "volumeHandle": name}}
        run(
            "kubectl",
            "apply",
            "-f-",
            stdin=json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}),
        )
    eventually(lambda: must(set(get("pvc", "status.phase")) == {"Bound"}, "a claim is not bound"))


with step("Kubernetes starts, and accepts the plain manifest"):
    start_kubernetes()
    run("kubectl", "apply", "--dry-run=server", "--filename", PACKAGING / "kubernetes.yaml")

with step("the platform can choose the group of the volumes"):
    must_say(run("helm", "template", *CHART), "fsGroup: 10001")
    must("fsGroup:" not in run("helm", "template", *CHART, "--set=fsGroup=false"), "the group is fixed")

with step("the pods pass the Pod Security level restricted"):
    run(*INSTALL, "--set=drives.storageClass=mistyped", "--set=ingress.host=s3.example.com")
    until_pods(3)

with step("claims that were never bound count as no data"):
    must_say(run(*INSTALL, "--reuse-values", "--set=image=keepstone:corrected"), "/setup/init")
    must_say(refused(*INSTALL, "--reset-values"), "begin again")
    run("helm", "uninstall", "keepstone")
    until_pods(0)
    must_say(run(*INSTALL, ONE_ZONE, "--dry-run=server").split("NOTES:")[1], "/setup/init")
    run("kubectl", "delete", "pvc", "--selector=app=keepstone")
    must_say(run(*INSTALL), "/setup/init")
    until_pods(3)

with step("bound claims are guarded"):
    bind_claims()
    for flag, reason in (
        (ONE_ZONE, "would vanish"),
        ("--set=drives.count=2", "cannot change its volumes"),
        ("--set=region=x", "cannot change them"),
    ):
        must_say(refused(*INSTALL, flag), reason)
    must_say(run("helm", "install", *CHART, "--dry-run=client").split("NOTES:")[1], "/setup/init")

with step("a new image and growth replace no pod, and found nothing"):
    before, notes = set(get("pods", "metadata.uid")), run(*INSTALL, "--set=image=keepstone:next,nodesPerZone=2")
    must(notes.count("/setup/join") == 3 and "/setup/init" not in notes, notes)
    until_pods(6)
    bind_claims()
    must(before < set(get("pods", "metadata.uid")), "a pod was replaced")

with step("a rollback deletes the new pods of all zones, and an upgrade brings them back on their claims"):
    claims = get("pvc", "metadata.uid")
    run("helm", "rollback", "keepstone")
    until_pods(3)
    must("/setup/" not in run(*INSTALL, "--set=nodesPerZone=2"), "a pod with data is set up again")
    until_pods(6)

with step("the claims outlast the release, and are still guarded"):
    run("helm", "uninstall", "keepstone")
    until_pods(0)
    must(get("pvc", "metadata.uid") == claims, "the claims have changed")
    must_say(refused(*INSTALL), "would vanish")

with step("the one pod of the mode single passes Pod Security, and an upgrade replaces it although it was never ready"):
    must_say(refused(*INSTALL, "--set=mode=single,root.existingSecret=root"), "cannot change its mode")
    run("kubectl", "delete", "pvc", "--selector=app=keepstone")
    run(*INSTALL, "--set=mode=single,root.existingSecret=root")
    until_pods(1)
    first = get("pods", "metadata.uid")
    # The same values: only the Secret may have changed.
    run(*INSTALL, "--reuse-values")
    eventually(lambda: must(get("pods", "metadata.uid") not in ([], first), "the pod stays"))
    must_say(refused(*INSTALL, "--reset-values"), "cannot change its mode")
