"""A stand-in for the API server of Kubernetes, on loopback. It answers only what Helm asks in a dry run, and validates nothing."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

Document = dict[str, Any]
KINDS = {
    "/api/v1": {"services": "Service", "configmaps": "ConfigMap", "secrets": "Secret", "persistentvolumeclaims": "PersistentVolumeClaim"},
    "/apis/apps/v1": {"statefulsets": "StatefulSet"},
    "/apis/policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
    "/apis/networking.k8s.io/v1": {"ingresses": "Ingress"},
    "/apis/monitoring.coreos.com/v1": {"servicemonitors": "ServiceMonitor"},
}


def of_kind(documents: list[Document], kind: str) -> list[Document]:
    return [document for document in documents if document["kind"] == kind]


def pods_of(documents: list[Document]) -> dict[str, Document]:
    """The StatefulSet of each pod, by the pod's name."""
    sets = of_kind(documents, "StatefulSet")
    return {f"{one['metadata']['name']}-{ordinal}": one for one in sets for ordinal in range(one["spec"]["replicas"])}


class Api:
    """Knows the StatefulSets that were applied last, and all claims that pods have ever had."""

    def __init__(self, folder: Path) -> None:
        self.sets: list[Document] = []
        self.claims: dict[str, Document] = {}
        api = self

        class Request(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                found = api.find(urlsplit(self.path).path)
                self.send_response_only(200 if found else 404)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(found or {"kind": "Status", "apiVersion": "v1", "reason": "NotFound", "code": 404}).encode())

        server = ThreadingHTTPServer(("127.0.0.1", 0), Request)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster = {"name": "test", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}
        context = {"name": "test", "context": {"cluster": "test"}}
        self.kubeconfig = folder / f"kubeconfig-{server.server_port}"
        self.kubeconfig.touch(0o600)
        self.kubeconfig.write_text(json.dumps({"clusters": [cluster], "contexts": [context], "current-context": "test"}))

    def apply(self, documents: list[Document]) -> None:
        self.sets = of_kind(documents, "StatefulSet")
        for pod, one in pods_of(documents).items():
            for template in one["spec"].get("volumeClaimTemplates", []):
                metadata = {"name": f"{template['metadata']['name']}-{pod}", "labels": one["spec"]["selector"]["matchLabels"]}
                self.claims[metadata["name"]] = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}

    def find(self, path: str) -> Document | None:
        if path == "/version":
            return {"major": "1", "minor": "33", "gitVersion": "v1.33.0"}
        if path == "/api":
            return {"kind": "APIVersions", "versions": ["v1"]}
        if path == "/apis":
            groups = [root.split("/")[2] for root in KINDS if root.startswith("/apis/")]
            return {"groups": [{"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]} for name in groups]}
        if path in KINDS:
            resources = [{"name": name, "kind": kind, "namespaced": True, "verbs": ["get", "list"]} for name, kind in KINDS[path].items()]
            return {"groupVersion": path.split("/", 2)[2], "resources": resources}
        if path.endswith("/persistentvolumeclaims"):
            return {"apiVersion": "v1", "kind": "PersistentVolumeClaimList", "items": list(self.claims.values())}
        return next((one for one in self.sets if path.endswith(f"/statefulsets/{one['metadata']['name']}")), None)
