"""The power probe: decides when a node asks the fence device whether a silent member is off.

The answer "off" only ends corosync's timers early. Quorum, the fencing and its confirmation follow as after any loss.
See docs/dev/decisions/power-probe.md.
"""

from collections.abc import Collection, Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.corosync.timers import compute_ping_period_ms, list_link_settings, tune_timers
from standfast.conf.fencing.probe_methods import explain_missing_probe_method, list_probe_methods
from standfast.conf.model import Cluster, ClusterNode, FenceStep
from standfast.ids import NodeId
from standfast.wire.control.fencing import FencePath, Proof

POLL_MS = 100  # between two readings of corosync's packet counters
SILENT_PINGS = 2.5  # ping periods without a packet, after which a node is suspected
GAIN_MS_MIN = 500  # over the timers; a later request is not worth occupying the device
REQUEST_PAUSE_MS = 5_000  # between two probes of one node; BMCs fail under frequent requests


class ProbePlan(Struct, frozen=True, kw_only=True):
    """The devices that must all report a node as off, and how long their last check took.

    If there are none, `obstacle` says why, and `remedy` what an operator can do about it, if anything.
    `alternatives` are further methods, which are asked at the same time; any one suffices.
    """

    steps: tuple[FenceStep, ...] = ()
    response_ms: int = 0
    obstacle: str = ""
    remedy: str = ""
    alternatives: tuple[ProbePlan, ...] = ()


def plan_power_probe(node: ClusterNode, paths: Iterable[FencePath]) -> ProbePlan:
    """Return how to probe a node. `paths` are the current results of the probing node's device check."""
    methods = list_probe_methods(node)
    if not methods:
        return ProbePlan(obstacle=explain_missing_probe_method(node))
    own = [path for path in paths if path.victim == node.nodeid]
    refusals: list[ProbePlan] = []
    plans: list[ProbePlan] = []
    for method in methods:
        devices = {step.device for step in method.steps}
        found = [path for path in own if path.method == method.name and path.device in devices]
        doubtful = next((path for path in found if path.proof is not Proof.PROVEN), None)
        if unchecked := devices - {path.device for path in found}:
            obstacle, remedy = f'device "{min(unchecked)}" has not been checked yet', "standfast fence check"
        elif doubtful is None:
            # A device may allow only one session.
            if devices.isdisjoint(step.device for plan in plans for step in plan.steps):
                plans.append(
                    ProbePlan(steps=method.steps, response_ms=sum(path.ms for path in dict.fromkeys(found)))
                )
            continue
        elif doubtful.proof is Proof.FAILED:
            obstacle, remedy = f'device "{doubtful.device}" failed its check', "standfast fence check"
        else:
            obstacle = f'device "{doubtful.device}" is not proven to control {node.name}'
            remedy = f"standfast fence drill {node.name}"
        refusals.append(ProbePlan(obstacle=obstacle, remedy=remedy))
    return replace(plans[0], alternatives=tuple(plans[1:])) if plans else refusals[0]


def choose_probing_node(members: Iterable[NodeId], silent: NodeId) -> NodeId | None:
    """Return the only member that may probe a node. If two forced a new membership, they would expel each other."""
    return min((nodeid for nodeid in members if nodeid != silent), default=None)


def compute_suspicion_ms(config: Cluster) -> int:
    """Return how long a node must be silent before it is probed."""
    tuned = tune_timers(config)
    return int(SILENT_PINGS * min(compute_ping_period_ms(tuned, link) for link in list_link_settings(tuned)))


class Silence(Struct, frozen=True, kw_only=True):
    """The time since a node's last packet, which arrived after `after_ms` on the local clock.

    `packets` is how many it had sent, and `joins` how many join messages the local corosync had. `ms` leaves out the
    time in which the observer itself did not run.
    """

    packets: int
    joins: int
    after_ms: int
    ms: int = 0


class SilenceTracker:
    """Follows the packet counters of the other nodes in the ring, and selects the node to probe."""

    def __init__(self) -> None:
        self._silences: dict[NodeId, Silence] = {}
        self._read_ms: int | None = None
        self._asked_ms: dict[NodeId, int] = {}

    def reset(self) -> None:
        """Forget the counters, because they are no longer read."""
        self._silences, self._read_ms = {}, None

    def record_counters(self, packets: Mapping[NodeId, int], joins: int, now_ms: int) -> None:
        """Record how many packets each other node of the ring has sent so far."""
        before_ms, self._read_ms = now_ms if self._read_ms is None else self._read_ms, now_ms
        waited_ms = min(now_ms - before_ms, 2 * POLL_MS)
        self._silences = {
            nodeid: replace(known, ms=known.ms + waited_ms)
            if (known := self._silences.get(nodeid)) is not None and known.packets == count
            else Silence(packets=count, joins=joins, after_ms=before_ms)
            for nodeid, count in packets.items()
        }

    def find_suspect(
        self, me: NodeId, members: Collection[NodeId], suspicion_ms: int, now_ms: int
    ) -> tuple[NodeId, Silence] | None:
        """Return the node that this one should probe now: the only silent one, unless it was probed recently."""
        silent = [
            (nodeid, silence) for nodeid, silence in self._silences.items() if silence.ms >= suspicion_ms
        ]
        if len(silent) != 1 or choose_probing_node(members, silent[0][0]) != me:
            return None
        asked_ms = self._asked_ms.get(silent[0][0])
        return silent[0] if asked_ms is None or now_ms - asked_ms >= REQUEST_PAUSE_MS else None

    def record_request(self, nodeid: NodeId, now_ms: int) -> None:
        """Record that a node's devices are being asked."""
        self._asked_ms[nodeid] = now_ms


def compute_request_limit_ms(plan: ProbePlan, silent_ms: int, detection_ms: int) -> int:
    """Return how long the devices may take, or 0 if they must not be asked.

    A request must have ended when the timers expire, since fencing needs the device and it may allow only one session.
    """
    left_ms = detection_ms - silent_ms
    return left_ms if plan.steps and left_ms >= plan.response_ms + GAIN_MS_MIN else 0
