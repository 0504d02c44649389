"""A cluster on real corosync: machines of a lab, on which corosync and the daemon are started and ended by the test."""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial

from tests.corosync import machines as corosync_machines
from tests.support.daemon_calls import history_at, status_at
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab
from standfast.wire.control.protocol import (
    HistoryLine,
    Status,
)

TOKEN_MS = 1500

WRITE = """
import sys
from pathlib import Path
from standfast.node.corosync.corosync_process import read_cluster, write_conf
path = Path("/etc/cluster/cluster.conf")
write_conf(read_cluster(path), str(path), sys.argv[1], fallback=True)
"""


class Machine(corosync_machines.Machine):
    """One node."""

    def start(self) -> None:
        """Start corosync by its cluster.conf, and the daemon."""
        self.start_corosync()
        self.start_daemon()

    def start_corosync(self) -> None:
        """Start corosync by its cluster.conf, and wait until it answers."""
        self.must(sys.executable, "-c", WRITE, self.name)
        self.must("corosync", "-c", "/etc/corosync/corosync.conf")
        eventually(lambda: self.value("totem.cluster_name"), what=f"{self.name}: an answer of corosync")

    def start_daemon(self) -> None:
        """Start the daemon alone; its log goes to a file of the machine."""
        self.must(
            "sh",
            "-c",
            f"exec {sys.executable} -m standfast.node.daemon --engine corosync >>/run/standfast/log 2>&1",
        )

    def kill_daemon(self) -> None:
        """Kill the daemon alone."""
        self.must("sh", "-c", "kill -9 $(pgrep -f standfast.node.daemo[n])")

    def stop_corosync(self) -> None:
        """End corosync, and wait until it is gone."""
        self.must("sh", "-c", "pkill -x corosync; while pgrep -x corosync >/dev/null; do sleep 0.1; done")

    def has_process(self, program: str) -> bool:
        """Whether a program runs there: corosync, or the daemon."""
        words = ("-f", "standfast.node.daemo[n]") if program == "standfastd" else ("-x", program)
        return self.run("pgrep", *words).returncode == 0

    @property
    def log(self) -> str:
        """What its daemons have logged."""
        with suppress(OSError):
            return (self.lab.place.get_machine_root(self.name) / "run/standfast/log").read_text()
        return ""

    def value(self, key: str) -> str:
        """Return a value of its corosync's map, "" where it has none."""
        said = self.run("corosync-cmapctl", "-g", key).stdout
        return said.partition(" = ")[2].strip()

    def wait_value(self, key: str, value: str) -> None:
        """Wait until its corosync's map has this value, "" for none."""
        eventually(lambda: self.value(key) == value, what=f'{self.name}: {key} "{value}"')

    def wait_quorum(self, expected: int, quorum: int) -> None:
        """Wait until its corosync counts so."""
        eventually(lambda: self.quorum() == (expected, quorum), what=f"{self.name}: {quorum} of {expected}")

    def view(self) -> Status | None:
        """Return its view of the cluster, None while it does not answer."""
        return status_at(self.lab.place.control_socket(self.name))

    def managers(self) -> set[str]:
        """Return the nodes whose daemons take part, as its own daemon sees it; none while it has no quorum."""
        status = self.view()
        if status is None or not status.quorate or not status.synced:
            return set()
        return {node.name for node in status.nodes if node.manager}

    def has_members(self, names: set[str]) -> bool:
        """Whether these and no others are members."""
        return self.managers() == names

    def note(self) -> str:
        """Return what is not as it should be with this node, as its daemon says."""
        status = self.view()
        return "" if status is None else next(node.note for node in status.nodes if node.local)

    def wait_conf(self, text: str) -> None:
        """Wait until this is its cluster.conf."""
        eventually(lambda: self.conf.read_text() == text, what=f"{self.name}: its cluster.conf")

    def wait_off(self) -> None:
        """Wait until neither corosync nor a daemon runs there."""
        eventually(
            lambda: not self.has_process("corosync") and not self.has_process("standfastd"),
            what=f"{self.name} off",
        )

    def wait_no_note(self) -> None:
        """Wait until all is as it should be with this node."""
        eventually(lambda: self.note() == "", what=f"{self.name}: no note")

    def history(self) -> tuple[HistoryLine, ...]:
        """Return what its daemon remembers."""
        return history_at(self.lab.place.control_socket(self.name))

    def wait_event(self, event: str, text: str) -> None:
        """Wait until its daemon has told this."""
        eventually(
            lambda: any(line.event == event and line.text == text for line in self.history()),
            what=f"{self.name}: {event} {text}",
        )

    def quorum(self) -> tuple[int, int]:
        """Return the expected votes and the quorum, as its corosync counts."""
        lines = self.run("corosync-quorumtool", "-s").stdout.splitlines()
        words = dict(line.split(":", 1) for line in lines if ":" in line)
        return int(words.get("Expected votes", "0")), int(words.get("Quorum", "0").split()[0])


