"""boto3 through nginx, as of Debian, with the manual's configuration."""

import os
import shutil
from pathlib import Path

from proxy import BUCKET, PORT, configuration, send, steps
from report import DOMAIN, must, running, step

NGINX = shutil.which("nginx") or "/usr/sbin/nginx"


def above_the_root() -> None:
    must(b"<center>nginx" in send("GET", f"https://{DOMAIN}/{BUCKET}/../../a", status=400), "the manual names a limit that nginx lacks")


site = configuration("nginx", {"listen 443": f"listen 127.0.0.1:{PORT}", "s3.example.com": DOMAIN, "/etc/nginx/": ""})
folders = "".join(f"{module}_temp_path temporary;" for module in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
Path("nginx.conf").write_text(f"daemon off; pid nginx.pid; error_log stderr; events {{}} http {{ access_log off; {folders} {site} }}")
with running(Path("nginx.pid").exists, NGINX, "-p", os.getcwd(), "-c", "nginx.conf"):
    steps()
    step("get above the root", above_the_root)
