"""Descriptions of the cluster.conf elements and attributes that the forms in `composer/settings.py` do not cover.

Pure.
"""

from collections.abc import Mapping

from standfast.conf.syntax.grammar import INTERFACE_GENERATED, LOGGING, TOTEM_GONE, TOTEM_SETTINGS
from standfast.console.composer.element_help import POLICY_ELEMENTS, SETTINGS_ELEMENTS, ElementDescription
from standfast.console.composer.settings import SECTIONS

_POSIX_LOCKS = {
    "enable_plock": ("Make fcntl(2) locks on GFS2 cluster-wide", "1"),
    "plock_debug": ("Log POSIX lock operations", "0"),
    "plock_rate_limit": ("The maximum number of POSIX lock operations per second; 0 is unlimited", "0"),
    "plock_ownership": ("Cache POSIX locks on the node that uses them", "0"),
    "drop_resources_time": ("The interval between cleanups of that cache, in ms", "10000"),
    "drop_resources_count": ("The maximum number of entries removed per cleanup", "10"),
    "drop_resources_age": ("The idle time after which an entry is removed, in ms", "10000"),
}

_OTHERS: Mapping[str, ElementDescription] = {
    "": ElementDescription(
        "The root element.",
        {
            "name": ("The cluster's name, which cannot change while the cluster is running", ""),
            "config_version": ("Must increase with each change; the editing commands increment it", ""),
            "alias": ("A display name", ""),
        },
    ),
    "dlm": ElementDescription(
        "The kernel's distributed lock manager, for GFS2 and shared LVM.",
        {
            "enabled": ("Run the lock manager on all nodes", "0"),
            "protocol": ("Several links need sctp; detect means tcp", "detect"),
            "log_debug": ("Enable the kernel's debug messages", "0"),
            "enable_fencing": ("Recovery waits for fencing; cannot be turned off", "1"),
            "enable_quorum": ("Mounting and unmounting also wait for quorum", "0"),
            **_POSIX_LOCKS,
        },
    ),
    "dlm/mount": SETTINGS_ELEMENTS["dlm/mount"],
    "dlm/lockspace": ElementDescription(
        "The distribution of one lockspace over the nodes.",
        {
            "name": ("The file system's name, or lvm_ and a volume group's name", ""),
            "nodir": ("Choose each lock's master by hash instead of by first use", "0"),
        },
    ),
    "lockspace/master": ElementDescription(
        "A node that manages the lockspace; nodes that are not listed have weight 0.",
        {"name": ("The node", ""), "weight": ("Its relative share", "1")},
    ),
    "gfs_controld": ElementDescription("POSIX lock settings, used where dlm has none.", _POSIX_LOCKS),
    "clvmd": ElementDescription(
        "Shared LVM volume groups.", {"enabled": ("Run lvmlockd on all nodes; requires dlm", "0")}
    ),
    "quorumd": SETTINGS_ELEMENTS["quorumd"],
    "quorumd/heuristic": SETTINGS_ELEMENTS["quorumd/heuristic"],
    "totem/interface": ElementDescription(
        "Settings of one cluster link.",
        {
            "linknumber": ("The link; link 0 uses the nodes' primary names", "0"),
            "ringnumber": ("The legacy name of linknumber", ""),
            "knet_link_priority": ("The link with the highest priority is preferred", ""),
            "knet_ping_interval": ("The heartbeat interval, in ms", ""),
            "knet_ping_timeout": ("The time without a reply after which the link is down, in ms", ""),
            "knet_pong_count": ("The number of replies after which the link is up again", ""),
        },
    ),
    "logging/logging_daemon": ElementDescription(
        "Overrides <logging> for one program or subsystem.",
        {
            "name": ("The program: corosync, or rgmanager for clulog", ""),
            "subsys": ("The subsystem", ""),
            **dict.fromkeys(LOGGING, ("As in <logging>", "")),
        },
    ),
    "clusternodes": ElementDescription("The nodes."),
    "clusternodes/clusternode": ElementDescription(
        "A node.",
        {
            "name": ("The host name on the primary network", ""),
            "address": ("The IP address or host name that corosync uses on link 0", "the name"),
            "nodeid": ("A unique ID, which must not change", ""),
            "votes": ("The node's quorum votes; 0 for a non-voting member", "1"),
            "weight": ("The node's share of each dlm/lockspace that lists no master", "1"),
        },
    ),
    "clusternode/altname": ElementDescription(
        "A redundant link. All nodes must have the same number of links.",
        {
            "name": ("The host name on this link", ""),
            "port": (
                "The link's UDP port, which must be the same on all nodes",
                "the port of <cman> plus the link number",
            ),
        },
    ),
    "clusternode/fence": ElementDescription("The node's fence methods, which are tried in order."),
    "clusternode/unfence": ElementDescription(
        "The devices that restore a node's access when it starts. They are listed without a <method>."
    ),
    "fence/method": ElementDescription(
        "A fence method. It succeeds only if all its devices succeed.",
        {"name": ("A display name", "")},
    ),
    "method/device": ElementDescription(
        "A reference to a fence device. Other attributes, such as port, are passed to its agent.",
        {"name": ("The name of the <fencedevice>", "")},
    ),
    "unfence/device": ElementDescription(
        "A reference to a fence device, with the action that unfences the node.",
        {"name": ("The name of the <fencedevice>", "")},
    ),
    "iscsi": ElementDescription("The iSCSI disks that every node imports when its daemon starts."),
    "iscsi/import": SETTINGS_ELEMENTS["iscsi/import"],
    "fencedevices": ElementDescription("The devices that power nodes off or revoke their storage access."),
    "fencedevices/fencedevice": ElementDescription(
        "A fence device. Other attributes are passed to its agent; see the agent's man page.",
        {
            "name": ("The name", ""),
            "agent": ("The fence agent, such as fence_ipmilan", ""),
        },
    ),
    "rm/failoverdomains": ElementDescription("The allowed and preferred nodes of services."),
    "failoverdomains/failoverdomain": ElementDescription(
        "A set of nodes, to which services refer with the domain attribute.",
        {
            "name": ("The name", ""),
            "ordered": ("Prefer the available node with the highest priority", "0"),
            "restricted": ("Run services only on these nodes, and stop them if none is available", "0"),
            "nofailback": ("Do not fail back when a preferred node rejoins", "0"),
            "replaces": (
                "The domain to which the console returns a service when it removes its constraints",
                "",
            ),
        },
    ),
    "failoverdomain/failoverdomainnode": ElementDescription(
        "A node of the domain.",
        {"name": ("The node's name", ""), "priority": ("1 is the highest; requires ordered", "")},
    ),
    **POLICY_ELEMENTS,
    "rm/events": ElementDescription("Custom scripts that run when a node or service changes state."),
    "events/event": SETTINGS_ELEMENTS["events/event"],
    "rm/resources": ElementDescription("Global resources, to which services refer with ref."),
    "rm/resource-defaults": ElementDescription(
        'Default attributes for all resources of a type, such as <fs options="noatime"/>.'
    ),
}

