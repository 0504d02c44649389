"""Measure the time from `ccs_tool update` to activation, service start and the command's exit.

Uses three nodes on the embedded engine. Each new service is a script.
"""

import subprocess
import sys
import time
from pathlib import Path
from statistics import median

from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

RUNS = 10
MANY = 100
LIMIT_S = 0.3  # until a small change is active on three nodes that share this machine, which is idle
CCS_TOOL = str(Path(sys.executable).with_name("ccs_tool"))
SCRIPT = """#!/bin/sh
place="$STANDFAST_PREFIX/started-%(name)s"
case "$1" in start) touch "$place" ;; stop) rm -f "$place" ;; esac
"""


class Change:
    """One update, proposed on the first node."""

    def __init__(self, made: Rig, version: int, services: str) -> None:
        path = made.folder / "new.conf"
        path.write_text(made.conf(services, version=version))
        path.chmod(0o640)
        self._made = made
        self._version = version
        self._began = time.monotonic()
        command = [CCS_TOOL, "update", str(path)]
        node = made.nodes[0]
        self._command = subprocess.Popen(
            command, env=node.environment, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )

    def in_force_s(self) -> float:
        """When all nodes go by it."""
        eventually(lambda: all(self._is_known(node) for node in self._made.nodes))
        return time.monotonic() - self._began

    def runs_s(self, *names: str) -> float:
        """When these new services run."""
        nodes = self._made.nodes
        eventually(lambda: all(any((n.root / f"started-{name}").exists() for n in nodes) for name in names))
        return time.monotonic() - self._began

    def returned_s(self) -> float:
        """When the command has ended."""
        assert self._command.wait() == 0
        return time.monotonic() - self._began

    def _is_known(self, node: Node) -> bool:
        status = node.status()
        return status is not None and status.config_version >= self._version


def element(made: Rig, name: str) -> str:
    """A service that is one script."""
    path = made.script(name, text=SCRIPT)
    return f'<service name="{name}"><script name="{name}" file="{path}"/></service>\n'


def main() -> int:
    """Measure and print; return 1 if the limit is exceeded."""
    version, small, one = 1, list[float](), list[float]()
    with rig("vapp1", "vapp2", "vapp3") as made:
        made.start(made.conf())
        for number in range(RUNS):
            version += 2
            change = Change(made, version - 1, "")
            small.append(change.in_force_s())
            change.returned_s()
            change = Change(made, version, element(made, f"one{number}"))
            one.append(change.runs_s(f"one{number}"))
            change.returned_s()
        names = [f"many{number}" for number in range(MANY)]
        change = Change(made, version + 1, "".join(element(made, name) for name in names))
        returned_s = change.returned_s()
        run_s = change.runs_s(*names)
    print(
        f"a small change is active on 3 nodes  {median(small) * 1000:>8.0f} ms   (limit {LIMIT_S * 1000:g} ms)"
    )
    print(f"an added service is running          {median(one) * 1000:>8.0f} ms")
    print(f"{MANY} services: the command returns  {returned_s * 1000:>8.0f} ms")
    print(f"{MANY} services: all run              {run_s * 1000:>8.0f} ms")
    return 0 if median(small) <= LIMIT_S else 1


if __name__ == "__main__":
    sys.exit(main())
