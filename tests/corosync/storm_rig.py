"""A cluster on corosync in a lab, seen from outside: what a client gets, who has the address, and what is left over."""

import math
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from typing import Self

from tests.corosync import slow_wire
from tests.corosync.storm_audit import check_log, kinds_of, view_of
from tests.support.daemon_calls import history_at, status_at
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.agents.network.address_claims import ANNOUNCER_NAME
from standfast.agents.network.departure import RESETTER_NAME
from standfast.errors import StandfastError
from standfast.lab import address_ownership, channel
from standfast.lab.client_protocol import PowerState
from standfast.lab.cluster import Lab, Node
from standfast.lab.probe_results import ProbeOutage, find_probe_outages
from standfast.lab.prober_control import ProberSession
from standfast.wire.control.protocol import HistoryLine, Status

EVERY_MS = 50.0  # between two GETs of the client; more of them would take the processors from what they judge
SILENCE_MS_MAX = 2000.0  # longest time between two answers of an untouched service, on a loaded machine
SERVICE = "VirtualHTTP"


class Rig:
    """A running lab with one service: an address and a web server."""

    def __init__(self, lab: Lab, names: Sequence[str], address: str) -> None:
        self.lab = lab
        self.names = tuple(names)
        self.address = address
        self.probing = ProberSession(lab, address, every_ms=EVERY_MS)
        self.is_whole = False  # the last audit found nothing amiss, and nothing has been done since
        self._log_at = 0

    # What one can ask

    def node(self, name: str) -> Node:
        """One machine."""
        return self.lab.node(name)

    def others(self, name: str) -> tuple[str, ...]:
        """All nodes but this one."""
        return tuple(other for other in self.names if other != name)

    def powered(self) -> tuple[str, ...]:
        """The nodes that are on."""
        return tuple(
            m.name for m in self.lab.status().machines if m.name in self.names and m.power is PowerState.ON
        )

    def status(self, on: str) -> Status | None:
        """What a node's daemon says of the cluster; None while it cannot tell."""
        return status_at(self.lab.place.control_socket(on))

    def owner(self, *, on: str | None = None) -> str:
        """Wait until the service is started, as `on` sees it and the client, too; return where."""

        def look() -> str | None:
            status = self.status(on or self.powered()[0])
            for service in (status and status.services) or ():
                if service.name == f"service:{SERVICE}" and service.state == "started":
                    return service.owner
            return None

        found = eventually(look, what="the start of the service")
        self.answers(found)
        return found

    def config_version(self, on: str) -> int:
        """The version of the configuration that a node goes by."""
        status = self.status(on)
        assert status is not None
        return status.config_version

    def view(self, on: str) -> int:
        """The view that a node is in."""
        status = self.status(on)
        assert status is not None
        return status.view_id

    def takes_part(self, name: str) -> bool:
        """Whether a node is synced with the cluster and counts as sound there."""
        status = self.status(name)
        return (
            status is not None
            and status.synced
            and any(n.local and n.manager and not n.victim for n in status.nodes)
        )

    def service_state(self, on: str) -> str:
        """The service's state, as a node sees it, "" while it cannot tell."""
        status = self.status(on)
        return status.services[0].state if status is not None and status.services else ""

    def holders(self) -> tuple[str, ...]:
        """The nodes that have the service's address now, as the kernel says."""
        return tuple(m.name for m in self.lab.status().machines if self.address in m.addresses)

    def history(self, on: str) -> tuple[HistoryLine, ...]:
        """What a node remembers."""
        return history_at(self.lab.place.control_socket(on))

    def events(self, on: str, since: int = 0) -> list[tuple[str, str]]:
        """The names and subjects of what a node remembers."""
        return [(line.event, line.subject) for line in self.history(on)][since:]

    def pid_of(self, program: str, on: str) -> int:
        """The process of a program on a node, by its number there."""
        (found,) = (pid for pid, _, text in self.processes(on) if program in text)
        return found

    def processes(self, on: str) -> list[tuple[int, int, str]]:
        """The processes of a machine: number, parent and command line; without ps and the helpers of a virtual IP."""
        lines = (
            self.node(on)
            .run(["ps", "-ww", "-eo", "pid=,ppid=,stat=,comm:15=,args="], check=True)
            .stdout.splitlines()
        )
        fields = [line.split(None, 3) for line in lines]
        return [
            (int(pid), int(parent), text[16:])
            for pid, parent, stat, text in fields
            if not stat.startswith("Z") and text[:15].rstrip() not in {"ps", ANNOUNCER_NAME, RESETTER_NAME}
        ]

    def log(self) -> str:
        """What all nodes have logged since the last `begin`."""
        with self.lab.place.log("all").open("rb") as file:
            file.seek(self._log_at)
            return file.read().decode(errors="replace")

    # What one can do

    def begin(self) -> Self:
        """A new situation begins: nothing of before is explained by it."""
        self.is_whole = False
        self._log_at = self.lab.place.log("all").stat().st_size
        return self

    def signal(self, program: str, on: str, name: str) -> None:
        """Send a signal to a program on a node."""
        self.node(on).run(["kill", f"-{name}", str(self.pid_of(program, on))], check=True)

    def shell(self, on: str, *commands: str) -> str:
        """Have a node's shell run commands, all of which must work; return what they print."""
        return self.node(on).run(["sh", "-ec", "\n".join(commands)], check=True, timeout_s=WAIT_S_MAX).stdout

    def drop_input(self, on: str, what: str) -> None:
        """Let a node's kernel lose what comes in, as an expression of nft says."""
        self.shell(
            on,
            "nft add table inet storm",
            "nft 'add chain inet storm loss { type filter hook input priority 0; }'",
            f"nft 'add rule inet storm loss {what} drop'",
        )

    def drop_nothing(self, on: str) -> None:
        """Let everything in again."""
        self.shell(on, "nft 'add table inet storm; delete table inet storm'")

    def slow_wires(self, delay_ms: float, jitter_ms: float) -> AbstractContextManager[None]:
        """Apply `delay_frames` to every node."""
        numbers = [machine.index for machine in self.lab.layout().machines if machine.name in self.names]
        return delay_frames(self.lab, numbers, delay_ms, jitter_ms)

    def fill_disk(self, on: str, folder: str) -> None:
        """Let a node's folder be on a disk without room."""
        self.shell(
            on,
            f"cp -a {folder} /run/kept",
            f"mount -t tmpfs -o size=$(($(du -sk /run/kept | cut -f1) + 64))k none {folder}",
            f"cp -a /run/kept/. {folder}",
            "rm -r /run/kept",
            f"! dd if=/dev/zero of={folder}/ballast bs=4k 2>/dev/null",
        )

    def make_room(self, on: str, folder: str) -> None:
        """Let there be room again."""
        self.shell(on, f"rm {folder}/ballast")

    def isolate(self, name: str) -> None:
        """Cut a node off from all others; the client still reaches it."""
        for other in self.others(name):
            self.lab.cut(name, other)

    def answers(self, name: str | None = None, *, since_ms: float | None = None) -> float:
        """Wait for an answer of the node, or of any, to a GET sent from now on; return when it was sent, in ms."""
        since_ms = now_ms() if since_ms is None else since_ms
        return self.probing.wait_for_success(name, since_ms=since_ms, within_s=WAIT_S_MAX).sent_ms

    def logs(self, words: str) -> None:
        """Wait until this is in the log of the situation."""
        eventually(lambda: words in self.log(), what=f'"{words}" in the log')

    def power_on_after_fencing(self, name: str) -> None:
        """Wait until a node that has lost its power is fenced, which leaves it off, and switch it on."""
        self.logs(f"fence.done subject={name}")
        assert name not in self.powered()
        self.lab.power_on(name)

    def passes(self, length_ms: float) -> None:
        """Let the client ask on for so long."""
        until_ms = now_ms() + length_ms
        eventually(lambda: self.probing.probes(until_ms))

    def web_servers(self, on: str) -> list[int]:
        """The processes of the web server on a node."""
        return [
            pid for pid, _, text in self.processes(on) if "standfast.lab.machine_init" in text and pid != 1
        ]

    def web_server(self, on: str) -> int:
        """The process of the web server on a node that has the service."""
        (found,) = self.web_servers(on)
        return found

    def silences(self, since_ms: float) -> tuple[ProbeOutage, ...]:
        """The times since then in which the client heard nothing although it asked, as long as nobody misses an answer.

        On a busy machine the client itself may stand still; then it does not ask.
        """
        probes = self.probing.probes(since_ms)

        def asked(silence: ProbeOutage) -> int:
            end_ms = math.inf if silence.until is None else silence.until.done_ms
            return sum(silence.since.done_ms < probe.sent_ms < end_ms for probe in probes)

        return tuple(
            silence
            for silence in find_probe_outages(probes, SILENCE_MS_MAX)
            if asked(silence) * EVERY_MS > SILENCE_MS_MAX / 2
        )

    # The audit

    def audit(
        self,
        *,
        explained: Sequence[str] = (),
        possible: Sequence[str] = (),
        members: Sequence[str] | None = None,
    ) -> str:
        """Judge the cluster after a situation, and return the service's owner.

        Exactly one node has the service, and the client hears that one; the members agree on everything; nothing is left
        over; the address was never on two nodes; and each line of trouble has words of `explained`, all of which are
        there, or of `possible`. `members` None: all nodes are back.
        """
        members = self.names if members is None else tuple(members)
        for name in members:  # nodes that do not hear each other any more still agree on what was
            eventually(partial(self._is_heard, name), what=f"an answer of the cluster to {name}")
        eventually(partial(self._agree, members), what=f"agreement of {', '.join(members)}")
        owner = self.owner(on=members[0])
        eventually(lambda: self.holders() == (owner,), what=f"the address on {owner} alone")
        for name in members:
            eventually(
                partial(self._is_tidy, name, owner=owner), what=f"a tidy {name}: {self._survey(name)}; it"
            )
        self.check_address()
        self.check_log(explained=explained, possible=possible)
        assert (self.owner(on=members[-1]), self.holders()) == (owner, (owner,))
        self.is_whole = members == self.names
        return owner

    def check_address(self) -> None:
        """Fail where the address was on two nodes at once, ever."""
        judgement = address_ownership.check_single_owner(self.lab.address_events(), self.address)
        assert judgement.verdict is address_ownership.Verdict.KEPT, judgement.because

    def check_log(self, *, explained: Sequence[str] = (), possible: Sequence[str] = ()) -> None:
        """Fail where a line of trouble is not explained, or an explained one is missing."""
        check_log(self.log(), explained, possible)

    def _is_heard(self, name: str) -> bool:
        """Whether what a node asks comes round in the order that all share. Services may start already: nothing changes."""
        try:
            return self.node(name).run(["clusvcadm", "-u"], timeout_s=WAIT_S_MAX).returncode == 0
        except StandfastError:
            return False

    def _agree(self, members: tuple[str, ...]) -> bool:
        views = [view_of(self.status(name)) for name in members]
        seen = views[0]
        return (
            seen is not None
            and views == [seen] * len(members)
            and seen.is_working
            and seen.members == tuple(sorted(members))
            and len(seen.services) == 1
            and seen.services[0][1] == "started"
        )

    def _survey(self, name: str) -> str:
        return f"{self.processes(name)}, {self._files(name)}"

    def _files(self, name: str) -> list[str]:
        """What is noted as at work or running; room that is kept for the next note is neither."""
        words = "find /run/standfast/agents /run/standfast/running -type f ! -name '*.spare'"
        return self.shell(name, words).splitlines()

    def _is_tidy(self, name: str, *, owner: str) -> bool:
        """Whether only what must be there is there: machine, corosync, one daemon with its server, the service."""
        has = name == owner
        wanted = ["agents' server", "corosync", "daemon", "machine", *(["web server"] if has else [])]
        files = [f"/run/standfast/running/service%3A{SERVICE}.json"] if has else []
        return kinds_of(self.processes(name)) == wanted and self._files(name) == files


