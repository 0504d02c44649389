"""Determines from the event log where a service was, why it was there, and why it was not on other nodes."""

from collections.abc import Sequence
from itertools import pairwise, takewhile

from msgspec import Struct

from standfast.ledger.causes import trace_causes
from standfast.ledger.freezes import list_active_freezes
from standfast.ledger.line_fields import (
    describe_operation,
    get_reason,
    get_requester_fields,
)
from standfast.ledger.sentences import describe_root_cause, get_requester, get_service_reason
from standfast.ledger.service_state import STATES, UP
from standfast.wire.ledger import (
    DAEMON_STARTED,
    NODE_REMOVED,
    PART_DOWN,
    PARTS_RUN,
    WAIT_BEGAN,
    WAIT_ENDED,
    LedgerLine,
    RejectedNode,
    WaitKind,
)
from standfast.wire.reasons import ReasonCode

_CHOSEN = frozenset({"service.starting", "service.migrating"})
_ABSENT = {
    "member.lost": "it was lost",
    "member.left": "it had left the cluster",
    NODE_REMOVED: "it had been removed from the cluster",
    "member.away": "its daemon was down",
    "member.joined": "its daemon was just starting",
}


class ServiceLocation(Struct, frozen=True, kw_only=True):
    """The location of a service at one time. `node` is "" if it was not running; `state` is a clustat state name.

    `steps` runs from the root cause to the last state change. `lost` is a later event on its node that left the
    service's state unknown. `passed` lists the nodes that were not chosen when it started at `chosen_ms`.
    `in_place` is the latest failure of one of its resources since then, and its recovery.
    """

    service: str
    state: str
    node: str
    steps: tuple[LedgerLine, ...]
    lost: LedgerLine | None = None
    passed: tuple[RejectedNode, ...] = ()
    chosen_ms: int = 0
    in_place: tuple[LedgerLine, ...] = ()
    waits: tuple[LedgerLine, ...] = ()  # that began since the first step
    follows_disable: bool = False  # it was disabled before the first step

    @property
    def since_ms(self) -> int:
        """The time at which the service entered this state."""
        return self.steps[-1].at_ms


def locate_service(lines: Sequence[LedgerLine], service: str) -> ServiceLocation | None:
    """Return the service's location after the ordered events, or None if they do not determine it."""
    own = [line for line in lines if line.subject == service and line.event in STATES]
    if not own:
        return None
    last = own[-1]
    is_there = last.event in UP or last.event in _STILL_THERE
    node = last.node if is_there else ""
    choice = next((line for line in reversed(own) if line.event in _CHOSEN), None) if is_there else None
    steps = trace_causes(last, lines)
    return ServiceLocation(
        service=service,
        state=last.event.removeprefix("service."),
        node=node,
        steps=steps,
        waits=tuple(
            line
            for line in lines
            if line.event == WAIT_BEGAN and line.subject == service and line.at_ms >= steps[0].at_ms
        ),
        follows_disable=any(a.event == "service.disabled" and b is steps[0] for a, b in pairwise(own)),
        lost=_find_unresolved_node_loss(lines, last, node) if node else None,
        passed=() if choice is None else choice.passed,
        chosen_ms=0 if choice is None else choice.at_ms,
        in_place=_find_in_place_recovery(lines, last),
    )


def describe_state_cause(found: ServiceLocation) -> str:
    """Return a short reason for the service's state: an operator request, a failure or a node event."""
    first, last = found.steps[0], found.steps[-1]
    if replaced := _find_replaced_copy(found):
        chain = found.steps[: found.steps.index(replaced) + 1]
        return f"it replaces {replaced.subject}: {describe_root_cause(chain)}"
    if first.event == "operator.asked":
        return _describe_request(found)
    if first.event in STATES and first.subject != found.service:
        return describe_root_cause(found.steps)
    if found.node and found.waits and found.waits[-1].wait == WaitKind.RETRY and first.event in STATES:
        return f"it was retried after a failure: {describe_root_cause(found.steps)}"
    own = get_service_reason(last)
    # BEST_NODE and NEVER_STARTED do not explain why the service had to start.
    is_automatic = not last.words and get_reason(last).code is ReasonCode.BEST_NODE
    if is_automatic and first.event == "service.starting" and found.follows_disable:
        return "it was disabled only until a full cluster stop, and the cluster has been restarted since"
    if is_automatic and (
        first.event == "service.starting" or get_reason(first).code is ReasonCode.NEVER_STARTED
    ):
        return f"it was enabled, and {last.node} was the best node for it"
    if (
        first.event.startswith("service.")
        or is_automatic
        or not own
        or any(step.wait for step in found.steps)
    ):
        return describe_root_cause(found.steps)
    return own


