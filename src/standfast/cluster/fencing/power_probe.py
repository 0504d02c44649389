"""Plans the power probe of a member from the cluster state: its configuration and the latest device checks."""

from collections.abc import Collection

from standfast.cluster.fencing.distrusted_devices import list_check_reports
from standfast.cluster.state import ClusterState
from standfast.conf.model import ClusterNode
from standfast.fencing.power_probe import ProbePlan, choose_probing_node, plan_power_probe
from standfast.ids import NodeId
from standfast.wire.control.fencing import ProbeReport


def plan_member_probe(state: ClusterState, nodeid: NodeId, members: Collection[NodeId]) -> ProbePlan:
    """Return how these members would probe a node now. The plan has no steps if they would not."""
    node, by = state.node(nodeid), choose_probing_node(members, nodeid)
    if (
        node is None
        or by is None
        or not state.config.fence_daemon.power_probe
        or state.maintenance is not None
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
    return plan_power_probe(node, (path for report in reports for path in report.paths))
