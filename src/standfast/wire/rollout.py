"""`standfast rollout` on the control socket and in the cluster's state: work on the nodes, one after the other.

In JSON it is a "tour", since the log of release 0.1.0 has "rollout" for the distribution of a new cluster.conf.
"""

from enum import StrEnum

from msgspec import Struct, field

PROGRAM = "standfast.cli.rollout"  # the module that takes a node's turn; the daemon starts it
ORDER_BYTES_MAX = 32 * 1024  # of an order with its command and all names
LINES_MAX = 100  # that a rollout remembers
LINE_CHARS_MAX = 400
WAIT_S_MAX = 7 * 86_400  # longest limit of a phase, and longest time to settle


class RolloutPhase(StrEnum):
    """How far the node is whose turn it is, in this order."""

    WAITING = "waiting"  # until the cluster can do without it
    EMPTYING = "emptying"
    RUNNING = "running"
    REBOOTING = "rebooting"
    RETURNING = "returning"  # until it is well, and stays so
    REFILLING = "refilling"
    DONE = "done"  # of the last node only: after any other, the next one waits


class RolloutOrder(Struct, frozen=True, kw_only=True):
    """What is to be done on `nodes`, in this order. `unit`: no command is run, this unit of systemd does the work.

    `without` are nodes that may be away meanwhile, `may_stop` services that may be down. A phase that takes longer than
    `limit_s` stops the rollout; a node is well when it has been so for `settle_s`.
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
    """Something that happened. `is_output`: the command said it, so that it is for operators only."""

    node: str
    text: str
    is_output: bool = False


class Rollout(Struct, frozen=True, kw_only=True):
    """An order, and how far it is. `step` grows whenever the phase is another one, or it stops or goes on.

    `boot` is the boot of the node in which the phase began, `stopped` why it does not go on, `awaits` what the phase
    waits for. `lines` are the last ones of `told`. `follows` is the rollout that was done just before it.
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
        """Whose turn it is, or was last."""
        return self.order.nodes[min(self.finished, len(self.order.nodes) - 1)]

    @property
    def is_over(self) -> bool:
        """Whether another one may begin."""
        return self.is_cancelled or self.phase is RolloutPhase.DONE

    @property
    def goes_on(self) -> bool:
        """Whether its node is to work on it."""
        return not self.is_over and not self.stopped


class RolloutVerb(StrEnum):
    """What can be done to a rollout."""

    ADVANCE = "advance"
    AWAIT = "await"
    SHOW = "show"  # what the command has said
    STOP = "stop"
    RESUME = "resume"
    CANCEL = "cancel"


class RolloutChange(Struct, frozen=True, kw_only=True):
    """One change of the rollout `id` as it is at `step`; at any other it is dropped.

    `phase` is the next one; with STOP, the one at which it would go on.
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
    """Begin one, unless another one is not over."""

    order: RolloutOrder


class ChangeRollout(Struct, frozen=True, tag="change-tour"):
    """Change it, unless somebody else was quicker."""

    change: RolloutChange


class RolloutStanding(Struct, frozen=True, tag="tour"):
    """The answer to all of them. `is_taken`: the call has changed it.

    `vital` are nodes without which the others have no quorum, `vital_but_for_device` those that only a quorum device's
    vote can make up for.
    """

    rollout: Rollout | None = field(name="tour")
    is_taken: bool = False
    vital: tuple[str, ...] = ()
    vital_but_for_device: tuple[str, ...] = ()


RolloutCall = GetRollout | BeginRollout | ChangeRollout
