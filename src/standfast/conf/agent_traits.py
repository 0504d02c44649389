"""What each resource agent holds. Code that asks about a kind of resource looks it up here, and keeps no list of types.

The table is separate from the declarations in resources/, because the checks of cluster.conf lie below those, and because
it also covers OCF agents. Two tables that the replicated state or the order of stops depends on must not follow a change
here: conf/resource_identity.py and cluster/storage/export_order.py.
"""

from enum import Flag, auto


class Trait(Flag):
    """The properties of an agent. Each comment ends with what depends on the property."""

    NONE = 0  # an ordinary server

    # It uses or provides storage that two nodes could corrupt: no requires=quorum, and only hardware watchdogs.
    STORAGE = auto()
    # It runs a machine with its own disks: the same restrictions as for storage.
    GUEST = auto()
    # It mounts something on its `mountpoint`: two resources should not use the same one.
    MOUNT = auto()
    # It mounts a file system and reports its usage: a full one explains the failure of a later resource.
    FILE_SYSTEM = auto()
    # It needs its `device` for itself: `standfast doctor` looks for other users.
    USES_DEVICE = auto()
    # It makes block devices appear: a readiness check does not expect them before its start.
    PROVIDES_DEVICE = auto()
    # It finds its storage at each start: "not installed" may also mean that a disk is missing, and messages say so.
    NEEDS_DISK = auto()
    # It may be active on several nodes at once: a probe that finds only this resource has not found its service.
    SHAREABLE = auto()
    # It is one copy of replicated data: it starts only in a replicated clone.
    REPLICA = auto()
    # It writes no files: a full disk does not explain its failure.
    WRITES_NOTHING = auto()
    # It leaves no program running: a plan does not warn that it could run twice.
    PASSIVE = auto()
    # A stop has nothing to release: neither a failed stop nor a killed agent is a failure of the service.
    HOLDS_NOTHING = auto()
    # Its monitor also corrects what it finds: it is not probed periodically during a freeze, or on other nodes.
    REPAIRS = auto()
    # It serves no client: changing or removing it does not interrupt the service. `apply` reads this trait, so
    # changing it for a released agent requires a new protocol version.
    AUXILIARY = auto()
    # It runs a program whose protocol its monitor does not know: the daemon watches that program's ports for a hang.
    SENDS_NO_REQUEST = auto()
    # At its connection limit, it leaves new clients unaccepted: its monitor sends no request while it serves others.
    QUEUES_CLIENTS = auto()


_SILENT_STORAGE = Trait.STORAGE | Trait.WRITES_NOTHING
_FILE_SYSTEM = _SILENT_STORAGE | Trait.MOUNT | Trait.FILE_SYSTEM
_NETWORK_SETTING = Trait.PASSIVE | Trait.WRITES_NOTHING

