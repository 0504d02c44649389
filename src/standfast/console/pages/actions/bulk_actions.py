"""Bulk actions on nodes or services: the eligible targets, their order and the combined effects.

Pure.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions import cluster_actions as actions
from standfast.console.pages.actions.action import Action, supports_protocol
from standfast.console.pages.actions.consequences import PredictedEffects
from standfast.console.pages.actions.service_actions import (
    PERMANENT_NOTE,
    RETRY,
    WAIT,
    list_service_actions,
)
from standfast.console.pages.badges import find_node_status, label_service
from standfast.console.work.batches import BatchCommand
from standfast.console.work.service_batches import ServiceBatch
from standfast.console.work.tasks import format_names
from standfast.wire.control.protocol import CloneStatus, ServiceStatus
from standfast.wire.protocol_versions import SAFE_DEFAULTS_SINCE

_FORCIBLE_KEYS = ("move", "stop", "restart", "drain", "undrain", "shutdown", "reboot")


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
        verb="Standby",
        what="standby",
        title="Standby for",
        note="The nodes keep their votes, but run no services until you end the standby.",
        is_grave=True,
    ),
    "undrain": BulkActionKind(
        verb="End standby",
        what="end standby",
        title="End the standby of",
        note="Services that prefer these nodes may fail back to them.",
    ),
    "reboot": BulkActionKind(
        verb="Rolling reboot",
        what="reboot",
        title="Rolling reboot of",
        note="Each node moves its services off, reboots, and gets its services back before the next one starts. "
        "If a node does not return, the rest are not rebooted. If the console runs on one of these nodes, leave it out.",
        is_grave=True,
    ),
}
BULK_SERVICE_ACTIONS: Mapping[str, BulkActionKind] = {
    "start": BulkActionKind(
        verb="Enable", what="enable", title="Enable and start", note="The services start one at a time."
    ),
    "stop": BulkActionKind(
        verb="Disable",
        what="disable",
        title="Stop and disable",
        note="The services stop one at a time, and so do the services that depend on them.",
        is_grave=True,
    ),
    "restart": BulkActionKind(
        verb="Restart",
        what="restart",
        title="Restart",
        note="The services restart one at a time, each on its current node.",
        is_grave=True,
    ),
    "move": BulkActionKind(
        verb="Move",
        what="move",
        title="Move",
        note="The services move one at a time. Each is interrupted, unless it is a virtual machine that can migrate.",
        is_grave=True,
    ),
    "cleanup": BulkActionKind(
        verb=RETRY,
        what="retry",
        title="Retry",
        note="Failed starts and stops are retried now, and the failure counts are reset.",
    ),
    "freeze": BulkActionKind(
        verb="Freeze",
        what="freeze",
        title="Freeze",
        note="The services keep running unmonitored. They are not recovered after a failure until you "
        "unfreeze them.",
        is_grave=True,
    ),
    "unfreeze": BulkActionKind(
        verb="Unfreeze",
        what="unfreeze",
        title="Unfreeze",
        note="Health checks and failover resume.",
    ),
}
ALL_SERVICES_KEYS = ("freeze", "unfreeze")  # without a selection, these apply to all services


class BulkAction(Struct, frozen=True, kw_only=True):
    """A planned bulk action. `impact` is what it means for the cluster now, and `notes` how it proceeds.

    It is one `batch` for all services, or `commands` for nodes.
    """

    way: BulkActionKind
    title: str
    notes: tuple[str, ...]
    impact: tuple[str, ...] = ()
    batch: ServiceBatch | None = None
    commands: tuple[BatchCommand, ...] = ()
    targets: tuple[str, ...] = ()  # the nodes to which services can be moved
    is_forced: bool = False

    @property
    def subjects(self) -> tuple[str, ...]:
        """The full names of the nodes or services."""
        return (
            self.batch.services
            if self.batch
            else tuple(name for command in self.commands for name in command.subjects)
        )


def plan_bulk_node_action(cluster: ClusterPicture, key: str, names: Collection[str]) -> BulkAction | None:
    """Plan a bulk action on the named nodes. Return None if none of them is currently eligible."""
    way = BULK_NODE_ACTIONS.get(key)
    chosen = [node for node in cluster.nodes if node.name in names]
    eligible = tuple(
        action for node in chosen for action in actions.list_node_actions(cluster, node) if action.key == key
    )
    if way is None or not eligible:
        return None
    meant = tuple(action.name for action in eligible)
    commands = tuple(_build_command(action, way) for action in eligible)
    impact = _describe_impact(cluster, key, meant)
    if key in {"drain", "undrain"}:
        words = ("standfast", "node", "standby" if key == "drain" else "unstandby", *meant, "--yes")
        commands = (BatchCommand(arguments=words, about=", ".join(meant), what=way.what, subjects=meant),)
    return BulkAction(
        way=way,
        title=f"{way.title} {format_names(meant)}",
        commands=commands,
        impact=impact,
        notes=(way.note, *_describe_skipped([node.name for node in chosen], meant)),
    )


def plan_bulk_service_action(
    cluster: ClusterPicture,
    key: str,
    names: Collection[str] | None = None,
    target: str = "",
    *,
    node: str = "",
) -> BulkAction | None:
    """Plan a bulk action on the named services, or on all. Return None if none of them is currently eligible.

    With the `node` of a filter, a clone stands only for its instances on that node.
    """
    way = BULK_SERVICE_ACTIONS.get(key)
    if way is None or (names is None and key not in ALL_SERVICES_KEYS):
        return None
    chosen = _select_rows(cluster, key, names, node)
    offered = [
        action
        for row in chosen
        for action in list_service_actions(cluster, row, {"target": target})
        if action.key == key
    ]
    eligible = [action for action in offered if not target or target in action.targets]
    if not eligible:
        return None
    meant = [label_service(action.name) for action in eligible]
    notes = [way.note, *(note for note in eligible[0].notes if note == PERMANENT_NOTE)]
    if key != "move":
        notes += _describe_clones(chosen, {action.name for action in eligible})
    options = (*(("-m", target) if target else ()), *((WAIT,) if WAIT in eligible[0].arguments else ()))
    batch = ServiceBatch(
        arguments=(*eligible[0].arguments[:3], "-", *options, "--json"),
        services=tuple(dict.fromkeys(action.arguments[3] for action in eligible)),
        what=way.what,
    )
    if names is not None:
        notes += _describe_skipped([label_service(row.name) for row in chosen], meant)
    targets = (
        {target_name for action in offered for target_name in action.targets} - {node}
        if key == "move"
        else set()
    )
    return BulkAction(
        way=way,
        title=_format_title(way, meant, target),
        notes=tuple(notes),
        batch=batch,
        targets=tuple(picture.name for picture in cluster.nodes if picture.name in targets),
    )


def force_bulk_action(cluster: ClusterPicture, key: str, action: BulkAction) -> BulkAction | None:
    """Return the action with --force, or None if its commands lack that option on some member."""
    if key not in _FORCIBLE_KEYS or not supports_protocol(cluster, SAFE_DEFAULTS_SINCE):
        return None
    return replace(
        action,
        way=replace(action.way, is_grave=True),
        batch=action.batch and replace(action.batch, arguments=(*action.batch.arguments, "--force")),
        commands=tuple(replace(step, arguments=(*step.arguments, "--force")) for step in action.commands),
        is_forced=True,
    )


def _describe_clones(rows: Iterable[ServiceStatus], included: Collection[str]) -> list[str]:
    """Return a note on the copies of each clone that an action includes."""
    return [
        f"{shorten_service_name(row.name)} is a clone: this affects its copies on {', '.join(row.copies)}."
        for row in rows
        if isinstance(row, CloneStatus) and row.name in included and row.copies
    ]


def _select_rows(
    cluster: ClusterPicture, key: str, names: Collection[str] | None, node: str
) -> list[ServiceStatus]:
    """Return the selected rows. A selected clone stands for its instances, or is replaced by those on `node`."""
    if names is None:
        return [row for row in cluster.rows if not row.service]
    if not node:
        return [row for row in cluster.rows if row.name in names and row.service not in names]

    def is_selected(row: ServiceStatus) -> bool:
        if row.service not in names:
            return row.name in names and not isinstance(row, CloneStatus)
        # A primary leaves a node by a switchover of its role. Everything else is done to its copy.
        return row.owner == node and row.is_copy != (key == "move" and row.role == "primary")

    return [row for row in cluster.rows if is_selected(row)]


def apply_batch_prediction(
    action: BulkAction, batch: ServiceBatch, found: PredictedEffects, target: str
) -> tuple[BulkAction, PredictedEffects]:
    """Drop the services that the dry run of the batch skips, and say why."""
    skipped = {
        outcome.service: f"{label_service(outcome.service)} is skipped: {outcome.text}"
        for outcome in found.skipped
    }
    kept = tuple(name for name in batch.services if name not in skipped)
    if not kept:
        return action, PredictedEffects(refusal="; ".join(skipped.values()))
    title = _format_title(action.way, [label_service(name) for name in kept], target)
    found = replace(found, notes=(*found.notes, *skipped.values()))
    return replace(action, title=title, batch=replace(batch, services=kept)), found


def describe_other_nodes(found: PredictedEffects, node: str) -> PredictedEffects:
    """Add a note that names every service that is interrupted on a node other than the filter's `node`."""
    others = [
        f"{effect.label} on {effect.interrupted_on}"
        for effect in found.effects
        if effect.interrupted_on not in ("", node)
    ]
    note = f"Also interrupted, on other nodes: {', '.join(others)}."
    return replace(found, notes=(note, *found.notes)) if node and others else found


def _format_title(way: BulkActionKind, names: Sequence[str], target: str) -> str:
    return f"{way.title} {format_names(names)}{f' to {target}' if target else ''}"


def _build_command(action: Action, way: BulkActionKind) -> BatchCommand:
    return BatchCommand(
        arguments=action.arguments,
        about=shorten_service_name(action.name),
        what=way.what,
        node=action.node,
        returns=action.key == "reboot",
        subjects=(action.name,),
    )


def _describe_impact(cluster: ClusterPicture, key: str, names: Collection[str]) -> tuple[str, ...]:
    """Describe the effect on services and quorum of stopping or draining these nodes."""
    if key not in {"shutdown", "drain"}:
        return ()
    if cluster.status is not None and cluster.status.maintenance is not None:
        return ("In maintenance mode, the services keep running where they are.",)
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


def _describe_skipped(chosen: Iterable[str], meant: Iterable[str]) -> tuple[str, ...]:
    included = set(meant)
    rest = [name for name in chosen if name not in included]
    return (f"Skipped because the action is not available: {format_names(rest)}.",) if rest else ()
