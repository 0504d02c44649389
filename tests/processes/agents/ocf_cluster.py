"""A lab cluster for unmodified OCF agents with real servers.

Each node has a private, persistent overlay of the host's file system, so servers use their usual paths and ports.
"""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.processes.daemon.rig import PATIENT_TOKEN_MS
from tests.support.daemon_calls import status_at
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import WaitTimeoutError

from standfast.conf.instances import get_configured_name, is_copy, is_primary
from standfast.lab import starting
from standfast.lab.client_protocol import DaemonAction
from standfast.lab.cluster import Lab, LabOptions, build_lab_layout
from standfast.wire.control.protocol import ServiceStatus

WAIT_S_MAX = float(os.environ.get("OCF_WAIT_S", "240"))
MARKS = [
    pytest.mark.lab,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount"),
]


class OcfCluster:
    """The nodes `node1`, `node2` and so on. All of them see `directory`; 10.1.4.150 and above are free for services."""

    def __init__(self, lab: Lab, directory: Path, nodes: Sequence[str]) -> None:
        self.lab, self.directory, self.nodes = lab, directory, tuple(nodes)

    def run(self, node: str, *commands: str) -> str:
        """Run shell commands on a node, or on the client `core`, and return their output. All must succeed."""
        done = self._run_shell(node, commands)
        assert done.returncode == 0, f"{node}: {commands}: {done.stdout}{done.stderr}"
        return done.stdout.strip()

    def try_run(self, node: str, *commands: str) -> str | None:
        """Like `run`, but return None if a command fails."""
        done = self._run_shell(node, commands)
        return None if done.returncode else done.stdout.strip()

    def _run_shell(self, node: str, commands: Sequence[str]) -> subprocess.CompletedProcess[str]:
        return self.lab.node(node).run(["bash", "-ec", "\n".join(("cd /", *commands))], timeout_s=WAIT_S_MAX)

    def start(self, *nodes: str) -> None:
        """Start the daemons of these nodes, or of all. A node that was fenced or powered on needs this too."""
        for node in nodes or self.nodes:
            visible = self.lab.place.control_socket(node).parent  # from the host; emptied at each boot
            self.run(
                node,
                "mkdir -p /etc/cluster /run/standfast",
                f"[ -e /etc/cluster/cluster.conf ] || cp {self.directory}/cluster.conf /etc/cluster",
                f"mountpoint -q /run/standfast || mount --bind {visible} /run/standfast",
            )
            self.lab.operate_daemon(node, DaemonAction.START)

    def power_cycle(self) -> None:
        """Cut the power of all nodes at the same instant, and boot them without their daemons."""
        for operate in (self.lab.freeze, self.lab.kill, self.lab.power_on):
            for node in self.nodes:
                operate(node)

    def crash(self, node: str) -> None:
        """Cut a node's power, wait until the others have fenced it, and boot it without its daemon."""
        self.lab.kill(node)
        self.wait_for(lambda: self._is_fenced(node), f"the fencing of {node}")
        self.lab.power_on(node)

    def _is_fenced(self, node: str) -> bool:
        statuses = (status_at(self.lab.place.control_socket(other)) for other in self.nodes if other != node)
        return any(
            status
            and status.services
            and all(service.owner != node for service in status.services)
            and not any(row.victim or row.manager for row in status.nodes if row.name == node)
            for status in statuses
        )

    def list_services(self) -> Sequence[ServiceStatus]:
        """Return all instances, as the first node that knows them sees them."""
        answers = (status_at(self.lab.place.control_socket(node)) for node in self.nodes)
        return next((status.services for status in answers if status and status.services), ())

    def find_copies(self, clone: str) -> set[str]:
        """Return the nodes that run a copy of the clone."""
        return self._find_owners(clone, is_copy)

    def find_primaries(self, clone: str) -> set[str]:
        """Return the nodes that run a primary of the clone."""
        return self._find_owners(clone, is_primary)

    def _find_owners(self, clone: str, matches: Callable[[str], bool]) -> set[str]:
        started = (one for one in self.list_services() if one.state == "started" and matches(one.name))
        return {one.owner for one in started if get_configured_name(one.name) == f"service:{clone}"}

    def wait_for_primary(self, clone: str, *, other_than: str = "") -> str:
        """Wait for a primary, and return its node."""
        return min(self.wait_for(lambda: self.find_primaries(clone) - {other_than}, f"a primary of {clone}"))

    def wait_for[T](self, check: Callable[[], T], what: str) -> T:
        """Return the first true result of `check`. A timeout shows the services and the last output of the agents."""
        deadline = time.monotonic() + WAIT_S_MAX
        while not (found := check()):
            if time.monotonic() >= deadline:
                raise WaitTimeoutError(f"timed out waiting for {what}\n{self.describe()}")
            time.sleep(0.3)
        return found

    def describe(self) -> str:
        """Return the state of each instance and the last output of each agent."""
        lines = [f"{one.name} {one.state} {one.owner} {one.because}" for one in self.list_services()]
        for node in self.nodes:
            for file in (self.lab.place.get_machine_root(node) / "run/standfast/output").glob("ocf.*"):
                lines += [f"{node}: {line}" for line in file.read_text(errors="replace").splitlines()[-15:]]
        return "\n".join(lines)


@contextmanager
def open_ocf_cluster(
    services: str, count: int = 3, *, in_memory: bool = False, agents: bool = False
) -> Iterator[OcfCluster]:
    """Boot nodes whose <rm> holds `services`. Prepare the servers with `run`, then call `start`.

    `in_memory` puts their disks on a tmpfs, for servers that call fsync very often. `agents` adds the management agents.
    """
    names = [f"node{number}" for number in range(1, count + 1)]
    directory = Path(tempfile.mkdtemp(prefix="sf-ocf-", dir="/tmp"))
    try:
        if in_memory:
            subprocess.run(["mount", "-t", "tmpfs", "tmpfs", directory], check=True)
        directory.chmod(0o755)
        config = directory / "cluster.conf"
        config.write_text(_build_config(names, directory / "lab/power.sock", services))
        options = LabOptions(directory=directory / "lab", config=config, start_daemons=False)
        layout = replace(build_lab_layout(options), own_disks=True, agents=agents, shared=(str(directory),))
        layout = replace(layout, sequencer=(*layout.sequencer, "--token-ms", str(PATIENT_TOKEN_MS)))
        with (
            Lab(options.directory, starting.start(layout, lambda _: None)) as lab,
            report_lab_logs(options.directory),
        ):
            yield OcfCluster(lab, directory, names)
    finally:
        if in_memory:
            subprocess.run(["umount", "--lazy", directory], check=False)
        shutil.rmtree(directory, ignore_errors=True)


def _build_config(names: Sequence[str], power: Path, services: str) -> str:
    nodes = "".join(
        f'<clusternode name="{name}" nodeid="{number}"><fence><method name="power">'
        f'<device name="power" port="{name}"/></method></fence></clusternode>\n'
        for number, name in enumerate(names, 1)
    )
    return f"""<cluster name="ocf" config_version="1">
<clusternodes>{nodes}</clusternodes>
{'<cman two_node="1" expected_votes="1"/>' if len(names) == 2 else ""}
<fence_daemon post_join_delay="120"/>
<fencedevices><fencedevice name="power" agent="fence_lab" ipaddr="{power}"/></fencedevices>
<rm status_poll_interval="1">{services}</rm>
</cluster>
"""
