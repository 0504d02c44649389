"""The actions currently available for a service, node or cluster, each with its command and dry run.

Pure.
"""

from collections.abc import Iterator, Mapping, Sequence
from shlex import join

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem import Problem
from standfast.cluster.replication.releases import CLEANUP_SINCE, MAINTENANCE_SINCE
from standfast.command_line.remote_access import get_required_permission
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.pages.badges import find_node_status
from standfast.wire.bans import list_bans
from standfast.wire.control import CloneStatus, NodeStatus, ServiceStatus, Status
from standfast.wire.operations import PERMANENT_SINCE, Operation
from standfast.wire.ricci import Daemon, Right

ANYWHERE = ""  # a command that any member can run
PLAN = ("--plan", "--json")  # clusvcadm's dry-run options
DRY_RUN = ("-n", "--json")  # the same for standfast
RUNNING = frozenset({"started", "starting"})
PERMANENT_OPERATIONS = {
    "start": Operation.ENABLE,
    "stop": Operation.DISABLE,
    "freeze": Operation.FREEZE,
    "unfreeze": Operation.UNFREEZE,
}
PERMANENT_NOTE = "This decision is permanent: it survives a restart of the whole cluster."
TEMPORARY_NOTE = "A node runs an earlier release, so this decision lasts only until the next cold start."
_BAN_DURATIONS = {"": "Until cleared", "30m": "30 minutes", "2h": "2 hours", "24h": "24 hours"}


Values = Mapping[str, str]
"""What the user has entered in an action's fields, by field name."""
NO_VALUES: Values = {}


class ActionField(Struct, frozen=True, kw_only=True):
    """An input of an action: free text, or a list of `choices` that maps values to labels."""

    name: str
    label: str
    choices: Mapping[str, str] = {}
    hint: str = ""
    is_required: bool = False


class Action(Struct, frozen=True, kw_only=True):
    """An action that a user can start. `key` and `name` identify it in URLs, and `verb` is its button label.

    `plan` is the dry-run command, or empty if `notes` describes all effects. Both commands run on `node`. `targets`
    lists the selectable nodes and `target` is the selected one. `oath` is what the user must confirm having verified.
    The commands of `followed_by` run afterwards, in the same task.
    """

    key: str
    name: str
    verb: str
    title: str
    arguments: tuple[str, ...]
    replaces: tuple[str, ...] = ()  # the equivalent RHCS command, which problems name as their remedy
    plan: tuple[str, ...] = ()
    node: str = ANYWHERE
    fields: tuple[ActionField, ...] = ()
    followed_by: tuple["Action", ...] = ()
    notes: tuple[str, ...] = ()
    targets: tuple[str, ...] = ()
    target: str = ""
    oath: str = ""
    is_grave: bool = False  # disruptive or irreversible

    @property
    def command(self) -> str:
        """The command as a person types it."""
        return join(self.arguments)

    @property
    def has_form(self) -> bool:
        """Whether the fields are entered on a page of their own, before the confirmation."""
        return any(field.is_required for field in self.fields)

    def allowed(self, rights: frozenset[Right]) -> bool:
        """Whether these permissions allow the action."""
        return get_required_permission(self.arguments) in rights


def supports_protocol(cluster: ClusterPicture, version: int) -> bool:
    """Whether all members run a release with at least this protocol version."""
    return cluster.status is not None and cluster.status.protocol >= version


def list_service_actions(
    cluster: ClusterPicture, service: ServiceStatus, values: Values = NO_VALUES
) -> tuple[Action, ...]:
    """Return what can be done with a service now, the most likely first."""
    return (
        *list_state_actions(cluster, service, values.get("target", "")),
        *_iter_failure_and_ban_actions(cluster, service, values),
    )


def list_state_actions(cluster: ClusterPicture, service: ServiceStatus, target: str) -> tuple[Action, ...]:
    """Return the actions that start, stop, move or freeze a service."""
    is_supported = supports_protocol(cluster, PERMANENT_SINCE)
    return tuple(
        _use_persistent_service_command(action, is_supported=is_supported)
        for action in _iter_service_actions(cluster, service, target)
    )


