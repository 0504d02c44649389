"""Computes the timers that corosync gets, and how soon they detect a failure.

The knet ping interval and ping timeout are always written. Otherwise corosync would combine one derived value with
one configured value, so that no pong arrives in time; and on a reload it would derive both from the previous token.

Source: corosync.conf(5), knet_ping_timeout; exec/totemconfig.c and exec/cfg.c of corosync 3.1.7 to 3.1.10.
"""

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.corosync.ports import list_link_ports
from standfast.conf.messaging import LinkSettings
from standfast.conf.model import Cluster

PONGS = 2  # of corosync: so many answers make a link usable
KNET_TICK_MS = 200  # knet sends pings at multiples of this
RETRANSMITS = 4.2  # of corosync: the token is sent again after this part of its time
HOLD_MS = 180
QUICK_PING_INTERVAL_MS = 150  # links that were given up come back quickly
# The defaults for three and more nodes; docs/dev/decisions/default-timers.md.
TUNED_ONE_LINK_TOKEN_MS = 2_300
TUNED_LINKS_TOKEN_MS = 2_450
TUNED_COEFFICIENT_MS = 500
ONE_LINK_TIMEOUT_TOKENS = 2.5  # the only link is not given up before its node
# A node that a partial partition excludes; docs/dev/decisions/partial-partitions.md. Watchdog leases derive from these.
WITHDRAWAL_CHECKS = 3  # it withdraws within this many check intervals of being excluded
WITHDRAWAL_CHECK_MS_MAX = 5_000  # they are one token timeout apart, but not more than this


class PingTimers(Struct, frozen=True, kw_only=True):
    """The ping interval and ping timeout of one link, in ms."""

    interval_ms: int
    timeout_ms: int


def compute_effective_token_ms(cluster: Cluster) -> int:
    """Return the effective token timeout, including the increment for each node beyond the second."""
    return cluster.token_ms + cluster.messaging.totem.token_coefficient_ms * max(0, len(cluster.nodes) - 2)


def tune_timers(cluster: Cluster) -> Cluster:
    """Return the configuration with the timers that corosync gets. Tuning it again changes nothing.

    The untuned timers are never shorter and are the same in every release, so all waits of the daemon derive from them.
    """
    totem, links = cluster.messaging.totem, list_link_settings(cluster)
    is_tunable = totem.is_tunable and cluster.messaging.disk is None  # its lease outlasts the timers anyway
    # With the interval that corosync derives from the token, one lost ping can take a link down for seconds.
    links = tuple(
        link
        if (link.ping_timeout_ms or link.pong_count) and not cluster.fence_daemon.power_probe
        else _ping_quickly(link)
        for link in links
    )
    if is_tunable:
        token_ms = TUNED_ONE_LINK_TOKEN_MS if len(links) == 1 else TUNED_LINKS_TOKEN_MS
        settings = (("hold", HOLD_MS), *totem.settings)
        totem = replace(totem, token_coefficient_ms=TUNED_COEFFICIENT_MS, settings=settings, is_tunable=False)
        cluster = replace(cluster, token_ms=token_ms, messaging=replace(cluster.messaging, totem=totem))
        if len(links) == 1:
            timeout_ms = int(ONE_LINK_TIMEOUT_TOKENS * compute_effective_token_ms(cluster))
            links = (replace(links[0], ping_timeout_ms=timeout_ms),)
    elif (
        compute_ping_timers(compute_effective_token_ms(cluster), LinkSettings(number=0)).interval_ms
        <= KNET_TICK_MS
    ):
        return cluster  # the derived interval is short enough
    return replace(cluster, messaging=replace(cluster.messaging, totem=replace(totem, links=links)))


def _ping_quickly(link: LinkSettings) -> LinkSettings:
    if link.ping_interval_ms is not None or 0 < (link.ping_timeout_ms or 0) <= 2 * KNET_TICK_MS:
        return link
    return replace(link, ping_interval_ms=QUICK_PING_INTERVAL_MS)


def forbid_tuning(cluster: Cluster) -> Cluster:
    """Return the configuration without the tuning of `tune_timers`, whose timeouts are never longer."""
    totem = cluster.messaging.totem
    if not totem.is_tunable:
        return cluster
    return replace(cluster, messaging=replace(cluster.messaging, totem=replace(totem, is_tunable=False)))


