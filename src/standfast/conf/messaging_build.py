"""Builds the records of conf/messaging.py from <cman>, <totem>, <quorumd> and <logging>, with defaults."""

from msgspec.structs import replace

from standfast.conf import messaging
from standfast.conf.corosync.stall_tolerance import DerivedTimers, derive_timers, parse_stall_tolerance_ms
from standfast.conf.corosync.timers import HOLD_MS, QUICK_PING_INTERVAL_MS
from standfast.conf.model import StorageFeature
from standfast.conf.storage.features import find_enabled_section
from standfast.conf.syntax.document import BLANKS, Element
from standfast.conf.syntax.grammar import CIPHERS, HASHES, LOGGING, TOTEM_SETTINGS
from standfast.conf.syntax.values import read_flag, read_integer

SUBSYSTEMS = (
    *("CFG", "CMAP", "CPG", "KNET", "MAIN", "MON", "QB"),
    *("QDEVICE", "QUORUM", "SERV", "SYNC", "TOTEM", "VOTEQ", "WD"),
)
"""Parts of corosync 3 (and its qdevice) whose log can be set apart."""

TOKEN_MS_DEFAULT = 3_000  # with what follows, corosync's own since 3.1
TOKEN_COEFFICIENT_MS_DEFAULT = 650  # for each node beyond the second
LEGACY_TOKEN_MS = 10_000  # cman's, which the other timers of a file were chosen for
IDLE_TURNS = 10  # token rotations after a message before the token is held; docs/dev/decisions/idle-token.md
# The defaults for two nodes; docs/dev/decisions/default-timers.md.
PAIR_ONE_LINK_CONSENSUS_MS = 1_800
PAIR_ONE_LINK_PING_TIMEOUT_MS = 6_000  # the only link is not given up before its node
PAIR_LINKS_CONSENSUS_MS = 2_100
TIMER_SETTINGS = (
    "token",
    "token_coefficient",
    "join",
    "token_retransmits_before_loss_const",
    "token_retransmit",
    "hold",
    "consensus",
    "merge",
    "downcheck",
)

HEURISTICS_MAX = 10
_PRIORITY_NAMES = {"error": "err", "warn": "warning"}


def read_messaging(root: Element) -> messaging.Messaging:
    """Return the messaging settings of a valid file."""
    cman = root.get_section("cman")
    totem = root.get_section("totem")
    return messaging.Messaging(
        port=read_number_attribute(cman, "port") or messaging.PORT_DEFAULT,
        keyfile=read_text_attribute(cman, "keyfile") or read_text_attribute(totem, "keyfile"),
        totem=read_totem(root),
        wait_for_all=is_flag_set(cman, "wait_for_all"),
        auto_tie_breaker=is_flag_set(cman, "auto_tie_breaker"),
        last_man_standing=is_flag_set(cman, "last_man_standing"),
        device=_read_quorum_device(root, cman),
        shutdown_timeout_ms=read_number_or_default(
            cman, "shutdown_timeout", messaging.Messaging().shutdown_timeout_ms
        ),
        log=_read_log_settings(root),
        log_subsystems=_read_log_subsystems(root),
        disk=read_quorum_disk(root),
    )


def find_quorum_device(root: Element) -> Element | None:
    """Return the <quorumd model="net"> element, or None."""
    device = root.find_child("quorumd")
    return device if device and read_keyword_attribute(device, "model") == "net" else None


def find_enabled_quorum_disk(root: Element) -> Element | None:
    """Return the <quorumd enabled="1"> element of a quorum disk, or None."""
    return find_enabled_section(root, StorageFeature.QUORUM_DISK)


def find_voting_device(root: Element) -> Element | None:
    """Return the <quorumd> element if it provides votes, from a server or a disk."""
    return find_quorum_device(root) or find_enabled_quorum_disk(root)


