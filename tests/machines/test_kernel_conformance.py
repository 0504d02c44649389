"""The conformance suite for the agents that need Debian's kernel, in one boot of one emulated machine."""

import shlex
from collections.abc import Iterator

import pytest
from tests.contract.agents.conformance import test_conformance as rules
from tests.contract.agents.conformance.entry import ADDRESS, Entry, Node, build_agent_environment
from tests.contract.agents.conformance.kernel_entries import DISKS_MIB, KERNEL_ENTRIES
from tests.machines.conftest import boot_storage_lab

from standfast.devtools.emulated.storage_lab import TIMEOUT_S, Machine
from standfast.resources.builtin import DECLARATIONS
from standfast.wire.agent_calls import DEADLINE_VARIABLE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

COMMAND_PORT_PROGRAMS = {"sh", "cat", "head", "rm", "ps"}


class EmulatedNode(Node):
    """A node whose scripts and agents run through the command ports of an emulated machine."""

    def __init__(self, emulated: Machine) -> None:
        self._emulated = emulated

    def run_script(self, script: str) -> str:
        return self._emulated.shell(f"export ADDRESS={ADDRESS}; sh -exc {shlex.quote(script)}")

    def succeeds(self, script: str) -> bool:
        return self._emulated.run(("env", f"ADDRESS={ADDRESS}", "sh", "-ec", script)).returncode == 0

    def run_agent(
        self, entry: Entry, action: str, depth: int = 0, timeout_s: float = TIMEOUT_S
    ) -> tuple[int | None, str]:
        environment = build_agent_environment(entry, depth, timeout_s)
        uptime_s = float(self._emulated.shell("cat /proc/uptime").split()[0])
        environment[DEADLINE_VARIABLE] = str(uptime_s + timeout_s)  # on the machine's own monotonic clock
        agent = ("/opt/standfast/bin/python3", "-m", f"standfast.agents.{DECLARATIONS[entry.type].module}")
        done = self._emulated.run(
            ("env", *map("=".join, environment.items()), *agent, action), timeout_s=timeout_s
        )
        return done.returncode, done.stdout + done.stderr

    def list_processes_and_mounts(self) -> set[str]:
        """Omit the kernel's threads and virtual file systems, and the services that systemd starts on demand."""
        points = self.run_script("cut -d' ' -f5 /proc/self/mountinfo").splitlines()
        found = {point for point in points if not point.startswith(("/proc/", "/sys/", "/run/"))}
        for line in self.run_script(
            "ps -ww -N --pid 2 --ppid 2 -o pid=,stat=,cgroup:200=,comm="
        ).splitlines():
            pid, state, group, name = line.split(None, 3)
            is_system = "system.slice" in group or "init.scope" in group
            if not is_system and state[0] not in "ZX" and name not in COMMAND_PORT_PROGRAMS:
                found.add(f"{name} (process {pid})")
        return found


@pytest.fixture(name="node", scope="module")
def _node() -> Iterator[Node]:
    with boot_storage_lab(1, DISKS_MIB) as lab:
        node = EmulatedNode(lab.machines[0])
        node.run_script("ip address add $ADDRESS/24 dev eth0")
        yield node


@pytest.mark.parametrize("entry", KERNEL_ENTRIES, ids=lambda entry: entry.type)
def test_started_resource_serves_and_stopped_resource_leaves_nothing(node: Node, entry: Entry) -> None:
    with entry.surroundings(node):
        node.run_script(entry.setup)
        try:
            rules.test_started_resource_serves_and_stopped_resource_leaves_nothing(node, entry)
        finally:
            node.run_agent(entry, "stop")  # so that one failure does not cause others
