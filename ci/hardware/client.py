"""An S3 client that never retries, and the load that it makes. An object's bytes follow from its key, and every GET compares them."""

import contextlib
import hashlib
import hmac
import http.client
import random
import re
import threading
import time
import urllib.parse
import zlib
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from host import MIB, TrialError, together

ENDPOINT, BUCKET = "127.0.0.1:9000", "bench"
ACCESS_KEY, SECRET_KEY = "benchkey", "benchsecret"
NOISE = random.Random(1).randbytes(9 * MIB)
OK = "ok"


def keys(prefix: str, count: int) -> list[str]:
    """Names in no order, as hashes and UUIDs are."""
    return [f"{prefix}/{hashlib.sha256(str(number).encode()).hexdigest()[:32]}" for number in range(count)]


def noise_offset(key: str, offset: int) -> int:
    """Where NOISE has the MiB of this object that begins at `offset`."""
    return zlib.crc32(f"{key} {offset}".encode()) % (len(NOISE) - MIB)


def signed_headers(method: str, path: str, query: str) -> dict[str, str]:
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    headers = {"host": ENDPOINT, "x-amz-content-sha256": "UNSIGNED-PAYLOAD", "x-amz-date": stamp}
    scope, names = f"{stamp[:8]}/us-east-1/s3/aws4_request", ";".join(headers)
    request = "\n".join([method, path, query, *map(":".join, headers.items()), "", names, "UNSIGNED-PAYLOAD"])
    signature = f"AWS4{SECRET_KEY}".encode()
    for part in *scope.split("/"), f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}":
        signature = hmac.digest(signature, part.encode(), "sha256")
    headers["authorization"] = f"AWS4-HMAC-SHA256 Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
    return headers


class Client:
    """One connection to the store's first host."""

    def __init__(self) -> None:
        self.connection = http.client.HTTPConnection(ENDPOINT, timeout=120)

    def call(self, verb: str, key: str, size: int = 0) -> str:
        """Returns OK, or what went wrong. For the verb LIST, `key` is a prefix and `size` the number of keys that must come."""
        try:
            self.send(verb, key, size if verb == "PUT" else 0)
            outcome = self.receive(verb, key, size)
        except (OSError, http.client.HTTPException) as error:
            outcome = type(error).__name__
        if outcome != OK:
            self.connection.close()
        return outcome

    def send(self, verb: str, key: str, size: int) -> None:
        method, path, query = verb, f"/{BUCKET}/{key}".rstrip("/"), ""
        if verb == "LIST":
            method, path, query = "GET", f"/{BUCKET}", "list-type=2&prefix=" + urllib.parse.quote(key, safe="")
        headers = signed_headers(method, path, query) | {"content-length": str(size)}
        self.connection.request(method, f"{path}?{query}".rstrip("?"), headers=headers)
        # A refusal may come before the body is sent.
        with contextlib.suppress(ConnectionError):
            for offset in range(0, size, MIB):
                self.connection.send(memoryview(NOISE)[noise_offset(key, offset) :][: min(MIB, size - offset)])

    def receive(self, verb: str, key: str, size: int) -> str:
        response = self.connection.getresponse()
        if response.status >= 300:
            code = re.search(rb"<Code>(\w+)", response.read())
            return code[1].decode() if code else str(response.status)
        if verb != "GET":
            listed = response.read().count(b"<Key>")
            return "wrong listing" if verb == "LIST" and listed != size else OK
        offset = 0
        while piece := response.read(MIB):
            if not NOISE.startswith(piece, noise_offset(key, offset)):
                return "wrong bytes"
            offset += len(piece)
        return OK if offset == size else "wrong length"


@dataclass
class Calls:
    """What became of a load."""

    done: list[str] = field(default_factory=list)
    spans: list[tuple[float, float]] = field(default_factory=list)
    """When each successful call was sent and when it ended, in seconds since the load began."""
    failures: Counter[str] = field(default_factory=Counter)

    def steady_per_s(self) -> float:
        """The rate in the last three quarters of the time until the last call was sent. A call counts by its share in that time."""
        end = max((sent for sent, _ in self.spans), default=0.0)
        if all(ended > end for _, ended in self.spans):
            raise TrialError(f"too few calls succeeded for a steady rate: {dict(self.failures)}")
        start = end / 4
        return sum(max(0.0, min(ended, end) - max(sent, start)) / (ended - sent) for sent, ended in self.spans) / (end - start)


@dataclass
class Load:
    """One call for each name. None begins after `seconds`, or once `has_ended`."""

    verb: str
    names: Iterable[str]
    size: int = 0
    clients: int = 1
    seconds: float = 600
    calls_per_s: float = float("inf")
    has_ended: Callable[[], bool] = lambda: False

    def run(self) -> Calls:
        calls, names, lock, begun = Calls(), enumerate(self.names), threading.Lock(), time.monotonic()

        def work() -> None:
            client = Client()
            for number, name in names:
                time.sleep(max(0, begun + number / self.calls_per_s - time.monotonic()))
                sent = time.monotonic()
                if sent > begun + self.seconds or self.has_ended() or not threading.main_thread().is_alive():
                    return
                if (outcome := client.call(self.verb, name, self.size)) == OK:
                    calls.spans.append((sent - begun, time.monotonic() - begun))
                    calls.done.append(name)
                else:
                    with lock:
                        calls.failures[outcome] += 1
                    time.sleep(0.1)

        together(*[work] * self.clients)
        return calls


def fill(prefix: str, count: int, size: int, clients: int = 8) -> list[str]:
    """Stores objects, and returns their keys in another order than that of writing."""
    calls = Load("PUT", keys(prefix, count), size, clients).run()
    if len(calls.done) < count:
        raise TrialError(f"only {len(calls.done)} of {count} objects were stored: {dict(calls.failures)}")
    return random.Random(2).sample(calls.done, count)
