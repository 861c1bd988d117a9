"""s3fs-fuse, as of Debian. One mount writes and a second one reads, so that no answer comes from a cache."""

import os
import shutil
from contextlib import AbstractContextManager
from pathlib import Path

from report import BIN, CERTIFICATE, ENDPOINT, LARGE, MIDDLE, SMALL, compare_files, must, run, running, size_name, step

BUCKET = "fuse-bucket"
AWS = (os.path.join(BIN, "aws"), "--endpoint-url", ENDPOINT, "s3")
AWKWARD = "my file+1 ü&%20.txt"
# With these, s3fs sends a header of CopyObject in a plain PUT.
PRESERVING = {
    "cp -p": "mkdir -p 'mount/cp -p/a b' && cp -pP tree/*/* 'mount/cp -p/a b'",
    "cp -a": "cp -a tree 'mount/cp -a'",
    "tar x": "mkdir 'mount/tar x' && tar c -C tree . | tar xp -C 'mount/tar x'",
}


def mounted() -> AbstractContextManager[None]:
    options = f"url={ENDPOINT},endpoint=us-east-1,use_path_request_style,passwd_file={os.path.abspath('keys')}"
    # It reads CURL_CA_BUNDLE only after a first handshake has failed.
    options += f",retries={2 if CERTIFICATE else 1}"
    return running(lambda: os.path.ismount("mount"), "s3fs", BUCKET, "mount", "-f", "-o", options)


def create() -> None:
    run(*AWS, "mb", f"s3://{BUCKET}")
    Path("keys").touch(0o600)
    Path("keys").write_text("{AWS_ACCESS_KEY_ID}:{AWS_SECRET_ACCESS_KEY}\n".format_map(os.environ))
    os.mkdir("mount")
    os.makedirs("tree/a b")
    os.symlink(AWKWARD, "tree/a b/link")
    for file in shutil.copy(MIDDLE, f"tree/a b/{AWKWARD}"), shutil.copy(LARGE, "tree/a b/large"):
        os.chmod(file, 0o640)
        os.utime(file, (10**9, 10**9))


def preserved(folder: str) -> None:
    for name in AWKWARD, "large":
        compare_files(f"tree/a b/{name}", f"mount/{folder}/a b/{name}")
        stat = os.stat(f"mount/{folder}/a b/{name}")
        must(stat.st_mode & 0o777 == 0o640, f"{name} has the mode {stat.st_mode:o}")
        # For tar, s3fs 1.90 itself sends the current time.
        must(stat.st_mtime == 10**9 or folder == "tar x", f"{name} has the time {stat.st_mtime}")
    must(os.readlink(f"mount/{folder}/a b/link") == AWKWARD, "another link")


def edit() -> None:
    """s3fs uploads the changed parts and copies the others."""
    os.mkdir("mount/before")
    for path in "edited", f"mount/before/{AWKWARD}":
        with open(shutil.copyfile(LARGE, path), "r+b") as file:
            file.write(b"changed")
            file.seek(0, os.SEEK_END)
            file.write(b"appended")


def delete() -> None:
    run("find", "mount", "-mindepth", "1", "-delete")
    run(*AWS, "rb", f"s3://{BUCKET}")


if not os.access("/dev/fuse", os.R_OK | os.W_OK):
    print("SKIPPED TEST s3fs-fuse: no access to /dev/fuse")
elif step("create", create):
    with mounted():
        for file in *SMALL, LARGE:
            step(f"put {size_name(file)}", run, "cp", file, "mount")
        for name, line in PRESERVING.items():
            step(f"put by {name}", run, "sh", "-c", line)
        step("put an edit", edit)
        step("move", os.rename, "mount/before", "mount/after")
    with mounted():
        for file in *SMALL, LARGE:
            step(f"get {size_name(file)}", compare_files, file, f"mount/{os.path.basename(file)}")
        for name in PRESERVING:
            step(f"metadata of {name}", preserved, name)
        step("get the moved edit", compare_files, "edited", f"mount/after/{AWKWARD}")
        step("delete", delete)
