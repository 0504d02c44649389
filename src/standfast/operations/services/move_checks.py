"""Checks the services and guests that a move, restart or standby interrupts: that they can start, and then serve.

Promotions and live migrations have their own rules, and the scheduler waits for a restarted copy to serve.
"""

from collections.abc import Callable, Iterable, Sequence
from time import monotonic

from standfast.alerting.problem_builder import shorten_service_name
from standfast.conf.instances import get_configured_name
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.linux.waiting import pause
from standfast.operations.daemon_client import ANSWER_S_MAX, DaemonRequestSender, extract_status
from standfast.operations.operation import Context
from standfast.operations.services.readiness import find_start_obstacles
from standfast.operations.services.selection import is_progressing, select_services
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import GetStatus, Move, ServiceStatus, Status
from standfast.wire.control.readiness import NodeFinding
from standfast.wire.readiness import FindingKind

SERVING_S_MAX = 300  # longer than an endpoint's default startup_wait
_FAILURE_S_MIN = 2.0  # a shorter failure may be the gap between two steps of the scheduler
_NOTICE_S = 5.0  # a longer wait is explained
_PAUSE_S = 0.2


def find_failing_starts(
    ask: DaemonRequestSender, status: Status, moves: Iterable[Move], predict: Callable[[], Iterable[Move]]
) -> dict[ServiceName, str]:
    """Describe each running service that `moves` would stop and then fail to start. Raises StandfastError.

    Placement prefers ready nodes. If a target is not ready, the others therefore check, and `predict` is asked again.
    """
    moves = tuple(moves)
    if stranded := [move for move in moves if move.source and move.target is None and move.obstacle]:
        return {
            get_configured_name(move.service): replace_unprintable(
                f"{shorten_service_name(get_configured_name(move.service))} could not start again: {move.obstacle}"
            )
            for move in stranded
        }
    running = {row.name for row in status.services or () if row.state == "started"}
    checked = {row.service for row in status.readiness}
    names = {name for name in running if get_configured_name(name) in checked}
    targets = {name: node for name, node in index_start_nodes(moves).items() if name in names}
    found = find_start_obstacles(ask, targets, sorted(set(targets.values())))
    if not any(
        finding.node == node
        for name, node in targets.items()
        for finding in found.get(get_configured_name(name), ())
    ):
        return {}
    others = [node.name for node in status.nodes if node.manager and node.name not in targets.values()]
    for name, findings in find_start_obstacles(ask, targets, others).items():
        found.setdefault(name, []).extend(findings)
    return {
        get_configured_name(name): replace_unprintable(
            f"{shorten_service_name(get_configured_name(name))} {_describe_failure(finding)} {node}: "
            f"{finding.cause}{finding.remedy and '; '}{finding.remedy}"
        )
        for name, node in index_start_nodes(predict()).items()
        for finding in reversed(found.get(get_configured_name(name), ()))
        if finding.node == node
    }


def _describe_failure(finding: NodeFinding) -> str:
    return "would serve other data on" if finding.kind == FindingKind.LOCAL_DATA else "cannot start on"


def describe_refusal(failing: dict[ServiceName, str]) -> str:
    """Return the message for the result of `find_failing_starts`."""
    return f"{'; '.join(failing.values())}; nothing was stopped (--force overrides this)"


def index_start_nodes(moves: Iterable[Move]) -> dict[ServiceName, str]:
    """Return the node on which each interrupted service, guest or copy starts again."""
    return {
        move.service: move.target
        for move in moves
        if move.source and move.target and not move.keeps_running
        if get_instance_kind(move.service) in (InstanceKind.SERVICE, InstanceKind.VM, InstanceKind.COPY)
    }


def await_serving(
    context: Context, before: Status, moves: Sequence[Move], timeout_s: float, named: str = ""
) -> str:
    """Wait for the endpoints of the interrupted services, and return why one does not serve, or "".

    An endpoint that failed `before` counts only for the `named` service, which the operator may be trying to repair.
    Raises StandfastError.
    """
    awaited = {
        (row.name, endpoint.name)
        for row in select_services(before, {named, *index_start_nodes(moves)})
        for endpoint in row.endpoints
        if get_instance_kind(row.name) is InstanceKind.SERVICE
        and (row.name == named or not endpoint.has_problem)
    }
    names, began_s = {name for name, _ in awaited}, monotonic()
    passed_s, is_explained = began_s, False
    while awaited and timeout_s:
        status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        pending, failure = _assess_services(status, select_services(status, names), awaited)
        now_s = monotonic()
        passed_s = passed_s if failure else now_s
        if not (text := replace_unprintable(failure or pending)):
            break
        if now_s - passed_s >= _FAILURE_S_MIN or now_s - began_s >= timeout_s:
            return f"{text}; see: standfast status"
        if pending and not is_explained and now_s - began_s >= _NOTICE_S:
            context.reporter.warn(f"waiting up to {timeout_s:.0f} s: {text}")
            is_explained = True
        pause(_PAUSE_S)
    return ""


def _assess_services(
    status: Status, rows: Iterable[ServiceStatus], awaited: set[tuple[ServiceName, str]]
) -> tuple[str, str]:
    """Return what is still undecided, and what has failed. Either is "" if there is nothing."""
    pending, failure = status.unavailable if status.services is None else "", ""
    is_busy = any(is_progressing(service) for service in status.services or ())
    for row in (row for row in rows if not row.frozen and status.maintenance is None):
        name = shorten_service_name(row.name)
        if row.state != "started":
            text = f"{name} is {row.state}: {row.because}"
            pending, failure = (text, failure) if is_busy else (pending, text)
        for endpoint in (endpoint for endpoint in row.endpoints if (row.name, endpoint.name) in awaited):
            text = f"{name} has started on {row.owner}, but {endpoint.description}"
            pending, failure = (
                text if endpoint.is_pending else pending,
                text if endpoint.is_outage else failure,
            )
    return pending, failure
