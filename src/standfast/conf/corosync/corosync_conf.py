"""Renders corosync.conf for corosync 3. The transport is always knet with encryption.

Pure and stable to the byte. Source: corosync.conf(5), votequorum(5),
corosync-qdevice(8); docs/dev/decisions/encryption.md.
"""

import re
from collections.abc import Iterator, Sequence
from ipaddress import ip_address

from standfast.checksums import compute_checksum
from standfast.conf.checks.findings import render_finding
from standfast.conf.corosync.node_addresses import Addresses, check_addresses
from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.corosync.quorum import compute_expected_votes
from standfast.conf.corosync.timers import (
    KNET_TICK_MS,
    compute_effective_token_ms,
    compute_ping_timers,
    list_link_settings,
    tune_timers,
)
from standfast.conf.messaging import LOGFILE_DEFAULT, LinkSettings, Log, QuorumDevice, QuorumDisk
from standfast.conf.model import Cluster
from standfast.errors import ConfError

PRIORITY_DEFAULT = 1  # of corosync, for a link
DEVICE_TIMEOUT_MS_DEFAULT = 10_000  # of corosync-qdevice
SYNC_TIMEOUTS = 3  # its default sync_timeout, in timeouts

_INDENT = "    "
_MARK = re.compile(rf"^standfast {{\n{_INDENT}settings: (\w+)$", re.MULTILINE)


def render_corosync_conf(
    cluster: Cluster, addresses: Addresses, *, keyfile: str, allow_knet_handle_fallback: bool = False
) -> str:
    """Return the text of corosync.conf. The output is deterministic.

    `addresses` are the resolved addresses of each node, link 0 first. `keyfile` is the absolute path of the key (128
    to 4096 bytes). The key and the directories of `list_log_files` must exist before corosync starts.
    `allow_knet_handle_fallback` lets corosync start in a container or namespace where it cannot enlarge its buffers.
    Raises ConfError ("corosync-addresses") if corosync cannot use the addresses.
    """
    faults = check_addresses(cluster, addresses)
    if faults:
        raise ConfError(
            "\n".join(render_finding("corosync.conf", fault) for fault in faults), code="corosync-addresses"
        )
    settings = [
        *_render_section("totem", _render_totem(cluster, keyfile)),
        *_render_section("nodelist", _render_nodelist(cluster, addresses)),
        *_render_section("quorum", _render_quorum(cluster)),
        *_render_section("logging", _render_logging(cluster)),
    ]
    mark = compute_checksum("\n".join(settings).encode(), size=8)
    lines = [
        f"# Written by Standfast from version {cluster.config_version} of cluster.conf; edit that file instead.",
        *settings,
        *_render_section("standfast", _render_settings(settings=mark)),
    ]
    if allow_knet_handle_fallback:
        lines += _render_section("system", _render_settings(allow_knet_handle_fallback="yes"))
    return "".join(f"{line}\n" for line in lines)


def get_settings_digest(text: str) -> str:
    """Return the digest that identifies the settings of a rendered corosync.conf.

    corosync copies unknown sections into its cmap, so the digest shows there which settings it loaded last.
    """
    found = _MARK.search(text)
    assert found, "a generated corosync.conf always has a digest"
    return found[1]


def list_log_files(cluster: Cluster) -> tuple[str, ...]:
    """Return corosync's log files. It does not start if it cannot open one."""
    logs = (cluster.messaging.log, *cluster.messaging.log_subsystems)
    return tuple(sorted({path for log in logs if (path := _get_logfile(log)) is not None}))


def _render_section(name: str, lines: Iterator[str]) -> list[str]:
    return [f"{name} {{", *(f"{_INDENT}{line}" for line in lines), "}"]


def _render_settings(**values: str | int | None) -> Iterator[str]:
    """Yield `name: value` for each value that is there."""
    for name, value in values.items():
        if value is not None:
            yield f"{name}: {value}"


def _render_totem(untuned: Cluster, keyfile: str) -> Iterator[str]:
    cluster = tune_timers(untuned)
    totem = cluster.messaging.totem
    yield from _render_settings(
        version=2,
        cluster_name=cluster.name,
        transport="knet",
        link_mode=totem.link_mode,
        token=cluster.token_ms,
        token_coefficient=totem.token_coefficient_ms,
        # corosync only stores this key. It is in this section so that a reload can remove it.
        standfast_token=None if cluster.token_ms == untuned.token_ms else compute_effective_token_ms(untuned),
        join=totem.join_ms,
        fail_recv_const=totem.fail_recv_const,
        consensus=totem.consensus_ms,
        # Without this, a ring that keeps losing one message fails after 11 minutes instead of seconds.
        cancel_token_hold_on_retransmit="yes",
    )
    yield from _render_settings(**dict(totem.settings))
    yield from _render_settings(crypto_cipher=totem.cipher, crypto_hash=totem.hash, keyfile=keyfile)
    links, ports = list_link_settings(cluster), list_link_ports(cluster)
    for link, port, priority in zip(links, ports, _compute_link_priorities(links), strict=True):
        timers = compute_ping_timers(compute_effective_token_ms(cluster), link)
        # An interval below knet's tick acts as the tick, and newer versions log a warning about it.
        shortest_ms = KNET_TICK_MS if timers.timeout_ms > KNET_TICK_MS else 0
        pairs = _render_settings(
            linknumber=link.number,
            mcastport=port,
            knet_link_priority=priority,
            knet_ping_interval=max(timers.interval_ms, shortest_ms),
            knet_ping_timeout=timers.timeout_ms,
            knet_pong_count=link.pong_count,
        )
        yield from _render_section("interface", pairs)


