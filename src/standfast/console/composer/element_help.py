"""Descriptions of clones, rules, health checks and other elements, for the forms and for cluster.conf(5)."""

from collections.abc import Mapping

from msgspec import Struct


class ElementDescription(Struct, frozen=True):
    """The description of an element, with the description and default of each attribute."""

    about: str
    attributes: Mapping[str, tuple[str, str]] = {}


_FOR = {"for": ("In a clone, whether the rule applies to the copies or to the primary role", "copy")}
_CONSTRAINT = {
    "service": ("The other service: NAME or vm:NAME", ""),
    "role": ("The role of the other service, if it is a clone with primaries", "any"),
    "required": ("1 for a requirement, 0 for a preference", "1"),
    **_FOR,
}
_ATTRIBUTE_RULE = {
    "attribute": ("The name of the node attribute", ""),
    "equals": ("The value must be this text", ""),
    "not_equals": ("The value must not be this text", ""),
    "min": ("The value must be at least this number", ""),
    "max": ("The value must be at most this number", ""),
    "defined": ("Whether the node must have the attribute or must lack it", ""),
    **_FOR,
}

POLICY_ELEMENTS = {
    "clusternode/attribute": ElementDescription(
        "A static node attribute, for placement rules and resource agents.",
        {"name": ("The name", ""), "value": ("The value", "")},
    ),
    "clusternode/capacity": ElementDescription(
        'The amounts that the node provides, with names of your choice, such as cpu="8" memory="32G".'
    ),
    "rm/healthchecks": ElementDescription("Tests that every node runs to set its own node attributes."),
    "healthchecks/healthcheck": ElementDescription(
        "A health check. It needs exactly one of ping, link and script.",
        {
            "attribute": ("The node attribute that receives the result", ""),
            "ping": ("Hosts separated by spaces; the result is the number that reply", ""),
            "link": ("A network interface; the result is 1 if its link is up, otherwise 0", ""),
            "script": ("A command; the result is 1 if it succeeds, otherwise 0", ""),
            "interval": ("The time between tests, in seconds", "2"),
            "timeout": ("The time limit of a test, in seconds", "2"),
            "damping": (
                "The delay before a changed result affects placement, in seconds",
                "5, or 0 with rise or fall",
            ),
            "rise": ("How many tests in a row must pass before the check counts as passed", "1"),
            "fall": ("How many tests in a row must fail before the check counts as failed", "1"),
        },
    ),
    "rm/clone": ElementDescription(
        "Runs the service inside it on several nodes, at most once on each.",
        {
            "copies": ("The number of copies, or all for one on every eligible node", "all"),
            "primaries": ("The number of copies to promote, or all", "0"),
            "notify": (
                "Notify the agents before and after each start, stop, promotion and demotion",
                "1 with primaries, otherwise 0",
            ),
            "ordered": ("Start and stop the copies one at a time", "0"),
            "replication": ("Promote only copies with current data: degrade, strict or async", ""),
            "sync_standbys": ("The number of standbys that must confirm each write", "1"),
            "max_lag": ("How many bytes a standby may be behind and still count as caught up", "16M"),
            "nosync": ("The nodes whose copies are never synchronous, separated by commas", ""),
            "noread": ("The nodes whose secondaries get no read-only clients, separated by commas", ""),
            "upstream": ("For a standby cluster, the hosts of the other site, separated by commas", ""),
            "upstream_port": ("PostgreSQL's port on those hosts, if it differs from that of the copies", ""),
            "upstream_identity": ("The identity of the upstream's database", ""),
        },
    ),
    "service/colocate": ElementDescription(
        "Runs this service on a node that runs another service.", _CONSTRAINT
    ),
    "service/separate": ElementDescription(
        "Keeps this service off the nodes that run another service.", _CONSTRAINT
    ),
    "service/after": ElementDescription(
        "Starts this service after another service, and stops it first.",
        {
            **_CONSTRAINT,
            "local": ("Count only the clone's copy on the same node", "0"),
            "mode": (
                "When the other service stops: hard (stop first), soft (keep running) or demote-first",
                "hard",
            ),
        },
    ),
    "service/require": ElementDescription(
        "Runs this service only on nodes whose attribute passes the tests.", _ATTRIBUTE_RULE
    ),
    "service/prefer": ElementDescription(
        "Prefers nodes whose attribute passes the tests.",
        {**_ATTRIBUTE_RULE, "rank": ("Prefer the node with the highest or the lowest number", "")},
    ),
    "service/demand": ElementDescription(
        'The part of a node capacity that this service uses, such as cpu="2" memory="4G".'
    ),
}

SETTINGS_ELEMENTS = {
    "quorumd": ElementDescription(
        "A quorum disk: a shared disk that gives its votes to one partition.",
        {
            "enabled": ("Use the disk; set by: standfast storage enable quorum-disk", "0"),
            "model": ("disk, or net for a quorum server", "disk"),
            "label": ("The label of the disk; overrides device", ""),
            "device": ("The path of the disk", ""),
            "votes": ("The disk's votes", "the number of nodes minus 1"),
            "interval": ("Seconds between heartbeats on the disk", "1"),
            "tko": ("Missed heartbeats after which a node's claim to the votes is void", "10"),
            "min_score": ("The score that a node needs from its heuristics", "more than half of the total"),
            "master_wins": ("The master's partition wins, even if another has more nodes or services", "0"),
            "status_file": ("A file to which qdiskd writes its state; - for standard output", ""),
            "cman_label": ("The disk's name in the list of members", "its path"),
        },
    ),
    "quorumd/heuristic": ElementDescription(
        "A check that decides whether a node may cast the quorum disk's votes.",
        {
            "program": ("A shell command; exit status 0 means success", ""),
            "score": ("The points for success", "1"),
            "interval": ("Seconds between runs", "2"),
            "tko": ("Consecutive failures after which the points are lost", "1"),
        },
    ),
    "dlm/mount": ElementDescription(
        "A GFS2 file system that every node mounts.",
        {
            "device": ("A path, UUID=... or LABEL=...", ""),
            "mountpoint": ("The directory, which is created if necessary", ""),
            "options": ("Mount options", ""),
        },
    ),
    "iscsi/import": ElementDescription(
        "An imported disk.",
        {
            "name": ("The disk's name in /dev/disk/iscsi", ""),
            "portal": ("The target's IP address, with an optional port", ""),
            "target": ("The target name", ""),
            "lun": ("The logical unit number", "0"),
            "initiator": ("system selects open-iscsi's initiator name", "derived from the node name"),
            "chap_user": ("The CHAP user name", ""),
            "chap_password": ("The CHAP password", ""),
            "timeout": ("The seconds that I/O waits for a lost target", "300"),
        },
    ),
    "events/event": ElementDescription(
        "An event script. It runs for events that match all of its filters.",
        {
            "name": ("The name", ""),
            "file": ("The Python script, which must be identical on all nodes", ""),
            "priority": ("Scripts with lower numbers run first", "99"),
            "class": ("Only events of this class: node or service", "both"),
            "node": ("Only events of this node", ""),
            "node_id": ("Only events of the node with this ID", ""),
            "node_state": ("up or down", ""),
            "node_clean": ("1: only nodes that left cleanly; 0: only those that were lost", ""),
            "node_local": ("1: only events of the node that runs the script", ""),
            "service": ("Only events of this service", ""),
            "service_state": ("Only this new state, such as started or failed", ""),
            "service_owner": ("Only services that now run on this node", ""),
        },
    ),
}