def _use_persistent_service_command(action: Action, *, is_supported: bool) -> Action:
    """Replace clusvcadm by `standfast service` if all nodes support it, and note how long the decision lasts."""
    operation = PERMANENT_OPERATIONS.get(action.key)
    if operation is None:
        return action
    if operation is not Operation.UNFREEZE:
        action = replace(action, notes=(*action.notes, PERMANENT_NOTE if is_supported else TEMPORARY_NOTE))
    if not is_supported:
        return action
    node = ("--node", action.target) if action.target else ()
    return replace(
        action,
        arguments=("standfast", "service", operation.value, action.name, *node),
        replaces=action.arguments,
    )


def list_node_actions(cluster: ClusterPicture, node: NodePicture) -> tuple[Action, ...]:
    """Return what can be done with a node now, the most likely first."""
    return tuple(_iter_node_actions(cluster, node, find_node_status(cluster, node.name)))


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
        )
    if not supports_protocol(cluster, MAINTENANCE_SINCE):
        return check, lock
    if status.maintenance is not None:
        return _build_maintenance_exit_action(values), check
    maintenance = Action(
        key="maintenance-on",
        name="",
        verb="Enter maintenance mode",
        title=f"Put {cluster.name} in maintenance mode",
        arguments=("standfast", "maintenance", "on"),
        notes=(
            "Services keep running, but are not monitored, recovered or moved. No node is fenced.",
            "The mode lasts until you leave it, even if all nodes restart.",
        ),
        is_grave=True,
    )
    return check, lock, maintenance, *_iter_cluster_test_action(cluster, values.get("skip", ""))


def _build_maintenance_exit_action(values: Values) -> Action:
    command = ("standfast", "maintenance", "off", *(("--force",) if values.get("force") else ()))
    choices = {"": "Stay in maintenance mode", "yes": "Fence the node, or stop the duplicate"}
    return Action(
        key="maintenance-off",
        name="",
        verb="Leave maintenance mode",
        title="Leave maintenance mode",
        arguments=(*command, "--yes"),
        plan=(*command, "-n"),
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
            *(f"--without={one}" for one in names if one not in tested),
        )
        tests.append(
            Action(
                key="test",
                name="",
                verb="Test cluster",
                title=f"Test failover and fencing in {cluster.name}",
                arguments=(*command, "--yes"),
                plan=(*command, "-n"),
                node=runner,
            )
        )
    yield replace(
        tests[0],
        followed_by=tuple(tests[1:]),
        fields=(
            ActionField(name="skip", label="Skip node", choices={"": "None"} | {one: one for one in names}),
        ),
        notes=(
            "The test stops at the first failure, and always moves the services back.",
            "If this console runs on one of the nodes, skip that node.",
        ),
        oath="I understand that all services will be interrupted, and nodes powered off without a shutdown",
        is_grave=True,
    )


def list_fencing_actions(cluster: ClusterPicture) -> tuple[Action, ...]:
    """Return what can be done about fencing: the check, and a drill of each node on which nothing runs."""
    status = cluster.status
    if status is None:
        return ()
    idle = [node for node in cluster.nodes if not node.services and node.name in _list_eligible_nodes(status)]
    return (
        *(action for action in list_cluster_actions(cluster) if action.key == "check"),
        *(_build_fence_drill_action(node.name, _list_eligible_nodes(status)) for node in idle),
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
        plan=(*words, *DRY_RUN, str(version)),
        notes=("The rollback creates a new version, so it can be undone.",),
        is_grave=True,
    )


def list_remedy_actions(cluster: ClusterPicture, problem: Problem) -> tuple[Action, ...]:
    """Return the available actions whose command matches a problem's remedy."""
    name = problem.place.name
    near = [
        *list_cluster_actions(cluster),
        *(
            action
            for one in cluster.rows
            if one.name == name
            for action in list_service_actions(cluster, one)
        ),
        *(action for one in cluster.nodes if one.name == name for action in list_node_actions(cluster, one)),
    ]
    return tuple(
        action
        for action in near
        if _is_equivalent_command(action.replaces or action.arguments, problem.cure)
        or (action.key, problem.about) == ("maintenance-off", "maintenance mode")
    )


def _is_equivalent_command(action: Sequence[str], remedy: Sequence[str]) -> bool:
    """Whether two commands are equivalent, ignoring confirmation and node selection options."""
    idle = {"-F", "-O", "-v", "--yes"}

    def core(words: Sequence[str]) -> list[str]:
        return [word.removeprefix("service:") for word in words if word not in idle]

    return core(action) == core(remedy)


