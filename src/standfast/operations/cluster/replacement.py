"""The steps that a restore, an upgrade, a declaration and their revert have in common.

The new data are prepared, all copies are stopped, the cluster records the data, and they are put into service. Until that
record, a failure changes nothing. After it, repeating the command completes the work.
Source: docs/dev/decisions/declared-data.md.
"""

import secrets
from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.edit.element_paths import LocatedElement
from standfast.conf.edit.postgresql_edits import AGENT
from standfast.conf.edit.resource_edits import find_definition, list_resources, set_resource
from standfast.conf.edit.service_edits import list_services
from standfast.conf.instances import get_configured_name
from standfast.conf.syntax.document import Document
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import ServiceName
from standfast.operations.cluster.context import ClusterContext, ClusterPlan
from standfast.operations.cluster.coordinator import LocalCoordinator
from standfast.operations.cluster.live_change import await_status
from standfast.operations.cluster.replica_progress import fetch_service_status, wait_for_standbys
from standfast.operations.config.change import Edit
from standfast.operations.daemon_client import ANSWER_S_MAX, describe_unexpected_response
from standfast.operations.services.attributes import write_attribute
from standfast.operations.services.replicas import fetch_replicated_clones
from standfast.operations.services.service_operation import ServiceOperation, describe_failure, is_success
from standfast.text import match_node_name
from standfast.wire.control.protocol import Acknowledged, Status
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction, ReplicaStatus
from standfast.wire.operations import Operation
from standfast.wire.reasons import ReasonCode
from standfast.wire.steps.replacements import (
    CANCELED,
    REPLACED_MAX,
    DataAction,
    DataFacts,
    ReplaceData,
    Replacement,
    ReplacementKind,
    build_journal_write,
    describe_journal,
    find_journal,
)

STOP_S_MAX = 300.0

Preparation = Callable[[Replacement], str]
"""Prepares the new data on the journal's node, and returns their identity. It is repeated after an interruption."""


class Database(Struct, frozen=True, kw_only=True):
    """A replicated PostgreSQL database. `nodes` are those of its copies that are online."""

    clone: ReplicaStatus
    parameters: dict[str, str]
    nodes: tuple[str, ...]
    standby_nodes: tuple[str, ...]  # online, but running no services
    is_enabled: bool
    journal: Replacement | None

    @property
    def service(self) -> ServiceName:
        """The clone's full name."""
        return ServiceName(self.clone.service)

    @property
    def name(self) -> str:
        """The clone's name in commands."""
        return self.clone.service.removeprefix("service:")

    @property
    def absent_nodes(self) -> list[str]:
        """The nodes that hold a copy and are not online."""
        return [copy.node for copy in self.clone.copies if copy.node not in self.nodes]


class ReplacementPlan(ClusterPlan, frozen=True, kw_only=True):
    """A new or interrupted replacement."""

    database: Database
    journal: Replacement


def open_database(context: ClusterContext, service: ServiceName) -> Database:
    """Read a clone's state, and connect to its nodes. Raises StandfastError unless its data can be replaced now."""
    require_managed(fetch_service_status(context), service)
    database = connect_database(context, service)
    if database.clone.upstream:
        raise StandfastError(str(ReasonCode.REPLICA_HAS_UPSTREAM()), code="request-failed")
    return database


def connect_database(context: ClusterContext, service: ServiceName) -> Database:
    """Read a clone's state, and connect to its nodes. Raises StandfastError."""
    (clone,) = fetch_replicated_clones(context.ask, service)
    status, document = fetch_service_status(context), context.coordinator.read_config()
    resource = find_definition(document, find_resource(document, clone.service)).element
    rows = [
        service_status
        for service_status in status.services or ()
        if get_configured_name(service_status.name) == clone.service
    ]
    holders = [node for node in status.nodes if node.online and node.name in {c.node for c in clone.copies}]
    context.access.connect(node.name for node in holders)
    return Database(
        clone=clone,
        parameters={name: value for name, value in resource.attributes if name != "password"},
        nodes=tuple(node.name for node in holders),
        standby_nodes=tuple(n.name for n in holders if n.drained or n.manager_stopped or not n.manager),
        is_enabled=any(row.state != "disabled" for row in rows if row.is_copy),
        journal=find_journal(status, clone),
    )


def choose_node(database: Database, name: str) -> str:
    """Return the full name of the node that is to have the new data. Raises StandfastError."""
    usable = [node for node in database.nodes if node not in database.standby_nodes]
    if node := match_node_name(name, usable):
        return node
    text = f'"{name}" is not an online node that can run {database.name}; choose from: {", ".join(usable)}'
    raise StandfastError(text, code="nodes-unfit")


