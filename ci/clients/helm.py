"""The Helm chart: its lint, the schemas of what it renders, its refusals, and its pods as processes. No Kubernetes takes part."""

import json
import os
import re
import shutil
import signal
import sys
from pathlib import Path
from typing import Any

# All processes that this one starts end with it, and reach only each other.
if os.geteuid() == 0 and os.getpid() != 1:
    os.execvp("unshare", ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv])

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

from pods import DIRECT, Cluster, Pod, make_bridge, until

# Before urllib3 is imported: it uses IPv6 only if it can bind ::1 then.
if os.geteuid() == 0:
    make_bridge()

import boto3
import kubernetes_validate
import yaml
from botocore.config import Config
from botocore.exceptions import ClientError
from cloudcoil.models.prometheus_operator.v1 import ServiceMonitor

from kubernetes_api import Api, Document, of_kind
from report import MIDDLE, Failed, bytes_of, documented, must, run, step

TOOLS = Path(os.environ["KEEPSTONE_CONDA"], "bin")
PACKAGING = Path(__file__).absolute().parents[2] / "node/packaging"
CHART = str(PACKAGING / "helm")
# The oldest and a recent release whose schemas the validator has.
KUBERNETES = ["1.25", "1.36"]
BUCKET, DOMAIN = "chart", "s3.example.com"
ONE_POD, ON_MINIOS_CLAIM, ONE_NODE, EXPOSED = (yaml.safe_load(block) for block in documented("yaml", "../operating/kubernetes"))
SHAPES: dict[str, Document] = {
    "defaults": {},
    "one pod": ONE_POD,
    "one pod on a claim, exposed": ON_MINIOS_CLAIM | EXPOSED | {"nodeSelector": {"a": "b"}, "extraEnv": [{"name": "A", "value": "b"}]},
    "one node": ONE_NODE,
    "exposed": EXPOSED,
    "all other values": {
        "zones": [{"name": name} for name in ("1", "no", "x", "y")],
        "nodesPerZone": 2,
        "drives": {"count": 3, "size": "1.5Ti", "storageClass": "fast"},
        "imagePullSecrets": ["registry"],
        "holdLevel": 10,
        "service": {"type": "LoadBalancer", "annotations": {"a/b": "true"}},
        "tolerations": [{"key": "storage", "operator": "Exists"}],
    },
}
LARGE: Document = {"nodesPerZone": 2, "drives": {"count": 2}}
# Values that follow those of `LARGE`, and a part of the refusal.
REFUSALS: list[tuple[Document, str]] = [
    ({"zones": [{"name": "a"}, {"name": "b"}]}, "two zones"),
    ({"zones": [{"name": "a"}, {"name": "b"}, {"name": "a"}]}, "listed twice"),
    ({"zones": [{"name": "a"}]}, "at least three zones"),
    ({"zones": [{"name": "a"}, {"name": "b"}, {"name": "c" * 43}]}, "cannot name a StatefulSet"),
    ({"zones": [{"name": "a"}, {"name": "b"}, {"name": "d"}]}, "keepstone-c-0 would vanish"),
    ({"nodesPerZone": 1}, "keepstone-a-1 would vanish"),
    ({"nodesPerZone": 1, "removedPods": ["keepstone-a-1", "keepstone-b-1"]}, "keepstone-c-1 would vanish"),
    ({"nodesPerZone": 0}, "nodesPerZone"),
    ({"removedPods": ["keepstone-a-1"]}, "still make the pod"),
    ({"drives": {"count": 1}}, "no pod would mount it"),
    ({"drives": {"count": 3}}, "cannot change its volumes"),
    ({"drives": {"count": 2, "size": "1Ti"}}, "cannot change its volumes"),
    ({"drives": {"count": 2, "storageClass": "other"}}, "cannot change its volumes"),
    ({"partitions": 8}, "cannot change them"),
    ({"region": "eu-west-1"}, "cannot change them"),
    ({"ingress": {"className": "nginx"}}, "Set ingress.host"),
    ({"persistence": {"enabled": False}}, "persistence"),
    ({"plainHttp": True, "tlsSecret": "tls"}, "either HTTPS or plain HTTP"),
    ({"holdLevel": 9}, "holdLevel"),
    ({"domains": ['a"b']}, "domains"),
    (ONE_POD, "cannot change its mode"),
    ({"buckets": [{"name": "photos"}]}, "only `mode: single`"),
    ({"root": {"existingSecret": "root"}}, "only `mode: single`"),
]
# The same after `ONE_POD`.
ONE_POD_REFUSALS: list[tuple[Document, str]] = [
    ({"mode": "cluster"}, "cannot change its mode"),
    ({"existingClaim": "other"}, "cannot change its volumes"),
    ({"drives": {"count": 2}}, "cannot change its volumes"),
    ({"nodesPerZone": 2}, "has one pod"),
    ({"root": {"accessKey": "admin"}}, "root: give either"),
    ({"users": [{"name": "app"}]}, "give app either"),
    ({"buckets": [{"name": "photos"}] * 2}, "listed twice"),
    ({"buckets": [{"name": "photos", "purge": True}]}, "purge"),
]


