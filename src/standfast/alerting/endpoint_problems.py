"""The problems of running services whose endpoints fail or cannot be checked.

Pure.
"""

from collections.abc import Iterator
from shlex import quote

from msgspec.structs import replace

from standfast.alerting.problem_builder import build_warning, shorten_service_name
from standfast.wire.control.protocol import ServiceStatus, Status
from standfast.wire.endpoints import INVALID_CERTIFICATE, EndpointCondition, EndpointStatus
from standfast.wire.health import Problem, ProblemKind, Severity, WarningFields


def find_endpoint_problems(status: Status) -> Iterator[Problem]:
    """Yield a problem for each endpoint that fails, and a notice for each that only some nodes cannot reach."""
    found = [(row, endpoint) for row in status.services or () for endpoint in row.endpoints]
    served = {
        (row.service, endpoint.name) for row, endpoint in found if row.service and not endpoint.is_outage
    }
    for row, endpoint in found:
        if endpoint.condition == EndpointCondition.CHECKING or not endpoint.cause:
            continue
        is_planned = row.frozen or status.maintenance is not None
        is_covered = row.role != "primary" and (row.service, endpoint.name) in served
        severity = Severity.DANGER if endpoint.has_problem else Severity.HINT
        if endpoint.is_outage and not is_planned and not is_covered:
            severity = Severity.DOWN
        advice = (
            "repair it before the service is managed again" if is_planned else _choose_advice(row, endpoint)
        )
        yield replace(_build_problem(row, endpoint, advice), severity=severity, planned=is_planned)


def _build_problem(row: ServiceStatus, endpoint: EndpointStatus, advice: str) -> Problem:
    service, topic = row.service or row.name, f"endpoint {endpoint.name}"
    state, cause = endpoint.headline, endpoint.cause
    if endpoint.target not in cause:
        cause = f"{endpoint.target}: {cause}"
    if not endpoint.has_problem:  # worded alike for all services, so that one node's fault is one notice
        state, cause = "an endpoint answers, but not to every node", endpoint.cause
    elif row.is_copy:
        state, topic = f"{state} on {row.owner}", f"{topic} on {row.owner}"
    kind = ProblemKind.ENDPOINT_FAILED if endpoint.is_outage else ProblemKind.ENDPOINT_UNCERTAIN
    return replace(
        build_warning(service, WarningFields(state, advice), topic=topic, page="services", kind=kind),
        text=f"{service}: {state}: {cause}; {advice}",
        about=topic,
        cause=cause,
        public_cause=endpoint.public_cause,
        node=row.owner or "",
        since_s=row.down_since_s if endpoint.is_outage else 0,
    )


def _choose_advice(row: ServiceStatus, endpoint: EndpointStatus) -> str:
    name = quote(shorten_service_name(row.service or row.name))
    failing = ", ".join(check.node for check in endpoint.checks if check.text)
    if endpoint.condition == EndpointCondition.ANSWERS:
        return f"check the network and the client programs of {failing}"
    if endpoint.condition == EndpointCondition.STALE:
        return (
            f"fix it, or {row.owner} cannot take over; see: standfast service logs {name} --node {row.owner}"
        )
    if endpoint.condition == EndpointCondition.UNKNOWN:
        return f"fix the cause, or change the check with: standfast resource set {name} {quote(endpoint.name)} ..."
    if all(check.text.startswith(INVALID_CERTIFICATE) for check in endpoint.checks if check.text):
        return (
            "replace the certificate, or name its issuer and host with: "
            f"standfast resource set {name} {quote(endpoint.name)} ca_file=FILE server_name=NAME"
        )
    path = f"check the firewall of {row.owner} and the route from {failing}"
    if endpoint.isolated_node:
        path = f"check the switch port and VLAN of {endpoint.isolated_node}"
    if endpoint.condition == EndpointCondition.UNCONFIRMED:
        return f"{path}; until then, a move or failover to {failing} may cut off the clients"
    if endpoint.condition == EndpointCondition.DOWN:
        advice, operation = f"check the server on {row.owner} and what it depends on", "restart"
    else:
        advice, operation = path, "move"
    if endpoint.recoveries:
        return f"it has already been recovered, so {advice}, then run: standfast service cleanup {name}"
    if operation == "move" and endpoint.leader:
        name = quote(shorten_service_name(endpoint.leader))
    return advice if row.is_copy else f"{advice}, or run: standfast service {operation} {name}"
