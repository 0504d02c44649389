"""Finds the problems of quorum, nodes and fencing. An absent node is one problem, with everything that it affects.

Pure.
"""

from collections.abc import Iterator, Sequence
from shlex import quote

from msgspec.structs import replace

from standfast.alerting.problem_builder import add_effects, format_names
from standfast.alerting.service_problems import NodeEffect
from standfast.conf.fencing.fence_effects import can_be_miswired
from standfast.wire.control.fencing import FenceReport, Proof
from standfast.wire.control.protocol import NodeState, NodeStatus, Status
from standfast.wire.health import (
    REBOOT_S_MAX,
    FencingPhase,
    FencingProgress,
    NodeCondition,
    Place,
    Problem,
    ProblemKind,
    Remedy,
    RemedyOperation,
    Severity,
)
from standfast.wire.node_maintenance import list_nodes_in_maintenance

_RECONNECT = "power {} on or fix its network; if it then does not rejoin, start it"
_QUORUM_RISK_ADVICE = "add a node, or change the quorum settings; see: standfast config check"
_QUORUM_RISK = "one more node failure would lose quorum and stop all services"


def find_node_problems(
    status: Status, effects: Sequence[NodeEffect], fencing: FenceReport | None
) -> Iterator[Problem]:
    """Yield the problems of quorum and nodes in a status that has conditions."""
    unfenceable = {node.name for node in fencing.nodes if not node.has_methods} if fencing else set()
    absent = [node for node in status.nodes if not node.online and (node.victim or not node.estranged)]
    risk = _QUORUM_RISK if _is_quorum_at_risk(status) else ""
    if not status.quorate:
        yield _describe_lost_quorum(status, absent)
    elif risk and (not absent or _lacks_device_vote(status)):
        advice = _advise_on_quorum(status) if _lacks_device_vote(status) else _QUORUM_RISK_ADVICE
        yield Problem(
            severity=Severity.DANGER,
            text=f"{risk}; {advice}",
            place=Place("nodes"),
            key="quorum",
            kind=ProblemKind.QUORUM_AT_RISK.value,
            state=risk,
            advice=advice,
        )
        risk = ""
    for node in status.nodes:
        problem = _assess_node(node, status, has_methods=node.name not in unfenceable)
        if problem is None or (node in absent and not status.quorate):
            continue
        own = [effect for effect in effects if effect.node == node.name]
        risks = [effect.risk for effect in own if effect.risk]
        if risk and node in absent:
            risks, risk = [*risks, risk], ""
        if not problem.planned and status.maintenance is None:
            problem = replace(problem, severity=min((problem.severity, *(effect.severity for effect in own))))
        merged = add_effects(problem, (effect.service for effect in own), risks)
        yield replace(merged, text=problem.text) if node.victim else merged  # that names what it blocks


def build_device_problem(node: str, device: str, state: str, cause: str, text: str) -> Problem:
    """Return the problem of a device that cannot fence a node."""
    return Problem(
        severity=Severity.DANGER,
        text=text,
        place=Place("fencing"),
        about=device,
        key=f"fence-device:{device}",
        kind=ProblemKind.FENCE_DEVICE_FAILED.value,
        subject=f'fence device "{device}"',
        state=state,
        cause=cause,
        node=node,
        advice="fix the device",
        cure=("standfast", "fence", "check"),
        remedy=Remedy(RemedyOperation.CHECK_FENCING.value),
    )


def find_unproven_fencing(fencing: FenceReport) -> Iterator[Problem]:
    """Yield a problem for each member whose fencing is not configured or not known to work.

    An undrilled power device is a risk: it may switch another machine, while this one's services start elsewhere.
    """
    powered = {(path.victim, path.path.method) for path in fencing.paths if can_be_miswired(path.path.agent)}
    checked = {path.victim for path in fencing.paths}
    failed = {(path.victim, path.path.method) for path in fencing.paths if path.path.proof is Proof.FAILED}
    for node in fencing.nodes if len(fencing.nodes) > 1 else ():
        if node.victim or node.is_exempt:
            continue
        base = Problem(
            severity=Severity.HINT,
            text="",
            place=Place("fencing", node.name),
            key="fencing:unverified",
            kind=ProblemKind.FENCE_DEVICE_UNTESTED.value,
            subject=node.name,
            subjects=(node.name,),
            node=node.name,
        )
        undrilled = [
            method.name
            for method in node.methods
            if method.proof is Proof.UNPROVEN and (node.name, method.name) not in failed
        ]
        risky = [name for name in undrilled if (node.name, name) in powered]
        if not node.has_methods:
            yield replace(
                base,
                severity=Severity.DANGER,
                text=f"{node.name} has no fence device: if the node fails, failover waits for manual fencing",
                key="fencing:missing",
                kind=ProblemKind.FENCE_DEVICE_MISSING.value,
                state="no fence device",
                risk="after a node failure, failover waits for manual fencing",
                advice="add one with: standfast fence device add",
            )
        elif not node.member or fencing.wait_state != "none":
            continue
        elif node.needs_watchdog_drill and not risky:
            yield replace(
                base,
                text=f"the watchdog of {node.name} is unproven: no drill has shown that it resets the node",
                key="fencing:watchdog",
                state="watchdog unproven",
                cure=("standfast", "fence", "drill", node.name, "--yes"),
                remedy=Remedy(RemedyOperation.DRILL_FENCING.value, (node.name,)),
            )
        elif node.name not in checked and not fencing.missing and len(fencing.members) > 1:
            # Only other members check a node's devices, and their results leave with them.
            yield replace(
                base,
                text=f"the fence device of {node.name} was never checked",
                key="fencing:unchecked",
                state="fence device never checked",
                cure=("standfast", "fence", "check"),
                remedy=Remedy(RemedyOperation.CHECK_FENCING.value),
            )
        elif node.name in checked and undrilled:
            yield replace(
                base,
                severity=Severity.DANGER if risky else Severity.HINT,
                text=f'fence method "{(risky or undrilled)[0]}" of {node.name} has not passed a drill',
                state="fencing has not passed a drill",
                risk="a failover may not happen, or a service may run twice if the wrong machine is switched off",
                cure=("standfast", "fence", "drill", node.name, "--yes"),
                remedy=Remedy(RemedyOperation.DRILL_FENCING.value, (node.name,)),
            )


