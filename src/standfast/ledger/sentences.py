"""Formats event log entries as human-readable sentences."""

from collections.abc import Sequence

from msgspec.structs import replace

from standfast.conf.instances import is_primary
from standfast.ledger.line_fields import (
    describe_operation,
    format_operation,
    get_migration_route,
    get_reason,
    get_requester_fields,
    is_missing_fence_method,
)
from standfast.wire.control.fencing import NO_METHOD_TEXT
from standfast.wire.ledger import DAEMON_STARTED, EXEMPT, WOKE, LedgerLine
from standfast.wire.reasons import OWNER_LOST, ReasonCode

_EVENT_TEMPLATES = {
    "member.lost": "{subject} was lost: {text}",
    "member.missed": "{node} lost contact with {subject}",
    "member.left": "{subject} left the cluster",
    "member.joined": "{subject} joined the cluster",
    "member.online": "{subject} is online and can run services",
    "member.away": "the daemon of {subject} is down, but the node is reachable",
    "node.manager-started": "rgmanager was started on {subject}",
    "node.manager-stopped": "rgmanager is stopped on {subject}: it runs no services",
    "cluster.halting": "all nodes were asked to stop",
    "node.drained": "{subject} was drained: its services move to other nodes",
    "node.undrained": "{subject} is no longer drained",
    "fence.awaited": "{subject} has to be fenced: {text}",
    "fence.victim": "{subject} has to be fenced: {text}",
    "fence.began": "{subject} is being fenced, {text}",
    "fence.failed": "{subject} could not be fenced: {words}",
    "config.activated": "cluster.conf changed from {text}",
    "config.node-removed": "{subject} was removed from the cluster",
    "quorum.awaited": "{subject} has no quorum yet: {text}",
    "quorum.lost": "{subject} lost quorum and stopped its services: {text}",
    "quorum.regained": "{subject} regained quorum",
    "power.probed": "{text}",
    "power.found-off": "{text}",
    "links.lost": "{subject} lost a link: {text}",
    "link.down": "{subject}: {text}",
    "health.degraded": "{subject}: {text}",
    "health.restored": "{subject}: {text}",
    "attribute.changed": "{subject}: {text}",
    "agent.pacemaker-call": "{subject}: {text}",
    "lock.lost": '{node} lost the lock "{subject}": {text}',
    "lock.killed": '{node} killed a holder of the lock "{subject}": {text}',
    "storage.ok": "{subject} works again {text}",
    "storage.inactive": "{subject} is no longer in use {text}",
    "storage.degraded": "{subject} is degraded {text}",
    "storage.unknown": "{subject} cannot be checked {text}",
    "storage.blocked": "{subject} is blocked {text}",
    "storage.failed": "{subject} failed {text}",
    "daemon.stalled": "{subject}: {text}",
    "watchdog.expiring": "{subject}: {text}",
    "replication.changed": "replication of {subject}: {text}",
    "failures.folded": "{subject}: {text}",
    "link.up": "{subject}: {text}",
    "maintenance.on": "maintenance mode is on: services are not monitored, and no node is fenced",
    "maintenance.off": "maintenance mode ended",
    "services.locked": "the services were locked: no service can start",
    "services.unlocked": "the services were unlocked",
    "daemon.started": "the daemon of {subject} started",
    "endpoint.failed": "{text}",
    "endpoint.checked": "{text}",
    "recovery.confirmed": "{it} has recovered on {node}: {text}",
    "part.down": "a resource failed on {node}: {words}",
    "parts.stopping": "resources are being replaced: {text}",
    "parts.started": "{text}",
    "start.alone": "{it} runs on {node}, and {text}",
    "fail.alone": "{it} failed on {node}: {words}",
    "stop.alone": "{node} stopped it while isolated: {text}",
    "daemon.ended": "the daemon of {subject} exited: {text}",
    "wait.began": "{it} waits {text}",
    "wait.ended": "{it} no longer waits {text}",
    "clone.resized": "{subject} now has {text}",
    "operator.refused": "the request failed: {text}",
}
_STANDBY_TEMPLATES = {
    "node.drained": "{} was put in standby",
    "node.undrained": "{} was taken out of standby",
}
_ROLE_TEMPLATES = {
    "service.stopping": "the copy on {node} has to be demoted{why}",
    "service.stopped": "there is no primary",
    "service.recovering": "there is no primary",
    "service.starting": "the copy on {node} is being promoted",
    "service.started": "the copy on {node} is the primary",
}
_FAILED_ACTIONS = {ReasonCode.START_FAILED: "start", ReasonCode.STOP_FAILED: "stop"}
_FAILED_ROLE_CHANGES = {ReasonCode.START_FAILED: "promotion", ReasonCode.STOP_FAILED: "demotion"}
_WITHOUT_REASON = frozenset({"service.changed", "service.not-changed"})
_FENCED = {
    "member": "{subject} rejoined and was not fenced",
    "left": "{subject} had left, and was not fenced",
    "override": "an operator declared that {subject} is off",
    "external": "{subject} was fenced by an operator",
}