BUILTIN_TRAITS = {
    "apache": Trait.QUEUES_CLIENTS,
    "bind-mount": _SILENT_STORAGE | Trait.MOUNT,
    "clusterfs": _FILE_SYSTEM | Trait.USES_DEVICE | Trait.NEEDS_DISK | Trait.SHAREABLE,
    "cron": Trait.AUXILIARY,
    "directory": Trait.PASSIVE,  # not storage: each node has its own copy
    "docker": Trait.SENDS_NO_REQUEST,
    "drbd": _SILENT_STORAGE | Trait.PROVIDES_DEVICE,
    "drbd-replica": _SILENT_STORAGE | Trait.PROVIDES_DEVICE | Trait.REPLICA,
    "endpoint": Trait.PASSIVE | Trait.HOLDS_NOTHING | Trait.AUXILIARY,
    "fs": _FILE_SYSTEM | Trait.USES_DEVICE | Trait.NEEDS_DISK,
    "hook": Trait.PASSIVE | Trait.HOLDS_NOTHING | Trait.AUXILIARY | Trait.REPAIRS,
    "ip": _NETWORK_SETTING,
    "iscsi-export": _SILENT_STORAGE | Trait.USES_DEVICE | Trait.NEEDS_DISK | Trait.REPAIRS,
    "iscsi-import": _SILENT_STORAGE | Trait.PROVIDES_DEVICE,
    "lvm": _SILENT_STORAGE | Trait.PROVIDES_DEVICE | Trait.NEEDS_DISK | Trait.SHAREABLE,
    "lvs": _NETWORK_SETTING | Trait.REPAIRS,
    "lvs-sync": Trait.NONE,
    "mariadb": Trait.NONE,
    "mysql": Trait.NONE,
    "named": Trait.QUEUES_CLIENTS,
    "netfs": _FILE_SYSTEM,
    "nfsclient": _SILENT_STORAGE | Trait.REPAIRS,
    "nfsexport": _SILENT_STORAGE,
    "nfsserver": Trait.STORAGE,
    "nginx": Trait.QUEUES_CLIENTS,
    "openldap": Trait.QUEUES_CLIENTS,
    "podman": Trait.SENDS_NO_REQUEST,
    "pointer": _NETWORK_SETTING | Trait.HOLDS_NOTHING,
    "postgres-8": Trait.NONE,
    "postgresql-replica": Trait.REPLICA,  # not storage: each node has its own copy
    "process": Trait.SENDS_NO_REQUEST,
    "redis": Trait.NONE,
    "route": _NETWORK_SETTING,
    "samba": Trait.NONE,
    "script": Trait.NONE,
    "service": Trait.PASSIVE | Trait.WRITES_NOTHING,
    "systemd": Trait.SENDS_NO_REQUEST,
    "tomcat": Trait.QUEUES_CLIENTS,
    "tomcat-5": Trait.QUEUES_CLIENTS,
    "tomcat-6": Trait.QUEUES_CLIENTS,
    "vm": Trait.GUEST,
}
"""One row for every built-in agent."""

AGENTS_WITH_REPLICATION_CHECK = frozenset(("ocf.heartbeat.mariadb", "ocf.heartbeat.redis"))
"""The agents that do not notice stopped replication, and for whose servers Standfast has a check of its own."""

OCF_FILE_SYSTEM = "ocf.heartbeat.filesystem"
"""The OCF agent whose `device` and `fstype` mean the same as those of `fs`."""

# OCF agents, in lower case and without their provider. One that is named like a built-in agent has its traits.
_OCF_STORAGE = """
    aoetarget clvm controld crypt ctdb evmsd evmsscc gcp-pd-move iscsi iscsilogicalunit iscsitarget linuxscsi lustre
    lvmlockd manageraid mdraid mpathpersist nvmet-namespace nvmet-port nvmet-subsystem o2cb openstack-cinder-volume
    oraasm raid1 rbd scsi2reservation serveraid sfex sg_persist vdo-vol zfs
"""
_TRAITS = {
    **dict.fromkeys(_OCF_STORAGE.split(), Trait.STORAGE),
    **dict.fromkeys(("exportfs", "filesystem", "lvm-activate"), _SILENT_STORAGE),
    **dict.fromkeys(("lxc", "manageve", "virtualdomain", "vmware", "xen"), Trait.GUEST),
    **dict.fromkeys(("ipaddr", "ipaddr2", "ipsrcaddr", "ipv6addr", "portblock"), Trait.WRITES_NOTHING),
    **BUILTIN_TRAITS,
}


def has_trait(resource_type: str, traits: Trait) -> bool:
    """Return True if a built-in or OCF agent is known to have any of the traits."""
    return bool(_TRAITS.get(resource_type.lower().rpartition(".")[2], Trait.NONE) & traits)


def select_builtin_types(traits: Trait) -> frozenset[str]:
    """Return the built-in agents that have all of the traits, for code that relies on their parameters or reports."""
    return frozenset(resource_type for resource_type, found in BUILTIN_TRAITS.items() if traits in found)
