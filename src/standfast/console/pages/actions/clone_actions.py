"""The actions that clone a service, or recover the copies of a replicated clone.

Pure.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from standfast.conf.edit.postgresql_edits import AGENT
from standfast.conf.instances import get_copy_node
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions.action import NO_VALUES, Action, ActionField, Values
from standfast.console.pages.actions.replacement_actions import iter_replacement_actions, iter_setting_actions
from standfast.console.pages.actions.service_actions import iter_state_actions, list_service_actions
from standfast.console.pages.actions.site_actions import iter_site_actions
from standfast.wire.control.protocol import CloneStatus, ServiceStatus
from standfast.wire.control.replicas import ReplicaStatus
from standfast.wire.protocol_versions import UPSTREAM_SINCE

_PRIMARIES = {"": "None: all copies are equal", "1": "1", "2": "2"}


def list_clone_actions(
    cluster: ClusterPicture, service: ServiceStatus, values: Values = NO_VALUES
) -> tuple[Action, ...]:
    """Return the available actions of a service or a whole clone."""
    if cluster.status is None or not cluster.status.has_state:
        return ()
    name, label = service.name, service.name.removeprefix("service:")
    if replica := next((replicas for replicas in cluster.status.replicas if replicas.service == name), None):
        actions = tuple(_iter_replica_actions(replica, values.get("node", "")))
        if AGENT in replica.agents and cluster.status.protocol >= UPSTREAM_SINCE:
            actions += tuple(iter_site_actions(replica, values))
        if AGENT in replica.agents and not replica.upstream:
            actions += tuple(iter_replacement_actions(cluster.status, replica, values))
            actions += tuple(iter_setting_actions(replica, values))
        return actions
    if isinstance(service, CloneStatus):
        unclone = ("standfast", "service", "unclone", label)
        action = Action(
            key="unclone",
            name=name,
            verb="Run on one node",
            title=f"Run {label} on only one node",
            arguments=(*unclone, "--yes", "--wait"),
            notes=("This activates a new version of cluster.conf.",),
            is_grave=True,
        )
        return (*_iter_forced_promotion(cluster, service, values.get("node", "")), action)
    if service.service or not name.startswith("service:"):
        return ()
    settings = (f"{key}={values[key]}" for key in ("copies", "primaries") if values.get(key))
    clone = ("standfast", "service", "clone", label, *settings)
    counts = {"": "One on every node"} | {str(n): str(n) for n in range(1, len(cluster.nodes))}
    action = Action(
        key="clone",
        name=name,
        verb="Run on several nodes",
        title=f"Run {label} on several nodes",
        arguments=(*clone, "--yes", "--wait"),
        fields=(
            ActionField(name="copies", label="Copies", choices=counts),
            ActionField(name="primaries", label="Primaries", choices=_PRIMARIES),
        ),
        notes=("This activates a new version of cluster.conf.",),
        is_grave=True,
    )
    return (action,)


def list_copy_actions(
    cluster: ClusterPicture, clone: ServiceStatus, copy: ServiceStatus
) -> tuple[Action, ...]:
    """Return the actions for one row of a clone's table: those of the copy, and those of the clone for its node."""
    node = get_copy_node(copy.name) or ""
    switchover = (
        replace(action, verb="Make primary")
        for action in iter_state_actions(cluster, clone, node)
        if action.key == "move" and node in action.targets
    )
    recovery = (
        replace(action, preset={"node": node, "preview": "yes"})
        for action in list_clone_actions(cluster, clone)
        if action.has_form and action.fields[0].name == "node" and node in action.fields[0].choices
    )
    return (*switchover, *list_service_actions(cluster, copy), *recovery)


def _iter_forced_promotion(cluster: ClusterPicture, clone: CloneStatus, node: str) -> Iterator[Action]:
    """Yield a forced move if the role is vacant because no copy that passed its replication check can take it."""
    rows = (row for row in cluster.services if row.service == clone.name)
    if clone.copies and any(row.waits_for == "successor" and not row.under_way for row in rows):
        yield Action(
            key="promote",
            name=clone.name,
            verb="Force promotion",
            title=f"Force the promotion of a copy of {clone.name.removeprefix('service:')}",
            arguments=("standfast", "service", "move", clone.name, node, "--force"),
            forecast=(),
            fields=(
                ActionField(
                    name="node", label="Node", choices={copy: copy for copy in clone.copies}, is_required=True
                ),
            ),
            notes=("Use this only if the former primary will not return.",),
            acknowledgement=f"I accept the loss of every write that {node} lacks, even if it was acknowledged",
            is_grave=True,
        )


def _iter_replica_actions(replica: ReplicaStatus, node: str) -> Iterator[Action]:
    """Yield a reseed if the clone has a primary or an upstream, and otherwise a forced promotion."""
    name, label = replica.service, replica.service.removeprefix("service:")
    secondaries = {copy.node: copy.node for copy in replica.copies if copy.node != replica.primary}
    if not secondaries:
        return
    fields = (ActionField(name="node", label="Node", choices=secondaries, is_required=True),)
    if replica.primary or replica.upstream:
        source = replica.primary or "the upstream"
        yield Action(
            key="reseed",
            name=name,
            verb="Reseed",
            title=f"Reseed a secondary of {label}",
            arguments=("standfast", "replica", "reseed", name, node, "--yes"),
            fields=fields,
            notes=(f"The secondary's data is replaced with a copy of the primary's on {source}.",),
            acknowledgement=f"I understand that the data of {label} on {node} will be deleted",
            is_grave=True,
        )
    else:
        yield Action(
            key="promote",
            name=name,
            verb="Force promotion",
            title=f"Force the promotion of a copy of {label}",
            arguments=("standfast", "replica", "promote", name, node, "--force", "--yes"),
            fields=fields,
            notes=(
                "Use this only if the data that the cluster is waiting for will not return.",
                "The other copies are rewound to match, including those that return later.",
            ),
            acknowledgement=f"I accept the loss of every write that {node} lacks, even if it was acknowledged",
            is_grave=True,
        )
