"""Checks whether services would start on the nodes that may run them, and accepts differing configuration files."""

from collections.abc import Collection

from msgspec import Struct

from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import (
    ANSWER_S_MAX,
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
)
from standfast.operations.operation import Context
from standfast.operations.services.attributes import write_attribute
from standfast.operations.services.selection import require_services
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute
from standfast.wire.control.protocol import Failure, GetStatus, Status
from standfast.wire.control.readiness import (
    CHECK_S_MAX,
    CheckReadiness,
    NodeFinding,
    ReadinessAnswer,
    ServiceReadiness,
)
from standfast.wire.readiness import FindingKind, Readiness


class ReadinessResult(Struct, frozen=True, kw_only=True):
    """The results of a check. Those of `silent_nodes` are older. `changed` means that a difference was accepted."""

    changed: bool
    services: tuple[ServiceReadiness, ...]
    silent_nodes: tuple[str, ...]


class CheckServices(Struct, frozen=True, kw_only=True):
    """Check these services, or all if there are none, on every active member."""

    services: tuple[ServiceName, ...] = ()
    accepts_differences: bool = False

    def plan(self, context: Context) -> CheckReadiness:
        """Return the call. Raises StandfastError if a service does not exist."""
        require_services(_fetch_status(context.ask), self.services)
        return CheckReadiness(services=tuple(dict.fromkeys(map(get_configured_name, self.services))))

    def execute(self, context: Context, plan: CheckReadiness) -> ReadinessResult:
        """Wait for the check, and return its results. Raises StandfastError."""
        context.reporter.report(f"Waiting up to {CHECK_S_MAX:.0f} s for the nodes to check the services")
        answer = context.ask(plan, timeout_s=ANSWER_S_MAX)
        if not isinstance(answer, ReadinessAnswer):
            code = answer.code if isinstance(answer, Failure) else "request-failed"
            raise StandfastError(describe_unexpected_response(answer), code=code)
        rows = _fetch_rows(context.ask, plan)
        new = [
            difference
            for row in rows
            for difference in row.differences
            if self.accepts_differences and not difference.is_accepted
        ]
        for difference in new:
            write_attribute(
                context.ask,
                NodeAttribute(
                    CLUSTER, difference.attribute, ",".join(difference.versions), AttributeKind.DURABLE
                ),
            )
        return ReadinessResult(
            changed=bool(new),
            services=_fetch_rows(context.ask, plan) if new else rows,
            silent_nodes=answer.silent_nodes,
        )


def find_start_obstacles(
    ask: DaemonRequestSender, services: Collection[ServiceName], nodes: Collection[str]
) -> dict[ServiceName, list[NodeFinding]]:
    """Make these nodes check the services now, and return what would make a start fail, by configured service.

    What is unknown is no obstacle: a node that does not answer, or a check that times out or is refused.
    Raises StandfastError without a status.
    """
    names = tuple(dict.fromkeys(map(get_configured_name, services)))
    if not names or not nodes:
        return {}
    call = CheckReadiness(services=names, is_for_plan=True, nodes=tuple(nodes))
    if not isinstance(answer := ask(call, timeout_s=ANSWER_S_MAX), ReadinessAnswer):
        return {}
    checked, obstacles = set(nodes).difference(answer.silent_nodes), dict[ServiceName, list[NodeFinding]]()
    for row in _fetch_rows(ask, call):
        for finding in row.findings:
            if (
                finding.node in checked
                and finding.readiness == Readiness.NOT_READY
                and finding.kind not in (FindingKind.DUPLICATE, FindingKind.VALIDATION)
            ):
                obstacles.setdefault(row.service, []).append(finding)
    return obstacles


def _fetch_rows(ask: DaemonRequestSender, call: CheckReadiness) -> tuple[ServiceReadiness, ...]:
    rows = _fetch_status(ask).readiness
    return tuple(row for row in rows if not call.services or row.service in call.services)


def _fetch_status(ask: DaemonRequestSender) -> Status:
    status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.services is None:
        raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
    return status