def describe_event(line: LedgerLine, it: str = "it") -> str:
    """Describe an event in one sentence. `it` is how the sentence refers to a service."""
    if line.event == "operator.asked":
        return f"{get_requester(line)} asked to {line.text}"
    if line.event == "fence.done":
        return _describe_fencing_result(line)
    if is_missing_fence_method(line):
        return f"{line.subject} cannot be fenced: {NO_METHOD_TEXT}"
    if line.outcome == EXEMPT:
        return f"{line.subject} is offline: {line.text}"
    if line.event.startswith("service."):
        return f"{it} {_describe_service_event(line)}"
    if line.event == DAEMON_STARTED and line.unsure_ms:
        return f"{line.subject} lost power or was reset"
    if line.event == WOKE:
        return f"{line.subject} stalled for {line.silent_ms / 1000:.1f} s"
    known = _EVENT_TEMPLATES.get(line.event)
    if known is None:
        return f"{line.event} {line.subject}{': ' if line.text else ''}{line.text}"
    text = line.text
    if line.event == "member.lost":
        text = str(get_reason(line))
    elif line.event in ("daemon.ended", "quorum.lost"):  # the advice that follows no longer applies
        text = line.detail or line.text
    return known.format(
        it=it,
        subject=line.subject,
        node=line.node,
        text=text,
        words=(line.words or line.text)
        if line.event == "fence.failed"
        else (line.detail or line.words or line.text),
    )


def describe_event_for_service(line: LedgerLine, service: str) -> str:
    """Return the sentence for a line in the history of `service`. A line about another service names that service."""
    if line.subject == service:
        return describe_event(line)
    text = describe_event(line, line.subject)
    return (
        f"{line.subject}: {text}"
        if line.event.startswith(("endpoint.", "part.", "parts.", "stop.alone"))
        else text
    )


def describe_step(line: LedgerLine, service: str) -> str:
    """Describe a line in the history of `service` in the words of today's commands, with roles for a primary."""
    if line.event == "operator.asked" or line.event in _STANDBY_TEMPLATES:
        return describe_root_cause((line,))
    is_requested = line.event == "service.stopping" and get_reason(line).code is ReasonCode.REQUESTED
    if is_requested and (operation := format_operation(str(get_reason(line).arguments["operation"]), "it")):
        line = replace(line, words=f"an operator asked to {operation}")
    text = describe_event_for_service(line, service)
    if line.subject == service and is_primary(service) and line.event in _ROLE_TEMPLATES:
        why = get_service_reason(line)
        text = _ROLE_TEMPLATES[line.event].format(node=line.node, why=why and f": {why}")
    return text


def describe_failure(line: LedgerLine) -> str:
    """Return a clause for a failure of a service, such as "its stop failed on vapp2"."""
    action = _get_failed_action(line)
    return f"{f'its {action}' if action else 'it'} failed on {line.node}"


def describe_failure_with_reason(line: LedgerLine) -> str:
    """Return a clause that stands alone, such as "the stop of service:db failed on vapp2: target is busy"."""
    action, why = _get_failed_action(line), get_service_reason(line)
    return f"{action and f'the {action} of '}{line.subject} failed on {line.node}{why and f': {why}'}"


def get_requester(line: LedgerLine) -> str:
    """Return the requester of an operation, without the command."""
    return get_requester_fields(line).caller or f"an operator on {line.node}"


def split_requester(line: LedgerLine) -> tuple[str, str]:
    """Return the user behind a request, and how that user connected, such as "from 10.1.4.9"."""
    requester = get_requester_fields(line)
    return requester.user or get_requester(line), requester.origin


def describe_root_cause(chain: Sequence[LedgerLine]) -> str:
    """Describe the root cause of the last event in a chain."""
    first = chain[0]
    if first.event == "operator.asked":
        return f"{get_requester(first)} asked to {describe_operation(first)}"
    if first.event in _STANDBY_TEMPLATES:
        return _STANDBY_TEMPLATES[first.event].format(first.subject)
    if not first.event.startswith("service.") or first.subject != chain[-1].subject:
        return describe_event_for_service(first, chain[-1].subject)
    return get_service_reason(first) or f"it was {first.event.removeprefix('service.')}"


def get_service_reason(line: LedgerLine) -> str:
    """Return the reason for a service event, preferring the agent's message; "" if there is none."""
    if line.event in _WITHOUT_REASON:
        return line.text
    return line.detail or line.words or str(get_reason(line))


def _get_failed_action(line: LedgerLine) -> str:
    return (_FAILED_ROLE_CHANGES if is_primary(line.subject) else _FAILED_ACTIONS).get(
        get_reason(line).code, ""
    )


def _describe_fencing_result(line: LedgerLine) -> str:
    how, text = line.outcome, line.detail
    if how in _FENCED:
        return _FENCED[how].format(subject=line.subject)
    by = f" by {line.node}" if line.node else ""
    took = f" in {line.took_ms / 1000:.1f} s" if line.took_ms >= 100 else ""
    return f"{line.subject} was fenced{by}{took}{f' ({text})' if text else ''}"


def _describe_service_event(line: LedgerLine) -> str:
    state = line.event.removeprefix("service.")
    why = get_service_reason(line)
    since = f": {why}" if why else ""
    took = f"{line.took_ms / 1000:.1f} s" if line.took_ms >= 100 else ""
    match state:
        case "starting":
            return f"starts on {line.node}"
        case "started":
            return f"runs on {line.node}{f', its start took {took}' if took else ''}"
        case "stopping":
            return f"has to stop on {line.node}{since}"
        case "stopped" | "recovering" if get_reason(line) == OWNER_LOST:
            return "does not wait for fencing, because it has requires=quorum"
        case "stopped" | "recovering":
            return f"is stopped{f', which took {took}' if took else ''}"
        case "recoverable":
            return f"failed on {line.node}{since}"
        case "failed":
            return f"failed on {line.node}, and may still run there{since}"
        case "migrating":
            return f"migrates {get_migration_route(line)}"
        case "partial":
            return f"runs only partly on {line.node}{since}"
        case "whole":
            return "runs with all its resources again"
        case "renamed":
            return f"is the new name of {line.source}"
        case "forgotten":
            return "is no longer in cluster.conf"
        case _:
            return f"is {state}{since}"
