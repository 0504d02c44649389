"""The actions currently available for a service, a clone or an instance. Pure."""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions.action import (
    NO_VALUES,
    Action,
    ActionField,
    Values,
    list_eligible_nodes,
)
from standfast.console.pages.actions.balancer_actions import iter_balancer_actions
from standfast.console.pages.actions.directory_actions import iter_directory_actions
from standfast.console.pages.badges import label_service
from standfast.ids import InstanceKind, get_instance_kind
from standfast.wire.bans import list_bans
from standfast.wire.control.protocol import CloneStatus, ServiceStatus
from standfast.wire.health import CauseKind, ServiceCondition

RETRY = "Retry"
RUNNING = frozenset({"started", "starting"})
WAIT = "--wait"
PERMANENT_NOTE = "This decision is permanent: it survives a restart of the whole cluster."
_BAN_DURATIONS = {"": "Until removed", "30m": "30 minutes", "2h": "2 hours", "24h": "24 hours"}


def list_service_actions(
    cluster: ClusterPicture, service: ServiceStatus, values: Values = NO_VALUES
) -> tuple[Action, ...]:
    """Return what can be done with a service now, the most likely first."""
    repairs = _iter_failure_actions(cluster, service)
    actions = (
        *iter_state_actions(cluster, service, values.get("target", "")),
        *_iter_reload_action(service),
        *(action for action in repairs if not service.frozen or action.key == "confirm-stopped"),
        *_iter_ban_actions(cluster, service, values),
        *iter_balancer_actions(service, values),
        *iter_directory_actions(service, values),
    )
    return tuple(sorted(actions, key=lambda action: action.verb != RETRY))


def _list_wait_options(cluster: ClusterPicture) -> tuple[str, ...]:
    """Return the option that makes a command fail if its service does not keep running.

    It is left out while a node awaits fencing, because the command would wait for that too.
    """
    return () if cluster.lost_nodes else (WAIT,)


def _list_service_targets(cluster: ClusterPicture, service: ServiceStatus) -> tuple[str, ...]:
    """Return the nodes to offer: those without a copy for a copy, and those with a secondary for a primary."""
    nodes, name = list_eligible_nodes(cluster.status), service.service or service.name
    clone = next(
        (clone for clone in (cluster.status.clones if cluster.status else ()) if clone.name == name), None
    )
    if clone is None:
        return nodes
    if service.is_copy:
        return tuple(node for node in nodes if node not in clone.copies)
    has_role = service.service or clone.owner
    return tuple(node for node in nodes if has_role and node in clone.copies and node not in clone.primaries)


def iter_state_actions(cluster: ClusterPicture, service: ServiceStatus, target: str) -> Iterator[Action]:
    """Yield the actions that start, stop, move or freeze a service."""
    wait = _list_wait_options(cluster)
    name = service.name
    label = label_service(name)
    members = _list_service_targets(cluster, service)
    is_clone = isinstance(service, CloneStatus)
    if service.frozen:
        yield Action(
            key="unfreeze",
            name=name,
            verb="Unfreeze",
            title=f"Unfreeze {label_service(service.unfreeze_name)}",
            arguments=("standfast", "service", "unfreeze", service.unfreeze_name),
            notes=("Health checks and failover resume.",),
        )
    if service.frozen or service.state == "failed":  # the cluster would refuse the other requests
        return
    if service.state not in RUNNING if is_clone else service.owner is None and not service.idle:
        yield Action(
            key="start",
            name=name,
            verb="Enable",
            title=f"Enable and start {label}",
            arguments=(
                "standfast",
                "service",
                "enable",
                name,
                *(("--node", target) if target else ()),
                *wait,
            ),
            notes=(PERMANENT_NOTE,),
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
                arguments=("standfast", "service", "move", name, *to, *wait),
                targets=elsewhere,
                target=target,
                is_grave=get_instance_kind(name) is not InstanceKind.VM,
            )
        yield Action(
            key="restart",
            name=name,
            verb="Restart",
            title=f"Restart the copies of {label} one at a time" if is_clone else f"Restart {label}",
            arguments=("standfast", "service", "restart", name, *wait),
            is_grave=True,
        )
    if service.state != "disabled" or service.condition == ServiceCondition.FAILED:
        yield Action(
            key="stop",
            name=name,
            verb="Disable",
            title=f"Stop and disable {label}",
            arguments=("standfast", "service", "disable", name),
            notes=("It stays stopped when nodes fail or join.", PERMANENT_NOTE),
            is_grave=True,
        )
    if service.state in RUNNING:
        yield Action(
            key="freeze",
            name=name,
            verb="Freeze",
            title=f"Freeze {label}",
            arguments=("standfast", "service", "freeze", name),
            notes=(
                "The service keeps running unmonitored, so you can restart its resources manually.",
                "It is not recovered after a failure until you unfreeze it.",
                PERMANENT_NOTE,
            ),
            is_grave=True,
        )


