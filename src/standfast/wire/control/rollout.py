"""Control socket records and replicated state for `standfast cluster rollout`, which works on one node at a time.

In JSON it is a "tour", since the log of release 0.1.0 has "rollout" for the distribution of a new cluster.conf.
"""

from enum import StrEnum

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.errors import StandfastError

PROGRAM = "standfast.cli.rollout"  # the module that takes a node's turn; the daemon starts it
ORDER_BYTES_MAX = 32 * 1024  # of an order with its command and all names
LINES_MAX = 100  # log lines kept per rollout
LINE_CHARS_MAX = 400
WAIT_S_MAX = 7 * 86_400  # the maximum phase timeout and settle time
SETTLE_S = 10  # default time for which a node must stay healthy
RESUME_HINT = (
    "Fix the cause, then run on a node: standfast cluster rollout --continue; "
    "to give up: standfast cluster rollout --cancel"
)


class RolloutPhase(StrEnum):
    """The phases that each node passes through in a rollout, in order."""

    WAITING = "waiting"  # until the cluster can spare the node
    EMPTYING = "emptying"
    RUNNING = "running"
    REBOOTING = "rebooting"
    RETURNING = "returning"  # until the node has stayed healthy
    REFILLING = "refilling"
    DONE = "done"  # only after the last node


class RolloutOrder(Struct, frozen=True, kw_only=True):
    """The work to perform on `nodes`, in order. If `unit` is set, that systemd unit runs instead of a command.

    `without` lists the nodes that may be offline meanwhile, and `may_stop` the services that may be down. A phase
    that exceeds `limit_s` stops the rollout. A node must stay healthy for `settle_s`.
    """

    id: str
    nodes: tuple[str, ...]
    command: tuple[str, ...] = ()
    reboot: bool = False
    unit: str = ""
    without: tuple[str, ...] = ()
    may_stop: tuple[str, ...] = ()
    limit_s: int
    settle_s: int
    operator: str = ""  # who asked; the daemon fills it in


class RolloutLine(Struct, frozen=True):
    """One line of a rollout's log. `is_output` marks command output, which only operators may read."""

    node: str
    text: str
    is_output: bool = False


class Rollout(Struct, frozen=True, kw_only=True):
    """A rollout and its progress. `step` increases on every phase change, stop and resume.

    `boot` identifies the node's boot in which the phase began, `stopped` is the reason for a stop, and `awaits` is
    what the phase is waiting for. `lines` holds the most recent of the `told` log lines. `follows` is the rollout
    that completed immediately before.
    """

    order: RolloutOrder
    finished: int = 0  # nodes
    phase: RolloutPhase = RolloutPhase.WAITING
    step: int = 0
    boot: str = ""
    stopped: str = ""
    awaits: str = ""
    is_cancelled: bool = False
    lines: tuple[RolloutLine, ...] = ()
    told: int = 0
    follows: str = ""

    @property
    def node(self) -> str:
        """The node that is being processed, or was processed last."""
        return self.order.nodes[min(self.finished, len(self.order.nodes) - 1)]

    @property
    def is_over(self) -> bool:
        """Whether the rollout is over, so that a new one may start."""
        return self.is_cancelled or self.phase is RolloutPhase.DONE

    @property
    def is_running(self) -> bool:
        """Whether the current node should continue the rollout."""
        return not self.is_over and not self.stopped

    def list_lines_after(self, count: int) -> tuple[RolloutLine, ...]:
        """Return the retained log lines that follow the first `count`."""
        return self.lines[max(0, len(self.lines) - (self.told - count)) :]


class RolloutVerb(StrEnum):
    """The kinds of change to a rollout."""

    ADVANCE = "advance"
    AWAIT = "await"
    SHOW = "show"  # record the command's output
    STOP = "stop"
    RESUME = "resume"
    CANCEL = "cancel"


class RolloutChange(Struct, frozen=True, kw_only=True):
    """A change to rollout `id`, ignored unless it is still at `step`. `phase` is the phase to enter or resume
    at.
    """

    id: str
    step: int
    verb: RolloutVerb
    phase: RolloutPhase | None = None
    text: str = ""
    boot: str = ""
    output: tuple[str, ...] = ()


class GetRollout(Struct, frozen=True, tag="tour"):
    """Ask for the rollout that is under way, or the last one."""


class BeginRollout(Struct, frozen=True, tag="begin-tour"):
    """Start a rollout, unless another one is unfinished."""

    order: RolloutOrder


class ChangeRollout(Struct, frozen=True, tag="change-tour"):
    """Change the current rollout, unless it was changed concurrently."""

    change: RolloutChange


class RolloutStatus(Struct, frozen=True, tag="tour"):
    """The response to every rollout request. `is_taken` is set if the request changed the rollout.

    `vital` are nodes without which the others have no quorum, `vital_but_for_device` those that only a quorum device's
    vote can make up for.
    """

    rollout: Rollout | None = field(name="tour")
    is_taken: bool = False
    vital: tuple[str, ...] = ()
    vital_but_for_device: tuple[str, ...] = ()


RolloutCall = GetRollout | BeginRollout | ChangeRollout


def resolve_rollout_state(last: Rollout | None, current: Rollout | None) -> Rollout:
    """Return the new state of the rollout `last`, given the cluster's `current` one. Raises StandfastError if it is lost."""
    if current is not None:
        if last is None or current.order.id == last.order.id:
            return current
        if current.follows == last.order.id:
            return replace(last, phase=RolloutPhase.DONE, finished=len(last.order.nodes))
    where = "" if last is None else f", which had reached {last.node}"
    text = f"the cluster no longer has this rollout{where}; see: standfast report --events"
    raise StandfastError(text, code="rollout-gone")
