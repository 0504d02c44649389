"""The grammar of cluster.conf: the allowed elements and attributes, and their types.

Those without effect are listed in conf/checks/settings_without_effect.py.

The tree of <rm> below `service` and `resources` is open (any agent's parameters) and is judged in conf/resource_manager.py.
Source: corosync.conf(5) for the numbers of <totem>.
"""

from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace


class AttributeType(StrEnum):
    """What the text of an attribute must be."""

    TEXT = "text"
    INTEGER = "integer"
    FLAG = "flag"  # 0 or 1
    WORD = "word"  # one of a list, in any case
    DURATION = "duration"  # seconds, or a number with one unit, such as 5m
    OWN = "own"  # validated by a dedicated check


class Spelling(StrEnum):
    """How a time or a size is stored. Commands accept any unit, and convert it (conf/edit/stored_spelling.py)."""

    VERBATIM = "verbatim"  # it is neither, and is stored as typed
    SECONDS = "seconds"
    MILLISECONDS = "milliseconds"
    DURATION = "duration"  # as typed if it has at most one unit, otherwise in seconds
    STALL_TOLERANCE = "stall-tolerance"  # as typed if every release reads it, otherwise with the unit "ms"
    SIZE = "size"  # as typed if every release reads it, otherwise in bytes


class AttributeSchema(Struct, frozen=True):
    """One attribute; `least` and `most` bound an integer."""

    kind: AttributeType = AttributeType.TEXT
    words: tuple[str, ...] = ()
    least: int | None = None
    most: int | None = None
    spelling: Spelling = Spelling.VERBATIM


class ElementSchema(Struct, frozen=True):
    """The schema of an element: its attributes, whether others are allowed, and whether it may be repeated."""

    attributes: dict[str, AttributeSchema] = {}
    is_open: bool = False
    once: bool = False


def get_grammar_key(path: str, model: str | None = None) -> str:
    """Return the name by which the grammar knows an element: its path below <cluster>, such as `cman/multicast`.

    `model` is the element's attribute of that name, which makes <quorumd> a different element.
    """
    key = f"{path} {model.strip().lower()}" if model else path
    return key if key in SHAPES else path


TEXT = AttributeSchema()
INTEGER = AttributeSchema(AttributeType.INTEGER)
COUNT = AttributeSchema(AttributeType.INTEGER, least=0)
POSITIVE = AttributeSchema(AttributeType.INTEGER, least=1)
FLAG = AttributeSchema(AttributeType.FLAG)
OWN = AttributeSchema(AttributeType.OWN)
SECONDS = AttributeSchema(AttributeType.INTEGER, spelling=Spelling.SECONDS)
DURATION = AttributeSchema(AttributeType.DURATION, spelling=Spelling.DURATION)
YES_NO = AttributeSchema(AttributeType.WORD, ("yes", "no"))
ON_OFF = AttributeSchema(AttributeType.WORD, ("on", "off"))

TIMER_MS_MAX = 3_600_000  # longest timer of the messaging layer, one hour
COUNT_MAX = 2_147_483_647
COROSYNC_TIMER_MS_MIN = 30  # corosync refuses shorter ones
_TIMER = AttributeSchema(AttributeType.INTEGER, least=0, most=TIMER_MS_MAX, spelling=Spelling.MILLISECONDS)
_LONG_TIMER = replace(_TIMER, least=COROSYNC_TIMER_MS_MIN)
_NUMBER = AttributeSchema(AttributeType.INTEGER, least=0, most=COUNT_MAX)

_FACILITIES = (
    *("auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp"),
    *(f"local{number}" for number in range(8)),
)
_FACILITY = AttributeSchema(AttributeType.WORD, _FACILITIES)
_PRIORITIES = ("emerg", "alert", "crit", "error", "err", "warning", "warn", "notice", "info", "debug")
_HASH = AttributeSchema(AttributeType.WORD, ("none", "sha1", "sha256", "sha512"))

