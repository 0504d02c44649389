"""The actions currently available for a node or a cluster. Pure."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.pages.actions.action import (
    ANYWHERE,
    NO_VALUES,
    Action,
    ActionField,
    Values,
    build_preview,
    has_cluster_state,
    list_eligible_nodes,
)
from standfast.console.pages.badges import find_node_status
from standfast.wire.control.protocol import NodeStatus, Status
from standfast.wire.management.ricci import Daemon
from standfast.wire.node_maintenance import list_nodes_in_maintenance
from standfast.wire.storage import StorageKind


def list_node_actions(
    cluster: ClusterPicture, node: NodePicture, values: Values = NO_VALUES
) -> tuple[Action, ...]:
    """Return what can be done with a node now, the most likely first."""
    return tuple(_iter_node_actions(cluster, node, find_node_status(cluster, node.name), values))


def list_cluster_actions(cluster: ClusterPicture, values: Values = NO_VALUES) -> tuple[Action, ...]:
    """Return what can be done with the cluster as a whole."""
    status = cluster.status
    if status is None:
        return ()
    check = Action(
        key="check",
        name="",
        verb="Check all fence devices",
        title="Check all fence devices",
        arguments=("standfast", "fence", "check"),
        notes=("Each node queries every device that it may need. No node is fenced.",),
    )
    if status.locked:
        lock = Action(
            key="unlock",
            name="",
            verb="Unlock services",
            title="Unlock services",
            arguments=("clusvcadm", "-u"),
            notes=("Services that are waiting to start will start now.",),
        )
    else:
        lock = Action(
            key="lock",
            name="",
            verb="Lock services",
            title="Lock services",
            arguments=("clusvcadm", "-l"),
            notes=("Running services continue. No service is started or failed over until you unlock.",),
            is_grave=True,
            is_listed=False,
        )
    if not has_cluster_state(cluster):
        return check, lock
    if status.maintenance is not None:
        return _build_maintenance_exit_action(values), check
    maintenance = Action(
        key="maintenance-on",
        name="",
        verb="Enter maintenance mode",
        title=f"Put {cluster.name} in maintenance mode",
        arguments=("standfast", "cluster", "maintenance", "on"),
        notes=(
            "Services keep running, but are not monitored, recovered or moved. No node is fenced.",
            "The mode lasts until you leave it, even if all nodes restart.",
        ),
        is_grave=True,
    )
    return maintenance, check, lock, *_iter_cluster_test_action(cluster, values.get("skip", ""))


def _build_maintenance_exit_action(values: Values) -> Action:
    command = ("standfast", "cluster", "maintenance", "off", *(("--force",) if values.get("force") else ()))
    choices = {"": "Stay in maintenance mode", "yes": "Fence the node, or stop the duplicate"}
    return Action(
        key="maintenance-off",
        name="",
        verb="Leave maintenance mode",
        title="Leave maintenance mode",
        arguments=(*command, "--yes"),
        fields=(
            ActionField(name="force", label="If a node is absent or a service runs twice", choices=choices),
        ),
        notes=("Monitoring, recovery and fencing resume.",),
        is_grave=bool(values.get("force")),
    )


def _iter_cluster_test_action(cluster: ClusterPicture, skipped: str) -> Iterator[Action]:
    """Yield the cluster test in two parts, so that no node has to fence itself through ssh."""
    reachable = [node.name for node in cluster.nodes if node.daemon is Daemon.RUNNING]
    if len(reachable) < 2:
        return
    names = [node.name for node in cluster.nodes]
    first = skipped if skipped in reachable else reachable[0]
    parts = [(first, [name for name in names if name not in (first, skipped)])]
    if first != skipped:
        parts.append((reachable[1], [first]))
    tests = []
    for runner, tested in parts:
        command = (
            "standfast",
            "cluster",
            "test",
            *(f"--without={name}" for name in names if name not in tested),
        )
        tests.append(
            Action(
                key="test",
                name="",
                verb="Test cluster",
                title=f"Test failover and fencing in {cluster.name}",
                arguments=(*command, "--yes"),
                node=runner,
            )
        )
    yield replace(
        tests[0],
        followed_by=tuple(tests[1:]),
        fields=(
            ActionField(
                name="skip", label="Skip node", choices={"": "None"} | {name: name for name in names}
            ),
        ),
        notes=(
            "The test stops at the first failure, and always moves the services back.",
            "If this console runs on one of the nodes, skip that node.",
        ),
        acknowledgement="I understand that all services will be interrupted, and nodes powered off without a shutdown",
        is_grave=True,
    )


def list_fencing_actions(cluster: ClusterPicture) -> tuple[Action, ...]:
    """Return what can be done about fencing: the check, and a drill of each node on which nothing runs."""
    status = cluster.status
    if status is None:
        return ()
    idle = [node for node in cluster.nodes if not node.services and node.name in list_eligible_nodes(status)]
    return (
        *(action for action in list_cluster_actions(cluster) if action.key == "check"),
        *(_build_fence_drill_action(node.name, list_eligible_nodes(status)) for node in idle),
        *_iter_watchdog_action(status),
    )


def _iter_watchdog_action(status: Status) -> Iterator[Action]:
    kinds = {item.kind for report in status.storage for item in report.items}
    if not status.has_state or StorageKind.FENCE_DISK in kinds or len(status.nodes) < 2:
        return
    is_enabled = StorageKind.WATCHDOG in kinds
    verb = "disable" if is_enabled else "enable"
    notes = ["Services keep running."]
    if len(status.nodes) == 2 and not (status.election and status.election.device_votes_expected):
        notes.append(
            "Two nodes need a quorum server, which is set up through ssh. "
            "Run on a node: standfast fence watchdog enable --witness THIRD-MACHINE"
        )
    yield Action(
        key=f"watchdog-{verb}",
        name="",
        verb=f"{verb.capitalize()} watchdog fencing",
        title=f"{verb.capitalize()} watchdog fencing",
        arguments=("standfast", "fence", "watchdog", verb, "--yes"),
        notes=tuple(notes),
        acknowledgement="" if is_enabled else "These machines are never paused or suspended",
        is_grave=True,
    )


def build_rollback_action(version: int) -> Action:
    """Return the action that rolls back to an earlier cluster.conf."""
    words = ("standfast", "config", "rollback")
    return Action(
        key="rollback",
        name=str(version),
        verb="Roll back",
        title=f"Roll back to version {version} of cluster.conf",
        arguments=(*words, "--yes", str(version)),
        notes=("The rollback creates a new version, so it can be undone.",),
        is_grave=True,
    )


def _build_standby_action(name: str, reason: str) -> Action:
    action = Action(
        key="drain",
        name=name,
        verb="Standby",
        title=f"Put {name} in standby",
        arguments=("standfast", "node", "standby", name, "--yes"),
        notes=(f"{name} keeps its vote, but runs no services until you end the standby.",),
        is_grave=True,
    )
    if reason:
        command = ("standfast", "node", "standby", name, f"--reason={reason}", "--yes")
        action = replace(action, arguments=command, forecast=action.preview)
    return replace(
        action, fields=(ActionField(name="reason", label="Reason", hint="Optional", is_free_text=True),)
    )


def _iter_node_actions(
    cluster: ClusterPicture, node: NodePicture, says: NodeStatus | None, values: Values
) -> Iterator[Action]:
    name = node.name
    others = tuple(other for other in list_eligible_nodes(cluster.status) if other != name)
    forecast = ("standfast", "forecast", name, "--json")
    if says is not None and says.victim:
        yield Action(
            key="acknowledge",
            name=name,
            verb="Confirm power-off",
            title=f"Confirm that {name} is powered off",
            arguments=("fence_ack_manual", "-O", name),
            notes=(
                "Its services fail over immediately.",
                f"If {name} is still running, they will run twice and corrupt their data.",
            ),
            acknowledgement=f"I have physically verified that {name} is powered off",
            is_grave=True,
        )
    in_maintenance = cluster.status is not None and cluster.status.maintenance is not None
    # With --force, because a node may stop although a standby would be refused.
    drain_plan = () if in_maintenance else build_preview(("standfast", "node", "standby", name, "--force"))
    if says is not None and says.manager and says.online:
        if cluster.status and name in list_nodes_in_maintenance(cluster.status):
            yield Action(
                key="node-maintenance-off",
                name=name,
                verb="End maintenance",
                title=f"End the maintenance of {name}",
                arguments=("standfast", "node", "maintenance", "off", name, "--yes"),
                notes=("Its services are monitored and recovered again.",),
            )
        elif says.drained:
            yield Action(
                key="undrain",
                name=name,
                verb="End standby",
                title=f"End the standby of {name}",
                arguments=("standfast", "node", "unstandby", name, "--yes"),
            )
        else:
            yield _build_standby_action(name, values.get("reason", ""))
        yield Action(
            key="shutdown",
            name=name,
            verb="Stop",
            title=f"Stop the cluster on {name}",
            arguments=("standfast", "node", "stop"),
            forecast=drain_plan,
            node=name,
            notes=("In maintenance mode, the node's services keep running.",)
            if in_maintenance
            else (*describe_quorum_impact(cluster.status, says), "The machine stays powered on."),
            is_grave=True,
        )
        yield Action(
            key="reboot",
            name=name,
            verb="Reboot",
            title=f"Reboot {name}",
            arguments=("standfast", "node", "reboot"),
            forecast=drain_plan,
            node=name,
            notes=("In maintenance mode, the node's services stop, and do not start after the boot.",)
            if in_maintenance
            else (
                *describe_quorum_impact(cluster.status, says),
                "The node leaves the cluster cleanly and rejoins automatically.",
            ),
            is_grave=True,
        )
        if has_cluster_state(cluster):
            yield Action(
                key="restart-daemon",
                name=name,
                verb="Restart daemon",
                title=f"Restart the daemon on {name}",
                arguments=("standfast", "node", "restart-daemon"),
                node=name,
                notes=("The daemon restarts with the installed version. Services keep running.",),
            )
    if node.daemon is Daemon.DOWN:
        yield Action(
            key="startup",
            name=name,
            verb="Start",
            title=f"Start the cluster on {name}",
            arguments=("standfast", "node", "start"),
            node=name,
            notes=("Services that prefer this node may fail back to it.",),
        )
    if others:
        yield Action(
            key="fence",
            name=name,
            verb="Fence",
            title=f"Fence {name}",
            arguments=("fence_node", "-v", name),
            forecast=forecast,
            node=others[0],
            notes=(f"{name} loses power immediately. Data not yet written to disk is lost.",),
            is_grave=True,
        )


def _build_fence_drill_action(name: str, members: Sequence[str]) -> Action:
    return Action(
        key="drill",
        name=name,
        verb=f"Fence drill on {name}",
        title=f"Run a fence drill on {name}",
        arguments=("standfast", "fence", "drill", name, "--yes"),
        forecast=("standfast", "forecast", name, "--json"),
        node=next((member for member in members if member != name), ANYWHERE),
        notes=(f"No service runs on {name}. It will be power-cycled and should rejoin automatically.",),
        is_grave=True,
    )


def describe_quorum_impact(status: Status | None, *nodes: NodeStatus) -> tuple[str, ...]:
    """Describe how losing these nodes' votes would affect quorum, if at all."""
    vote = status.election if status else None
    if vote is None or status is None or not status.quorate:
        return ()
    left = vote.total_votes - sum(node.membership.votes for node in nodes if node.online)
    if left < vote.quorum and not vote.two_node:
        return (
            (
                f"Quorum will be lost (votes left: {left}, required: {vote.quorum}). All services will stop on "
                "every node."
            ),
        )
    if left == vote.quorum and not vote.two_node:
        return (
            f"One more node failure would then lose quorum (votes left: {left}, required: {vote.quorum}).",
        )
    return ()