def now_ms() -> float:
    """The monotonic clock, which all machines of a lab share."""
    return time.monotonic() * 1000


@contextmanager
def delay_frames(lab: Lab, numbers: Sequence[int], delay_ms: float, jitter_ms: float) -> Iterator[None]:
    """Delay each frame between the machines with these indexes and their switches, in both directions."""
    with closing(channel.connect(lab.place.supervisor_socket)) as connection:
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    there = ("nsenter", "--net", "--target", str(struct.unpack("3i", credentials)[0]))
    wires: list[subprocess.Popen[bytes]] = []
    try:
        for number in numbers:
            batch = f"""link add wire{number} type veth peer name plug{number}
link set wire{number} up
link set plug{number} up
"""
            subprocess.run([*there, "ip", "-batch", "-"], input=batch.encode(), check=True)
            ends = (f"port{number}", f"wire{number}", str(delay_ms), str(jitter_ms))
            wires.append(
                subprocess.Popen([*there, sys.executable, slow_wire.__file__, *ends], stdout=subprocess.PIPE)
            )
            assert wires[-1].stdout is not None
            assert wires[-1].stdout.readline() == b"ready\n"
        for number in numbers:  # at one moment, so that nobody is cut off
            batch = f"link set port{number} nomaster\nlink set plug{number} master switch{number}\n"
            subprocess.run([*there, "ip", "-batch", "-"], input=batch.encode(), check=True)
        yield
    finally:
        for number in numbers:
            batch = f"link set port{number} master switch{number}\nlink del wire{number}\n"
            subprocess.run([*there, "ip", "-force", "-batch", "-"], input=batch.encode(), check=False)
        for wire in wires:
            wire.terminate()
            wire.communicate()
