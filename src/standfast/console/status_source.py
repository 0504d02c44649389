"""Selects a cluster's status source: the reporting node with the newest membership view.

Pure.
"""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from standfast.wire.control.protocol import Status
from standfast.wire.management.ricci import NodeReport

SILENT_MS = 6_000  # after this silence, any reporting node is preferred


class NodeObservation(Struct, frozen=True, kw_only=True):
    """The latest information about a paired node. `heard_ms` is the Unix time of its last report, or 0."""

    name: str
    report: NodeReport | None = None
    heard_ms: int = 0
    fault: str = ""  # the current connection error
    fault_code: str = ""

    @property
    def status(self) -> Status | None:
        """The cluster status that the node last reported."""
        return None if self.report is None else self.report.status


def choose_status_source(heard: Sequence[NodeObservation], now_ms: int) -> NodeObservation | None:
    """Return the node whose status represents the cluster, or None if no node has a status.

    Only a quorate partition makes decisions, so it takes precedence over an inquorate one with a newer view. Among
    nodes that no longer report, the last report wins.
    """

    def weight(node: NodeObservation) -> tuple[bool, int, bool, bool, int, int]:
        status = node.status
        assert status is not None
        is_heard = not node.fault and now_ms - node.heard_ms <= SILENT_MS
        return (
            is_heard,
            0 if is_heard else node.heard_ms,
            status.quorate,
            status.synced,
            status.view_id,
            status.config_version,
        )

    speakers = sorted((node for node in heard if node.status is not None), key=lambda node: node.name)
    return max(speakers, key=weight, default=None)


def find_foreign_nodes(heard: Sequence[NodeObservation], cluster: str) -> dict[str, str]:
    """Return the paired nodes of `cluster` that have joined another cluster since, each with that cluster's name.

    Another name is a new name of the same cluster if that has most of the paired nodes, including all that respond
    with the old name. Nodes that report no cluster do not count.
    """
    names = {node.name: node.report.cluster if node.report else cluster for node in heard}
    counted = {node for node, name in names.items() if name}
    loyal = {node.name for node in heard if node.report and not node.fault and names[node.name] == cluster}
    foreign: dict[str, str] = {}
    for name in set(names.values()) - {"", cluster}:
        reporting = [node for node in heard if names[node.name] == name]
        members = {node.name for node in reporting}
        members.update(member.name for node in reporting if node.status for member in node.status.nodes)
        if not loyal <= members or 2 * len(members & counted) <= len(counted):
            foreign |= {node.name: name for node in reporting}
    return foreign


def find_departed_nodes(heard: Sequence[NodeObservation], departure_ids: Mapping[str, str]) -> dict[str, str]:
    """Return the paired nodes that have left their cluster for good, each with the name of its present one, or "".

    `departure_ids` has what each node reported as a member. Names prove nothing, because a cluster can be renamed, or
    destroyed and created again. A node has been added again if a responding node that never left sees it online.
    """
    departed = {
        node.name: node.report.cluster
        for node in heard
        if node.report
        and node.report.departure_id not in {"", departure_ids.get(node.name, node.report.departure_id)}
    }
    members = {
        (member.name, node.status.cluster)
        for node in heard
        if node.status and not node.fault and node.name in departure_ids and node.name not in departed
        for member in node.status.nodes
        if member.online
    }
    return dict(departed.items() - members)