def find_resumable(database: Database, kind: ReplacementKind, request: str) -> Replacement | None:
    """Return the journal of this request, or None if it is a new one. Raises StandfastError if another is pending."""
    journal = database.journal
    if journal is None:
        return None
    if (journal.kind, journal.request) == (kind, request) and not journal.is_confirmed:
        return (
            journal if journal.is_committed(database.clone) or journal.term == database.clone.term else None
        )
    is_open = journal.kind is ReplacementKind.RESTORE and not journal.is_confirmed
    if not journal.is_finished or is_open or journal.old_paths:
        raise StandfastError("; ".join(describe_journal(journal, database.clone)), code="request-failed")
    return None


def begin_journal(
    database: Database, kind: ReplacementKind, request: str, node: str, facts: Mapping[str, DataFacts]
) -> Replacement:
    """Return the journal of a new replacement, given the facts of the online nodes."""
    clone, earlier = database.clone, database.journal
    if earlier and not earlier.is_committed(clone):
        earlier = earlier.earlier
    used = [data_facts.timeline for data_facts in facts.values()]
    used += [
        int(promotion.timeline) + 1 for promotion in clone.promotions[-1:] if promotion.timeline.isdecimal()
    ]
    return Replacement(
        kind=kind,
        request=request,
        node=node,
        token=secrets.token_hex(8),
        term=clone.term,
        timeline=max(used, default=0),
        old_identity=clone.identity,
        replaced=tuple(filter(None, (*(earlier.replaced if earlier else ()), clone.identity)))[
            -REPLACED_MAX:
        ],
        was_enabled=database.is_enabled,
        had_primary=[promotion.node for promotion in clone.promotions[-1:]] == [node],
        earlier=earlier and replace(earlier, earlier=None),
    )


def plan_resumption(database: Database, journal: Replacement) -> ReplacementPlan:
    """Return the plan that completes an interrupted replacement, or waits for a finished one."""
    if not journal.is_installed:
        choose_node(database, journal.node)
    change = f"resume the interrupted {journal.kind} of {database.name} on {journal.node}"
    return ReplacementPlan(
        summary=f"The {journal.kind} of {database.name} is complete",
        changes=() if journal.is_finished else (change,),
        consequence="" if journal.is_finished else "replaces the database",
        database=database,
        journal=journal,
    )


def describe_reseeds(database: Database, node: str) -> list[str]:
    """Return the plan line for the other copies."""
    others = ", ".join(copy.node for copy in database.clone.copies if copy.node != node)
    later = f" ({', '.join(database.absent_nodes)}: once online)" if database.absent_nodes else ""
    return [f"seed {others}{later}, and keep the old data there until you confirm"] if others else []


def describe_lost_slots(database: Database) -> list[str]:
    """Return the plan line for the replication slots of other tools, which the new data do not have."""
    reports = (copy.report for copy in database.clone.copies if copy.is_primary and copy.report)
    slots = ", ".join(slot for report in reports for slot in report.slots)
    return [f"give up the replication slots {slots}"] if slots else []


def warn_of_obstacles(context: ClusterContext, facts: Mapping[str, DataFacts], primary: str) -> None:
    """Warn of each secondary whose seed would fail."""
    for node, data_facts in facts.items():
        if data_facts.obstacle and node != primary:
            context.reporter.warn(f"{node} cannot be seeded yet: {data_facts.obstacle}")


def require_unchanged(context: ClusterContext, database: Database) -> None:
    """Raise StandfastError if another command has changed the journal since the plan, which may be old by now."""
    if _fetch_state(context, database)[1] != database.journal:
        text = f"another command has changed the data of {database.name}; see: standfast replica status"
        raise StandfastError(text, code="request-failed")


def run_step(context: ClusterContext, node: str, step: ReplaceData) -> DataFacts:
    """Run a step on a node until it is done, and report its progress. Raises StandfastError."""
    shown = ""
    while True:
        facts = context.access.run_step(node, step, None).data
        assert facts is not None
        if facts.progress not in ("", shown):
            context.reporter.report(f"{node}: {(shown := facts.progress)}")
        if facts.is_done:
            return facts


def run_on_nodes(context: ClusterContext, nodes: Sequence[str], step: ReplaceData) -> dict[str, DataFacts]:
    """Run a step on several nodes at once. Raises StandfastError with every failure."""
    return context.access.map(nodes, lambda node: run_step(context, node, step))


def build_path_edit(service: str, paths: Mapping[str, str]) -> Edit:
    """Return the edit that sets parameters of the clone's resource."""
    return lambda document: set_resource(document, find_resource(document, service), dict(paths))


