"""Maintenance of one node: its services keep running but are frozen, and its standby keeps others from starting there.

The cluster makes each change in one step.
"""

from collections.abc import Iterator

from msgspec import Struct

from standfast.conf.instances import get_configured_name, is_primary
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import describe_unexpected_response, extract_status
from standfast.operations.operation import Context
from standfast.operations.services.attributes import forecast_writes
from standfast.operations.services.selection import resolve_node_name
from standfast.operations.services.service_operation import (
    PLAN_S_MAX,
    STATUS_S_MAX,
)
from standfast.operations.services.standby import wait_for_moves
from standfast.wire.attributes import NodeAttribute
from standfast.wire.control.maintenance import MAINTENANCE_NOTE, ChangeNodeMaintenance
from standfast.wire.control.protocol import PERMANENT, GetStatus, Move, Moves, ServiceStatus, Status
from standfast.wire.node_maintenance import (
    MaintenanceMark,
    build_maintenance_write,
    is_frozen_for_node,
    list_maintenance_marks,
)


class NodeMaintenancePlan(Struct, frozen=True, kw_only=True):
    """The `services` to freeze or unfreeze, and the `moves` that the end of the maintenance causes."""

    node: str
    services: tuple[ServiceName, ...]
    changes_standby: bool
    mark: NodeAttribute | None = None  # the write, unless the mark is as requested already
    warnings: tuple[str, ...] = ()
    moves: tuple[Move, ...] = ()

    @property
    def changed(self) -> bool:
        """Whether there is anything to do."""
        return bool(self.services) or self.changes_standby or self.mark is not None


class BeginNodeMaintenance(Struct, frozen=True):
    """Freeze what runs on a node, and then put the node in standby. A primary is frozen with its whole clone."""

    node: str

    def plan(self, context: Context) -> NodeMaintenancePlan:
        """Return the services to freeze. Raises StandfastError."""
        status, rows, node = _fetch_status(context, self.node)
        if not any(node_status.name == node and node_status.online for node_status in status.nodes):
            raise StandfastError(
                f"{node} is offline; to keep services off it, run: standfast node standby {node}",
                code="node-not-member",
            )
        own = [row for row in rows if row.owner == node]
        if busy := next((row for row in own if row.state != "started"), None):
            raise StandfastError(
                f"{busy.name} is {busy.state}; retry after: standfast wait", code="request-failed"
            )
        clones = {get_configured_name(row.name) for row in own if is_primary(row.name)}
        subjects = {row.name: row.service if row.service in clones else row.name for row in own}
        pending = dict.fromkeys(ServiceName(subjects[r.name]) for r in own if r.freeze_lifetime != PERMANENT)
        is_drained = node in _list_drained_nodes(status)
        warnings = [
            f"{name} has a primary on {node}, so its other copies are frozen too"
            for name in pending
            if name in clones
        ]
        old = list_maintenance_marks(status).get(node)
        is_marked = old is not None and is_drained
        if not is_marked:
            frozen = dict.fromkeys(subjects[row.name] for row in own if row.frozen)
            warnings += [
                f"{name} is frozen already, and is unfrozen when this maintenance ends" for name in frozen
            ]
        mark = MaintenanceMark(
            keeps_standby=is_drained and (old is None or old.keeps_standby),
            services=frozenset(subjects.values()).union(old.services if old else ()),
        )
        write = build_maintenance_write(node, mark)
        forecast_writes(context.ask, (write,))  # refuses a caller without the permission
        return NodeMaintenancePlan(
            node=node,
            services=tuple(pending),
            changes_standby=not is_drained,
            mark=None if is_marked and write == build_maintenance_write(node, old) else write,
            warnings=tuple(warnings),
        )

    def execute(self, context: Context, plan: NodeMaintenancePlan) -> None:
        """Freeze the services and put the node in standby, in one step. Raises StandfastError."""
        _send_change(context, ChangeNodeMaintenance(nodename=plan.node, is_on=True))
        for name in () if context.is_brief else plan.services:
            context.reporter.report(f"{name} is frozen permanently")


