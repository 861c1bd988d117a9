"""The image `keepstone:test`, started by the Testcontainers modules for MinIO against the driver's podman."""

import os
import subprocess
from pathlib import Path

import boto3
from botocore.config import Config

import engine
from story import BUCKET, LOG, WAIT_SECONDS, eventually, must, must_say, run, start, step

TOOLS = Path(os.environ["BASE"]).with_name("tools-test_image")
WELL_KNOWN = "minioadmin"


def serves_at_once(port: int, access_key: str, secret_key: str) -> None:
    """The module has said that the store is ready, so nothing is tried twice."""
    keys = {"aws_access_key_id": access_key, "aws_secret_access_key": secret_key}
    client = boto3.client("s3", endpoint_url=f"http://127.0.0.1:{port}", config=Config(retries={"total_max_attempts": 1}), **keys)
    client.create_bucket(Bucket=BUCKET)
    client.put_object(Bucket=BUCKET, Key="key", Body=b"content")
    must(client.get_object(Bucket=BUCKET, Key="key")["Body"].read() == b"content", "the object differs")


with step("the images build"):
    engine.prepare()
    engine.build_images()
    # Ryuk, which removes forgotten containers, would have to be pulled.
    os.environ.update(DOCKER_HOST="unix:///run/engine.sock", TESTCONTAINERS_RYUK_DISABLED="true", TESTCONTAINERS_HOST_OVERRIDE="127.0.0.1")
    os.environ["TESTCONTAINERS_CONNECTION_MODE"] = "docker_host"
    start("podman", "system", "service", "--time=0", os.environ["DOCKER_HOST"])
    eventually(run, "test", "-S", "/run/engine.sock")

with step("Python's module starts it with keys of its own"):
    # It reads the variables when it is imported.
    from testcontainers.community.minio import MinioContainer

    with MinioContainer("localhost/keepstone:test", access_key="tester", secret_key="not-well-known") as store:
        serves_at_once(store.get_exposed_port(9000), store.access_key, store.secret_key)

for language, command in ("Node", ["node", f"{TOOLS}/node_module.mjs"]), ("Rust", [f"{TOOLS}/target/debug/rust-module"]):
    with step(f"{language}'s module starts it with the well-known keys, and it warns of them"):
        module = subprocess.Popen(["timeout", str(WAIT_SECONDS), *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=LOG)
        port = module.stdout.readline() if module.stdout else b""
        must(port, "the module has started nothing")
        serves_at_once(int(port), WELL_KNOWN, WELL_KNOWN)
        must_say(engine.logs(engine.podman("ps", "--quiet", "--latest")), "well-known secret key")
        module.communicate()
        must(module.returncode == 0, f"the module exited with {module.returncode}")
