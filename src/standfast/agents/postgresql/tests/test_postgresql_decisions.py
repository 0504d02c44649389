"""How a standby rejoins, and what the health checks answer."""

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.agents.postgresql.health import Link, choose_status
from standfast.agents.postgresql.timelines import ORIGIN_COMMENT, Rejoin, choose_rejoin, parse_history

PRIMARY = parse_history(
    3, "1\t0/100\tno recovery target specified\n\n# comment\n2\t1/0\tno recovery target specified\n"
)


@pytest.mark.parametrize(
    ("timeline", "history", "replayed", "end", "expected"),
    [
        (1, "", 0x90, 0x100, Rejoin.FOLLOW),
        (1, "", 0x100, 0x108, Rejoin.WAIT),
        (1, "", 0x108, 0x108, Rejoin.REWIND),
        (1, "", 0x10, 0x10, Rejoin.SEED),
        (2, "1\t0/100", 2**32, 2**32, Rejoin.FOLLOW),
        (4, "1\t0/100", 0x200, 0x200, Rejoin.REWIND),
        (3, "1\t0/100", 0x200, 0x200, Rejoin.SEED),
        (2, f"{ORIGIN_COMMENT}a\n1\t0/100", 0x200, 0x200, Rejoin.SEED),
    ],
)
def test_rejoin_depends_on_the_fork_and_the_retained_wal(timeline, history, replayed, end, expected):
    own = parse_history(timeline, history)
    assert choose_rejoin(own, own, replayed, end, primary=PRIMARY, oldest_wal=0x80) is expected


def test_history_file_of_another_promotion_prevents_following():
    own, other = parse_history(1, ""), parse_history(2, f"{ORIGIN_COMMENT}a\n1\t0/100")
    assert choose_rejoin(own, other, 0x90, 0x90, primary=PRIMARY, oldest_wal=0) is Rejoin.SEED


def test_origin_is_the_last_comment_above_a_switch():
    text = f"{ORIGIN_COMMENT}a\n{ORIGIN_COMMENT}b\n\n1\t0/1\n2\t0/2\n{ORIGIN_COMMENT}c\n"
    assert [branch.origin for branch in parse_history(3, text)] == ["", "b", ""]


@seed(1)
@given(st.text("0123456789ABF/\t\n #x"))
def test_any_history_file_ends_with_its_own_timeline(text):
    assert parse_history(7, text)[-1].name == "7"


@pytest.mark.parametrize(
    ("target", "role", "link", "status"),
    [
        ("/", "primary", Link(), 200),
        ("/primary", "replica", Link(), 503),
        ("/replica", "replica", Link(), 200),
        ("/replica?lag=1TB", "replica", Link(), 503),
        ("/replica?lag=1kB", "replica", Link(lag=1024), 200),
        ("/replica?lag=1023", "replica", Link(lag=1024), 503),
        ("/replica?lag=soon", "replica", Link(), 400),
        ("/replica?replication_state=streaming", "replica", Link(), 503),
        ("/replica?replication_state=streaming", "replica", Link(lag=1), 200),
        ("/standby-leader", "replica", Link(), 503),
        ("/async", "replica", Link(is_synchronous=True), 503),
        ("/health", "stopped", Link(), 503),
        ("/liveness", "stopped", Link(), 200),
        ("/config", "primary", Link(), 404),
    ],
)
def test_health_check_status(target, role, link, status):
    assert choose_status(target, role, lambda: link) == status


@pytest.mark.parametrize(
    ("target", "status"),
    [("/replica", 503), ("/read-only", 503), ("/replica?lag=1GB", 200), ("/health", 200)],
)
def test_dropped_standby_gets_no_reads_unless_the_check_sets_its_own_limit(target, status):
    assert choose_status(target, "replica", lambda: Link(lag=2**29), is_dropped=True) == status


@pytest.mark.parametrize(
    ("target", "role", "status"),
    [("/replica?lag=1GB", "replica", 503), ("/health", "replica", 200), ("/read-only", "primary", 200)],
)
def test_noread_keeps_clients_only_from_a_secondary(target, role, status):
    assert choose_status(target, role, lambda: Link(lag=0), refuses_reads=True) == status