def helm(values: Document, *arguments: str) -> str:
    Path("values.json").write_text(json.dumps(values))
    return run(str(TOOLS / "helm"), *arguments, "--values", "values.json")


def parse(manifest: str) -> list[Document]:
    return [document for document in yaml.safe_load_all(manifest) if document]


def install(api: Api, values: Document) -> tuple[list[Document], str]:
    """What an installation or upgrade would apply beside the objects of `api`, and its notes."""
    flags = "--dry-run=server", "--disable-openapi-validation", "--take-ownership", "--output=json", f"--kubeconfig={api.kubeconfig}"
    release = json.loads(helm(values, "install", "keepstone", CHART, *flags))
    return parse(release["manifest"]), release["info"]["notes"]


def is_valid(values: Document) -> None:
    helm(values, "lint", "--strict", CHART)
    for document in parse(helm(values, "template", "keepstone", CHART)):
        if document["kind"] == "ServiceMonitor":
            # The model drops fields that it does not know.
            known = ServiceMonitor.model_validate(document).model_dump(by_alias=True, exclude_unset=True)
            must(known == document, f"the ServiceMonitor has unknown fields: only {known} is known")
        else:
            for version in KUBERNETES:
                kubernetes_validate.validate(document, version, strict=True)


def manifest_is_rendered() -> None:
    is_same = parse((PACKAGING / "kubernetes.yaml").read_text()) == parse(helm({}, "template", "keepstone", CHART))
    must(is_same, "in node/packaging/, run: helm template keepstone helm > kubernetes.yaml")


def refuses_after(installed: Document, refusals: list[tuple[Document, str]]) -> Api:
    api = Api(Path.cwd())
    api.apply(install(api, installed)[0])
    for values, reason in refusals:
        try:
            install(api, installed | values)
        except Failed as error:
            must(reason in str(error), f"{values} is refused for another reason: {error}")
        else:
            must(False, f"{values} is not refused")
    return api


def refuses() -> str:
    refuses_after(ONE_POD, ONE_POD_REFUSALS)
    api = refuses_after(LARGE, REFUSALS)
    must("/setup/" not in install(api, LARGE | {"image": "keepstone:next"})[1], "the notes of an upgrade set up a pod again")
    install(api, LARGE | {"nodesPerZone": 1, "removedPods": [f"keepstone-{zone}-1" for zone in "abc"]})
    return f"{len(REFUSALS) + len(ONE_POD_REFUSALS)} sets of values"


