"""Explains to a person why a request for a service has failed: one cause and one remedy. Pure."""

import shlex
from collections.abc import Iterable

from standfast.conf.instances import get_configured_name, get_copy_node, make_copy_name
from standfast.ids import ServiceName
from standfast.messages.instance_names import label_instance, label_instance_on_node
from standfast.operations.services.selection import find_unfreeze_command, select_services
from standfast.operations.services.service_operation import (
    ServiceOperation,
    describe_failure,
    describe_unstored_decision,
)
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import ServiceOperationResult, ServiceStatus, Status
from standfast.wire.health import CauseKind
from standfast.wire.ledger import LedgerLine
from standfast.wire.operations import Code, Operation

_VERBS = {Operation.RELOCATE: "move", Operation.CONVALESCE: "repair", Operation.CLEANUP: "clean up"}


def explain_refusal(request: ServiceOperation, answer: ServiceOperationResult, status: Status) -> str:
    """Return the message for a request that has failed. `status` is from after the answer."""
    name, rows = label_instance(request.service), select_services(status, [request.service])
    if answer.not_durable:
        return f"{name}: {describe_unstored_decision(answer)}"
    if answer.code is Code.FROZEN and (frozen := [row.name for row in rows if row.frozen]):
        subject = request.service if len(frozen) == len(rows) else frozen[0]
        return f"{label_instance(subject)} is frozen; first run: {find_unfreeze_command(status, subject)}"
    if answer.code is Code.INVALID and rows and all(row.state == "disabled" for row in rows):
        return f"{name} is disabled; start it with: {_format_command('enable', request.service)}"
    if answer.code in (Code.FAIL, Code.ABORT) and status.maintenance is None:
        online = {node.name for node in status.nodes if node.online and not node.victim}
        for row in (row for row in rows if row.cause and row.cause.node in online):
            if text := _explain_failure(request, row, answer.text):
                return text
    if request.operation is Operation.RELOCATE and (
        text := _explain_refused_move(request, answer, rows, status)
    ):
        return text
    if answer.code is Code.WARNING:  # the request has taken effect
        return f"{name}: {answer.text or describe_failure(answer)}"
    verb = _VERBS.get(request.operation, request.operation.value)
    return f"cannot {verb} {name}: {answer.text or describe_failure(answer)}"


def explain_detour(service: ServiceName, owner: str, events: Iterable[LedgerLine]) -> str:
    """Return why a service runs on `owner` instead of its target, from the events of the request; or ""."""
    for line in events:
        is_own = service in (line.subject, get_configured_name(ServiceName(line.subject)))
        if is_own and line.event == "service.recoverable" and line.detail:
            name = label_instance_on_node(line.subject)
            return f"{name} failed to start on {line.node} ({line.detail}), and runs on {owner} instead"
    return ""


def _explain_refused_move(
    request: ServiceOperation, answer: ServiceOperationResult, rows: list[ServiceStatus], status: Status
) -> str:
    """Return the remedy if the target is banned or occupied, or an instance of a clone must be named; otherwise ""."""
    names = {request.service, *(row.name for row in rows)}
    for ban in list_bans(status.attributes) if answer.code is Code.DEPEND else ():
        if ban.node == request.target and ban.service in names:
            command = f"{_format_command('clear', ban.service)} {ban.node}"
            return f"{label_instance(ban.service)} is banned from {ban.node}; first run: {command}"
    clone = get_configured_name(request.service)
    if (
        get_copy_node(request.service)
        and request.target
        and any(
            service.name == make_copy_name(clone, request.target) and service.state == "started"
            for service in status.services or ()
        )
    ):
        command = _format_command("disable", request.service)
        cause = f"{request.target} already runs a copy of {label_instance(clone)}"
        return f"{cause}; choose another node, or stop this copy: {command}"
    choices = [row.name for row in rows if row.name != request.service and row.name in answer.text]
    if answer.code is Code.INVALID and choices[1:]:
        command = f"{_format_command('move', choices[0])} {request.target or ''}".rstrip()
        return f"{label_instance(request.service)} runs on several nodes; name what to move, as in: {command}"
    return ""


def _explain_failure(request: ServiceOperation, row: ServiceStatus, answer: str) -> str:
    """Describe the failed start or stop of an instance if the answer is about it; otherwise return ""."""
    cause = row.cause
    if cause is None or cause.kind != CauseKind.FAILURE or row.waits_for == "removal":
        return ""
    service = get_configured_name(row.name)
    remedy = f"fix that, then run: {_format_command('cleanup', service)}"
    if row.state == "failed" and cause.action == "stop":
        if request.operation is Operation.CLEANUP:  # which has just failed again
            remedy = f"fix that and retry, or stop it by hand and run: {_format_command('confirm-stopped', service)}"
        name = label_instance_on_node(row.name)
        return f"{name} failed to stop on {cause.node} and may still run there ({cause.text}); {remedy}"
    if row.state == "stopped" and cause.action == "start" and cause.text in answer:
        where = "" if get_copy_node(row.name) else f"on {cause.node}: "
        return f"{label_instance(row.name)} cannot start ({where}{cause.text}); {remedy}"
    return ""


def _format_command(subcommand: str, service: str) -> str:
    return f"standfast service {subcommand} {shlex.quote(service.removeprefix('service:'))}"