def list_link_settings(cluster: Cluster) -> tuple[LinkSettings, ...]:
    """Return the settings of every link, including those that have no <interface>."""
    given = {link.number: link for link in cluster.messaging.totem.links}
    return tuple(given.get(n, LinkSettings(number=n)) for n in range(len(list_link_ports(cluster))))


def compute_ping_period_ms(cluster: Cluster, link: LinkSettings) -> int:
    """Return the time between two pings on a link of a tuned configuration."""
    interval_ms = compute_ping_timers(compute_effective_token_ms(cluster), link).interval_ms
    return -(-interval_ms // KNET_TICK_MS) * KNET_TICK_MS


class DetectionDelay(Struct, frozen=True):
    """The time from a node's failure to its detection: at least `ms`, and up to `unsure_ms` more."""

    ms: int
    unsure_ms: int


def compute_detection_delay(cluster: Cluster) -> DetectionDelay:
    """Return corosync's failure detection delay: token plus consensus timeout, allowing for a held token.

    Source: corosync.conf(5), token, consensus, hold.
    """
    cluster = tune_timers(cluster)
    token_ms = compute_effective_token_ms(cluster)
    totem = cluster.messaging.totem
    consensus_ms = _compute_consensus_ms(cluster)
    hold_ms = dict(totem.settings).get("hold", max(0, int(token_ms / RETRANSMITS * 0.8) - 10))
    return DetectionDelay(ms=token_ms + consensus_ms - hold_ms, unsure_ms=hold_ms)


def compute_view_delay(cluster: Cluster, detection: DetectionDelay | None = None) -> DetectionDelay:
    """Return the time from a node's failure to the next view, which may also wait for its quorum disk lease.

    `detection` defaults to that of corosync.
    """
    delay, disk = detection or compute_detection_delay(cluster), cluster.messaging.disk
    if disk is None:
        return delay
    return DetectionDelay(delay.ms, max(delay.unsure_ms, disk.timeout_ms + disk.interval_ms - delay.ms))


def compute_withdrawal_ms(cluster: Cluster) -> int:
    """Return the longest time from the failure of the link between two of several nodes until one of them withdraws.

    Its checks begin to count once it has lost its membership, and knet has given up every link to the other node.
    The former can take a second consensus timeout, because the node still hears the members that reach both.
    """
    cluster = tune_timers(cluster)
    token_ms = compute_effective_token_ms(cluster)
    excluded_ms = token_ms + 2 * _compute_consensus_ms(cluster)
    link_down_ms = max(compute_ping_timers(token_ms, link).timeout_ms for link in list_link_settings(cluster))
    return max(excluded_ms, link_down_ms) + WITHDRAWAL_CHECKS * min(token_ms, WITHDRAWAL_CHECK_MS_MAX)


def _compute_consensus_ms(cluster: Cluster) -> int:
    return cluster.messaging.totem.consensus_ms or compute_effective_token_ms(cluster) * 12 // 10


def compute_stall_tolerance_ms(cluster: Cluster) -> int:
    """Return the longest stall of a node that corosync reliably survives without removing it from the membership.

    A link that was given up during the stall carries no data until enough pings have been answered.
    """
    cluster = tune_timers(cluster)
    limit_ms = compute_detection_delay(cluster).ms - cluster.messaging.totem.join_ms
    best_ms = 0
    for link in list_link_settings(cluster):
        pings = compute_ping_timers(compute_effective_token_ms(cluster), link)
        interval_ms = compute_ping_period_ms(cluster, link)
        stays_up_ms = min(limit_ms, pings.timeout_ms - interval_ms)
        best_ms = max(best_ms, stays_up_ms, limit_ms - (link.pong_count or PONGS) * interval_ms)
    return best_ms


def compute_ping_timers(token_ms: int, link: LinkSettings) -> PingTimers:
    """Return a link's ping timers: the configured values, with defaults that fit them and the token timeout."""
    pongs = link.pong_count or PONGS
    timeout_ms = max(2, token_ms // pongs)
    if link.ping_timeout_ms is not None:
        timeout_ms = link.ping_timeout_ms
    elif link.ping_interval_ms is not None:
        timeout_ms = max(timeout_ms, 2 * link.ping_interval_ms)
    interval_ms = min(max(1, token_ms // (2 * pongs)), max(1, timeout_ms // 2))
    return PingTimers(
        interval_ms=interval_ms if link.ping_interval_ms is None else link.ping_interval_ms,
        timeout_ms=timeout_ms,
    )
