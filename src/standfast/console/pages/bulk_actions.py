"""Bulk actions on nodes or services: the eligible targets, their order and the combined effects.

Pure.
"""

from collections.abc import Collection, Mapping

from msgspec import Struct

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages import actions
from standfast.console.pages.badges import find_node_status, shorten_service_name

NAMES_SHOWN = 6


class BulkActionKind(Struct, frozen=True, kw_only=True):
    """A kind of bulk action. `verb` is its button label and `what` the label of each step."""

    verb: str
    what: str
    title: str  # before the names
    note: str
    is_at_once: bool = False
    is_grave: bool = False


BULK_NODE_ACTIONS: Mapping[str, BulkActionKind] = {
    "startup": BulkActionKind(
        verb="Start",
        what="start",
        title="Start the cluster on",
        note="Services start as soon as there is quorum.",
        is_at_once=True,
    ),
    "shutdown": BulkActionKind(
        verb="Stop",
        what="stop",
        title="Stop the cluster on",
        note="The nodes stop their services and leave one at a time. A service may move more than once. The "
        "machines stay powered on.",
        is_grave=True,
    ),
    "drain": BulkActionKind(
        verb="Drain",
        what="drain",
        title="Drain",
        note="The nodes remain voting members, but run no services until you undrain them.",
        is_grave=True,
    ),
    "undrain": BulkActionKind(
        verb="Undrain",
        what="undrain",
        title="Undrain",
        note="Services that prefer these nodes may fail back to them.",
    ),
    "reboot": BulkActionKind(
        verb="Rolling reboot",
        what="reboot",
        title="Rolling reboot of",
        note="Each node is drained, reboots, and gets its services back before the next one starts. If a node does not "
        "return, the rest are not rebooted. If the console runs on one of these nodes, leave that node out.",
        is_grave=True,
    ),
}
BULK_SERVICE_ACTIONS: Mapping[str, BulkActionKind] = {
    "freeze": BulkActionKind(
        verb="Freeze all",
        what="freeze",
        title="Freeze",
        note="The services keep running unmonitored. They are not recovered after a failure until you "
        "unfreeze them.",
        is_grave=True,
    ),
    "unfreeze": BulkActionKind(
        verb="Unfreeze all",
        what="unfreeze",
        title="Unfreeze",
        note="Health checks and failover resume.",
    ),
}


class BulkAction(Struct, frozen=True, kw_only=True):
    """A planned bulk action. `notes` describes its effects."""

    way: BulkActionKind
    title: str
    deeds: tuple[actions.Action, ...]
    notes: tuple[str, ...]


def plan_bulk_node_action(cluster: ClusterPicture, key: str, names: Collection[str]) -> BulkAction | None:
    """Plan a bulk action on the named nodes. Return None if none of them is currently eligible."""
    way = BULK_NODE_ACTIONS.get(key)
    chosen = [node for node in cluster.nodes if node.name in names]
    eligible = tuple(
        action for node in chosen for action in actions.list_node_actions(cluster, node) if action.key == key
    )
    if way is None or not eligible:
        return None
    meant = [action.name for action in eligible]
    return BulkAction(
        way=way,
        title=f"{way.title} {_format_names(meant)}",
        deeds=eligible,
        notes=(
            *_describe_impact(cluster, key, meant),
            way.note,
            *_describe_skipped([node.name for node in chosen], meant),
        ),
    )


def plan_bulk_service_action(cluster: ClusterPicture, key: str) -> BulkAction | None:
    """Plan a bulk action on all eligible services. Return None if there are none."""
    way = BULK_SERVICE_ACTIONS.get(key)
    eligible = tuple(
        action
        for service in cluster.configured_services
        for action in actions.list_service_actions(cluster, service)
        if action.key == key
    )
    if way is None or not eligible:
        return None
    names = [shorten_service_name(action.name) for action in eligible]
    lifetime = (
        note for note in eligible[0].notes if note in {actions.PERMANENT_NOTE, actions.TEMPORARY_NOTE}
    )
    return BulkAction(
        way=way, title=f"{way.title} {_format_names(names)}", deeds=eligible, notes=(way.note, *lifetime)
    )


def _describe_impact(cluster: ClusterPicture, key: str, names: Collection[str]) -> tuple[str, ...]:
    """Describe the effect on services and quorum of stopping or draining these nodes."""
    if key not in {"shutdown", "drain"}:
        return ()
    count = sum(service.owner in names for service in cluster.services)
    left = [
        action
        for node in cluster.nodes
        if node.name not in names
        for action in actions.list_node_actions(cluster, node)
    ]
    running = f"{count} {'service runs' if count == 1 else 'services run'} on the selected nodes."
    if not any(action.key == "drain" for action in left):
        return running, "No other node can run services, so they will stop until one is available."
    said = [status for name in names if (status := find_node_status(cluster, name))]
    return running, *(actions.describe_quorum_impact(cluster.status, *said) if key == "shutdown" else ())


def _describe_skipped(chosen: Collection[str], meant: Collection[str]) -> tuple[str, ...]:
    rest = [name for name in chosen if name not in meant]
    return (f"Skipped because the action is not available: {_format_names(rest)}.",) if rest else ()


def _format_names(names: Collection[str]) -> str:
    shown = ", ".join([*names][:NAMES_SHOWN])
    return f"{shown} and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else shown
