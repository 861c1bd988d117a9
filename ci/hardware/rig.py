"""One store on emulated hardware, and the figures that a trial takes from it."""

import os
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from client import Load
from devices import DRIVES, Disks, Network
from host import MIB, Scope, processor_idle_s
from stores import Store


@dataclass
class Row:
    store: str
    cell: str
    figures: dict[str, float]
    failures: dict[str, int]
    """How often each error came."""
    has_failed: bool
    """Whether one of them is not allowed in this cell."""


@dataclass
class Rig:
    scope: Scope
    name: str
    kind: type[Store]
    binary: Path
    rows: list[Row]
    successor: tuple[str, Path] | None
    """The name and binary of the store that this one can be upgraded to."""
    wide_disks: list[int]
    wide_mb_per_s: int
    hardware: Disks | Network = field(init=False)

    def on_disks(self, count: int = DRIVES) -> tuple[Store, Disks]:
        self.hardware = disks = Disks(self.scope, count)
        return self.kind(self.scope, self.binary, disks.hosts, count), disks

    def on_network(self) -> tuple[Store, Network]:
        self.hardware = network = Network(self.scope)
        return self.kind(self.scope, self.binary, network.hosts, DRIVES), network

    def note(self, cell: str, figures: dict[str, float], failures: Mapping[str, int] | None = None, allowed: str = "") -> None:
        errors, figures = dict(failures or {}), figures | {"load": os.getloadavg()[0]}
        self.rows.append(Row(self.name, cell, figures, errors, bool(errors.keys() - {allowed})))
        shown = " ".join(f"{name}={value:.0f}" if value >= 100 else f"{name}={value:.3g}" for name, value in figures.items())
        print(f"{self.name:9} {cell:36} {shown}{f' FAILURES {errors}' if errors else ''}\n", end="", flush=True)

    def measure(self, cell: str, load: Load, *, is_alone: bool = True, is_steady: bool = False, allowed: str = "") -> list[str]:
        """Runs `load`, and returns the names whose calls succeeded.

        If it `is_alone`, it is charged with all that the devices did. If it `is_steady`, its rate leaves out its start and its end.
        """
        idle_before_s = processor_idle_s()
        before, begun = self.hardware.counters(), time.monotonic()
        calls = load.run()
        used, seconds, count = self.hardware.counters() - before, time.monotonic() - begun, len(calls.done)
        moved = count * load.size if load.verb in ("PUT", "GET") else 0
        per_s = calls.steady_per_s() if is_steady else count / seconds
        figures = {"ok": count, "per_s": per_s, "mib_per_s": per_s * load.size / MIB if moved else 0}
        figures["cpu_idle_percent"] = 100 * (processor_idle_s() - idle_before_s) / seconds
        if count:
            latencies_s = sorted(ended - sent for sent, ended in calls.spans)
            figures |= {f"p{percent}_ms": 1000 * latencies_s[count * percent // 100] for percent in (50, 99)}
        if count and is_alone:
            if isinstance(self.hardware, Disks) and "busy_us" in used:
                figures["busy_percent"] = used.pop("busy_us") / 1e4 / len(self.hardware.disks) / seconds
            if "link_bytes" in used and moved:
                figures["link_bytes_per_byte"] = used.pop("link_bytes") / moved
            figures |= {f"{name}_each": value / count for name, value in used.items()}
        self.note(cell, figures, calls.failures, allowed)
        return calls.done