class Release:
    """The chart on processes, and the objects that a client has stored in it."""

    def __init__(self, name: str, is_ipv6: bool = False) -> None:
        self.cluster = Cluster(Path(name), os.environ["KEEPSTONE_BINARY"], str(TOOLS / "bwrap"), is_ipv6)
        self.api, self.certificate = Api(self.cluster.folder), self.cluster.folder / "tls.crt"
        self.documents: list[Document] = []
        self.keys: list[str] = []
        names = "-subj", "/CN=keepstone", "-addext", "subjectAltName=" + ",".join(f"IP:10.0.0.{host}" for host in range(1, 20))
        key = run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "-", "-out", str(self.certificate), *names)
        self.cluster.files[EXPOSED["tlsSecret"]] = {"tls.key": key, "tls.crt": self.certificate.read_text()}

    def deploy(self, values: Document, survives: str = "") -> None:
        """Apply the values, and type the commands of the notes."""
        self.documents, notes = install(self.api, values)
        self.api.apply(self.documents)
        self.cluster.apply(self.documents)
        self.cluster.shell("\n".join(line for line in notes.splitlines() if line.startswith("    ")))
        self.until_well(survives)

    def until_well(self, survives: str = "") -> None:
        def is_well() -> bool:
            status = self.cluster.shell("kubectl exec keepstone-a-0 -- keepstone status || true")
            return "all is well" in status and survives in status and all(pod.is_ready() for pod in self.cluster.pods.values())

        until("the status to be well", is_well)

    def client(self, pod: Pod) -> Any:
        [port] = next(one for one in of_kind(self.documents, "Service") if one["metadata"]["name"] == "keepstone")["spec"]["ports"]
        access, secret = re.findall(r'_key = "(.*)"', self.cluster.shell("kubectl exec keepstone-a-0 -- cat /data/credentials.toml"))
        url = f"{port['appProtocol']}://{pod.host}:{port['port']}"
        keys = {"aws_access_key_id": access, "aws_secret_access_key": secret}
        # On a busy machine a group can lose its leader for a while.
        config = Config(proxies={}, retries={"total_max_attempts": 10})
        return boto3.client("s3", endpoint_url=url, verify=str(self.certificate), config=config, **keys)

    def serves(self) -> None:
        """Each pod stores an object, and returns all earlier ones."""
        for pod in self.cluster.pods.values():
            s3 = self.client(pod)
            s3.create_bucket(Bucket=BUCKET)
            self.keys.append(str(len(self.keys)))
            s3.put_object(Bucket=BUCKET, Key=self.keys[-1], Body=self.keys[-1].encode() + bytes_of(MIDDLE))
            for key in self.keys:
                must(s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == key.encode() + bytes_of(MIDDLE), f"{key} differs on {pod.name}")

    def restart(self, how: signal.Signals) -> None:
        """Delete all pods at once."""
        for pod in self.cluster.pods.values():
            pod.send(how)
        for name, pod in self.cluster.pods.items():
            code = pod.ended(self.cluster.sets[name]["spec"]["template"]["spec"]["terminationGracePeriodSeconds"])
            must(how == signal.SIGKILL or code == 0, f"{name} exited with {code}")
        for name, pod in self.cluster.pods.items():
            pod.start(self.cluster.sets[name])
        self.until_well()
        self.serves()

    def is_exposed(self) -> None:
        """The ServiceMonitor finds metrics, and the nodes know the Ingress's domain."""
        [monitor], [ingress] = of_kind(self.documents, "ServiceMonitor"), of_kind(self.documents, "Ingress")
        [endpoint], labels = monitor["spec"]["endpoints"], monitor["spec"]["selector"]["matchLabels"]
        [service] = [one for one in of_kind(self.documents, "Service") if labels.items() <= one["metadata"].get("labels", {}).items()]
        [port] = [port["port"] for port in service["spec"]["ports"] if port["name"] == endpoint["port"]]
        must([rule["host"] for rule in ingress["spec"]["rules"]] == [DOMAIN, f"*.{DOMAIN}"], "the Ingress has other hosts")

        def by_virtual_host(request: Any, **_: object) -> None:
            request.url, request.headers["Host"] = request.url.replace(f"/{BUCKET}/", "/"), f"{BUCKET}.{DOMAIN}"
            request.auth_path = None

        for pod in self.cluster.pods.values():
            metrics = DIRECT.open(f"http://{pod.host}:{port}{endpoint['path']}", timeout=30).read()
            must(b"keepstone_node_info" in metrics, f"{pod.name} has no metrics")
            s3 = self.client(pod)
            s3.meta.events.register("before-sign.s3", by_virtual_host)
            s3.head_object(Bucket=BUCKET, Key=self.keys[0])

    def loses_a_volume(self) -> None:
        pod = self.cluster.pods["keepstone-b-0"]
        backup, files, question, replacement = documented("sh", "../operating/kubernetes")[-4:]
        self.cluster.shell(backup)
        pod.send(signal.SIGKILL)
        pod.ended(60)
        shutil.rmtree(pod.folder / "data")
        pod.start(self.cluster.sets[pod.name])
        printed = self.cluster.shell(f"! kubectl exec {pod.name} -c setup -- /setup/init")
        must("the cluster exists" in printed, f"a second cluster was not refused: {printed}")
        self.cluster.shell(files)
        # A plan exits with 1. It offers the replacement once the other pods have elected their leaders.
        until("the plan of a replacement", lambda: "format the empty" in self.cluster.shell(f"! {question}"))
        [digest] = re.findall(r"--accept (\w+)", self.cluster.shell(f"! {question}"))
        self.cluster.shell(replacement.replace("DIGEST", digest))
        self.until_well()
        self.serves()