LOGGING = {
    "to_syslog": YES_NO,
    "to_logfile": YES_NO,
    "syslog_facility": _FACILITY,
    "syslog_priority": AttributeSchema(AttributeType.WORD, _PRIORITIES),
    "logfile_priority": AttributeSchema(AttributeType.WORD, _PRIORITIES),
    "logfile": OWN,
    "debug": ON_OFF,
}
PLOCKS = {
    "enable_plock": FLAG,
    "plock_debug": FLAG,
    "plock_rate_limit": COUNT,
    "plock_ownership": FLAG,
    "drop_resources_time": COUNT,
    "drop_resources_count": COUNT,
    "drop_resources_age": COUNT,
}
TOTEM_SETTINGS = {
    "token_retransmits_before_loss_const": AttributeSchema(AttributeType.INTEGER, least=1, most=1000),
    "token_retransmit": _LONG_TIMER,
    "token_warning": AttributeSchema(AttributeType.INTEGER, least=0, most=100),
    "hold": _LONG_TIMER,
    "consensus": _LONG_TIMER,
    "send_join": _TIMER,
    "merge": _LONG_TIMER,
    "downcheck": _LONG_TIMER,
    "seqno_unchanged_const": _NUMBER,
    "heartbeat_failures_allowed": _NUMBER,
    "max_network_delay": _LONG_TIMER,
    "window_size": _NUMBER,
    "max_messages": _NUMBER,
    "miss_count_const": _NUMBER,
    "netmtu": AttributeSchema(AttributeType.INTEGER, least=576, most=65536),
    "knet_mtu": AttributeSchema(AttributeType.INTEGER, least=0, most=65535),  # 0: corosync finds it out
}
"""Numeric <totem> attributes that are passed to corosync unchanged, in this order, if set."""

TOTEM_GONE = (
    "rrp_problem_count_timeout",
    "rrp_problem_count_threshold",
    "rrp_token_expired_timeout",
    "threads",
    "version",
    "nodeid",
    "vsftype",
)
"""Attributes of <totem> that corosync 3 does not have, or that never come from there."""

INTERFACE_GENERATED = ("bindnetaddr", "mcastaddr", "mcastport", "broadcast", "ttl")
"""<interface> attributes that RHCS generated and Standfast ignores."""

CHECK_TIMES = ("interval", "timeout", "damping")
"""The durations of a <healthcheck>."""

CIPHERS = ("aes256", "aes192", "aes128")
HASHES = ("sha256", "sha384", "sha512")

_FOR = AttributeSchema(AttributeType.WORD, ("copy", "primary"))
_CONSTRAINT = {
    "service": TEXT,
    "role": AttributeSchema(AttributeType.WORD, ("any", "primary", "secondary")),
    "required": FLAG,
    "for": _FOR,
}
_ATTRIBUTE_RULE = {
    **dict.fromkeys(("attribute", "equals", "not_equals", "min", "max"), TEXT),
    "defined": FLAG,
    "for": _FOR,
}

