"""The actions that set up shared or replicated storage. Each dry run checks the disks and software of all nodes.

Pure.
"""

from collections import defaultdict
from collections.abc import Mapping

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages.actions.action import (
    ANYWHERE,
    NO_VALUES,
    Action,
    ActionField,
    Values,
    has_cluster_state,
)

_FEATURES = {"dlm": "Lock manager (for GFS2)", "lvm": "Shared LVM", "quorum-disk": "Quorum disk"}
_POLICIES = {
    "": "Automatic: strict if commits wait for a secondary now, otherwise degrade",
    "degrade": "Degrade: synchronous while a secondary is available",
    "strict": "Strict: always synchronous",
    "async": "Asynchronous",
}
_REQUIREMENTS = {"": "Fencing", "quorum": "Quorum: three nodes, and no fence device"}
_ACCESS_NOTE = "The first node needs root access to the others, through ssh or a pairing."
_DISK_HINT = "/dev/disk/by-id/…"


def list_storage_actions(cluster: ClusterPicture, values: Values = NO_VALUES) -> tuple[Action, ...]:
    """Return the actions of the storage page."""
    if not has_cluster_state(cluster):
        return ()
    entered, nodes = defaultdict(str, values), {node.name: node.name for node in cluster.nodes}
    feature = ActionField(name="feature", label="Feature", choices=_FEATURES, is_required=True)
    return (
        _build_gfs2_action(entered),
        _build_growth_action(entered),
        _build_mirror_action(entered, nodes),
        _build_postgresql_action(entered, nodes),
        _build_action(
            "storage-enable",
            "Enable a feature",
            "Enable a storage feature",
            ("storage", "enable", entered["feature"], *_format_options(entered, "label")),
            (
                feature,
                ActionField(
                    name="label", label="Label of the quorum disk", hint="as given when it was initialized"
                ),
            ),
            notes=("All nodes must be online.",),
        ),
        _build_action(
            "storage-disable",
            "Disable a feature",
            "Disable a storage feature",
            ("storage", "disable", entered["feature"]),
            (feature,),
            notes=("The settings remain in cluster.conf, and no disk is changed.",),
        ),
    )


def _build_gfs2_action(values: Values) -> Action:
    words = (values["filesystem"], values["device"], values["mountpoint"], *_format_options(values, "lvm"))
    return _build_action(
        "storage-create",
        "Create GFS2 file system",
        "Create a GFS2 file system on all nodes",
        ("storage", "create", *words),
        (
            ActionField(name="filesystem", label="Name", hint="data", is_required=True),
            ActionField(name="device", label="Shared disk", hint=_DISK_HINT, is_required=True),
            ActionField(name="mountpoint", label="Mount point", hint="/srv/data", is_required=True),
            ActionField(name="lvm", label="New shared volume group"),
        ),
        notes=("The disk must be empty. After an interruption, repeat this with the same values.",),
        acknowledgement=f"Format {values['device']}",
    )


def _build_growth_action(values: Values) -> Action:
    return _build_action(
        "storage-grow",
        "Grow storage",
        "Grow a disk, volume and file system",
        ("storage", "grow", values["path"], *_format_options(values, "size")),
        (
            ActionField(name="path", label="Mount point or device", hint="/srv/data", is_required=True),
            ActionField(name="size", label="New size of the logical volume", hint="20G"),
        ),
        notes=("Without a size, a volume takes all free space of its group. It cannot shrink again.",),
    )


def _build_mirror_action(values: Values, nodes: Mapping[str, str]) -> Action:
    disks = [f"{values[f'node{number}']}={values[f'disk{number}']}" for number in (1, 2)]
    return _build_action(
        "mirror",
        "Create DRBD mirror",
        "Mirror two disks with DRBD",
        ("replica", "mirror", values["mirror"], *disks, *_format_options(values, "mount")),
        (
            ActionField(name="node1", label="First node", choices=nodes, is_required=True),
            ActionField(name="disk1", label="Disk on the first node", hint=_DISK_HINT, is_required=True),
            ActionField(name="node2", label="Second node", choices=nodes, is_required=True),
            ActionField(name="disk2", label="Disk on the second node", hint=_DISK_HINT, is_required=True),
            ActionField(name="mirror", label="Name", hint="data", is_required=True),
            ActionField(name="mount", label="Mount point of a new file system", hint="/srv/data"),
        ),
        notes=("Both disks must be empty.", _ACCESS_NOTE),
        node=nodes.get(values["node1"], ANYWHERE),
        acknowledgement=f"Format {' and '.join(disks)}",
    )


def _build_postgresql_action(values: Values, nodes: Mapping[str, str]) -> Action:
    options = _format_options(
        values, "replicas", "address", "read-address", "replication", "requires", "health-port"
    )
    return _build_action(
        "adopt",
        "Replicate PostgreSQL",
        "Replicate a running PostgreSQL server",
        (
            "replica",
            "adopt",
            "postgresql",
            *(word.replace(" ", "") for word in options),
            *_format_options(values, "data"),
        ),
        (
            ActionField(
                name="node", label="First node (runs the server now)", choices=nodes, is_required=True
            ),
            ActionField(
                name="replicas",
                label="Nodes of the secondaries",
                hint=", ".join([*nodes][1:3]),
                is_required=True,
            ),
            ActionField(name="address", label="Virtual IP of the primary"),
            ActionField(name="read-address", label="Virtual IP for read-only clients"),
            ActionField(name="replication", label="Replication policy", choices=_POLICIES),
            ActionField(name="requires", label="Failover requires", choices=_REQUIREMENTS),
            ActionField(
                name="health-port", label="Port for the health checks of load balancers", hint="8008"
            ),
            ActionField(name="data", label="Data directory, if several servers are running"),
        ),
        notes=(
            "The server and its secondaries restart once under the cluster. A node without a secondary is seeded.",
            "If Patroni manages the server, pause it first.",
            _ACCESS_NOTE,
        ),
        node=nodes.get(values["node"], ANYWHERE),
    )


def _build_action(
    key: str,
    verb: str,
    title: str,
    words: tuple[str, ...],
    fields: tuple[ActionField, ...],
    *,
    notes: tuple[str, ...],
    node: str = ANYWHERE,
    acknowledgement: str = "",
) -> Action:
    return Action(
        key=key,
        name="",
        verb=verb,
        title=title,
        arguments=("standfast", *words, "--yes"),
        node=node,
        fields=fields,
        notes=notes,
        acknowledgement=acknowledgement,
        is_grave=True,
    )


def _format_options(values: Values, *names: str) -> list[str]:
    """Return "--NAME=VALUE" for each of these fields that has a value."""
    return [f"--{name}={values[name]}" for name in names if values[name]]
