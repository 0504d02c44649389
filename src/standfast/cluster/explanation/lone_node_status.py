"""The warnings about changes that were made while a node was absent, and about their effects on services."""

from collections.abc import Iterator

from standfast.alerting.problem_builder import build_warning
from standfast.cluster.config.staging import get_target_config
from standfast.cluster.config.startup_offer import describe_offer_obstacle
from standfast.cluster.explanation.service_reason import describe_stranding
from standfast.cluster.fencing.fence_waivers import requires_fencing
from standfast.cluster.fencing.service_release import index_stranded_services
from standfast.cluster.participant import Participant
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.cluster.store.lone_updates import (
    can_absent_nodes_start,
    get_lone_decision_record,
    is_lone_update,
    list_inactive_updates,
)
from standfast.services.state.record import ServiceState
from standfast.wire.health import Check, Problem, Severity, WarningFields
from standfast.wire.remedy_names import rename_commands


def describe_lone_change(state: ClusterState, what: str = "this change") -> WarningFields:
    """Return the warning for something that only the members have stored, while the absent nodes can start alone."""
    present = [state.name_of(member.nodeid) for member in state.members]
    absent = [node.name for node in state.config.nodes if node.name not in present]
    if len(present) == 1:
        problem = f"only {present[0]} has stored {what}, which {' or '.join(absent)} would ignore if it started alone"
    else:
        problem = f"only {' and '.join(present)} have stored {what}, which the others would ignore if they started alone"
    return WarningFields(
        problem, f"while {present[0]} is running, run on {' or '.join(absent)}: standfast node start"
    )


def describe_pending_offer(node: Participant) -> WarningFields | None:
    """Return a warning while the cluster cannot activate the newer configuration with which this node started."""
    state, offer = node.session.state, node.own_work.startup_offer
    if state is None or offer is None or node.own_work.offering:
        return None
    if not (obstacle := describe_offer_obstacle(state, node.session.me.nodeid, node.own_work)):
        return None
    return WarningFields(
        f"its newer configuration version {offer.cluster.config_version} is not active yet",
        rename_commands(str(obstacle)),
    )


def list_lone_node_problems(state: ClusterState) -> Iterator[Problem]:
    """Yield what only one disk has, each configuration that a merge has not kept, and the affected services."""
    if can_absent_nodes_start(state) and (changes := _list_unshared_changes(state)):
        warning = describe_lone_change(state, " and ".join(changes))
        yield build_warning("", warning, topic="one-disk", severity=Severity.HINT)
    offering = {state.name_of(member.nodeid) for member in state.members if _is_offering(state, member)}
    for update in list_inactive_updates(state):
        if update.node not in offering:
            fate = (
                "is not active"
                if update.version > state.config.config_version
                else "was replaced, because the nodes were changed separately"
            )
            warning = WarningFields(
                f"its configuration version {update.version} {fate} "
                f"(it keeps a copy as /var/lib/standfast/versions/{update.version}.*conf)",
                "repeat its changes with: standfast config edit",
            )
            yield build_warning(update.node, warning, topic="dropped-update")
    yield from _list_stranded_services(state) if state.maintenance is None else _list_second_instances(state)


def _list_unshared_changes(state: ClusterState) -> list[str]:
    version, document = get_target_config(state)
    changes = []
    if any(is_lone_update(state, member.nodeid, document) for member in state.members):
        changes.append(f"configuration version {version}")
    if any(get_lone_decision_record(state, member.nodeid).value for member in state.members):
        changes.append("the latest operator decisions")
    return changes


def _is_offering(state: ClusterState, member: Member) -> bool:
    """Return True if a member is about to offer its configuration, or reports by itself that the offer must wait."""
    if any(remark.check == Check.CONFIG_PENDING for remark in member.remarks):
        return True
    return member.status is MemberStatus.SYNCED or member.offered_version > state.config.config_version


def _list_stranded_services(state: ClusterState) -> Iterator[Problem]:
    """Yield the running services that would not start again before a fencing."""
    for record in filter(None, map(state.service, index_stranded_services(state))):
        is_running = record.state is ServiceState.STARTED and record.owner and state.member(record.owner)
        if is_running and (wait := describe_stranding(record, state)):
            is_changed = record.running_definition != record.definition
            effect = "its change is not applied, and it" if is_changed else "it"
            warning = WarningFields(f"{effect} cannot restart or fail over: {wait.problem}", wait.remedy)
            yield build_warning(record.name, warning, topic="stranded", page="services")


def _list_second_instances(state: ClusterState) -> Iterator[Problem]:
    """Yield the services with requires="quorum" that a rejoined node has kept, because maintenance mode stops nothing."""
    online = {member.nodeid for member in state.members if member.status is MemberStatus.ONLINE}
    for record in state.services:
        if record.state is not ServiceState.STARTED or requires_fencing(state.config, record.name):
            continue
        if len(hosts := sorted(online.intersection(record.may_run_on))) > 1:
            warning = WarningFields(
                f"it may be running on {' and '.join(map(state.name_of, hosts))}",
                "stop one instance by hand, or review the plan of: standfast cluster maintenance off",
            )
            yield build_warning(record.name, warning, topic="second-instance", page="services")