def _describe_request(found: ServiceLocation) -> str:
    """Return who asked for the state and how, for a chain that begins with an operator's request."""
    first = found.steps[0]
    command = get_requester_fields(first).command
    is_indirect = any(line.event in STATES and line.subject != found.service for line in found.steps)
    is_indirect |= bool(first.told_by) or any(line.event == WAIT_ENDED for line in found.steps)
    failures = (line for line in found.steps if line.event == "service.recoverable")
    failed = next((line for line in failures if line.subject == found.service), None)
    is_down = not found.node or found.state == "recoverable"
    is_indirect |= failed is not None and is_down
    what = f"to {describe_operation(first)}" if is_indirect else "for it"
    asked = f"{get_requester(first)} asked {what}{f' with: {command}' if command else ''}"
    if failed is None:
        return asked
    if not is_down:
        return f"{asked}, and it failed on {failed.node}"
    return f"{describe_root_cause((failed,))}, after {asked}"


def describe_wait(lines: Sequence[LedgerLine], found: ServiceLocation) -> str:
    """Return a clause for what a stopped service is waiting for after these events; "" if it is not waiting."""
    own = (
        line
        for line in reversed(lines)
        if line.subject == found.service and (line.wait or line.event in STATES)
    )
    last = next(own)
    return f"it was waiting {last.text}" if last.event == WAIT_BEGAN else ""


def explain_not_on_node(lines: Sequence[LedgerLine], found: ServiceLocation, node: str) -> str:
    """Return why the service was not on `node`, or "" if the events do not show it."""
    if (absent := _explain_node_unavailable(lines, node)) is not None:
        return absent
    if not found.node:
        return (
            describe_wait(lines, found)
            or f"it was not running: it was {found.state} because {describe_state_cause(found)}"
        )
    return next((rejected_node.because for rejected_node in found.passed if rejected_node.node == node), "")


def find_freeze_requester(lines: Sequence[LedgerLine], service: str) -> str:
    """Return who froze a service that is still frozen after these events; "" if it is not frozen or that is unknown."""
    if not any(line.event == "service.frozen" and line.subject == service for line in lines):
        return ""
    last = next((line for line in list_active_freezes(lines) if line.subject == service), None)
    if last is None:
        return ""
    asked = last if last.cause is None else trace_causes(last, lines)[0]
    return get_requester(asked) if asked.event == "operator.asked" else "an operator"


def list_known_nodes(lines: Sequence[LedgerLine]) -> tuple[str, ...]:
    """Return the names of all nodes that appear in the events."""
    names = {line.subject for line in lines if line.event.startswith(("member.", "fence.v"))}
    owners = {line.node for line in lines if line.event in STATES and line.node}
    return tuple(sorted(names | {node.node for line in lines for node in line.passed} | owners))


def list_known_services(lines: Sequence[LedgerLine]) -> tuple[str, ...]:
    """Return the names of all services that appear in the events."""
    return tuple(sorted({line.subject for line in lines if line.event in STATES}))


_STILL_THERE = frozenset({"service.starting", "service.stopping", "service.recoverable", "service.failed"})


def _find_replaced_copy(found: ServiceLocation) -> LedgerLine | None:
    """Return the last event of the copy whose place a spare has taken."""
    for before, line in pairwise(found.steps):
        if (line.subject, line.wait) == (found.service, WaitKind.SPARE) and before.event in STATES:
            return before
    return None


def _find_in_place_recovery(lines: Sequence[LedgerLine], last: LedgerLine) -> tuple[LedgerLine, ...]:
    back: tuple[LedgerLine, ...] = ()
    for line in takewhile(lambda line: line is not last, reversed(lines)):
        if (line.subject, line.event) == (last.subject, PART_DOWN):
            return (line, *back)
        if (line.subject, line.event) == (last.subject, PARTS_RUN):
            back = (line,)
    return ()


def _find_unresolved_node_loss(lines: Sequence[LedgerLine], last: LedgerLine, node: str) -> LedgerLine | None:
    """Find a later, still unresolved event that affects the service's node."""
    for line in (
        takewhile(lambda line: line.id != last.id, reversed(lines)) if last.event == "service.started" else ()
    ):
        if (line.event, line.subject) == (DAEMON_STARTED, node) and line.unsure_ms:
            return line  # the node lost power, and the service has not been started since
    found: LedgerLine | None = None
    for line in reversed(lines):
        if line.id == last.id:
            break
        if line.subject != node:
            continue
        if line.event in ("member.online", "quorum.regained"):
            break
        if line.event in ("member.lost", "quorum.lost"):
            found = line  # keep the earliest
    return found


def _explain_node_unavailable(lines: Sequence[LedgerLine], node: str) -> str | None:
    """Find why the node could not run any service. Return None if it could, or if that is unknown."""
    own = [line for line in reversed(lines) if line.subject == node]
    is_there = next((line for line in own if line.event in (*_ABSENT, "member.online", "fence.done")), None)
    drained = next((line for line in own if line.event in ("node.drained", "node.undrained")), None)
    if is_there is not None and is_there.event == "fence.done" and (how := is_there.outcome) != "member":
        is_declared = how == "override"
        return (
            f"{'an operator had declared it off' if is_declared else 'it was fenced'}, and it had not "
            "rejoined yet"
        )
    if is_there is not None and is_there.event in _ABSENT:
        return _ABSENT[is_there.event]
    return "it was in standby" if drained is not None and drained.event == "node.drained" else None