class Rig:
    """The machines; those that a test does not start are only there."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.machines = [Machine(lab, machine.name) for machine in lab.layout().machines]

    def conf(
        self,
        count: int,
        *,
        version: int = 1,
        token_ms: int = TOKEN_MS,
        votes: int = 1,
        links: int = 1,
        more: str = "",
    ) -> str:
        """Return a cluster.conf of the first `count` machines; `votes` are those of the first one."""
        nodes = "".join(
            f'<clusternode name="{machine.name}" votes="{votes if number == 1 else 1}" nodeid="{number}">'
            f'<fence><method name="single"><device name="power" port="{machine.name}"/></method></fence>'
            + "".join(f'<altname name="{machine.name}-{link}"/>' for link in range(1, links))
            + "</clusternode>\n"
            for number, machine in enumerate(self.machines[:count], 1)
        )
        cman = '<cman two_node="1" expected_votes="1"/>' if count == 2 else "<cman/>"
        return f"""<?xml version="1.0"?>
<cluster name="rig" config_version="{version}">
<clusternodes>{nodes}</clusternodes>
{cman}<totem token="{token_ms}"/>
<fence_daemon post_join_delay="30"/>
<fencedevices><fencedevice name="power" agent="fence_lab" ipaddr="{self.lab.place.power_socket}"/></fencedevices>
<rm><service name="web"><script name="web" file="/bin/true"/></service></rm>
{more}
</cluster>
"""

    def place(self, conf: str, machines: Sequence[Machine]) -> None:
        """Put a cluster.conf onto machines."""
        for machine in machines:
            machine.conf.write_text(conf)

    def start(self, conf: str, count: int) -> list[Machine]:
        """Start the first `count` machines with this file; returns them when all are members."""
        started = self.machines[:count]
        self.place(conf, started)
        for machine in started:
            machine.start_corosync()
        for machine in started:
            machine.start_daemon()
        self.wait_members(started)
        return started

    def wait_members(self, machines: Sequence[Machine]) -> None:
        """Wait until these machines, and no others, are members for each of them."""
        names = {machine.name for machine in machines}
        for machine in machines:
            eventually(partial(machine.has_members, names), what=f"{machine.name}: members {sorted(names)}")

    def update(self, machine: Machine, conf: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Propose a file by ccs_tool update."""
        return _checked(machine.run("ccs_tool", "update", self._proposed(machine, conf)), check=check)

    def begin_update(self, machine: Machine, conf: str) -> None:
        """Propose a file, and do not wait for what becomes of it."""
        machine.must("sh", "-c", f"ccs_tool update {self._proposed(machine, conf)} >/dev/null 2>&1 &")

    def reconfigure(
        self, machine: Machine, conf: str, *, check: bool = True
    ) -> subprocess.CompletedProcess[str]:
        """Stop everything for a file by standfast config apply --full-stop."""
        asked = ("standfast", "config", "apply", "--full-stop", "--yes", self._proposed(machine, conf))
        return _checked(machine.run(*asked), check=check)

    def _proposed(self, machine: Machine, conf: str) -> str:
        (machine.root / "run/standfast/proposed.conf").write_text(conf)
        return "/run/standfast/proposed.conf"


@contextmanager
def rig_by_hand(count: int) -> Iterator[Rig]:
    """Make a lab of so many machines, with nothing started on them; everything goes away with the block."""
    with corosync_machines.short_folder() as folder, corosync_machines.machines(folder, count) as there:
        yield Rig(there[0].lab)


def _checked(done: subprocess.CompletedProcess[str], *, check: bool) -> subprocess.CompletedProcess[str]:
    assert not check or done.returncode == 0, f"{done.args}: {done.stdout}{done.stderr}"
    return done