def _list_service_targets(cluster: ClusterPicture, service: ServiceStatus) -> tuple[str, ...]:
    """Return the nodes to offer: those without a copy for a copy, and those with a secondary for a primary."""
    nodes, name = _list_eligible_nodes(cluster.status), service.service or service.name
    clone = next((one for one in (cluster.status.clones if cluster.status else ()) if one.name == name), None)
    if clone is None:
        return nodes
    if service.is_copy:
        return tuple(node for node in nodes if node not in clone.copies)
    has_role = service.service or clone.owner
    return tuple(node for node in nodes if has_role and node in clone.copies and node not in clone.primaries)


def _iter_service_actions(cluster: ClusterPicture, service: ServiceStatus, target: str) -> Iterator[Action]:
    name = service.name
    label = name.removeprefix("service:")
    members = _list_service_targets(cluster, service)
    is_clone = isinstance(service, CloneStatus)
    if service.frozen:
        yield Action(
            key="unfreeze",
            name=name,
            verb="Unfreeze",
            title=f"Unfreeze {service.unfreeze_name.removeprefix('service:')}",
            arguments=("clusvcadm", "-U", service.unfreeze_name),
            notes=("Health checks and failover resume.",),
        )
    if service.partial:
        yield Action(
            key="convalesce",
            name=name,
            verb="Start failed resources",
            title=f"Start the failed resources of {label}",
            arguments=("clusvcadm", "-c", name),
            plan=("clusvcadm", "-c", name, *PLAN),
        )
    if service.state == "failed":
        where = f" on {service.last_owner}" if service.last_owner else ""
        yield Action(
            key="clear",
            name=name,
            verb="Clear failure",
            title=f"Clear the failure of {label}",
            arguments=("clusvcadm", "-d", name),
            notes=(
                f"The service failed to stop, so resources may still be running{where}. Check this first.",
                "The cluster will then treat the service as stopped, and you can start it.",
            ),
            oath=f"I have verified that no resource of {label} is running{where}",
            is_grave=True,
        )
        return
    if service.state not in RUNNING if is_clone else service.owner is None and not service.idle:
        start = ("clusvcadm", "-e", name, *(("-m", target) if target else ("-F",)))
        yield Action(
            key="start",
            name=name,
            verb="Start",
            title=f"Start {label}",
            arguments=start,
            plan=(*start, *PLAN),
            targets=() if is_clone or service.is_copy else members,
            target=target,
        )
    if service.state in RUNNING:
        elsewhere = tuple(node for node in members if node != service.owner)
        if elsewhere:
            to = (target,) if target else ()
            is_primary = is_clone or (service.role == "primary" and not service.is_copy)
            yield Action(
                key="move",
                name=name,
                verb="Switch over" if is_primary else "Move",
                title=f"Move {'the primary of ' if is_clone else ''}{label} to another node",
                arguments=("standfast", "move", name, *to),
                plan=("standfast", "move", name, *to, *DRY_RUN),
                targets=elsewhere,
                target=target,
                is_grave=not name.startswith("vm:"),
            )
        yield Action(
            key="restart",
            name=name,
            verb="Restart",
            title=f"Restart the copies of {label} one at a time"
            if is_clone
            else f"Restart {label} on its current node",
            arguments=("clusvcadm", "-R", name),
            plan=("clusvcadm", "-R", name, *PLAN),
            is_grave=True,
        )
    if service.state != "disabled":
        yield Action(
            key="stop",
            name=name,
            verb="Stop",
            title=f"Stop and disable {label}",
            arguments=("clusvcadm", "-d", name),
            plan=("clusvcadm", "-d", name, *PLAN),
            notes=("It stays stopped when nodes fail or join.",),
            is_grave=True,
        )
    if not service.frozen and service.state in RUNNING:
        yield Action(
            key="freeze",
            name=name,
            verb="Freeze",
            title=f"Freeze {label}",
            arguments=("clusvcadm", "-Z", name),
            notes=(
                "The service keeps running unmonitored, so you can restart its resources manually.",
                "It is not recovered after a failure until you unfreeze it.",
            ),
            is_grave=True,
        )