SHAPES = {
    "": ElementSchema({"name": OWN, "config_version": OWN, "alias": OWN}),
    "cman": ElementSchema(
        {
            "two_node": FLAG,
            "expected_votes": OWN,
            "cluster_id": OWN,
            "hash_cluster_id": AttributeSchema(AttributeType.WORD, ("yes", "no", "on", "off")),
            "port": OWN,
            "keyfile": OWN,
            "broadcast": YES_NO,
            "transport": AttributeSchema(AttributeType.WORD, ("knet", "udp", "udpb", "udpu")),
            "quorum_dev_poll": _TIMER,
            "shutdown_timeout": COUNT,
            "ccsd_poll": POSITIVE,
            "startup_config_timeout": COUNT,
            "disallowed": FLAG,
            "upgrading": AttributeSchema(AttributeType.WORD, ("yes", "no", "on", "off")),
            "max_queued": POSITIVE,
            "disable_openais": FLAG,
            "debug_mask": COUNT,
            "wait_for_all": FLAG,
            "auto_tie_breaker": FLAG,
            "last_man_standing": FLAG,
            "nodename": TEXT,
        },
        once=True,
    ),
    "cman/multicast": ElementSchema(
        {"addr": OWN, "ttl": AttributeSchema(AttributeType.INTEGER, least=1, most=255)}, once=True
    ),
    "cman/altmulticast": ElementSchema({"addr": OWN, "port": OWN, "ttl": INTEGER}, once=True),
    "totem": ElementSchema(
        {
            "stall_tolerance": replace(OWN, spelling=Spelling.STALL_TOLERANCE),
            "token": replace(_TIMER, least=1),
            "token_coefficient": _TIMER,
            "join": _LONG_TIMER,
            "fail_recv_const": _NUMBER,
            "rrp_mode": AttributeSchema(AttributeType.WORD, ("none", "active", "passive")),
            "secauth": AttributeSchema(AttributeType.WORD, ("on", "off", "1", "0")),
            "crypto_cipher": AttributeSchema(AttributeType.WORD, (*CIPHERS, "none")),
            "crypto_hash": AttributeSchema(AttributeType.WORD, (*HASHES, "sha1", "md5", "none")),
            "keyfile": OWN,
            **TOTEM_SETTINGS,
            **dict.fromkeys(TOTEM_GONE, OWN),
        },
        once=True,
    ),
    "totem/interface": ElementSchema(
        {
            "linknumber": OWN,
            "ringnumber": OWN,
            "knet_link_priority": AttributeSchema(AttributeType.INTEGER, least=0, most=255),
            "knet_ping_interval": _LONG_TIMER,
            "knet_ping_timeout": _LONG_TIMER,
            "knet_pong_count": AttributeSchema(AttributeType.INTEGER, least=1, most=255),
            **dict.fromkeys(INTERFACE_GENERATED, OWN),
        }
    ),
    "quorumd": ElementSchema(
        {
            "enabled": FLAG,
            "model": OWN,
            "interval": SECONDS,
            "tko": INTEGER,
            "tko_up": INTEGER,
            "upgrade_wait": INTEGER,
            "master_wait": INTEGER,
            "votes": INTEGER,
            "min_score": COUNT,
            "device": TEXT,
            "label": TEXT,
            "cman_label": TEXT,
            "status_file": TEXT,
            "scheduler": TEXT,
            "priority": INTEGER,
            "reboot": FLAG,
            "stop_cman": FLAG,
            "paranoid": FLAG,
            "allow_kill": FLAG,
            "io_timeout": FLAG,
            "max_error_cycles": COUNT,
            "master_wins": FLAG,
            "use_uptime": FLAG,
            "log_level": INTEGER,
            "log_facility": _FACILITY,
        },
        once=True,
    ),
    "quorumd net": ElementSchema(
        dict.fromkeys(("model", "host", "port", "algorithm", "votes", "tls", "tie_breaker"), OWN), once=True
    ),
    "quorumd/heuristic": ElementSchema(
        {"program": OWN, "score": INTEGER, "interval": SECONDS, "tko": INTEGER}
    ),
    "fence_daemon": ElementSchema(
        {
            "post_join_delay": SECONDS,
            "post_fail_delay": SECONDS,
            "clean_start": FLAG,
            "skip_undefined": FLAG,
            "power_probe": FLAG,
            "override_path": TEXT,
            "override_time": COUNT,
        },
        once=True,
    ),
    "fence_xvmd": ElementSchema(
        {
            "debug": INTEGER,
            "port": AttributeSchema(AttributeType.INTEGER, least=1, most=65535),
            "multicast_address": TEXT,
            "use_uuid": FLAG,
            "auth": _HASH,
            "hash": _HASH,
            "uri": TEXT,
            "key_file": TEXT,
            "multicast_interface": TEXT,
        },
        once=True,
    ),
    "dlm": ElementSchema(
        {
            "enabled": FLAG,
            "log_debug": FLAG,
            "timewarn": COUNT,
            "protocol": AttributeSchema(AttributeType.WORD, ("tcp", "sctp", "detect")),
            "enable_fencing": FLAG,
            "enable_quorum": FLAG,
            "enable_deadlk": FLAG,
            **PLOCKS,
        },
        once=True,
    ),
    "dlm/mount": ElementSchema({"device": TEXT, "mountpoint": TEXT, "options": TEXT}),
    "dlm/lockspace": ElementSchema({"name": TEXT, "nodir": FLAG}),
    "lockspace/master": ElementSchema({"name": TEXT, "weight": COUNT}),
    "gfs_controld": ElementSchema({"enable_withdraw": FLAG, **PLOCKS}, once=True),
    "group": ElementSchema({"groupd_compat": COUNT}, once=True),
    "clvmd": ElementSchema(
        {"enabled": FLAG, "interface": AttributeSchema(AttributeType.WORD, ("cman", "corosync", "openais"))},
        once=True,
    ),
    "iscsi": ElementSchema(once=True),
    "iscsi/import": ElementSchema(
        {
            **dict.fromkeys(
                ("name", "portal", "target", "lun", "initiator", "chap_user", "chap_password"), OWN
            ),
            "timeout": replace(OWN, spelling=Spelling.SECONDS),
        }
    ),
    "logging": ElementSchema(LOGGING, once=True),
    "logging/logging_daemon": ElementSchema({**LOGGING, "name": OWN, "subsys": OWN}),
    "uidgid": ElementSchema({"uid": TEXT, "gid": TEXT}),
    "event": ElementSchema(is_open=True),
    "aisexec": ElementSchema(is_open=True),
    "amf": ElementSchema(is_open=True),
    "service": ElementSchema(is_open=True),
    "gulm": ElementSchema(is_open=True),
    "clusternodes": ElementSchema(once=True),
    "clusternodes/clusternode": ElementSchema(
        {"name": OWN, "nodeid": OWN, "votes": OWN, "weight": COUNT, "address": TEXT}
    ),
    "clusternode/altname": ElementSchema(
        {"name": OWN, "port": AttributeSchema(AttributeType.INTEGER, least=2, most=65535), "mcast": OWN}
    ),
    "clusternode/attribute": ElementSchema({"name": OWN, "value": OWN}),
    "clusternode/capacity": ElementSchema(is_open=True),
    "clusternode/multicast": ElementSchema({"addr": TEXT, "interface": TEXT}),
    "clusternode/fence": ElementSchema(once=True),
    "clusternode/unfence": ElementSchema(once=True),
    "fence/method": ElementSchema({"name": OWN}),
    "method/device": ElementSchema({"name": OWN}, is_open=True),
    "unfence/device": ElementSchema({"name": OWN}, is_open=True),
    "fencedevices": ElementSchema(once=True),
    "fencedevices/fencedevice": ElementSchema({"name": OWN, "agent": OWN}, is_open=True),
    "rm": ElementSchema(
        {
            "log_level": AttributeSchema(AttributeType.INTEGER, least=0, most=7),
            "log_facility": _FACILITY,
            "status_poll_interval": SECONDS,
            "status_child_max": INTEGER,
            "statusmax": INTEGER,
            "transition_throttling": INTEGER,
            "central_processing": FLAG,
            "disabled": FLAG,
        },
        once=True,
    ),
    "rm/failoverdomains": ElementSchema(once=True),
    "failoverdomains/failoverdomain": ElementSchema(
        {"name": OWN, "ordered": FLAG, "restricted": FLAG, "nofailback": FLAG, "replaces": TEXT}
    ),
    "failoverdomain/failoverdomainnode": ElementSchema({"name": OWN, "priority": OWN}),
    "rm/events": ElementSchema(once=True),
    "events/event": ElementSchema(
        {
            "name": TEXT,
            "class": TEXT,
            "priority": INTEGER,
            "file": TEXT,
            "service": TEXT,
            "service_state": TEXT,
            "service_owner": TEXT,
            "node": TEXT,
            "node_id": INTEGER,
            "node_state": TEXT,
            "node_clean": FLAG,
            "node_local": FLAG,
        }
    ),
    "rm/resource-defaults": ElementSchema(is_open=True, once=True),
    "rm/resources": ElementSchema(once=True),
    "rm/healthchecks": ElementSchema(once=True),
    "healthchecks/healthcheck": ElementSchema(
        {
            **dict.fromkeys(("attribute", "ping", "link", "script"), OWN),
            **dict.fromkeys(CHECK_TIMES, replace(OWN, spelling=Spelling.DURATION)),
            **dict.fromkeys(("rise", "fall"), OWN),
        }
    ),
    "rm/clone": ElementSchema(
        {
            "copies": OWN,
            "primaries": OWN,
            "notify": FLAG,
            "ordered": FLAG,
            "replication": OWN,
            "sync_standbys": OWN,
            "max_lag": replace(OWN, spelling=Spelling.SIZE),
            "nosync": OWN,
            "noread": OWN,
            **dict.fromkeys(("upstream", "upstream_port", "upstream_identity"), OWN),
        }
    ),
    "service/colocate": ElementSchema(_CONSTRAINT),
    "service/separate": ElementSchema(_CONSTRAINT),
    "service/after": ElementSchema(
        {
            **_CONSTRAINT,
            "local": FLAG,
            "mode": AttributeSchema(AttributeType.WORD, ("hard", "soft", "demote-first")),
        }
    ),
    "service/require": ElementSchema(_ATTRIBUTE_RULE),
    "service/prefer": ElementSchema(
        {**_ATTRIBUTE_RULE, "rank": AttributeSchema(AttributeType.WORD, ("highest", "lowest"))}
    ),
    "service/demand": ElementSchema(is_open=True),
}
