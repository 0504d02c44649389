"""The resource agents that use or provide storage which two nodes could corrupt.

Such a resource cannot have `requires=quorum`, and makes `standfast fence watchdog enable` require hardware watchdogs.
"""

# In lower case. An OCF agent is listed without its provider.
_STORAGE_AGENTS = """
    bind-mount clusterfs drbd drbd-replica fs iscsi-export iscsi-import lvm netfs nfsclient nfsexport nfsserver
    aoetarget clvm controld crypt ctdb evmsd evmsscc exportfs filesystem gcp-pd-move iscsi
    iscsilogicalunit iscsitarget linuxscsi lustre lvm-activate lvmlockd manageraid mdraid mpathpersist nvmet-namespace
    nvmet-port nvmet-subsystem o2cb openstack-cinder-volume oraasm raid1 rbd scsi2reservation serveraid sfex sg_persist
    vdo-vol zfs
"""
_GUEST_AGENTS = "vm lxc manageve virtualdomain vmware xen"

STORAGE_DANGER = "is storage, which two nodes could corrupt"
_DANGERS = {
    **dict.fromkeys(_STORAGE_AGENTS.split(), STORAGE_DANGER),
    **dict.fromkeys(_GUEST_AGENTS.split(), "is a guest, which would corrupt its disks if it ran twice"),
}


def describe_storage_danger(resource_type: str) -> str | None:
    """Return how a resource of this type endangers shared storage when it runs twice, or None if it does not."""
    return _DANGERS.get(resource_type.lower().rpartition(".")[2])