def _lacks_device_vote(status: Status) -> bool:
    return (
        status.election is not None and status.election.device_votes < status.election.device_votes_expected
    )


def _advise_on_quorum(status: Status) -> str:
    if _lacks_device_vote(status):
        return "restore the quorum device's vote, and start any node that is down"
    return "start more nodes"


def _is_quorum_at_risk(status: Status) -> bool:
    votes = status.election
    if not status.quorate or status.maintenance is not None or not votes or votes.two_node:
        return False
    largest = max((node.membership.votes for node in status.nodes if node.online), default=0)
    return len(status.nodes) > 1 and votes.total_votes - largest < votes.quorum


def _describe_lost_quorum(status: Status, absent: Sequence[NodeStatus]) -> Problem:
    votes, advice = status.election, _advise_on_quorum(status)
    count = f" ({votes.total_votes} of {votes.quorum} required votes)" if votes else ""
    names = tuple(node.name for node in absent)
    cause = f"{format_names(names)} {'is' if len(names) == 1 else 'are'} unreachable" if names else ""
    if not names:
        dead = (node for node in status.nodes if node.online and node.membership.state is NodeState.DEAD)
        names = tuple(node.name for node in dead if not node.local)
        cause = f"the daemon is not running on {format_names(names)}" if names else ""
    warnings = [(node.name, field) for node in status.nodes for field in node.warning_fields]
    cause = "; ".join(f"{node}: {warning.problem}" for node, warning in warnings) or cause
    remedies = "; ".join(warning.remedy for _, warning in warnings if warning.remedy)
    problem = Problem(
        severity=Severity.DOWN,
        text=f"no quorum{count}, so services cannot run; {advice}",
        place=Place("nodes"),
        key="quorum",
        kind=ProblemKind.NO_QUORUM.value,
        subjects=names,
        state=f"no quorum{count}",
        cause=cause,
        affected=tuple(sorted(status.unknown_services)),
        advice=remedies or (advice if _lacks_device_vote(status) or not names else ""),
    )
    if absent and not problem.advice:
        problem = replace(problem, advice=_RECONNECT.format(absent[0].name))
    if status.maintenance is not None:
        text = f"no quorum during maintenance; {advice}"
        problem = replace(problem, severity=Severity.DANGER, text=text, affected=())
    # With a warning about its connections, this node cannot tell a stopped node from one behind a broken link.
    return _add_start_remedy(problem, names[0]) if names and not remedies else problem


def _add_start_remedy(problem: Problem, node: str) -> Problem:
    remedy = Remedy(RemedyOperation.START_NODE.value, node=node)
    return replace(problem, remedy=remedy, cure=("standfast", "node", "start"), cure_node=node)


def _assess_node(node: NodeStatus, status: Status, *, has_methods: bool) -> Problem | None:
    base = Problem(
        severity=Severity.HINT,
        text="",
        place=Place("nodes", node.name),
        key=f"node:{node.name}",
        subject=node.name,
        subjects=(node.name,),
        node=node.name,
    )
    if node.fencing is not None:
        base = replace(base, text=node.note, since_s=node.silent_s)
        return _describe_victim(node, node.fencing, base, has_methods=has_methods)
    if node.in_rollout and not node.was_fenced:
        text = f"{node.name} is being updated by a rollout"
        return replace(base, text=text, kind=ProblemKind.ROLLOUT.value, state="being updated", planned=True)
    match node.condition:
        case NodeCondition.OFFLINE if not node.estranged:
            return _describe_offline_node(node, status, base)
        case NodeCondition.MAINTENANCE:
            return replace(
                base,
                text=f"{node.name} is in maintenance, and its services are not managed",
                kind=ProblemKind.NODE_MAINTENANCE.value,
                state="in maintenance",
                risk="its services are not monitored or recovered",
                planned=True,
                remedy=Remedy(RemedyOperation.END_NODE_MAINTENANCE.value, (node.name,)),
            )
        case NodeCondition.STANDBY:
            return replace(
                base,
                text=f"{node.name} is drained and accepts no services",
                kind=ProblemKind.NODE_STANDBY.value,
                state="in standby",
                cause=node.standby_reason,
                planned=True,
                cure=("standfast", "node", "unstandby", node.name),
                remedy=Remedy(RemedyOperation.UNSTANDBY.value, (node.name,)),
            )
        case _:
            return None