class OnePod(Release):
    """The mode `single`. No operator types a command."""

    def upgrade(self, values: Document) -> None:
        self.documents = install(self.api, values)[0]
        self.api.apply(self.documents)
        self.cluster.apply(self.documents)
        until("the pod to be ready", self.cluster.pods["keepstone-0"].is_ready)

    def answer(self, access: str, secret: str, call: str) -> str:
        """`ok`, or the error code of a call for one object."""
        keys = {"aws_access_key_id": access, "aws_secret_access_key": secret}
        s3 = boto3.client("s3", endpoint_url=f"http://{self.cluster.pods['keepstone-0'].host}:9000", config=Config(proxies={}), **keys)
        try:
            getattr(s3, call)(Bucket="photos", Key="key")
        except ClientError as error:
            return str(error.response["Error"]["Code"])
        return "ok"

    def answers(self, *expected: tuple[str, str, str, str]) -> None:
        for access, secret, call, code in expected:
            found = self.answer(access, secret, call)
            must(found == code, f"{call} of {access} with {secret} gets {found}, not {code}")

    def installs(self) -> None:
        self.cluster.files["store-root"] = {"rootUser": "admin", "rootPassword": "first-of-root"}
        self.cluster.files["app-s3"] = {"secretKey": "first-of-app"}
        self.upgrade(ONE_POD)
        self.answers(
            ("app", "first-of-app", "put_object", "ok"),
            ("viewer", "a-long-secret", "get_object", "ok"),
            ("viewer", "a-long-secret", "put_object", "AccessDenied"),
        )
        announced = [line for line in self.cluster.pods["keepstone-0"].log() if line.startswith("API:")]
        must(len(announced) == 1, f"the log must name the address once, and has {announced}")

    def follows_changes(self) -> None:
        self.cluster.files["store-root"]["rootPassword"] = "second-of-root"
        self.cluster.files["app-s3"]["secretKey"] = "second-of-app"
        [app, viewer], [policy] = ONE_POD["users"], ONE_POD["policies"]
        policy = policy | {"document": json.dumps(policy["document"]).replace("GetObject", "PutObject")}
        users = [app | {"policies": ["bucket:photos:read-only"]}, viewer | {"secretKey": "another-secret"}]
        self.upgrade(ONE_POD | {"users": users, "policies": [policy]})
        self.answers(
            ("admin", "first-of-root", "get_object", "SignatureDoesNotMatch"),
            ("admin", "second-of-root", "get_object", "ok"),
            ("app", "first-of-app", "get_object", "SignatureDoesNotMatch"),
            ("app", "second-of-app", "get_object", "ok"),
            ("app", "second-of-app", "put_object", "AccessDenied"),
            ("viewer", "a-long-secret", "put_object", "SignatureDoesNotMatch"),
            ("viewer", "another-secret", "put_object", "ok"),
            ("viewer", "another-secret", "get_object", "AccessDenied"),
        )
        self.cluster.shell("for _ in $(seq 150); do kubectl exec keepstone-0 -- keepstone status && exit; sleep 2; done; exit 1")

    def returns_on_its_claim(self) -> None:
        """As after an uninstall, which leaves only the claim."""
        self.api.apply([])
        self.upgrade({"mode": "single", "existingClaim": "data-keepstone-0", "root": ONE_POD["root"]})
        self.answers(("app", "second-of-app", "get_object", "ok"))


def run_releases() -> None:
    zone = "reads and writes survive the loss of any one zone"
    single, zones, drives = Release("single", is_ipv6=True), Release("zones"), {"drives": ONE_NODE["drives"]}
    one_pod = OnePod("one-pod", is_ipv6=True)
    stories: dict[Release, list[tuple[Any, ...]]] = {
        one_pod: [
            ("one pod: install on IPv6", one_pod.installs),
            ("one pod: change keys and policies", one_pod.follows_changes),
            ("one pod: an existing claim", one_pod.returns_on_its_claim),
        ],
        single: [
            ("one node: found on IPv6", single.deploy, ONE_NODE),
            ("one node: serve", single.serves),
            ("one node: restart", single.restart, signal.SIGTERM),
            ("one node: grow to three zones", single.deploy, drives, zone),
            ("one node: serve after growth", single.serves),
        ],
        zones: [
            ("three zones: found", zones.deploy, {}, zone),
            ("three zones: serve", zones.serves),
            ("three zones: set TLS and ingress", zones.deploy, EXPOSED, zone),
            ("three zones: restart", zones.restart, signal.SIGTERM),
            ("three zones: metrics and domain", zones.is_exposed),
            ("three zones: kill", zones.restart, signal.SIGKILL),
            ("three zones: lose a volume", zones.loses_a_volume),
        ],
    }
    for release, steps in stories.items():
        is_passed = all(step(*arguments) for arguments in steps)
        for pod in release.cluster.pods.values():
            pod.send(signal.SIGKILL)
            if not is_passed:
                print(pod.name, *pod.log()[-10:], sep="\n", file=sys.stderr)


# Helm uses nothing of the user's own cluster.
for variable in [name for name in os.environ if name.startswith(("HELM_", "KUBE"))]:
    del os.environ[variable]
for shape, shape_values in SHAPES.items():
    step(f"lint and schemas: {shape}", is_valid, shape_values)
step("plain manifest", manifest_is_rendered)
step("refusals", refuses)
if os.geteuid() == 0:
    run_releases()
else:
    print("SKIPPED TEST helm on processes: it needs root")
