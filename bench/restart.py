"""Measure each recovery step after a service's process is killed, from the daemon's log.

Periodic checks are too infrequent here to detect the exit. The limit assumes an idle machine.
"""

import os
import signal
import statistics
import sys
import time
from datetime import datetime
from pathlib import Path

from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.ids import ServiceName
from standfast.node.services.restart_backoff import FREE_FAILURES
from standfast.wire.control.protocol import OperateService
from standfast.wire.operations import Operation
from standfast.wire.paths import paths_under

RUNS = 20
LIMIT_MS = 50.0  # from the death until the restart begins
STEPS = {
    "service.recoverable": "the stop begins",
    "service.starting": "the start begins",
    "service.started": "running",
}
KINDS = ("process", "script")


def service_of(made: Rig, kind: str) -> str:
    """A service that is one program: started by its agent, or left running by a script."""
    if kind == "script":
        return made.service("nap")
    return '<service name="nap"><process name="nap" command="/bin/sleep 1000"/></service>'


def noted_process(node: Node, kind: str) -> int:
    """The process as its agent has noted it, 0 while there is none."""
    note = Path(paths_under(str(node.root)).get_resource_pid_file(f"{kind}:nap"))
    words = note.read_text().split() if note.exists() else []
    return int(words[0]) if words else 0


def steps_after(node: Node, began: datetime) -> dict[str, float]:
    """When each step was logged, in ms since `began`; those that are not there yet are missing."""
    lines = [line.split()[:3] for line in node.log.splitlines() if line[:2] == "20"]
    times = {event: datetime.fromisoformat(at) for at, _, event in lines if event in STEPS}
    return {event: (at - began).total_seconds() * 1000 for event, at in times.items() if at >= began}


def measure(kind: str) -> dict[str, float]:
    """Kill the process again and again; return the median of each step."""
    seen: dict[str, list[float]] = {event: [] for event in STEPS}
    with rig("vapp1") as made:
        made.start(made.conf(service_of(made, kind), rm='status_poll_interval="36000"'))
        node = made.owner("nap")
        for run in range(RUNS):
            if run % FREE_FAILURES == 0:  # else the service would have to wait, as one that always fails
                node.ask(OperateService(operation=Operation.RESTART, service=ServiceName("service:nap")))
            pid = eventually(lambda: noted_process(node, kind))
            time.sleep(0.2)
            began = datetime.now()  # noqa: DTZ005 - as the daemon's log has it
            os.kill(pid, signal.SIGKILL)
            eventually(lambda began=began: len(steps_after(node, began)) == len(STEPS))  # type: ignore[misc]
            for event, ms in steps_after(node, began).items():
                seen[event].append(ms)
    return {event: statistics.median(times) for event, times in seen.items()}


def main() -> int:
    """Measure each kind, and print the medians; return 1 if the limit is exceeded."""
    medians = {kind: measure(kind) for kind in KINDS}
    print(f"{f'killed; median of {RUNS}':24}" + "".join(f"{kind:>12}" for kind in KINDS))
    for event, text in STEPS.items():
        limit = f"   (limit {LIMIT_MS:g} ms)" if event == "service.starting" else ""
        print(f"{text:24}" + "".join(f"{medians[kind][event]:>9.1f} ms" for kind in KINDS) + limit)
    return 0 if max(found["service.starting"] for found in medians.values()) <= LIMIT_MS else 1


if __name__ == "__main__":
    sys.exit(main())