def _describe_offline_node(node: NodeStatus, status: Status, base: Problem) -> Problem:
    """Return the problem of a node that nothing waits for. Its remedy can run only once the machine is up."""
    mode = "maintenance" if node.name in list_nodes_in_maintenance(status) else "standby"
    offline = replace(
        _add_start_remedy(base, node.name),
        severity=Severity.DANGER,
        text=f"{node.name} is down{node.note_summary and f': {node.note_summary}'}",
        kind=ProblemKind.NODE_OFFLINE.value,
        state=f"offline, in {mode}" if node.drained else "offline",
    )
    if node.was_fenced:
        since_s = node.membership.lost_s or node.membership.fenced_s
        return replace(
            offline,
            cause="it was fenced and has not rejoined",
            advice=_RECONNECT.format(node.name),
            since_s=since_s,
        )
    if node.drained or status.maintenance is not None:
        return replace(offline, severity=Severity.HINT, cause=node.standby_reason, planned=True)
    if node.is_lost_unfenced:
        return replace(offline, cause=node.note_summary, advice=_RECONNECT.format(node.name))
    cause = "it was stopped, or is rebooting"
    return replace(
        offline,
        text=f"{node.name} is down: {cause}",
        cause=cause,
        advice=f"wait if it is rebooting; if it has left for good, run standfast node remove {node.name} on another "
        "node; otherwise start it",
        grace_s=REBOOT_S_MAX,
    )


def _describe_victim(
    node: NodeStatus, fencing: FencingProgress, base: Problem, *, has_methods: bool
) -> Problem:
    lost = replace(
        base,
        severity=Severity.DOWN,
        place=Place("fencing", node.name),
        kind=ProblemKind.NODE_LOST.value,
        state="lost, being fenced",
        cause=fencing.cause,
    )
    if fencing.is_exempt:
        return replace(lost, place=base.place, state="lost", remedy=fencing.remedy)
    confirmable = replace(
        lost,
        cure=("fence_ack_manual", node.name),
        remedy=Remedy(RemedyOperation.CONFIRM_FENCING.value, (node.name,)),
    )
    match fencing.phase:
        case FencingPhase.FAILED:
            times = "once" if fencing.failures == 1 else f"{fencing.failures} times"
            state, advice = "lost, no fence device", f"power {node.name} off and confirm that"
            if has_methods and fencing.failures:
                state, advice = (
                    f"lost, fencing failed {times}",
                    f"fix the cause (fencing is retried), or {advice}",
                )
            if name := fencing.blocked_address.removeprefix("service:"):
                advice = (
                    f"to avoid the next such wait, run standfast service set {quote(name)} requires=quorum; "
                    f"to end this one, power {node.name} off and confirm that"
                )
            return replace(confirmable, kind=ProblemKind.FENCING_FAILED.value, state=state, advice=advice)
        case FencingPhase.MANUAL if fencing.remedy is not None:
            advice = (
                f"if {node.name} stays off, run standfast fence confirm {node.name}; otherwise start all nodes"
                if fencing.remedy.operation == RemedyOperation.START_CLUSTER
                else f"reconnect or start {node.name}, or let this node fence it"
            )
            return replace(lost, state="lost, not fenced automatically", advice=advice, remedy=fencing.remedy)
        case FencingPhase.MANUAL:
            advice = f"power {node.name} off and confirm that"
            return replace(confirmable, state="lost, not fenced automatically", advice=advice)
        case FencingPhase.SUSPENDED:
            absent = replace(
                base,
                kind=ProblemKind.NODE_OFFLINE.value,
                state="absent during maintenance",
                risk="it may still be running services",
                planned=True,
            )
            return _add_start_remedy(absent, node.name)
        case FencingPhase.PENDING if node.online and not fencing.is_expelled:
            state = "its daemon is down"
            risk = "the node is fenced unless the daemon returns"
            waiting = replace(lost, severity=Severity.DANGER, state=state, cause="", risk=risk)
            return replace(waiting, severity=Severity.HINT, planned=True) if node.in_rollout else waiting
        case FencingPhase.PENDING:
            return replace(lost, state="lost, waiting to be fenced")
        case _:
            return lost
