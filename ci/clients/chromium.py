"""Headless Chromium shows chromium.html, which uploads from another origin by presigned PUT and by POST form."""

import json
import os
import queue
import signal
import subprocess
import sys
from urllib.parse import parse_qsl, urlsplit

# This folder has a file that is named like the package: it is searched last.
sys.path.append(sys.path.pop(0))

import boto3
from botocore.config import Config

from report import ENDPOINT, LARGE, bytes_of, chromium_flags, compare, md5_of, must, serve, step

BUCKET, NAME, ETAG = "chromium-bucket", "grüße 1.bin", f'"{md5_of(LARGE)}"'
s3 = boto3.client("s3", endpoint_url=ENDPOINT, config=Config(signature_version="s3v4", s3={"addressing_style": "path"}))
pages = {"/": bytes_of(os.path.join(os.path.dirname(__file__), "chromium.html")), "/file": bytes_of(LARGE), "/favicon.ico": b""}
requests = queue.Queue()
ORIGIN = serve(pages, requests)
seen = {}


def form(folder, bytes_max, **fields):
    conditions = [["content-length-range", 1, bytes_max]] + [{name: value} for name, value in fields.items()]
    return s3.generate_presigned_post(BUCKET, folder + "/${filename}", Fields=fields, Conditions=conditions)


def create():
    s3.create_bucket(Bucket=BUCKET)
    rule = {"AllowedOrigins": [ORIGIN], "AllowedMethods": ["GET", "PUT", "POST"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
    s3.put_bucket_cors(Bucket=BUCKET, CORSConfiguration={"CORSRules": [rule]})
    signed = {verb: s3.generate_presigned_url(f"{verb}_object", {"Bucket": BUCKET, "Key": "by-link"}) for verb in ("put", "get", "delete")}
    signed["form"] = form("form", os.path.getsize(LARGE), success_action_status="201")
    signed["small"] = form("small", 10)
    signed["plain"] = form("plain", 1 << 30, success_action_redirect=f"{ORIGIN}/done")
    pages["/signed"] = json.dumps(signed).encode()


def browse():
    with open("chromium.log", "wb") as log:
        browser = subprocess.Popen(["chromium", *chromium_flags(), ORIGIN], stdout=log, stderr=log, start_new_session=True)
    try:
        seen.update(json.loads(requests.get(timeout=180)[1]))
        seen["plain"] = dict(parse_qsl(urlsplit(requests.get(timeout=180)[0]).query))
    except queue.Empty:
        must(False, f"the page did not finish: {bytes_of('chromium.log')[-400:]}")
    finally:
        os.killpg(browser.pid, signal.SIGKILL)
        browser.wait()


def saw(name, expected, text="", stored=None):
    must(expected.items() <= seen[name].items() and text in seen[name].get("text", ""), f"the page saw {seen[name]}")
    if stored:
        compare(LARGE, s3.get_object(Bucket=BUCKET, Key=stored)["Body"])


if step("create", create) and step("page", browse):
    step("presign PUT", saw, "put", {"status": 200, "etag": ETAG}, "", "by-link")
    step("presign GET", saw, "get", {"status": 200, "bytes": os.path.getsize(LARGE)})
    step("cors shows a refusal", saw, "forged", {"status": 403}, "SignatureDoesNotMatch")
    step("cors blocks another method", saw, "delete", {"status": "blocked"}, "", "by-link")
    step("form by script", saw, "form", {"status": 201, "etag": ETAG}, f"<Key>form/{NAME}</Key>", f"form/{NAME}")
    step("form too large", saw, "small", {"status": 400}, "EntityTooLarge")
    step("form with a redirect", saw, "plain", {"bucket": BUCKET, "key": f"plain/{NAME}", "etag": ETAG}, "", f"plain/{NAME}")
