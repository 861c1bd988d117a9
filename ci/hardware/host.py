"""Processes, mounts and threads of a trial. All that a trial starts or mounts is undone when it ends."""

import contextlib
import ctypes
import mmap
import os
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

KIB, MIB = 1 << 10, 1 << 20
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
# Children see none of the caller's keys or proxies.
ENVIRONMENT = {"PATH": os.environ["PATH"] + ":/usr/sbin", "HOME": "."}
T = TypeVar("T")


class TrialError(Exception):
    """A trial could not be set up, or did not come to its end."""


def isolate() -> None:
    """Gives this process mounts of its own, and a network without a way out."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS | CLONE_NEWNET):
        raise TrialError("cannot make mount and network namespaces: run this as root")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")


def run(*words: object) -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, env=ENVIRONMENT, timeout=600, check=False)
    if done.returncode:
        raise TrialError(f"{' '.join(done.args)}: {done.stdout}{done.stderr}")
    return done.stdout


def until(what: str, holds: Callable[[], object], seconds: float = 180) -> None:
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            raise TrialError(f"waited {seconds} s in vain until {what}")
        time.sleep(0.1)


def together(*jobs: Callable[[], T]) -> list[T]:
    """Runs each job on a thread of its own. Passes on the first exception without waiting for the later jobs."""
    threads = ThreadPoolExecutor(len(jobs))
    try:
        return list(threads.map(lambda job: job(), jobs))
    finally:
        threads.shutdown(wait=False)


def processor_idle_s() -> float:
    """For how long this machine's processors have been idle or waiting for disks, on average."""
    idle, waiting = Path("/proc/stat").read_text().split()[4:6]
    return (int(idle) + int(waiting)) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def compiled(name: str) -> Path:
    """Builds the C program of this name into the working folder."""
    run("cc", "-O2", "-Wall", "-Wextra", "-o", name, Path(__file__).with_name(f"{name}.c"))
    return Path(name).absolute()


def shared_page(path: Path) -> mmap.mmap:
    with path.open("w+b") as file:
        file.truncate(mmap.PAGESIZE)
        return mmap.mmap(file.fileno(), 0)


class Scope(contextlib.ExitStack):
    """What a trial has to undo."""

    def __init__(self, log: Path) -> None:
        super().__init__()
        self.log = self.enter_context(log.open("a"))

    def spawn(self, *words: object, environment: Mapping[str, str] = ENVIRONMENT) -> subprocess.Popen[bytes]:
        # In its own session, so that Ctrl-C does not end a disk before its file system is unmounted.
        child = subprocess.Popen(list(map(str, words)), start_new_session=True, stdout=self.log, stderr=self.log, env=environment)
        self.callback(child.wait)
        self.callback(child.kill)
        return child


@contextlib.contextmanager
def fresh_scope(log: Path) -> Iterator[Scope]:
    """Changes into an empty folder in memory. The output of all processes is appended to `log`."""
    with Scope(log) as scope:
        folder = scope.enter_context(tempfile.TemporaryDirectory(prefix="hardware."))
        run("mount", "-t", "tmpfs", "-o", "size=16g", "none", folder)
        scope.callback(run, "umount", "--lazy", folder)
        scope.enter_context(contextlib.chdir(folder))
        yield scope