def _iter_reload_action(service: ServiceStatus) -> Iterator[Action]:
    is_guest = get_instance_kind(service.name) is InstanceKind.VM
    if service.state == "started" and not (service.frozen or is_guest):
        yield Action(
            key="reload",
            name=service.name,
            verb="Reload",
            title=f"Reload the servers of {label_service(service.name)}",
            arguments=("standfast", "service", "reload", service.name),
            notes=("Each server rereads the configuration files on its node. Nothing is stopped.",),
        )


def _iter_failure_actions(cluster: ClusterPicture, service: ServiceStatus) -> Iterator[Action]:
    """Yield at most one Retry, and the other actions that deal with a service's failures."""
    name, label = service.name, label_service(service.name)
    cleanup = Action(
        key="cleanup",
        name=name,
        verb="Reset failure count",
        title=f"Reset the failure count of {label}",
        arguments=("standfast", "service", "cleanup", name),
        notes=("The failure and restart counts are reset.",),
    )
    rows = [service]
    if isinstance(service, CloneStatus):
        rows += (row for row in cluster.services if row.service == name)
    is_failed = any(row.state == "failed" for row in rows)
    is_frozen = any(row.frozen for row in rows)  # a cleanup would be refused
    if is_failed or any(map(_has_failed_to_start, rows)):
        step = "The stop is repeated, and the service starts only if it succeeds."
        yield replace(
            cleanup,
            verb=RETRY,
            title=f"Retry {label}",
            arguments=(*cleanup.arguments, *_list_wait_options(cluster)),
            notes=(step if is_failed else "The start is retried now.", *cleanup.notes),
        )
    else:
        if service.partial:
            yield Action(
                key="convalesce",
                name=name,
                verb=RETRY,
                title=f"Start the failed resources of {label}",
                arguments=("clusvcadm", "-c", name),
            )
        if any(row.fail_count or row.restarts for row in rows) and not is_frozen:
            yield cleanup
    if service.state == "failed":
        where = f" on {service.last_owner}" if service.last_owner and not service.is_copy else ""
        yield Action(
            key="clear",
            name=name,
            verb="Disable",
            title=f"Stop and disable {label}",
            arguments=("clusvcadm", "-d", name),
            notes=(
                f"The service failed to stop, so resources may still be running{where}. Check this first.",
            ),
            acknowledgement=f"I have verified that no resource of {label} is running{where}",
            is_grave=True,
        )
    if service.unconfirmed_on and not service.debug_node and service.state in ("failed", "disabled"):
        where = " and ".join(service.unconfirmed_on)
        yield Action(
            key="confirm-stopped",
            name=name,
            verb="Confirm stopped",
            title=f"Confirm that {label} is stopped on {where}",
            arguments=("standfast", "service", "confirm-stopped", name, "--yes"),
            notes=(
                "No agent is called and no node is fenced. The service may then start elsewhere at once.",
                "If it is in fact still running, it runs twice and can corrupt its data.",
            ),
            acknowledgement=f"I have verified that no resource of {label} is active on {where}",
            is_grave=True,
        )


def _has_failed_to_start(row: ServiceStatus) -> bool:
    has_failed = row.cause is not None and row.cause.kind == CauseKind.FAILURE and not row.idle
    return row.waits_for == "retry" or (has_failed and row.condition == ServiceCondition.STOPPED)


def _iter_ban_actions(cluster: ClusterPicture, service: ServiceStatus, values: Values) -> Iterator[Action]:
    """Yield the actions that set and remove bans. An instance has none, because bans apply to the whole clone."""
    if cluster.status is None or service.service:
        return
    name, label = service.name, label_service(service.name)
    bans = list_bans(cluster.status.attributes)
    banned = {ban.node for ban in bans if ban.service in (name, f"primary:{label}")}
    allowed = sorted(
        (node.name for node in cluster.nodes if node.name not in banned),
        key=lambda node_name: node_name != service.owner,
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
            fields=(
                ActionField(
                    name="node", label="Node", choices={node_name: node_name for node_name in allowed}
                ),
                ActionField(name="for", label="Duration", choices=_BAN_DURATIONS),
            ),
            notes=("The service does not start there, even if no other node is available.",),
            is_grave=True,
        )
    if banned:
        yield Action(
            key="unban",
            name=name,
            verb="Remove bans",
            title=f"Allow {label} on {', '.join(sorted(banned))} again",
            arguments=("standfast", "service", "clear", name, "--yes"),
        )
