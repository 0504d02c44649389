"""Forms for the cluster-wide settings, including when a change to each takes effect.

Pure. Source: docs/reference/cluster-conf.md; conf/corosync/reload.py judges the real change when it is planned.
"""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.checks.settings_without_effect import OBSOLETE, UNIMPLEMENTED
from standfast.conf.edit.element_edits import add_element, remove_element, set_attributes
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.grammar import SHAPES, AttributeSchema, AttributeType, get_grammar_key
from standfast.console.composer.element_help import SETTINGS_ELEMENTS
from standfast.console.composer.fields import Field, build_field_from_rule, populate_fields


class ActivationTime(StrEnum):
    """When a changed setting takes effect."""

    NOW = "takes effect immediately"
    STOP = "requires a restart of the whole cluster"
    REVIEWED = "takes effect as its review shows"


class Section(Struct, frozen=True, kw_only=True):
    """A settings element below <cluster>. `effect` applies to all settings not listed in `apart`."""

    name: str
    title: str
    about: str
    effect: ActivationTime
    settings: Mapping[str, tuple[str, str]]  # description and default
    apart: frozenset[str] = frozenset()  # settings with the other effect
    usual: frozenset[str] = frozenset()  # those that are shown first
    words: Mapping[str, tuple[str, ...]] = {}  # choices that the grammar does not define
    model: str = ""  # selects among elements with the same name


_LABELS = {
    "auto_tie_breaker": "Automatic tiebreaker",
    "cman_label": "Displayed name",
    "consensus": "Consensus timeout (ms)",
    "crypto_cipher": "Encryption",
    "crypto_hash": "Authentication",
    "join": "Join timeout (ms)",
    "keyfile": "Key file",
    "knet_mtu": "Link MTU",
    "logfile": "Log file",
    "logfile_priority": "Log file priority",
    "netmtu": "Message MTU",
    "post_fail_delay": "Delay after a node is lost (s)",
    "post_join_delay": "Delay at cluster startup (s)",
    "quorum_dev_poll": "Quorum device timeout (ms)",
    "rrp_mode": "Link mode",
    "skip_undefined": "Skip nodes without fencing",
    "status_child_max": "Concurrent checks",
    "stall_tolerance": "Stall tolerance",
    "status_poll_interval": "Check interval (s)",
    "tls": "TLS",
    "to_logfile": "Log to a file",
    "to_syslog": "Log to syslog",
    "token": "Token timeout (ms)",
    "two_node": "Two-node mode",
    "wait_for_all": "Wait for all nodes",
}
_KEYFILE = ("File that holds the cluster's shared key", "/etc/cluster/authkey")
_LEVEL = ("Lowest priority to log", "info")

SECTIONS = (
    Section(
        name="cman",
        title="Votes and quorum",
        about="The votes required to run services",
        effect=ActivationTime.STOP,
        settings={
            "two_node": ("Either of two nodes can run alone; the one that fences the other survives", "0"),
            "expected_votes": (
                "Overrides the sum of all nodes' votes",
                "",
            ),
            "wait_for_all": ("After a cold start, wait until all nodes have been online together", "0"),
            "last_man_standing": ("Recalculate quorum ten seconds after each node loss", "0"),
            "auto_tie_breaker": ("In an even split, the half with the lowest node id keeps quorum", "0"),
            "port": ("The UDP port of the first network", "5405"),
            "keyfile": _KEYFILE,
            "quorum_dev_poll": ("Timeout for a network quorum device, in ms", ""),
        },
        apart=frozenset({"expected_votes"}),
        usual=frozenset({"two_node", "expected_votes", "wait_for_all"}),
    ),
    Section(
        name="quorumd",
        model="net",
        title="Quorum device",
        about="An external tiebreaker that decides which partition keeps quorum",
        effect=ActivationTime.STOP,
        settings={
            "model": ("net: a server that runs corosync-qnetd", ""),
            "host": ("Name or address of the server, which must be outside the cluster", ""),
            "port": ("TCP port of the server", "5403"),
            "algorithm": ("ffsplit: one vote for one half; lms: a single node can keep quorum", "ffsplit"),
            "tie_breaker": ("The half with this node gets the vote: lowest, highest or a node id", "lowest"),
            "tls": ("Encrypt the connection to the server", "required"),
        },
        usual=frozenset({"model", "host", "algorithm"}),
        words={"model": ("net",), "algorithm": ("ffsplit", "lms"), "tls": ("required", "on", "off")},
    ),
    Section(
        name="totem",
        title="Cluster communication",
        about="Failure detection timeouts and network settings",
        effect=ActivationTime.NOW,
        settings={
            "stall_tolerance": (
                "Longest stall of a node that causes no failover, from 2s to 120s. It replaces all other timers",
                "4.5s with two nodes, 5.9s with three",
            ),
            "token": (
                "Time until an unresponsive node is declared lost, in ms",
                "3000 with two nodes, about 2300 with more",
            ),
            "token_coefficient": (
                "Time added to token for each node beyond the second, in ms",
                "500, 650 with a quorum disk or a knet ping setting, or 0 if a timer is set",
            ),
            "consensus": ("Timeout for agreeing on a new membership, in ms", ""),
            "join": ("Time to wait for join messages, in ms", ""),
            "rrp_mode": (
                "Use one link at a time (passive), or all links (active)",
                "passive",
            ),
            "crypto_cipher": ("Cipher for message encryption", "aes256"),
            "crypto_hash": ("Hash for message authentication", "sha256"),
            "knet_mtu": ("Maximum packet size of the links", ""),
            "netmtu": ("Maximum packet size of totem messages", ""),
            "keyfile": _KEYFILE,
        },
        apart=frozenset({"rrp_mode", "crypto_cipher", "crypto_hash", "netmtu", "keyfile"}),
        usual=frozenset({"stall_tolerance", "token", "rrp_mode"}),
    ),
    Section(
        name="fence_daemon",
        title="Fencing",
        about="Delays before a node is fenced",
        effect=ActivationTime.NOW,
        settings={
            "post_join_delay": (
                "Seconds to wait for nodes to join at cluster startup before fencing them; -1: forever",
                "6, or 45 with two_node or a quorum disk",
            ),
            "post_fail_delay": ("Seconds to wait for a lost node to rejoin; -1: forever", "0"),
            "power_probe": (
                "Ask the fence device about a silent node, and fence it at once if it is off",
                "1 for drilled physical servers",
            ),
            "clean_start": ("At cluster startup, assume that missing nodes are down", "0"),
            "skip_undefined": ("At cluster startup, skip nodes without a fence method", "0"),
            "override_path": ("Path for manually acknowledging a failed fencing", ""),
        },
        usual=frozenset({"post_join_delay", "post_fail_delay"}),
    ),
    Section(
        name="rm",
        title="Service monitoring",
        about="Health checks of services",
        effect=ActivationTime.NOW,
        settings={
            "status_poll_interval": ("Seconds between rounds of health checks", "10"),
            "status_child_max": ("Maximum number of services checked concurrently on a node", ""),
        },
        usual=frozenset({"status_poll_interval", "status_child_max"}),
    ),
    Section(
        name="logging",
        title="Corosync logging",
        about="Log destinations and levels of corosync",
        effect=ActivationTime.NOW,
        settings={
            "to_syslog": ("Log to syslog", "yes"),
            "syslog_facility": ("Syslog facility", "daemon"),
            "syslog_priority": _LEVEL,
            "to_logfile": ("Log to a file", "no"),
            "logfile": ("Path of the log file", ""),
            "logfile_priority": _LEVEL,
            "debug": ("Enable debug messages", "off"),
        },
        usual=frozenset({"to_syslog", "to_logfile", "logfile"}),
    ),
)


