"""corosync's timers: defaults, explicit values, earlier releases and the quorum device."""

import pytest
from msgspec.structs import replace

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.corosync.timers import (
    compute_detection_delay,
    compute_effective_token_ms,
    compute_ping_timers,
    compute_stall_tolerance_ms,
    forbid_tuning,
    list_link_settings,
    tune_timers,
)
from standfast.conf.load import load
from standfast.conf.messaging_build import read_base_totem_settings, read_token_and_coefficient_ms


def read(settings="", nodes=2, links=1):
    members = "".join(
        f'<clusternode name="n{n}" nodeid="{n}">'
        + "".join(f'<altname name="n{n}-{link}"/>' for link in range(1, links))
        + "</clusternode>"
        for n in range(1, nodes + 1)
    )
    text = f'<cluster name="c" config_version="1">{settings}<clusternodes>{members}</clusternodes></cluster>'
    return load("f", text.encode())


def compute_tolerance_with_derived_pings_ms(cluster):
    """Return the stall tolerance with corosync's own ping interval, which an explicit pong count preserves."""
    links = tuple(replace(link, pong_count=2) for link in list_link_settings(cluster))
    messaging = replace(cluster.messaging, totem=replace(cluster.messaging.totem, links=links))
    return compute_stall_tolerance_ms(replace(cluster, messaging=messaging))


@pytest.mark.parametrize(("nodes", "links"), [(2, 1), (3, 1), (3, 2)])
@pytest.mark.parametrize("token_ms", [1000, 6000, 30_000])
def test_links_are_pinged_quickly_with_any_token(nodes, links, token_ms):
    tuned = tune_timers(read(f'<totem token="{token_ms}"/>', nodes, links).cluster)
    timers = [compute_ping_timers(token_ms, link) for link in list_link_settings(tuned)]
    assert [(one.interval_ms, one.timeout_ms) for one in timers] == [(150, token_ms // 2)] * links
    assert tune_timers(tuned) == tuned


@pytest.mark.parametrize("setting", ['ping_interval="400"', 'ping_timeout="900"', 'pong_count="5"'])
def test_link_with_a_ping_setting_is_not_tuned(setting):
    cluster = read(f'<totem token="6000"><interface knet_{setting}/></totem>').cluster
    assert tune_timers(cluster) == cluster


def detection_ms(cluster):
    late = compute_detection_delay(cluster)
    return late.ms + late.unsure_ms


@pytest.mark.parametrize(("links", "expected_ms"), [(1, 4800), (2, 5100)])
def test_defaults_detect_a_failure_sooner_and_tolerate_the_same_stalls(links, expected_ms):
    loaded = read(links=links)
    new, root = loaded.cluster, loaded.document.root
    messaging = replace(
        new.messaging, totem=read_base_totem_settings(root)
    )  # without the timers for two nodes
    old = replace(new, token_ms=read_token_and_coefficient_ms(root)[0], messaging=messaging)

    assert (detection_ms(old), detection_ms(new)) == (6600, expected_ms)
    assert 4300 < compute_tolerance_with_derived_pings_ms(old) <= compute_stall_tolerance_ms(new) < 4600


@pytest.mark.parametrize("links", [1, 2])
@pytest.mark.parametrize("nodes", range(3, 17))
def test_larger_clusters_detect_a_failure_sooner_and_tolerate_the_same_stalls(nodes, links):
    new = read(nodes=nodes, links=links).cluster
    old = forbid_tuning(new)

    assert detection_ms(new) < 0.81 * detection_ms(old)
    assert compute_stall_tolerance_ms(new) > compute_tolerance_with_derived_pings_ms(old)
    assert compute_effective_token_ms(new) == compute_effective_token_ms(old)  # for the daemon's own waits
    assert tune_timers(tune_timers(new)) == tune_timers(new)


@pytest.mark.parametrize(
    ("settings", "nodes"),
    [
        ('<totem token="3000" token_coefficient="650"/>', 3),
        ('<totem><interface knet_ping_interval="400"/></totem>', 3),
        ('<totem token="3000"/>', 2),
        ('<totem hold="300"/>', 2),
        ('<totem heartbeat_failures_allowed="3"/>', 2),
        ('<totem><interface knet_ping_interval="400"/></totem>', 2),
        ('<quorumd label="q"/>', 2),
    ],
)
def test_explicit_timers_keep_their_values(settings, nodes):
    loaded = read(settings, nodes)
    tuned, totem = tune_timers(loaded.cluster), loaded.cluster.messaging.totem
    assert tuned.token_ms == loaded.cluster.token_ms
    assert replace(tuned.messaging.totem, links=totem.links) == totem
    assert loaded.cluster.messaging.totem.consensus_ms is None
    assert totem == read_base_totem_settings(loaded.document.root)


@pytest.mark.parametrize(
    ("nodes", "join", "used", "warning"),
    [(2, 60, 600, None), (3, 60, None, "less than 1.2 x token"), (2, 700, None, "not longer than join")],
)
def test_short_consensus_is_used_for_two_nodes_only(nodes, join, used, warning):
    loaded = read(f'<totem token="3000" consensus="600" join="{join}"/>', nodes)
    assert loaded.cluster.messaging.totem.consensus_ms == used
    assert [warning in line for line in loaded.lines if "consensus" in line] == ([True] if warning else [])


@pytest.mark.parametrize(("poll", "lines"), [(60000, ["sync_timeout: 180000"]), (5000, [])])
def test_survivor_waits_longer_for_the_quorum_device_than_the_device_waits_for_a_dead_node(poll, lines):
    cluster = read(f'<cman quorum_dev_poll="{poll}"/><quorumd model="net" host="10.0.0.9"/>').cluster
    text = render_corosync_conf(cluster, {1: ("10.0.0.1",), 2: ("10.0.0.2",)}, keyfile="/k")
    assert [line.strip() for line in text.splitlines() if "sync_timeout" in line] == lines
