"""Predicts what the cluster will do when maintenance ends."""

from standfast.cluster.forecast.dry_run import DryRunCluster
from standfast.cluster.forecast.planned_actions import Action
from standfast.cluster.maintenance.differences import SurveyComparison
from standfast.cluster.maintenance.requests import end_maintenance
from standfast.cluster.state import ClusterState
from standfast.wire.maintenance import MaintenancePlan


def plan_maintenance_end(state: ClusterState) -> MaintenancePlan:
    """Return the differences in the members' last surveys, and the actions of a dry run from there."""
    if state.maintenance is None:
        return MaintenancePlan()
    comparison = SurveyComparison(state)
    dry_run = DryRunCluster(end_maintenance(state, comparison), fence_ms=lambda _: 0)
    dry_run.run()
    adopted = {record.name for record in comparison.records if not record.running_definition}
    actions = tuple(
        f"{one.action} {one.service} on {state.name_of(one.nodeid)}"
        for one in dry_run.actions
        if one.action is not Action.CHANGE or one.service not in adopted
    )
    return MaintenancePlan(id=comparison.id, differences=comparison.differences, actions=actions)
