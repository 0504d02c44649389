"""Predicts what the cluster will do when maintenance ends."""

from collections.abc import Iterator

from standfast.cluster.forecast.dry_run import DryRunCluster
from standfast.cluster.forecast.planned_actions import PlannedAction, confirms_definition
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.requests import end_maintenance
from standfast.cluster.node_work import record_check_failure
from standfast.cluster.state import ClusterState, Member
from standfast.wire.maintenance import MaintenancePlan
from standfast.wire.reasons import ReasonCode


def plan_maintenance_end(state: ClusterState) -> MaintenancePlan:
    """Return the differences in the members' last surveys, and the actions of a dry run from there.

    The status check of a service that runs partly is assumed to fail, unless it lacks only independent resources.
    """
    if state.maintenance is None:
        return MaintenancePlan()
    comparison = SurveyComparison(state)
    dry_run = DryRunCluster(end_maintenance(state, comparison), fence_ms=lambda _: 0)
    for member in state.members:
        if member.survey is not None and member.nodeid in dry_run.works:
            for name in sorted(set(member.survey.partial).difference(member.survey.tolerated)):
                work = record_check_failure(dry_run.works[member.nodeid], name, "it runs partly")
                dry_run.works[member.nodeid] = work
    actions = (*_run_with_fencing(dry_run, state), *_list_blocks(state, dry_run.state))
    return MaintenancePlan(id=comparison.id, differences=comparison.differences, actions=actions)


def _run_with_fencing(dry_run: DryRunCluster, surveyed: ClusterState) -> Iterator[str]:
    """Run until the cluster is idle, with the loss of each node that it decides to fence, and yield its actions."""
    resumed = dry_run.state
    while True:
        shown = len(dry_run.actions)
        dry_run.run()
        for action in dry_run.actions[shown:]:
            if _calls_agents(action, resumed, surveyed):
                yield f"{action.action} {action.service} on {surveyed.name_of(action.nodeid)}"
        expelled = next((m for m in dry_run.state.members if m.killed and m.nodeid in dry_run.works), None)
        if expelled is None:
            return
        yield from _describe_fencing(dry_run.state, expelled)
        dry_run.fail_nodes(expelled.nodeid)


def _calls_agents(action: PlannedAction, resumed: ClusterState, surveyed: ClusterState) -> bool:
    """Return False for a change that the survey shows to be without effect."""
    member = surveyed.member(action.nodeid)
    is_outdated = bool(member and member.survey and action.service in member.survey.outdated)
    return is_outdated or not confirms_definition(action, resumed.service(action.service))


def _describe_fencing(state: ClusterState, member: Member) -> Iterator[str]:
    node = state.name_of(member.nodeid)
    yield f"fence {node}: {member.killed}"
    yield from (f"stop {record.name} on {node}" for record in state.services if record.owner == member.nodeid)


def _list_blocks(before: ClusterState, after: ClusterState) -> Iterator[str]:
    for record in after.services:
        old = before.service(record.name)
        is_new = old is None or old.because.code is not ReasonCode.ON_FAIL_BLOCK
        if is_new and record.because.code is ReasonCode.ON_FAIL_BLOCK and record.last_owner is not None:
            yield f"block {record.name} on {after.name_of(record.last_owner)}: {record.because}"