_COROSYNC_ATTRIBUTES: Mapping[str, Mapping[str, tuple[str, str]]] = {
    "cman": {"cluster_id": ("The numeric cluster ID for RHCS programs", "derived from the name")},
    "totem": dict.fromkeys(("fail_recv_const", *TOTEM_SETTINGS), ("As in corosync.conf(5)", "")),
    "quorumd net": {"votes": ("Determined by the algorithm; omit it", "")},
}

# A section's own text describes only the settings of its form in the console.
_SUMMARIES = {"rm": "The services, their resources and failover domains, and the timing of their checks"}

ELEMENTS: Mapping[str, ElementDescription] = {
    **{
        key: ElementDescription(
            f"{_SUMMARIES.get(key, section.about)}.",
            {**section.settings, **_COROSYNC_ATTRIBUTES.get(key, {})},
        )
        for section in SECTIONS
        for key in (f"{section.name} {section.model}".strip(),)
    },
    **_OTHERS,
}
"""Keyed by the element paths of conf/syntax/grammar.py."""

LEGACY_NETWORK_SETTINGS = frozenset(
    {
        *("cman/multicast", "cman/altmulticast", "cman/@broadcast", "cman/@transport", "altname/@mcast"),
        *(f"totem/@{name}" for name in ("secauth", *TOTEM_GONE)),
        *(f"interface/@{name}" for name in INTERFACE_GENERATED),
    }
)
"""RHCS transport settings, which have no effect because nodes always use encrypted knet unicast."""
