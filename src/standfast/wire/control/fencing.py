"""Control socket records for fencing, and the per-device results that the replicated log also carries."""

from enum import StrEnum

from msgspec import Struct

from standfast.ids import NodeId, ServiceName

NO_METHOD_TEXT = "it has no fence method in cluster.conf"
"""The failure that every release logs when a node is to be fenced and has no device to try."""


class Result(StrEnum):
    """The result of running one fence device, as RHCS fenced reports it."""

    SUCCESS = "success"
    AGENT = "error from agent"
    FORK = "error from fork"
    NO_METHOD = "error no method"
    NO_DEVICE = "error no device"
    CONFIG_AGENT = "error config agent"
    CONFIG_DEVICE = "error config device"


class AgentRun(Struct, frozen=True, kw_only=True):
    """One run of a fence agent. `method` and `step` count from 0; `said` is its output, without secrets."""

    method: int
    step: int
    device: str = ""
    agent: str = "none"
    action: str = ""
    result: Result
    said: str = ""
    ms: int = 0


class Proof(StrEnum):
    """What is known about a fence device or method. A check can only fail it; a drill can also prove it."""

    PROVEN = "proven"  # the method has passed a drill with its present settings
    UNPROVEN = "unproven"  # no defect was found, but a check cannot show that it fences this node
    FAILED = "failed"


class FencePath(Struct, frozen=True, kw_only=True):
    """One device in a node's fence method, as checked from another node."""

    victim: NodeId
    method: str
    device: str
    agent: str
    proof: Proof
    text: str = ""  # why the device has failed, or why not even a drill can prove it
    ms: int = 0

    @property
    def is_skipped(self) -> bool:
        """Whether the device was not queried at all."""
        return self.text.startswith(_SKIPPED)


_SKIPPED = "not checked: "  # part of the protocol: nodes of all releases replicate it


def build_skipped_result(reason: str) -> tuple[Proof, str]:
    """Return the `proof` and `text` of a FencePath whose device cannot be queried."""
    return Proof.UNPROVEN, _SKIPPED + reason


class NodeFencePath(Struct, frozen=True, kw_only=True):
    """A row of `standfast fence check --file --json`: the result for one device of the named node."""

    node: str
    path: FencePath


class GetFencing(Struct, frozen=True, tag="fencing"):
    """Request the fence domain, the fencing history and the results of the device checks."""


class FenceNode(Struct, frozen=True, tag="fence-node", kw_only=True):
    """Fence or unfence a node immediately (fence_node). None selects the local node, for `unfence` only.

    `drill` requires an idle member, and uses only its fence method with the index `method`.
    `ask_only` only reports whether the request would be refused.
    The answer waits until the node is seen to go down or to keep running.
    """

    nodename: str | None
    unfence: bool = False
    drill: bool = False
    ask_only: bool = False
    verify: bool = False
    method: int = 0


class ConfirmFenced(Struct, frozen=True, tag="confirm-fenced"):
    """Ask whether a node's kernel (DLM) locks may be recovered now. The answer is Acknowledged or Failure."""

    nodeid: NodeId


class CheckFencing(Struct, frozen=True, tag="fence-check"):
    """Make every node check its fence devices without switching power. The response waits for all nodes."""


class VictimReport(Struct, frozen=True, kw_only=True):
    """A node that awaits fencing. `by` is the node that is fencing it, or "".

    `reason`, `view_id`, `heard_s` and `told` are as in FenceRecord. `answers` means that the machine is
    responding.
    """

    name: str
    nodeid: NodeId
    since_s: int
    attempts: int
    by: str
    text: str
    reason: str = ""
    view_id: int = 0
    heard_s: int = 0
    told: str = ""
    answers: bool = False
    reason_code: str = ""


class MethodReport(Struct, frozen=True, kw_only=True):
    """The last drill of one of a node's fence methods. `number` is the method's index, and `failure` the drill's error."""

    number: int
    name: str
    proof: Proof = Proof.UNPROVEN
    failure: str = ""


class FenceRow(Struct, frozen=True, kw_only=True):
    """One node in `fence_tool ls -n`. `how` is how it was last fenced, or "none"."""

    name: str
    nodeid: NodeId
    member: bool
    victim: bool
    last_master: NodeId = NodeId(0)
    how: str = "none"
    has_methods: bool = True
    is_exempt: bool = False  # it has no fence method, and nothing requires one
    needs_watchdog_drill: bool = False  # it relies on a watchdog that no drill has tested
    methods: tuple[MethodReport, ...] = ()  # those that a drill can prove; none during a rolling upgrade


class FenceRecord(Struct, frozen=True, kw_only=True):
    """A completed fencing, as stored on every node. Times are Unix times; `heard_s` is 0 if the node was
    never seen.

    `how` is agent, member, override, external or left. `by` is the node that ran the agents, and `waited`
    lists the services that were blocked.
    """

    victim: str
    nodeid: NodeId
    how: str
    reason: str
    view_id: int
    heard_s: int
    since_s: int
    ended_s: int
    took_ms: int  # from the loss to the end, in the cluster's time
    by: str = ""
    text: str = ""
    attempts: int = 0
    last_failure: str = ""
    runs: tuple[AgentRun, ...] = ()
    waited: tuple[ServiceName, ...] = ()
    generation: int = 0
    told: str = ""  # its last message to the cluster
    power_on_pending: bool = False  # it is to be powered on, and this node has seen no result yet
    reason_code: str = ""  # the name of a ReasonCode
    proven: tuple[str, ...] = ()  # only earlier releases fill this; the durable store has the drills


class PathReport(Struct, frozen=True, kw_only=True):
    """The result of a check by node `by` at Unix time `at_s`. `cut_s` is when the path last fenced the node."""

    by: str
    victim: str
    at_s: int
    path: FencePath
    cut_s: int = 0
    shares_power: bool = False  # every method has a device that can fail together with the node


class ProbeReport(Struct, frozen=True, kw_only=True):
    """Whether a node qualifies for the power probe. If not, `obstacle` says why, and `remedy` may name a command."""

    node: str
    obstacle: str = ""
    remedy: str = ""


class FenceReport(Struct, frozen=True, tag="fencing", kw_only=True):
    """The answer to GetFencing and CheckFencing. `wait_state` is none, quorum, messages or fencing."""

    members: tuple[NodeId, ...]
    victims: tuple[VictimReport, ...]
    victim_now: NodeId  # 0: none
    master: NodeId  # 0: none
    wait_state: str
    nodes: tuple[FenceRow, ...]
    history: tuple[FenceRecord, ...] = ()
    paths: tuple[PathReport, ...] = ()
    missing: tuple[str, ...] = ()  # nodes that have not reported a check
    alarms: tuple[str, ...] = ()  # sentences about devices that would fail
    probes: tuple[
        ProbeReport, ...
    ] = ()  # of the nodes that another member could probe, even if the probe is off


class Fenced(Struct, frozen=True, tag="fenced", kw_only=True):
    """The answer to FenceNode: `result` is success, failed or undefined (nothing is configured)."""

    nodename: str
    result: str
    text: str = ""
    runs: tuple[AgentRun, ...] = ()


FenceCall = GetFencing | FenceNode | CheckFencing | ConfirmFenced
FenceAnswer = FenceReport | Fenced
