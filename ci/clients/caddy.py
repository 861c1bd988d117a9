"""boto3 through Caddy, as of conda-forge, with the manual's configuration and a certificate of our own."""

import os
import socket
from pathlib import Path

from proxy import PORT, configuration, steps
from report import running


def listens() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", PORT)) == 0


site = configuration("caddyfile", {"s3.example.com {": f"https://:{PORT} {{\nbind 127.0.0.1\ntls s3.crt s3.key"})
options = "admin off", "auto_https off", "persist_config off", "ocsp_stapling off", "log {", "level error", "}"
Path("Caddyfile").write_text("\n".join(["{", *options, "}", site]))
with running(listens, f"{os.environ['KEEPSTONE_CONDA']}/bin/caddy", "run"):
    steps(str.capitalize)
