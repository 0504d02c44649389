"""`stall_tolerance`: the derived timers, and the values and combinations that are refused."""

import pytest

from standfast.conf.corosync.corosync_conf import render_corosync_conf
from standfast.conf.corosync.reload import list_reload_obstacles
from standfast.conf.corosync.timers import compute_detection_delay, compute_stall_tolerance_ms
from standfast.conf.tests.test_default_timers import read


@pytest.mark.parametrize("nodes", [1, 2, 3, 16])
@pytest.mark.parametrize(("links", "margin_ms"), [(1, 240), (2, 640)])
@pytest.mark.parametrize(("text", "ms"), [("2", 2000), ("2.6s", 2600), ("3001ms", 3001), ("2m", 120_000)])
def test_stall_is_tolerated_and_detection_follows_closely(nodes, links, margin_ms, text, ms):
    loaded, default = read(f'<totem stall_tolerance="{text}"/>', nodes, links), read("", nodes, links)
    assert len(loaded.lines) == len(default.lines)
    assert compute_stall_tolerance_ms(loaded.cluster) >= ms
    delay = compute_detection_delay(loaded.cluster)
    assert delay.ms + delay.unsure_ms == pytest.approx(ms + margin_ms, abs=2)
    assert not list_reload_obstacles(default.cluster, loaded.cluster)


def test_corosync_gets_the_derived_timers_and_the_other_settings():
    totem = '<totem stall_tolerance="3s" window_size="40"><interface knet_link_priority="7"/></totem>'
    lines = {
        line.strip()
        for line in render_corosync_conf(
            read(totem).cluster, {1: ("10.0.0.1",), 2: ("10.0.0.2",)}, keyfile="/k"
        ).splitlines()
    }
    assert {"token: 2025", "consensus: 1215", "hold: 180", "knet_ping_timeout: 5062"} <= lines
    assert {"window_size: 40", "knet_link_priority: 7"} <= lines


@pytest.mark.parametrize("text", ["soon", "0", "-3s", "1.9s", "3000", "3h", "nan", "3,5s"])
def test_bad_value_is_refused_with_the_range(text):
    loaded = read(f'<totem stall_tolerance="{text}"/>')
    assert loaded.cluster is None
    assert f'stall_tolerance "{text}" is not a time from 2s to 120s' in "\n".join(loaded.lines)


@pytest.mark.parametrize(
    ("rest", "remedy"),
    [
        ('token="5000" hold="100">', "standfast config set token= hold="),
        ('heartbeat_failures_allowed="3">', "standfast config set heartbeat_failures_allowed="),
        ('><interface knet_pong_count="4"/>', "standfast cluster link set 0 knet_pong_count="),
    ],
)
def test_explicit_timer_conflicts(rest, remedy):
    loaded = read(f'<totem stall_tolerance="3s" {rest}</totem>')
    assert loaded.cluster is None
    assert remedy in "\n".join(loaded.lines)
