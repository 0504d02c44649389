"""Plans the power probe of a member from the cluster state: its configuration, drills and latest device checks.

Without the setting `power_probe`, a node is probed only if each of its fence methods has passed a drill, and no member
is a virtual machine. An emulated BMC may report a suspended guest as off, which would turn a stall into a double run.
"""

from collections.abc import Collection

from standfast.cluster.fencing.distrusted_devices import list_check_reports
from standfast.cluster.fencing.method_drills import has_drill_results, list_method_reports
from standfast.cluster.state import ClusterState
from standfast.conf.model import ClusterNode
from standfast.fencing.power_probe import ProbePlan, choose_probing_node, plan_power_probe
from standfast.ids import NodeId
from standfast.wire.control.fencing import ProbeReport, Proof
from standfast.wire.protocol_versions import METHOD_DRILLS_SINCE


def plan_member_probe(state: ClusterState, nodeid: NodeId, members: Collection[NodeId]) -> ProbePlan:
    """Return how these members would probe a node now. The plan has no steps if they would not."""
    node, by = state.node(nodeid), choose_probing_node(members, nodeid)
    if (
        node is None
        or by is None
        or state.config.fence_daemon.forbids_power_probe
        or state.maintenance is not None
        or not has_drill_results(state, nodeid)
    ):
        return ProbePlan()
    return _plan_from_checks(state, node, by)


def build_probe_reports(state: ClusterState, members: Collection[NodeId]) -> tuple[ProbeReport, ...]:
    """Return for each node whether it qualifies for the power probe."""
    plans = (
        (node.name, _plan_from_checks(state, node, by))
        for node in state.config.nodes
        if (by := choose_probing_node(members, node.nodeid)) is not None
    )
    return tuple(ProbeReport(node=name, obstacle=plan.obstacle, remedy=plan.remedy) for name, plan in plans)


def _plan_from_checks(state: ClusterState, node: ClusterNode, by: NodeId) -> ProbePlan:
    reports = list_check_reports(state, (by,))
    plan = plan_power_probe(node, (path for report in reports for path in report.paths))
    if not plan.steps or state.config.fence_daemon.power_probe:
        return plan
    return _find_obstacle_to_default(state, node) or plan


def _find_obstacle_to_default(state: ClusterState, node: ClusterNode) -> ProbePlan | None:
    """Return a plan without steps if only an explicit setting allows the probe of this node, otherwise None."""
    for method in list_method_reports(state, node):
        if method.proof is not Proof.PROVEN:
            obstacle = f'method "{method.name}" has not passed a drill'
            return ProbePlan(obstacle=obstacle, remedy=f"standfast fence drill {node.name}")
    if state.protocol < METHOD_DRILLS_SINCE:
        return ProbePlan(obstacle="a member runs an earlier release")
    reports = {report.by: report for report in state.fence.reports}
    for member in state.members:
        name = state.name_of(member.nodeid)
        if member.nodeid not in reports:
            return ProbePlan(
                obstacle=f"{name} has not checked its devices yet", remedy="standfast fence check"
            )
        if not reports[member.nodeid].is_physical:
            return ProbePlan(
                obstacle=f"{name} is a virtual machine, which a device may report as off while it is suspended"
            )
    return None
