"""Bulk actions on nodes or services: the eligible targets, their order and the combined effects.

Pure.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages import actions
from standfast.console.pages.badges import find_node_status, shorten_service_name
from standfast.console.pages.consequences import PredictedEffects
from standfast.console.work.batches import BatchCommand, format_names

JOINT_DRAIN_SINCE = 3  # the protocol version of the first release whose `standfast drain` takes several nodes
PREVIEWS_MAX = 12  # each service needs its own dry run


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
    "start": BulkActionKind(
        verb="Start", what="start", title="Start", note="The services start one at a time."
    ),
    "stop": BulkActionKind(
        verb="Stop",
        what="stop",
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
    """A planned bulk action. `notes` describes its effects, and `plan` is its dry run, if it has one."""

    way: BulkActionKind
    title: str
    commands: tuple[BatchCommand, ...]
    notes: tuple[str, ...]
    plan: tuple[str, ...] = ()
    service_plans: tuple[tuple[str, ...], ...] = ()  # instead of `plan`: a dry run for each command
    targets: tuple[str, ...] = ()  # the nodes to which services can be moved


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
    plan: tuple[str, ...] = ()
    impact = _describe_impact(cluster, key, meant)
    if key in {"drain", "undrain"}:
        if len(meant) == 1 or actions.supports_protocol(cluster, JOINT_DRAIN_SINCE):
            words = ("standfast", key, *meant)
            commands = (BatchCommand(arguments=words, about=", ".join(meant), what=key, subjects=meant),)
            plan = (*words, *actions.DRY_RUN)
        else:
            impact += ("A node runs an earlier release, so a service may move more than once.",)
    return BulkAction(
        way=way,
        title=f"{way.title} {format_names(meant)}",
        commands=commands,
        notes=(*impact, way.note, *_describe_skipped([node.name for node in chosen], meant)),
        plan=plan,
    )


def plan_bulk_service_action(
    cluster: ClusterPicture, key: str, names: Collection[str] | None = None, target: str = ""
) -> BulkAction | None:
    """Plan a bulk action on the named services, or on all. Return None if none of them is currently eligible."""
    way = BULK_SERVICE_ACTIONS.get(key)
    if way is None or (names is None and key not in ALL_SERVICES_KEYS):
        return None
    chosen = [  # a selected clone stands for its instances
        row
        for row in cluster.rows
        if (not row.service if names is None else row.name in names and row.service not in names)
    ]
    offered = [
        action
        for service in chosen
        for action in actions.list_state_actions(cluster, service, target)
        if action.key == key
    ]
    eligible = [action for action in offered if not target or target in action.targets]
    if not eligible:
        return None
    commands = tuple(replace(_build_command(action, way), is_independent=True) for action in eligible)
    meant = [command.about for command in commands]
    lifetime = (
        note for note in eligible[0].notes if note in {actions.PERMANENT_NOTE, actions.TEMPORARY_NOTE}
    )
    skipped = (
        () if names is None else _describe_skipped([shorten_service_name(one.name) for one in chosen], meant)
    )
    targets = {node for action in offered for node in action.targets} if key == "move" else set()
    plans = tuple(action.plan for action in eligible) if key in {"move", "stop", "restart"} else ()
    if len(plans) > PREVIEWS_MAX:
        plans, skipped = (), (f"The effects are predicted only for up to {PREVIEWS_MAX} services.", *skipped)
    return BulkAction(
        way=way,
        title=_format_title(way, commands, target),
        commands=commands,
        notes=(way.note, *lifetime, *skipped),
        service_plans=plans,
        targets=tuple(node.name for node in cluster.nodes if node.name in targets),
    )


def apply_predictions(
    action: BulkAction, predictions: Sequence[PredictedEffects], target: str
) -> tuple[BulkAction, PredictedEffects]:
    """Combine the results of `service_plans`, and drop the commands that would be refused or miss their target."""
    kept, obstacles = [], {}
    for command, found in zip(action.commands, predictions, strict=True):
        if reason := found.refusal or (_find_move_obstacle(command, found, target) if action.targets else ""):
            obstacles[command.about] = reason
        else:
            kept.append((command, found))
    effects = {effect.service: effect for _, found in kept for effect in found.effects}
    skipped = [
        f"{name} moves with another selected service."
        if name in effects and effects[name].moves_to
        else f"{name} is skipped: {reason}"
        for name, reason in obstacles.items()
    ]
    if not kept:
        return action, PredictedEffects(refusal="; ".join(skipped))
    commands = tuple(command for command, _ in kept)
    combined = PredictedEffects(
        effects=tuple(effects.values()),
        notes=tuple(skipped),
        unknown=next((found.unknown for _, found in kept if found.unknown), ""),
    )
    return replace(action, title=_format_title(action.way, commands, target), commands=commands), combined


def _find_move_obstacle(command: BatchCommand, found: PredictedEffects, target: str) -> str:
    """Return why a move would interrupt its service without bringing it to the target, or ""."""
    for effect in found.effects:
        if effect.service in {command.about, f"primary:{command.about}"}:
            if not effect.moves_to:
                return effect.because or "no other node can run it"
            if target and effect.moves_to != target:
                return f"it would move to {effect.moves_to} instead of {target}"
    return ""


def _format_title(way: BulkActionKind, commands: Iterable[BatchCommand], target: str) -> str:
    names = format_names([command.about for command in commands])
    return f"{way.title} {names}{f' to {target}' if target else ''}"


def _build_command(action: actions.Action, way: BulkActionKind) -> BatchCommand:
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
