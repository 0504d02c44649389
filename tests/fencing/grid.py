"""A cluster in namespaces whose power comes through fence devices, which its nodes reach over their network.

The devices run on the client's machine, each at an address of its own. What they switch is real: a node whose feeds are all
off is dead, whatever it did, and one that gets its power back boots.
"""

import fcntl
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess
from threading import Lock

import pytest
from msgspec import json
from tests.contract.agents.power_socket import PowerSocket, power_socket
from tests.fencing.sites import Kind, Program
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.agents.fence.fence_agent import FenceError
from standfast.agents.fence.fence_power import Power
from standfast.agents.fence_lab import LabPower
from standfast.errors import StandfastError
from standfast.lab import isolation
from standfast.lab.address_ownership import Verdict, check_single_owner, list_ownership_periods
from standfast.lab.cluster import Lab, LabOptions
from standfast.lab.layout import LabPaths, node_daemon_command
from standfast.linux.control_client import send_daemon_request
from standfast.wire.control.fencing import FenceRecord, FenceReport, GetFencing
from standfast.wire.control.protocol import Answer, Call, GetStatus, Status

WAIT_S_MAX = 300.0  # longest time that anything may take on a loaded machine


class ClientSite:
    """The client's machine, with an address of its own for one device."""

    def __init__(self, lab: Lab, address: str) -> None:
        self.address = address
        self._lab = lab
        lab.core.run(["ip", "addr", "add", f"{address}/24", "dev", "eth0"], check=True)

    def port(self, usual: int, kind: Kind) -> int:
        """Return the usual port: nobody else has it at this address."""
        return usual

    def start(self, arguments: Sequence[str], log: int, environment: Mapping[str, str]) -> Program:
        """Start a program there."""
        with Path(os.devnull).open("rb") as nothing:
            return self._lab.core.start(
                arguments, stdin=nothing.fileno(), stdout=log, stderr=log, environment=environment
            )

    def ports(self, kind: Kind) -> str:
        """Return who listens there."""
        return self._lab.core.run(["cat", f"/proc/net/{kind}"], check=True).stdout


class Mains:
    """What brings a lab's nodes their power: a chain of supplies, each of which is one or more parallel feeds."""

    def __init__(self, power: Path) -> None:
        """`power` is the socket of the lab's own power controller."""
        self._power = LabPower(str(power), WAIT_S_MAX)
        self._chain: list[tuple[PowerSocket, ...]] = []
        self._turn = Lock()

    def connect(self, *feeds: PowerSocket) -> None:
        """Add a supply to the chain."""
        self._chain.append(feeds)
        for feed in feeds:
            feed.answer = partial(self._switch, feed)

    def _switch(self, feed: PowerSocket, action: str, node: str) -> str | None:
        with self._turn:
            before = self._reaches(node)
            answer = feed.obey(action, node)
            if (after := self._reaches(node)) is not before:
                try:
                    self._power.switch(node, Power.ON if after else Power.OFF)
                except FenceError as failure:
                    return f"error {failure}"
            return answer

    def _reaches(self, node: str) -> bool:
        states = [[feed.power[node] for feed in feeds if node in feed.power] for feeds in self._chain]
        return all("on" in supply for supply in states if supply)


