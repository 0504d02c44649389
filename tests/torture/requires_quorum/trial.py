"""Services with and without requires="quorum", which change their kind while nodes are lost and not fenced."""

import time
from collections.abc import Callable
from random import Random

from tests.torture import operations
from tests.torture.expectations import DRAINED
from tests.torture.judge import Event, Judge, Violation
from tests.torture.recovery import await_recovery
from tests.torture.trial import Trial
from tests.torture.workload import MARKER, Workload, map_servers

from standfast.devtools.simulation.config.structural_edits import REQUIRES_QUORUM, Services, toggle_requires

MERGE_S = 30  # for corosync's merge, and for slow starts and stops
FAILOVER_S = 60


class QuorumWorkload(Workload):
    """Without a fence device, all services begin with requires="quorum". Otherwise two of the three do."""

    def create_services(self, rng: Random) -> Services:
        (self.directory / "record-versions").touch()
        first, *others = super().create_services(rng)
        return first if self.variant.has_fence_device else toggle_requires(first), *map(
            toggle_requires, others
        )

    def describe_services(self, services: Services) -> str:
        return (
            f"{super().describe_services(services)}; requires=quorum: {sorted(list_quorum_servers(services))}"
        )

    def render_marker(self, version: int) -> str:
        marker = super().render_marker(version)
        return marker if self.variant.has_fence_device else marker.replace(">", ' requires="quorum">', 1)


class OverlapJudge(Judge):
    """Lets two instances overlap if each has requires="quorum" in its own node's file, and a node is or was just lost.

    `is_waived(server, version)` returns None if that version does not have the server.
    """

    QUIET_KINDS = (*Judge.QUIET_KINDS, "version")

    def __init__(
        self, find_prohibition: Callable[[str, str], str], is_waived: Callable[[str, int], bool | None]
    ) -> None:
        super().__init__(find_prohibition)
        self.lost_s: dict[str, float] = {}  # by node: when it last lacked a link or its daemon
        self.overlaps: set[frozenset[str]] = set()  # pairs of instances
        self.launches: set[tuple[str, str]] = set()  # server and node
        self._is_waived = is_waived
        self._waived: dict[str, bool] = {}  # by instance

    def check_event(self, event: Event) -> None:
        if event.kind == "version":
            instance, _, version = event.instance.partition("/")
            if (is_waived := self._is_waived(event.server, int(version))) is not None:
                self._waived[instance] = is_waived
        elif event.kind == "launch":
            self.launches.add((event.server, event.node))
        super().check_event(event)

    def check_overlap(self, event: Event, other: Event) -> None:
        pair = frozenset((event.instance, other.instance))
        if event.node == other.node or not all(map(self._waived.get, pair)):
            super().check_overlap(event, other)
        if float(event.time) > max(self.lost_s.get(one.node, 0) for one in (event, other)) + MERGE_S:
            raise Violation(
                f"ran twice: {event.server} wrote on {event.node} and {other.node}, but neither is lost"
            )
        self.overlaps.add(pair)


class QuorumTrial(Trial):
    def __init__(self, **arguments) -> None:
        super().__init__(**arguments)
        self.judge = OverlapJudge(self._find_prohibition, self._is_waived)
        self._versions: dict[int, Services] = {}

    def observe(self) -> None:
        self._versions |= self.expected.versions
        lost = (set(self.names) - set(self.list_members())).union(*self.causes.links)
        self.judge.lost_s |= dict.fromkeys(lost, time.time())
        known = len(self.judge.overlaps)
        super().observe()
        self.counts["overlap"] += len(self.judge.overlaps) - known

    def _find_prohibition(self, server: str, node: str) -> str:
        unreachable = {other for other in self.names if frozenset((node, other)) in self.causes.links}
        return self.expected.find_prohibition(server, node, unreachable)

    def _is_waived(self, server: str, version: int) -> bool | None:
        if server.startswith(MARKER):
            return not self.workload.variant.has_fence_device
        services = self._versions[version]
        return server in list_quorum_servers(services) if server in map_servers(services) else None


def list_quorum_servers(services: Services) -> set[str]:
    return set(map_servers(tuple(service for service in services if REQUIRES_QUORUM in service.attributes)))


def run_round(trial: Trial, seed: int, number: int) -> None:
    """Lose a node that cannot be fenced, apply random operations, and recover."""
    rng = Random(f"{seed}/{number}")
    weights = operations.WEIGHTS | operations.NODE_FAULTS | {change_requires: 20, operations.restore_links: 4}
    operations.slow_down_servers(trial, rng)
    _lose_node(trial, rng)
    for step in range(rng.randint(3, 7)):
        operations.apply_operation(trial, Random(f"{seed}/{number}/{step}"), weights)
    await_recovery(trial)
    if rng.random() < 0.5:
        change_requires(trial, rng)
        await_recovery(trial)


def change_requires(trial: Trial, rng: Random) -> None:
    chosen = rng.choice(trial.expected.services)
    services = tuple(toggle_requires(one) if one is chosen else one for one in trial.expected.services)
    trial.update_services(
        operations.choose_node(trial, rng), services, f"change requires of {chosen.get('name')}"
    )


def _lose_node(trial: Trial, rng: Random) -> None:
    """The node's services with requires="quorum" must start elsewhere, unless the only other node is in standby."""
    node, *others = rng.sample(trial.names, len(trial.names))
    waived = list_quorum_servers(trial.expected.services)
    waiting = {server for server, host in trial.list_running().items() if host == node and server in waived}
    operations.inject_fault(trial, "fencing", "outage")
    trial.is_idle = False
    match rng.choice(("power", "daemon", "links", "links")):
        case "power":
            trial.switch_power(node, "off")
        case "daemon":
            trial.log(f"kill the daemon of {node}")
            trial.nodes.kill_daemon(node)
        case _:
            trial.log(f"isolate {node}")
            for other in others:
                trial.nodes.cut_link(node, other)

    def describe_waiting() -> str:
        waiting.difference_update(server for server, host in trial.judge.launches if host != node)
        return ", ".join(f"{server} has not started elsewhere" for server in sorted(waiting))

    trial.judge.launches.clear()
    if waiting and others != trial.expected.list_subjects(DRAINED):
        trial.await_absence("no failover without fencing", describe_waiting, FAILOVER_S)
        trial.counts["failover"] += 1