def _iter_failure_and_ban_actions(
    cluster: ClusterPicture, service: ServiceStatus, values: Values
) -> Iterator[Action]:
    if cluster.status is None or not supports_protocol(cluster, CLEANUP_SINCE):
        return
    name, label = service.name, service.name.removeprefix("service:")
    if service.fail_count or service.restarts or service.waits_for == "retry" or service.state == "failed":
        command = ("standfast", "service", "cleanup", name)
        yield Action(
            key="cleanup",
            name=name,
            verb="Clean up",
            title=f"Reset the failures of {label}",
            arguments=command,
            plan=(*command, *DRY_RUN),
            notes=("The failure and restart counts are reset. A failed start or stop is retried now.",),
        )
    if service.service:  # bans apply to the whole clone
        return
    bans = list_bans(cluster.status.attributes)
    banned = {ban.node for ban in bans if ban.service in (name, f"primary:{label}")}
    allowed = sorted(
        (node.name for node in cluster.nodes if node.name not in banned), key=lambda one: one != service.owner
    )
    if allowed:
        duration = (f"--for={values['for']}",) if values.get("for") else ()
        ban = ("standfast", "service", "ban", name, values.get("node") or allowed[0], *duration)
        yield Action(
            key="ban",
            name=name,
            verb="Ban from a node",
            title=f"Keep {label} off a node",
            arguments=(*ban, "--yes"),
            plan=(*ban, *DRY_RUN),
            fields=(
                ActionField(name="node", label="Node", choices={one: one for one in allowed}),
                ActionField(name="for", label="Duration", choices=_BAN_DURATIONS),
            ),
            notes=("The service does not start there, even if no other node is available.",),
            is_grave=True,
        )
    if banned:
        clear = ("standfast", "service", "clear", name)
        yield Action(
            key="unban",
            name=name,
            verb="Clear bans",
            title=f"Allow {label} on {', '.join(sorted(banned))} again",
            arguments=(*clear, "--yes"),
            plan=(*clear, *DRY_RUN),
        )


def _iter_node_actions(
    cluster: ClusterPicture, node: NodePicture, says: NodeStatus | None
) -> Iterator[Action]:
    name = node.name
    others = tuple(other for other in _list_eligible_nodes(cluster.status) if other != name)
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
            oath=f"I have physically verified that {name} is powered off",
            is_grave=True,
        )
    in_maintenance = cluster.status is not None and cluster.status.maintenance is not None
    drain_plan = () if in_maintenance else ("standfast", "drain", name, *DRY_RUN)
    if says is not None and says.manager and says.online:
        if says.drained:
            yield Action(
                key="undrain",
                name=name,
                verb="Undrain",
                title=f"Undrain {name}",
                arguments=("standfast", "undrain", name),
                plan=("standfast", "undrain", name, *DRY_RUN),
            )
        else:
            yield Action(
                key="drain",
                name=name,
                verb="Drain",
                title=f"Drain {name} for maintenance",
                arguments=("standfast", "drain", name),
                plan=("standfast", "drain", name, *DRY_RUN),
                notes=(f"{name} remains a voting member, but runs no services until you undrain it.",),
                is_grave=True,
            )
        yield Action(
            key="shutdown",
            name=name,
            verb="Leave cluster",
            title=f"Stop the cluster on {name}",
            arguments=("standfast", "down"),
            plan=drain_plan,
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
            arguments=("standfast", "reboot"),
            plan=drain_plan,
            node=name,
            notes=("In maintenance mode, the node's services stop, and do not start after the boot.",)
            if in_maintenance
            else (
                *describe_quorum_impact(cluster.status, says),
                "The node leaves the cluster cleanly and rejoins automatically.",
            ),
            is_grave=True,
        )
        if supports_protocol(cluster, MAINTENANCE_SINCE):
            yield Action(
                key="restart-daemon",
                name=name,
                verb="Restart daemon",
                title=f"Restart the daemon on {name}",
                arguments=("standfast", "daemon", "restart"),
                node=name,
                notes=("The daemon restarts with the installed version. Services keep running.",),
            )
    if node.daemon is Daemon.DOWN:
        yield Action(
            key="startup",
            name=name,
            verb="Join cluster",
            title=f"Start the cluster on {name}",
            arguments=("standfast", "up"),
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
            plan=forecast,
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
        plan=("standfast", "forecast", name, "--json"),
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


def _list_eligible_nodes(status: Status | None) -> tuple[str, ...]:
    """Return the nodes that can take services."""
    nodes = status.nodes if status else ()
    return tuple(
        node.name
        for node in nodes
        if node.online and node.manager and not node.drained and not node.manager_stopped
    )