def carry_out(
    context: ClusterContext,
    plan: ReplacementPlan,
    *,
    while_running: Preparation | None = None,
    while_stopped: Preparation | None = None,
) -> None:
    """Do what the journal shows to be missing, and wait for the secondaries. Raises StandfastError."""
    database, journal = plan.database, plan.journal
    require_unchanged(context, database)
    try:
        if not journal.is_committed(database.clone):
            journal = _commit(context, database, journal, while_running, while_stopped)
        if not journal.is_installed:
            journal = _install(context, database, journal)
        if not journal.is_finished:
            context.reporter.report(f"Starting {database.name} on {journal.node}")
            _operate(context, database, Operation.ENABLE)
            _update_journal(context, database, replace(journal, is_finished=True))
    except (StandfastError, KeyboardInterrupt) as failure:
        if (
            isinstance(failure, KeyboardInterrupt)
            or journal.is_committed(database.clone)
            or journal is not plan.journal
        ):
            failure.add_note(
                f"{database.name} may be stopped, because {_describe_unfinished(database, journal)}"
            )
        raise
    wait_for_standbys(context, database.name, (), absent=(*database.absent_nodes, *database.standby_nodes))


def cancel_replacement(context: ClusterContext, database: Database, journal: Replacement) -> None:
    """Undo a replacement that the cluster has not recorded. Raises StandfastError."""
    _discard_preparation(context, database, journal)
    if journal.has_stopped and journal.was_enabled:
        _operate(context, database, Operation.ENABLE)
    write_journal(context, database, journal.earlier)


def write_journal(context: ClusterContext, database: Database, journal: Replacement | None) -> None:
    """Store the journal on all nodes, or with None delete it."""
    write_attribute(context.ask, build_journal_write(database.service, journal))


def _commit(
    context: ClusterContext,
    database: Database,
    journal: Replacement,
    while_running: Preparation | None,
    while_stopped: Preparation | None,
) -> Replacement:
    """Prepare the data, stop all copies and declare the data. A failure before the declaration is rolled back."""
    outdated = database.journal
    if outdated and outdated.token != journal.token and not outdated.is_committed(database.clone):
        _discard_preparation(context, database, outdated)
    write_journal(context, database, journal)
    try:
        if journal.kind is ReplacementKind.UPGRADE:  # the stage of an earlier attempt would prevent a seed
            step = ReplaceData(
                action=DataAction.CANCEL, parameters=database.parameters, other_paths=journal.paths
            )
            run_on_nodes(context, [node for node in database.nodes if node != journal.node], step)
        if while_running:
            journal = replace(journal, identity=while_running(journal))
        if _fetch_state(context, database)[0].term != journal.term:
            raise StandfastError(str(ReasonCode.REPLICA_TERM_CHANGED()), code="request-failed")
        require_managed(fetch_service_status(context), database.service)
        journal = _update_journal(context, database, replace(journal, has_stopped=True))
        _stop_copies(context, database)
        if while_stopped:
            journal = replace(journal, identity=while_stopped(journal))
        _declare(context, database, _update_journal(context, database, journal))
    except StandfastError as failure:
        try:
            clone, stored = _fetch_state(context, database)
            if journal.is_committed(clone):
                return journal  # only the answer was lost
            may_go_on = isinstance(failure, UnreachableError) and not journal.has_stopped
            # A rollback cannot enable a clone that the cluster does not manage, so the prepared data are kept.
            if may_go_on or _describe_unmanaged(fetch_service_status(context), database.service):
                failure.add_note(_describe_unfinished(database, journal))
            elif stored and stored.token == journal.token:
                cancel_replacement(context, database, stored)
                failure.add_note(f"the {journal.kind} was canceled")
        except StandfastError as error:
            failure.add_note(f"the rollback is incomplete: {error}")
            failure.add_note(_describe_unfinished(database, journal))
        raise
    return journal


def _describe_unmanaged(status: Status, service: str) -> str:
    """Return why the cluster would not stop or start the clone now, or "" if it would."""
    if status.maintenance:
        return str(ReasonCode.IN_MAINTENANCE())
    if any(
        service_status.frozen
        for service_status in status.services or ()
        if get_configured_name(service_status.name) == service
    ):
        return f"{service} is frozen; run: standfast service unfreeze"
    return ""


def require_managed(status: Status, service: str) -> None:
    """Raise StandfastError if the cluster would not stop or start the clone now."""
    if reason := _describe_unmanaged(status, service):
        raise StandfastError(reason, code="request-failed")


