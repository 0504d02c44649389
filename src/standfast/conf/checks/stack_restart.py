"""Finds the settings under which services cannot outlive corosync and the daemon."""

from collections.abc import Collection

from standfast.conf.fencing.self_fencing import is_fenced_by_watchdog
from standfast.conf.model import Cluster


def describe_stack_dependency(cluster: Cluster, nodeids: Collection[int]) -> str:
    """Return what must stop before the cluster stack can stop on these nodes, or "" if nothing must."""
    if cluster.dlm is not None:
        return (
            "DLM cannot run without corosync, so all GFS2 mounts, shared volume groups and the services that use "
            "them must stop first (list them with: standfast storage status)"
        )
    for node in cluster.nodes:
        if node.nodeid in nodeids and is_fenced_by_watchdog(cluster, node.nodeid):
            return f"{node.name} is fenced through its watchdog, so its services must stop before its daemon does"
    return ""