_QUORUM_DISK = Section(
    name="quorumd",
    title="Quorum disk",
    about="A shared disk that gives its votes to one partition",
    effect=ActivationTime.REVIEWED,
    settings=SETTINGS_ELEMENTS["quorumd"].attributes,
    usual=frozenset({"label", "interval", "tko"}),
)


def has_quorum_disk(document: Document) -> bool:
    """Whether the file configures a quorum disk."""
    element = document.root.find_child("quorumd")
    return element is not None and element.get("model") != "net"


def list_sections(document: Document) -> list[Section]:
    """Return the sections of a file. A quorum disk takes the place of the quorum device."""
    return [
        _QUORUM_DISK if section.name == "quorumd" and has_quorum_disk(document) else section
        for section in SECTIONS
    ]


def find_section(document: Document, name: str) -> Section | None:
    """Return the section of this name."""
    return next((section for section in list_sections(document) if section.name == name), None)


def build_settings_form(document: Document, section: Section) -> tuple[Field, ...]:
    """Return the fields for a section's settings that have an effect or are present in the file."""
    rules = SHAPES[get_grammar_key(section.name, section.model)].attributes
    described = tuple(
        replace(
            build_field_from_rule(
                name,
                AttributeSchema(AttributeType.WORD, section.words[name])
                if name in section.words
                else rules.get(name),
            ),
            label=_LABELS.get(name, ""),
            about=about,
            default=default,
            is_rare=name not in section.usual,
            effect=f"a change {get_activation_time(section, name)}" if name in section.apart else "",
        )
        for name, (about, default) in section.settings.items()
    )
    others = tuple(
        replace(
            build_field_from_rule(name, rule),
            is_rare=True,
            about=_explain_ignored_setting(section.name, name),
        )
        for name, rule in rules.items()
        if name not in section.settings
    )
    found = populate_fields((*described, *others), document.root.find_child(section.name), section.name)
    names = set(section.settings)
    return tuple(field for field in found if field.name in names or field.value)


def get_activation_time(section: Section, name: str) -> ActivationTime:
    """Return when a change to this setting takes effect."""
    if name not in section.apart:
        return section.effect
    return ActivationTime.NOW if section.effect is ActivationTime.STOP else ActivationTime.STOP


def set_settings(document: Document, section: Section, values: Mapping[str, str]) -> str:
    """Return the cluster.conf text with these settings applied. A section that becomes empty is removed."""
    element = document.root.find_child(section.name)
    if element is None:
        return (
            add_element(document, "", (), section.name, values).text
            if any(values.values())
            else document.text
        )
    left = {**dict(element.attributes), **values}
    if not any(left.values()) and not element.children:
        return remove_element(document, section.name + ":").text
    return set_attributes(document, section.name + ":", values).text


def _explain_ignored_setting(section: str, name: str) -> str:
    path = f"{section}/@{name}"
    why = UNIMPLEMENTED.get(path) or OBSOLETE.get(path)
    return f"Ignored: {why}" if why else ""