def _fetch_state(context: ClusterContext, database: Database) -> tuple[ReplicaStatus, Replacement | None]:
    status = fetch_service_status(context)
    if clone := next(
        (replicas for replicas in status.replicas if replicas.service == database.service), None
    ):
        return clone, find_journal(status, clone)
    raise StandfastError(
        f"{database.name} was removed or renamed; see: standfast replica status", code="request-failed"
    )


def _update_journal(context: ClusterContext, database: Database, journal: Replacement) -> Replacement:
    """Store a journal's progress, and return the journal. Raises StandfastError if another command has ended it."""
    stored = _fetch_state(context, database)[1]
    if stored is None or stored.token != journal.token:
        raise StandfastError(CANCELED, code="request-failed")
    write_journal(context, database, journal)
    return journal


def _describe_unfinished(database: Database, journal: Replacement) -> str:
    return "; ".join(describe_journal(journal, database.clone))


def _declare(context: ClusterContext, database: Database, journal: Replacement) -> None:
    call = ChangeReplica(
        action=ReplicaAction.DECLARE,
        service=database.service,
        node=journal.node,
        data_id=journal.token,
        identity=journal.identity,
        term=journal.term,
    )
    if not isinstance(answer := context.ask(call, timeout_s=ANSWER_S_MAX), Acknowledged):
        raise StandfastError(describe_unexpected_response(answer), code="request-failed")


def _install(context: ClusterContext, database: Database, journal: Replacement) -> Replacement:
    _update_journal(context, database, journal)  # once this is on disk, so is the declaration
    if database.is_enabled and journal.is_committed(database.clone):  # after an interruption
        _stop_copies(context, database)
    if journal.kind is ReplacementKind.UPGRADE:
        old = database.parameters | journal.old_paths
        step = ReplaceData(action=DataAction.MIGRATE_SETTINGS, parameters=old, other_paths=journal.paths)
        run_on_nodes(context, database.nodes, step)
        for node in database.absent_nodes if "directory" in journal.paths else ():
            context.reporter.warn(
                f"{node} is not online; copy its *.local.conf files to the new version by hand"
            )
    if journal.paths:  # the plan has shown this change, and it stops nothing
        LocalCoordinator(context, lambda _: None).submit(build_path_edit(database.service, journal.paths))
    is_revert = journal.kind is ReplacementKind.REVERT
    step = ReplaceData(
        action=DataAction.INSTALL,
        parameters=database.parameters | journal.paths,
        other_paths=journal.old_paths,
        token=journal.token,
        identity=journal.identity,
        source_identity=journal.source_identity,
        timeline=journal.timeline,
        old_token=journal.earlier.token if is_revert and journal.earlier else "",
    )
    run_step(context, journal.node, step)
    return _update_journal(context, database, replace(journal, is_installed=True))


def _discard_preparation(context: ClusterContext, database: Database, journal: Replacement) -> None:
    """End the node's work. If the node is offline, it has none, and its agent deletes the stage later."""
    if journal.node in database.nodes and journal.kind is not ReplacementKind.REVERT:
        step = ReplaceData(
            action=DataAction.CANCEL,
            parameters=database.parameters,
            other_paths=journal.paths,
            token=journal.token,
        )
        run_step(context, journal.node, step)


def _stop_copies(context: ClusterContext, database: Database) -> None:
    def describe_running(status: Status) -> str:
        rows = (
            service
            for service in status.services or ()
            if get_configured_name(service.name) == database.service
        )
        is_stopped = status.services is not None and not any(row.owner for row in rows)
        return "" if is_stopped else str(ReasonCode.REPLICA_NOT_STOPPED(service=database.service))

    context.reporter.report(f"Stopping all copies of {database.name}")
    _operate(context, database, Operation.DISABLE)
    await_status(context, describe_running, STOP_S_MAX, code="request-failed")


def _operate(context: ClusterContext, database: Database, operation: Operation) -> None:
    request = ServiceOperation(
        operation=operation, service=database.service, by_domain=operation is Operation.ENABLE, permanent=True
    )
    if not is_success(answer := request.execute(context)):
        raise StandfastError(
            f"cannot {operation} {database.name}: {describe_failure(answer)}", code="request-failed"
        )


def find_resource(document: Document, service: str) -> LocatedElement:
    """Return the clone's postgresql-replica resource. Raises StandfastError."""
    resources = list_resources(list_services(document)[service.removeprefix("service:")])
    if found := next((resource for resource in resources if resource.element.name == AGENT), None):
        return found
    raise StandfastError(
        f"{service} is not a PostgreSQL database; see: standfast replica status", code="request-failed"
    )
