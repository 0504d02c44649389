"""The cluster's votes, nodes and services in modclusterd's XML format.

Pure. The same document answers on port 16851 and to ricci's `status`.
"""

from collections.abc import Iterator

from standfast.conf.syntax.values import read_flag
from standfast.ricci.old.document import Tag, format_boolean
from standfast.ricci.old.service_commands import find_service
from standfast.wire.control.protocol import NodeStatus, ServiceStatus, Status
from standfast.wire.control.status_rows import list_all_rows

CLUSTER_VERSION = "6"  # of the suite whose functions are here: RHEL 6
RUNNING = frozenset({"starting", "started", "migrating", "checking"})


def status_document(conf: Tag | None, status: Status | None, uptime_s: int) -> Tag:
    """Build the status document from the local cluster.conf. `status` is None if the daemon is not running.

    `uptime_s` applies to the local node. For other nodes, the duration of their membership is reported.
    """
    if conf is None:
        return Tag("cluster", {"cluster_version": CLUSTER_VERSION})
    election = None if status is None else status.election
    head = {
        "name": conf.get("name"),
        "alias": conf.get("alias").strip() or conf.get("name"),
        "cluster_version": CLUSTER_VERSION,
        "config_version": conf.get("config_version") if status is None else str(status.config_version),
        "votes": str(election.total_votes if election else 0),
        "minQuorum": str(election.quorum if election else 0),
        "quorate": format_boolean(status is not None and status.quorate),
    }
    return Tag(
        "cluster", head, (*_build_node_tags(conf, status, uptime_s), *_build_service_tags(conf, status))
    )


def _build_node_tags(conf: Tag, status: Status | None, uptime_s: int) -> Iterator[Tag]:
    known = {} if status is None else {node.name: node for node in status.nodes}
    section = conf.first("clusternodes")
    for tag in sorted(section.all("clusternode") if section else (), key=lambda tag: tag.get("name")):
        node = known.get(tag.get("name"))
        is_member = node is not None and node.online
        yield Tag(
            "node",
            {
                "name": tag.get("name"),
                "votes": str(node.membership.votes) if node and is_member else tag.get("votes") or "1",
                "online": format_boolean(is_member),
                "clustered": format_boolean(is_member),
                "uptime": _format_uptime(node, status, uptime_s),
            },
        )


def _format_uptime(node: NodeStatus | None, status: Status | None, own_s: int) -> str:
    if node is None or status is None or not node.online:
        return ""
    if node.local:
        return str(own_s)
    joined_s = node.membership.joined_s
    return str(max(0, status.time_s - joined_s)) if joined_s else ""


def _build_service_tags(conf: Tag, status: Status | None) -> Iterator[Tag]:
    section = conf.first("rm")
    parents = (section, *section.all("clone")) if section else ()
    known = () if status is None else list_all_rows(status)
    for tag in sorted(
        (tag for parent in parents for tag in parent.all("service", "vm")), key=lambda tag: tag.get("name")
    ):
        name = tag.get("name") or tag.get("ref")
        service = find_service(f"{tag.name}:{name}", known)
        is_running = service is not None and service.state in RUNNING
        yield Tag(
            "service",
            {
                "name": name,
                "running": format_boolean(is_running),
                "nodename": (service.owner or "") if service and is_running else "",
                "failed": format_boolean(service is not None and service.state == "failed"),
                "autostart": format_boolean(read_flag(tag.get("autostart")) is not False),
                "time_since_transition": _format_time_since_transition(service, status),
                "vm": format_boolean(tag.name == "vm"),
            },
        )


def _format_time_since_transition(service: ServiceStatus | None, status: Status | None) -> str:
    if service is None or status is None or not service.transition_s:
        return ""
    return str(max(0, status.time_s - service.transition_s))