def read_quorum_disk(root: Element) -> messaging.QuorumDisk | None:
    """Return the settings of the enabled quorum disk, or None."""
    disk = find_enabled_quorum_disk(root)
    if disk is None:
        return None
    heuristics = tuple(map(_read_heuristic, disk.elements("heuristic")[:HEURISTICS_MAX]))
    return messaging.QuorumDisk(
        label=read_text_attribute(disk, "label") or "",
        device=read_text_attribute(disk, "device") or "",
        votes=read_number_or_default(disk, "votes", len(list_node_elements(root)) - 1),
        interval_ms=1000 * _read_positive_number(disk, "interval", 1),
        tko=read_number_or_default(disk, "tko", messaging.QuorumDisk().tko),
        heuristics=heuristics,
        min_score=_read_positive_number(disk, "min_score", sum(h.score for h in heuristics) // 2 + 1),
        master_wins=is_flag_set(disk, "master_wins"),
        status_file=read_text_attribute(disk, "status_file") or "",
        cman_label=read_text_attribute(disk, "cman_label") or "",
    )


def _read_heuristic(element: Element) -> messaging.Heuristic:
    default = messaging.Heuristic(program="")
    return messaging.Heuristic(
        program=read_text_attribute(element, "program") or "",
        score=_read_positive_number(element, "score", default.score),
        interval_s=_read_positive_number(element, "interval", default.interval_s),
        tko=_read_positive_number(element, "tko", default.tko),
    )


def _read_positive_number(element: Element, name: str, default: int) -> int:
    return max(0, read_number_or_default(element, name, 0)) or default


def read_number_attribute(element: Element, name: str) -> int | None:
    """Return an integer attribute, or None if it is absent or invalid."""
    return read_integer(element.get(name) or "")


def read_number_or_default(element: Element, name: str, default: int) -> int:
    """Return an attribute's number, or the default."""
    number = read_number_attribute(element, name)
    return default if number is None else number


def read_text_attribute(element: Element, name: str) -> str | None:
    """Return an attribute's text without blanks around it, None where nothing is left."""
    return (element.get(name) or "").strip(BLANKS) or None


def read_keyword_attribute(element: Element, name: str) -> str | None:
    """Return an attribute's word in lower case, None where there is none."""
    text = read_text_attribute(element, name)
    return text.lower() if text else None


def list_fence_device_elements(root: Element) -> tuple[Element, ...]:
    """Return the <fencedevice> elements."""
    return root.find_all("fencedevices", "fencedevice")


def list_node_elements(root: Element) -> tuple[Element, ...]:
    """Return the <clusternode> elements."""
    return root.find_all("clusternodes", "clusternode")


def read_effective_token_ms(root: Element) -> int:
    """Return the effective token timeout in ms, including the per-node increment."""
    base_ms, coefficient_ms = read_token_and_coefficient_ms(root)
    return base_ms + coefficient_ms * max(0, len(list_node_elements(root)) - 2)


def read_token_and_coefficient_ms(root: Element) -> tuple[int, int]:
    """Return the token timeout for two nodes and the increment for each further node, in ms.

    If the file sets a related timer or has a legacy quorum disk, the token timeout defaults to the legacy value.
    """
    if derived := _read_derived_timers(root):
        return derived.token_ms, 0
    if is_token_unconfigured(root):
        return TOKEN_MS_DEFAULT, TOKEN_COEFFICIENT_MS_DEFAULT
    totem = root.get_section("totem")
    coefficient_ms = read_number_or_default(
        totem, "token_coefficient", messaging.Totem().token_coefficient_ms
    )
    return read_number_or_default(totem, "token", LEGACY_TOKEN_MS), coefficient_ms


def read_stall_tolerance_ms(root: Element) -> int | None:
    """Return `stall_tolerance`, or None if it is absent or invalid."""
    return parse_stall_tolerance_ms(root.get_section("totem").get("stall_tolerance") or "")


def _read_derived_timers(root: Element) -> DerivedTimers | None:
    if (tolerance_ms := read_stall_tolerance_ms(root)) is None:
        return None
    return derive_timers(
        tolerance_ms, node_count=len(list_node_elements(root)), link_count=_count_links(root)
    )


def _count_links(root: Element) -> int:
    return 1 + max((len(node.elements("altname")) for node in list_node_elements(root)), default=0)


def has_legacy_quorum_disk(root: Element) -> bool:
    """Return whether the file has a quorum disk that is neither enabled nor explicitly disabled, as in RHCS."""
    disk = root.find_child("quorumd")
    return (
        disk is not None and find_voting_device(root) is None and read_flag(disk.get("enabled") or "") is None
    )


def is_token_unconfigured(root: Element) -> bool:
    """Return whether the file sets neither the token timeout nor anything that depends on it."""
    totem = root.get_section("totem")
    return not has_legacy_quorum_disk(root) and not any(
        read_text_attribute(totem, name) for name in ("stall_tolerance", *TIMER_SETTINGS)
    )


def compute_default_consensus_ms(root: Element) -> int:
    """Return corosync's default consensus, which is also the minimum for three or more nodes."""
    return (read_effective_token_ms(root) * 12 + 9) // 10


def read_link_number(interface: Element) -> int | None:
    """Return which link an <interface> is about, 0 where it does not say; None where that is unreadable."""
    text = read_text_attribute(interface, "linknumber") or read_text_attribute(interface, "ringnumber")
    return read_integer(text) if text else 0


def read_link_settings(interface: Element) -> messaging.LinkSettings:
    """Return the settings of an <interface>."""
    return messaging.LinkSettings(
        number=read_link_number(interface) or 0,
        priority=read_number_attribute(interface, "knet_link_priority"),
        ping_interval_ms=read_number_attribute(interface, "knet_ping_interval"),
        ping_timeout_ms=read_number_attribute(interface, "knet_ping_timeout"),
        pong_count=read_number_attribute(interface, "knet_pong_count"),
    )


def is_flag_set(element: Element, name: str) -> bool:
    """Return whether a boolean attribute is present and true."""
    return bool(read_flag(element.get(name) or ""))


def read_passthrough_settings(root: Element) -> tuple[tuple[str, int], ...]:
    """Return the <totem> settings that are passed to corosync unchanged."""
    totem = root.get_section("totem")
    given = ((name, read_number_attribute(totem, name)) for name in TOTEM_SETTINGS if name != "consensus")
    return tuple((name, number) for name, number in given if number is not None)


def add_token_hold_default(settings: tuple[tuple[str, int], ...]) -> tuple[tuple[str, int], ...]:
    """Add the default number of idle token rotations, unless the settings already control token holding."""
    is_open = all(name not in {"seqno_unchanged_const", "miss_count_const"} for name, _ in settings)
    return (*settings, ("seqno_unchanged_const", IDLE_TURNS)) if is_open else settings


def read_totem(root: Element) -> messaging.Totem:
    """Return <totem> with its defaults. Two nodes may have any consensus longer than join: corosync.conf(5)."""
    totem, nodes = read_base_totem_settings(root), list_node_elements(root)
    if derived := _read_derived_timers(root):
        return _apply_timers(
            totem, _count_links(root), derived.consensus_ms, ping_timeout_ms=derived.ping_timeout_ms
        )
    if len(nodes) != 2:
        return replace(totem, is_tunable=len(nodes) > 2 and _has_default_timers(root, totem))
    consensus_ms = read_number_attribute(root.get_section("totem"), "consensus")
    if consensus_ms is not None and consensus_ms > totem.join_ms:
        return replace(totem, consensus_ms=consensus_ms)
    if not _has_default_timers(root, totem):
        return totem
    if (link_count := _count_links(root)) > 1:
        return _apply_timers(totem, link_count, PAIR_LINKS_CONSENSUS_MS)
    return _apply_timers(totem, 1, PAIR_ONE_LINK_CONSENSUS_MS, ping_timeout_ms=PAIR_ONE_LINK_PING_TIMEOUT_MS)


def _has_default_timers(root: Element, totem: messaging.Totem) -> bool:
    sets_pings = any(link.ping_interval_ms or link.ping_timeout_ms or link.pong_count for link in totem.links)
    # its timeout depends on the others
    has_heartbeat = dict(totem.settings).get("heartbeat_failures_allowed")
    return not sets_pings and not has_heartbeat and is_token_unconfigured(root)


def _apply_timers(
    totem: messaging.Totem,
    link_count: int,
    consensus_ms: int | None,
    *,
    ping_timeout_ms: int | None = None,
) -> messaging.Totem:
    given = {link.number: link for link in totem.links}
    links = [given.get(number, messaging.LinkSettings(number=number)) for number in range(link_count)]
    return replace(
        totem,
        consensus_ms=consensus_ms,
        settings=(("hold", HOLD_MS), *totem.settings),
        links=tuple(
            replace(link, ping_interval_ms=QUICK_PING_INTERVAL_MS, ping_timeout_ms=ping_timeout_ms)
            for link in links
        ),
    )


def read_base_totem_settings(root: Element) -> messaging.Totem:
    """Return <totem> by the rules that apply to any number of nodes."""
    totem = root.get_section("totem")
    default = messaging.Totem()
    consensus_ms = read_number_attribute(totem, "consensus")
    cipher = read_keyword_attribute(totem, "crypto_cipher")
    digest = read_keyword_attribute(totem, "crypto_hash")
    return messaging.Totem(
        token_coefficient_ms=read_token_and_coefficient_ms(root)[1],
        join_ms=read_number_or_default(totem, "join", default.join_ms),
        fail_recv_const=read_number_or_default(totem, "fail_recv_const", default.fail_recv_const),
        consensus_ms=consensus_ms if (consensus_ms or 0) >= compute_default_consensus_ms(root) else None,
        link_mode=messaging.LinkMode.ACTIVE
        if read_keyword_attribute(totem, "rrp_mode") == "active"
        else messaging.LinkMode.PASSIVE,
        cipher=cipher if cipher in CIPHERS else default.cipher,
        hash=digest if digest in HASHES else default.hash,
        settings=add_token_hold_default(read_passthrough_settings(root)),
        links=_read_links(totem),
        stall_tolerance_ms=read_stall_tolerance_ms(root),
    )


def _read_links(totem: Element) -> tuple[messaging.LinkSettings, ...]:
    links = map(read_link_settings, totem.elements("interface"))
    said = (link for link in links if link != messaging.LinkSettings(number=link.number))
    return tuple(sorted(said, key=lambda link: link.number))


def _read_quorum_device(root: Element, cman: Element) -> messaging.QuorumDevice | None:
    device = find_quorum_device(root)
    if device is None:
        return None
    default = messaging.QuorumDevice(host="")
    algorithm = messaging.Algorithm(read_keyword_attribute(device, "algorithm") or default.algorithm)
    return messaging.QuorumDevice(
        host=read_text_attribute(device, "host") or "",
        port=read_number_or_default(device, "port", messaging.QNETD_PORT_DEFAULT),
        algorithm=algorithm,
        votes=1 if algorithm is messaging.Algorithm.FFSPLIT else None,
        tls=messaging.Tls(read_keyword_attribute(device, "tls") or default.tls),
        tie_breaker=read_keyword_attribute(device, "tie_breaker") or default.tie_breaker,
        timeout_ms=read_number_attribute(cman, "quorum_dev_poll") or None,
    )


def _read_log_settings(root: Element) -> messaging.Log:
    """Join <logging> with the <logging_daemon> of corosync as a whole, which wins."""
    logging = root.get_section("logging")
    own = (
        daemon for daemon in _list_corosync_log_elements(root) if not read_text_attribute(daemon, "subsys")
    )
    return _merge_log_settings((logging, *own))


def _read_log_subsystems(root: Element) -> tuple[messaging.Log, ...]:
    daemons: dict[str, list[Element]] = {}
    for daemon in _list_corosync_log_elements(root):
        daemons.setdefault((read_text_attribute(daemon, "subsys") or "").upper(), []).append(daemon)
    return tuple(_merge_log_settings(tuple(daemons[name]), name) for name in SUBSYSTEMS if name in daemons)


def _list_corosync_log_elements(root: Element) -> tuple[Element, ...]:
    daemons = root.get_section("logging").elements("logging_daemon")
    return tuple(daemon for daemon in daemons if read_keyword_attribute(daemon, "name") == "corosync")


def _merge_log_settings(elements: tuple[Element, ...], subsys: str | None = None) -> messaging.Log:
    """Merge the log settings of the elements. Later values win, and invalid ones are ignored."""
    words: dict[str, str] = {}
    for element in elements:
        for name, rule in LOGGING.items():
            word = read_keyword_attribute(element, name) if rule.words else read_text_attribute(element, name)
            if word and (not rule.words or word in rule.words):
                words[name] = word
    return messaging.Log(
        subsys=subsys,
        to_syslog=_parse_optional_flag(words.get("to_syslog")),
        to_logfile=_parse_optional_flag(words.get("to_logfile")),
        syslog_facility=words.get("syslog_facility"),
        syslog_priority=_normalize_log_priority(words.get("syslog_priority")),
        logfile=words.get("logfile"),
        logfile_priority=_normalize_log_priority(words.get("logfile_priority")),
        debug=_parse_optional_flag(words.get("debug")),
    )


def _parse_optional_flag(word: str | None) -> bool | None:
    return None if word is None else word in {"yes", "on"}


def _normalize_log_priority(word: str | None) -> str | None:
    return None if word is None else _PRIORITY_NAMES.get(word, word)