def _compute_link_priorities(links: Sequence[LinkSettings]) -> list[int | None]:
    """Return the link priorities, renumbered to avoid 0, which newer corosync versions replace with 1."""
    given = [link.priority for link in links]
    if 0 not in given:
        return given
    meant = [PRIORITY_DEFAULT if priority is None else priority for priority in given]
    return [1 + sorted(set(meant)).index(priority) for priority in meant]


def _render_nodelist(cluster: Cluster, addresses: Addresses) -> Iterator[str]:
    for node in cluster.nodes:
        rings = {
            f"ring{link}_addr": str(ip_address(text)) for link, text in enumerate(addresses[node.nodeid])
        }
        yield from _render_section(
            "node", _render_settings(nodeid=node.nodeid, name=node.name, **rings, quorum_votes=node.votes)
        )


def _render_quorum(cluster: Cluster) -> Iterator[str]:
    messaging = cluster.messaging
    device = messaging.voting_device
    yield "provider: corosync_votequorum"
    if cluster.two_node:
        # two_node alone would switch wait_for_all on, and a node that starts alone would wait for ever
        yield from _render_settings(two_node=1, wait_for_all=int(messaging.wait_for_all))
    else:
        yield from _render_settings(
            expected_votes=cluster.expected_votes
            if device is None
            else _choose_expected_votes(cluster, device),
            wait_for_all=1 if messaging.wait_for_all else None,
            last_man_standing=1 if messaging.last_man_standing else None,
            auto_tie_breaker=1 if messaging.auto_tie_breaker else None,
        )
    if isinstance(device, QuorumDisk):
        timeouts = {"timeout": device.vote_timeout_ms, "sync_timeout": device.sync_timeout_ms}
        yield from _render_section("device", _render_settings(model="disk", votes=device.votes, **timeouts))
    elif device is not None:
        yield from _render_section("device", _render_quorum_device(device))


def _choose_expected_votes(cluster: Cluster, device: QuorumDevice | QuorumDisk) -> int | None:
    """Return the expected_votes to write for a cluster with a quorum device.

    If the device has explicit votes, corosync omits them from its own sum, and both partitions of 3 nodes
    could be quorate. Otherwise it counts them and rejects an explicit value.
    """
    return None if device.votes is None else compute_expected_votes(cluster)


def _render_quorum_device(device: QuorumDevice) -> Iterator[str]:
    """Yield the device section. sync_timeout scales with timeout, because qnetd drops a node after 1.2 x
    timeout.
    """
    timeout_ms = device.timeout_ms
    sync_ms = SYNC_TIMEOUTS * timeout_ms if timeout_ms and timeout_ms > DEVICE_TIMEOUT_MS_DEFAULT else None
    yield from _render_settings(model="net", votes=device.votes, timeout=timeout_ms, sync_timeout=sync_ms)
    yield from _render_section(
        "net",
        _render_settings(
            host=device.host,
            port=device.port,
            algorithm=device.algorithm,
            tls=device.tls,
            tie_breaker=device.tie_breaker,
        ),
    )


def _render_logging(cluster: Cluster) -> Iterator[str]:
    log = cluster.messaging.log
    yield from _render_log_settings(
        log, to_syslog=log.to_syslog is not False, facility=log.syslog_facility or "daemon"
    )
    for part in cluster.messaging.log_subsystems:
        yield from _render_section(
            "logger_subsys",
            _render_log_settings(part, to_syslog=part.to_syslog, facility=part.syslog_facility),
        )


def _render_log_settings(log: Log, *, to_syslog: bool | None, facility: str | None) -> Iterator[str]:
    logfile = _get_logfile(log)
    return _render_settings(
        subsys=log.subsys,
        to_syslog=_format_flag(to_syslog, "yes", "no"),
        syslog_facility=facility,
        syslog_priority=log.syslog_priority,
        to_logfile="yes" if logfile else _format_flag(log.to_logfile, "yes", "no"),
        logfile=logfile,
        logfile_priority=log.logfile_priority,
        debug=_format_flag(log.debug, "on", "off"),
    )


def _get_logfile(log: Log) -> str | None:
    """Return the log file in use, or None. Setting a path enables file logging."""
    if log.to_logfile is False:
        return None
    return log.logfile or (LOGFILE_DEFAULT if log.to_logfile else None)


def _format_flag(flag: bool | None, yes: str, no: str) -> str | None:
    return None if flag is None else yes if flag else no
