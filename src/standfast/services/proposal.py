"""What can be decided about a service, what can be reported of it, and what an operator can ask.

Pure. Each proposal and each report names the generation of the record that it was made for; a stale one is dropped.
"""

from msgspec import Struct

from standfast.ids import NodeId, ServiceName
from standfast.services.record import Goal, Intent, ServiceState
from standfast.wire.operations import Code, Operation


class ServiceRequest(Struct, frozen=True, tag=True, kw_only=True):
    """An operator's request, in the log and not yet answered. `asked_by` is the node where the command was given."""

    id: str
    operation: Operation
    service: ServiceName
    asked_by: NodeId
    target: NodeId | None = None
    by_domain: bool = False
    permanent: bool = False  # the decision survives a cold start


class Start(Struct, frozen=True, tag=True, kw_only=True):
    """Start the service on `owner`."""

    service: ServiceName
    generation: int
    owner: NodeId
    intent: Intent
    because: str
    failures_ms: tuple[int, ...] = ()
    count_restart: bool = False
    seen: int = 0  # events that were evaluated for it


class Stop(Struct, frozen=True, tag=True, kw_only=True):
    """Stop the service on its owner (for a failed service: on `owner`, where it may still run)."""

    service: ServiceName
    generation: int
    intent: Intent
    because: str
    owner: NodeId | None = None
    superseded: str | None = None  # the request that ends because of this one


class Migrate(Struct, frozen=True, tag=True, kw_only=True):
    """Let the started service go to another node while it runs."""

    service: ServiceName
    generation: int
    target: NodeId
    intent: Intent
    because: str
    seen: int = 0


class Seek(Struct, frozen=True, tag=True, kw_only=True):
    """Before the service is started, each of `nodes` looks whether it runs there already."""

    service: ServiceName
    generation: int
    nodes: tuple[NodeId, ...]
    because: str


class Settle(Struct, frozen=True, tag=True, kw_only=True):
    """End the operation in progress, answer its request, and put the record to rest in `state` (None: as it is)."""

    service: ServiceName
    generation: int
    because: str
    state: ServiceState | None = None
    parked: bool = False
    retry_at_ms: int | None = None
    request: str | None = None
    code: Code = Code.SUCCESS
    text: str = ""
    superseded: str | None = None  # the earlier request that ends because of this one


class Freeze(Struct, frozen=True, tag=True, kw_only=True):
    """Freeze or unfreeze the service."""

    service: ServiceName
    generation: int
    frozen: bool
    request: str
    because: str


class Repair(Struct, frozen=True, tag=True, kw_only=True):
    """Let the owner start the parts of the service that a failure has stopped, while the rest goes on."""

    service: ServiceName
    generation: int
    request: str
    because: str


class Answer(Struct, frozen=True, tag=True, kw_only=True):
    """Answer a request without touching the service."""

    request: str
    code: Code
    because: str
    owner: NodeId | None = None
    text: str = ""


class Forget(Struct, frozen=True, tag=True, kw_only=True):
    """Drop the record of a service that is no longer configured and runs nowhere."""

    service: ServiceName
    generation: int
    because: str


class Evaluated(Struct, frozen=True, tag=True, kw_only=True):
    """The service stays where it is: no better node came."""

    service: ServiceName
    generation: int
    because: str
    seen: int = 0


ServiceProposal = Start | Stop | Migrate | Seek | Settle | Freeze | Repair | Answer | Forget | Evaluated


class Ran(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the start (or stop) that the record of this generation asked of this node has ended.

    Of a migrating service: it runs here (`start`), or nothing of it does any more.
    """

    service: ServiceName
    generation: int
    start: bool
    ok: bool
    text: str = ""
    took_ms: int = 0  # 0: not measured


class Changed(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the started service runs as config_version `definition` defines it, without having been stopped whole."""

    service: ServiceName
    generation: int
    definition: int


class Failed(Struct, frozen=True, tag=True, kw_only=True):
    """Report: a status check of the started service failed; `unseen_ms`: so long before, nobody looked."""

    service: ServiceName
    generation: int
    text: str = ""
    unseen_ms: int = 0


class Gone(Struct, frozen=True, tag=True, kw_only=True):
    """Report: nothing of this service runs on this node, though the record of this generation says so."""

    service: ServiceName
    generation: int
    text: str = ""


class Found(Struct, frozen=True, tag=True, kw_only=True):
    """Report: this service, which is new, ran on this node before the cluster knew it, and goes on."""

    service: ServiceName
    generation: int


class Cleared(Struct, frozen=True, tag=True, kw_only=True):
    """Report: nothing of this service runs on this node (any more), as the record of this generation wants it."""

    service: ServiceName
    generation: int


class Stuck(Struct, frozen=True, tag=True, kw_only=True):
    """Report: a part of this service may run on this node, where it should not, and could not be stopped."""

    service: ServiceName
    generation: int
    text: str = ""


class Reduced(Struct, frozen=True, tag=True, kw_only=True):
    """Report: a part of the started service failed and is stopped, and the rest goes on; "": all of it runs again."""

    service: ServiceName
    generation: int
    text: str = ""


class Repaired(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the parts that were stopped are started again, or could not be."""

    service: ServiceName
    generation: int
    ok: bool
    text: str = ""


class LeftoversStopped(Struct, frozen=True, tag=True, kw_only=True):
    """Report: the owner runs no resource of the service that config_version `definition` lacks."""

    service: ServiceName
    generation: int
    definition: int


class Delayed(Struct, frozen=True, tag=True, kw_only=True):
    """Report: this node cannot tell yet whether the service runs there, because the agent call `text` is slow."""

    service: ServiceName
    generation: int
    text: str


ServiceFact = (
    Ran | Changed | Failed | Found | Gone | Cleared | Stuck | Reduced | Repaired | LeftoversStopped | Delayed
)


def goal_of_stop(operation: Operation) -> Goal:
    """Return what a stop is to lead to."""
    return Goal.DISABLE if operation is Operation.DISABLE else Goal.STOP


def answer_request(request: ServiceRequest, code: Code, text: str, owner: NodeId | None = None) -> Answer:
    """Return the end of a request for which nothing more is to be done."""
    return Answer(
        request=request.id, code=code, because=text or request.operation.value, owner=owner, text=text
    )