class EndNodeMaintenance(Struct, frozen=True):
    """Probe the services of a node, adopt them where they run, unfreeze them, and end the standby."""

    node: str

    def plan(self, context: Context) -> NodeMaintenancePlan:
        """Return the services to unfreeze. Raises StandfastError."""
        status, rows, node = _fetch_status(context, self.node)
        drained, marks = _list_drained_nodes(status), list_maintenance_marks(status)
        if node not in marks:
            return NodeMaintenancePlan(node=node, services=(), changes_standby=False)
        ends_standby = node in drained and not marks[node].keeps_standby
        services, warnings = [], []
        if not any(node_status.name == node and node_status.online for node_status in status.nodes):
            warnings.append(f"{node} is offline and cannot be probed; stop what you have started there")
        if node in drained and not ends_standby:
            warnings.append(
                f"{node} was put in standby separately, and stays so; end that with: standfast node unstandby {node}"
            )
        for name in dict.fromkeys(_iter_frozen_subjects(rows, node, marks[node])):
            frozen = (row for row in rows if row.service == name and row.frozen)
            owners = {row.owner for row in frozen if is_primary(row.name)}
            others = owners & (marks.keys() - {node})
            if others:  # their copies would be stopped
                names = ", ".join(sorted(filter(None, others)))
                warnings.append(f"{name} stays frozen until the maintenance of {names} ends")
            else:
                services.append(name)
        forecast_writes(
            context.ask, (build_maintenance_write(node, None),)
        )  # refuses a caller without the permission
        moves = _send_change(context, ChangeNodeMaintenance(nodename=node, is_on=False, plan=True))
        return NodeMaintenancePlan(
            node=node,
            services=tuple(services),
            changes_standby=ends_standby,
            mark=build_maintenance_write(node, None),
            warnings=tuple(warnings),
            moves=moves,
        )

    def execute(self, context: Context, plan: NodeMaintenancePlan) -> None:
        """End the maintenance, and wait for the planned moves that the probes have left necessary. Raises StandfastError."""
        pending = _send_change(context, ChangeNodeMaintenance(nodename=plan.node, is_on=False))
        planned = {move.service for move in plan.moves}
        moves = [move for move in pending if move.service in planned]
        for name in plan.services:
            context.reporter.report(f"{name} is unfrozen")
        if not wait_for_moves(moves, (plan.node,), context, must_run=False):
            raise StandfastError(
                f"the maintenance of {plan.node} has ended, but a service did not start; see: standfast status",
                code="request-failed",
            )


def _send_change(context: Context, call: ChangeNodeMaintenance) -> tuple[Move, ...]:
    """Return the moves that follow the change. Raises StandfastError."""
    answer = context.ask(call, timeout_s=PLAN_S_MAX if call.plan else None, progress=context.reporter.warn)
    if not isinstance(answer, Moves):
        raise StandfastError(describe_unexpected_response(answer), code="request-failed")
    return answer.moves


def _fetch_status(context: Context, node: str) -> tuple[Status, tuple[ServiceStatus, ...], str]:
    """Return the status, its services and the node's full name."""
    status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
    if status.maintenance is not None:
        raise StandfastError(MAINTENANCE_NOTE, code="in-maintenance")
    if status.services is None:
        raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
    return status, status.services, resolve_node_name(status, node)


def _list_drained_nodes(status: Status) -> set[str]:
    return {node.name for node in status.nodes if node.drained}


def _iter_frozen_subjects(
    rows: tuple[ServiceStatus, ...], node: str, mark: MaintenanceMark
) -> Iterator[ServiceName]:
    """Yield what is frozen on a node, or by its maintenance. A copy stands for its clone if the primary is frozen."""
    clones = {row.service for row in rows if row.frozen and is_primary(row.name)}
    for row in rows:
        is_own = (row.owner or row.last_owner) == node or not mark.services.isdisjoint(
            (row.name, row.service)
        )
        if is_frozen_for_node(row, node, mark) or (row.frozen and is_own):
            yield ServiceName(row.service) if row.service in clones else row.name