class Grid:
    """The cluster. Each node has a service, its own address, which goes to the first node that is left when it is lost."""

    def __init__(self, folder: Path, lab: Lab, gate: int, until: ExitStack) -> None:
        """`gate` is the descriptor of the file on whose lock the daemons wait; `until` is left when the lab ends."""
        self.folder = folder
        self.lab = lab
        self.names = tuple(machine.name for machine in lab.layout().machines)
        self.mains = Mains(lab.place.power_socket)
        self._gate = gate
        self._until = until
        self._since_s = 0

    def plugs(self, name: str, *nodes: str) -> PowerSocket:
        """Make the plugs of a device, one for each of these nodes, all of them on."""
        plugs = self._until.enter_context(power_socket(self.folder / f"{name}.sock"))
        plugs.power = dict.fromkeys(nodes, "on")
        return plugs

    def add[T](self, device: AbstractContextManager[T]) -> T:
        """Let a device be there as long as the cluster."""
        return self._until.enter_context(device)

    def start(self, methods: Mapping[str, str], devices: str) -> None:
        """Start the daemons with these fence methods of the nodes; returns when every node has its own service."""
        text = configuration(self.names, methods, devices)
        for name in self.names:
            self.lab.place.cluster_conf(name).write_text(text)
        fcntl.flock(self._gate, fcntl.LOCK_UN)
        self.wait_until_whole()

    def wait_until_whole(self) -> None:
        """Wait until every node takes part, and has its own service."""
        home = {f"service:{name}": name for name in self.names}
        for name in self.names:
            eventually(partial(self._sees, name, home), within_s=WAIT_S_MAX, what=f"{name}: a whole cluster")

    def owners(self, on: str) -> dict[str, str]:
        """Where the services are started, as a node sees it; none where it cannot tell."""
        try:
            status = self._ask(on, GetStatus())
        except StandfastError:
            return {}
        assert isinstance(status, Status)
        return {s.name: s.owner or "" for s in status.services or () if s.state == "started"}

    def run(self, on: str, *words: str, text: str | None = None) -> CompletedProcess[str]:
        """Run a command on a node to its end."""
        return self.lab.node(on).run(words, text=text, timeout_s=WAIT_S_MAX)

    def cut_off(self, node: str) -> None:
        """Part a node from all others; the devices still hear it."""
        for other in self.names:
            if other != node:
                self.lab.cut(node, other)

    def lose(self, **lost: Callable[[str], None]) -> None:
        """Let something happen to these nodes, all at once."""
        self._since_s = int(time.time())
        for node, happen in lost.items():
            happen(node)

    def fenced(self, on: str, *nodes: str) -> tuple[FenceRecord, ...]:
        """Wait until a node knows that these were fenced since their loss, and have their power back; return how."""
        eventually(
            lambda: set(nodes) <= self._last(on).keys(), within_s=WAIT_S_MAX, what=f"fencing of {nodes}"
        )
        said = self.run(on, "standfast", "fence", "history", "--json").stdout
        new = [r for r in json.decode(said, type=tuple[FenceRecord, ...]) if self._is_new(r)]
        assert sorted(r.victim for r in new) == sorted(nodes)
        return tuple(sorted(new, key=lambda r: nodes.index(r.victim)))

    def check_addresses(self) -> None:
        """Fail where an address was on two nodes at once, ever."""
        events = self.lab.address_events()
        for number, _ in enumerate(self.names, 1):
            judgement = check_single_owner(events, address(number))
            assert judgement.verdict is Verdict.KEPT, judgement.because

    def holders(self, node: str) -> list[str]:
        """Who had the address of a node's service, one after the other, as the kernel says."""
        return [
            held.node
            for held in list_ownership_periods(self.lab.address_events(), address(self.names.index(node) + 1))
        ]

    def _last(self, on: str) -> dict[str, FenceRecord]:
        with suppress(StandfastError):
            report = self._ask(on, GetFencing())
            assert isinstance(report, FenceReport)
            return {r.victim: r for r in report.history if self._is_new(r) and _is_over(r)}
        return {}

    def _is_new(self, record: FenceRecord) -> bool:
        """Whether a node was lost since the last `lose`; who was late at the start, in the same second, was never heard."""
        return record.since_s >= self._since_s and record.heard_s > 0

    def _ask(self, on: str, call: Call) -> Answer:
        return send_daemon_request(
            call, socket_path=str(self.lab.place.control_socket(on)), timeout_s=WAIT_S_MAX
        )

    def _sees(self, on: str, home: dict[str, str]) -> bool:
        try:
            status = self._ask(on, GetStatus())
        except StandfastError:
            return False
        return (
            isinstance(status, Status)
            and status.synced
            and all(node.manager and not node.victim for node in status.nodes)
            and self.owners(on) == home
        )


def _is_over(record: FenceRecord) -> bool:
    """Whether what the devices did is known to the last."""
    return record.how != "agent" or (record.runs != () and record.runs[-1].action in {"on", "status"})


def address(number: int) -> str:
    """Return the address of a node's service."""
    return f"10.1.4.{150 + number}"


def configuration(names: Sequence[str], methods: Mapping[str, str], devices: str) -> str:
    """Return a cluster.conf: each node has its fence methods, and a service of its name that prefers it."""
    nodes = "".join(
        f'<clusternode name="{name}" nodeid="{number}"><fence>{methods[name]}</fence></clusternode>\n'
        for number, name in enumerate(names, 1)
    )
    domains = "".join(
        f'<failoverdomain name="{home}" ordered="1">'
        + "".join(
            f'<failoverdomainnode name="{name}" priority="{1 if name == home else 2}"/>' for name in names
        )
        + "</failoverdomain>\n"
        for home in names
    )
    services = "".join(
        f'<service name="{name}" domain="{name}"><ip address="{address(number)}"/></service>\n'
        for number, name in enumerate(names, 1)
    )
    return f"""<?xml version="1.0"?>
<cluster name="grid" config_version="1">
<clusternodes>
{nodes}</clusternodes>
<cman/>
<fence_daemon post_join_delay="60"/>
<fencedevices>
{devices}</fencedevices>
<rm><failoverdomains>
{domains}</failoverdomains>
{services}</rm></cluster>
"""


@contextmanager
def grid(nodes: int) -> Iterator[Grid]:
    """Make the machines, whose daemons wait until the devices are there; everything goes away with the block."""
    if reason := isolation.find_namespace_problem():
        pytest.skip(f"namespaces are forbidden here: {reason}")
    folder = Path(tempfile.mkdtemp(prefix="sf-grid-", dir="/tmp"))
    folder.chmod(0o755)
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        gate = stack.enter_context((folder / "gate").open("wb"))
        fcntl.flock(gate, fcntl.LOCK_EX)
        place = LabPaths(directory=folder / "lab")
        daemon = ("flock", "--shared", "--no-fork", gate.name, *node_daemon_command(place))
        lab = stack.enter_context(Lab.up(LabOptions(directory=place.directory, nodes=nodes, daemon=daemon)))
        with ExitStack() as devices, report_lab_logs(place.directory):
            yield Grid(folder, lab, gate.fileno(), devices)
