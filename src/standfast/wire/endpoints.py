"""The results of endpoint checks, as nodes report them and as the status shows them."""

from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.ids import NodeId


class CheckOutcome(StrEnum):
    """What one node found when it checked an endpoint."""

    PASSED = "passed"
    UNREACHABLE = "unreachable"  # no connection was established
    FAILED = "failed"  # the reply was wrong or did not come
    UNKNOWN = "unknown"  # this node could not perform the check


INVALID_CERTIFICATE = "invalid certificate"  # begins the text of such a failure
FAILURES = frozenset({CheckOutcome.UNREACHABLE, CheckOutcome.FAILED})


class EndpointResult(Struct, frozen=True, omit_defaults=True):
    """One node's confirmed result for an endpoint."""

    outcome: CheckOutcome
    text: str = ""
    delay_ms: int = 0  # from the first failed check until this result
    is_lasting: bool = False  # a failure calls for a recovery, or a success ends the limit on recoveries
    reaches_router: bool | None = None  # known only while the owner and its only observer disagree
    since_s: int = 0  # Unix time of the first failed check; 0 if it is unknown


class EndpointResults(Struct, frozen=True):
    """One node's results for an instance, by endpoint. They are void once its record has other numbers."""

    generation: int
    definition: int
    by_name: frozendict[str, EndpointResult]
    demotion: int = 0  # the generation of the stopping role for which the replication checks were repeated
    stale_copies: tuple[
        NodeId, ...
    ] = ()  # for a primary: the nodes whose replication check fails although it works


class EndpointCondition(StrEnum):
    """What the results of all nodes together say about an endpoint."""

    ANSWERS = "answers"
    CHECKING = "checking"  # results are outstanding, or the service is within its startup_wait
    DOWN = "down"
    STALE = "stale"  # a replication check fails; the primary still serves the clients
    LOCAL_ONLY = "local-only"  # the owner gets an answer, and both observers get none, or the router decides
    UNCONFIRMED = "unconfirmed"  # likewise with a single observer, whose own network may be at fault
    UNKNOWN = "unknown"


_PHRASES: dict[str, str] = {
    EndpointCondition.CHECKING: "has not answered yet",
    EndpointCondition.DOWN: "does not answer",
    EndpointCondition.STALE: "reports stopped replication",
    EndpointCondition.LOCAL_ONLY: "answers only locally",
    EndpointCondition.UNCONFIRMED: "answers only locally (unconfirmed)",
    EndpointCondition.UNKNOWN: "cannot be checked",
}


class EndpointCheck(Struct, frozen=True, omit_defaults=True):
    """One node's view of an endpoint. `outcome` is a CheckOutcome, or "" until the node has a result."""

    node: str
    outcome: str
    text: str = ""
    reaches_router: bool | None = None


class EndpointStatus(Struct, frozen=True, kw_only=True):
    """An endpoint of a running service or copy."""

    name: str
    target: str  # without credentials, query or arguments
    condition: str  # an EndpointCondition
    checks: tuple[EndpointCheck, ...]  # the owner's first
    leader: str = ""  # the service that decides on which node the endpoint's own one runs
    recoveries: int = 0  # of its service, unless it has answered for an hour since
    checks_replication: bool = False

    @property
    def is_outage(self) -> bool:
        """Whether clients are known not to be served."""
        return self.condition in (EndpointCondition.DOWN, EndpointCondition.LOCAL_ONLY)

    @property
    def is_pending(self) -> bool:
        """Whether the checks have not reached a verdict yet."""
        return self.condition == EndpointCondition.CHECKING

    @property
    def has_problem(self) -> bool:
        """Whether the checks have finished without showing that clients are served."""
        return self.condition not in (EndpointCondition.ANSWERS, EndpointCondition.CHECKING)

    @property
    def phrase(self) -> str:
        """The condition as a predicate, such as "does not answer"."""
        return _PHRASES.get(self.condition, self.condition)

    @property
    def headline(self) -> str:
        """The endpoint and its condition."""
        return f"endpoint {self.name} {self.phrase}"

    @property
    def cause(self) -> str:
        """The errors of the checks, each with the nodes that saw it; "" if there is none."""
        nodes: dict[str, list[str]] = {}
        for check in self.checks:
            if check.text:
                nodes.setdefault(check.text, []).append(check.node)
        errors = [f"{text} (from {', '.join(names)})" for text, names in nodes.items()]
        if errors and self.isolated_node:
            errors.append(f"and {self.isolated_node} does not reach its default router")
        return ", ".join(errors)

    @property
    def public_cause(self) -> str:
        """Like `cause`, with the outcome of each check in place of its error."""
        checks = tuple(replace(check, text=check.text and check.outcome) for check in self.checks)
        return replace(self, checks=checks).cause

    @property
    def isolated_node(self) -> str:
        """The checking node that does not reach its router, while another one does; "" if there is none."""
        nodes = {check.reaches_router: check.node for check in self.checks}
        return nodes.get(False, "") if True in nodes else ""

    @property
    def description(self) -> str:
        """The headline and the cause."""
        return ": ".join(filter(None, (self.headline, self.cause)))
