"""One fencing, told from a small ledger."""

from standfast.ledger.fencing_timeline import find_last_fencing
from standfast.ledger.tests.small_ledgers import START_MS, UNANSWERED, told
from standfast.wire.ledger import DAEMON_STARTED

NODES = ("vapp1", "vapp2", "vapp3")
SPLIT = told(
    (0, "member.online", "vapp1", {}),
    (5, "quorum.lost", "vapp1", {"text": "it hears no other node; services stop here", "told_by": "vapp1"}),
    (12, "links.lost", "vapp2", {"text": "it does not hear vapp1 any more", "told_by": "vapp2"}),
    (12, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 7000}),
    (12, "fence.victim", "vapp1", {"text": UNANSWERED}),
    (15, "fence.began", "vapp1", {"text": "attempt 1 by vapp2"}),
    (17, "fence.failed", "vapp1", {"text": "attempt 1: no answer", "node": "vapp2"}),
    (20, "fence.began", "vapp1", {"text": "attempt 2 by vapp3"}),
    (24, "fence.done", "vapp1", {"text": "agent method ipmi", "node": "vapp3", "words": "Success: Powered OFF"}),
)  # fmt: skip


def at(ms: int) -> int:
    return (ms - START_MS) // 1000


def test_fencing_report_has_its_attempts_and_time_breakdown() -> None:
    found = find_last_fencing(SPLIT, "vapp1", NODES, START_MS + 60_000)
    assert found is not None
    assert [(said.node, at(said.at_ms)) for said in found.heard] == [("vapp1", 5), ("vapp2", 12)]
    assert found.silent == ("vapp3",)
    assert [(one.by, one.is_done, one.words) for one in found.attempts] == [
        ("vapp2", False, "no answer"),
        ("vapp3", True, "Success: Powered OFF"),
    ]
    assert [(stretch.ms, stretch.text.partition(" (")[0]) for stretch in found.stretches] == [
        (7000, "until the failure was detected"),
        (3000, "before the first attempt"),
        (6000, "in 2 attempts"),
        (3000, "between the attempts"),
    ]


def test_fencing_that_continues_is_reported_until_now() -> None:
    found = find_last_fencing(SPLIT[:6], "vapp1", NODES, START_MS + 60_000)
    assert found is not None
    assert (found.ended_ms, found.attempts[0].ended_ms) == (None, None)
    assert found.stretches[-1].ms == 45_000
    waiting = find_last_fencing(SPLIT[:5], "vapp1", NODES, START_MS + 60_000)
    assert waiting is not None
    assert [stretch.ms for stretch in waiting.stretches] == [7000, 48_000]


def test_trouble_that_was_long_before_the_loss_counts() -> None:
    early = told(
        (0, "links.lost", "vapp2", {"text": "corosync hears vapp3, and not vapp1", "told_by": "vapp2"}),
        (30, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 7000}),
        (30, "fence.victim", "vapp1", {"text": UNANSWERED}),
        (31, "fence.done", "vapp1", {"text": "member"}),
    )
    found = find_last_fencing(early, "vapp1", NODES, START_MS + 60_000)
    assert found is not None
    assert found.stretches[0].ms == 30_000


def test_earlier_stall_of_another_node_is_no_part_of_the_detection() -> None:
    lines = told(
        (
            10,
            "daemon.woke",
            "vapp3",
            {"text": "it stalled for 4000 ms", "told_by": "vapp3", "silent_ms": 4000},
        ),
        (30, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 7000}),
        (30, "fence.victim", "vapp1", {"text": UNANSWERED}),
        (31, "fence.done", "vapp1", {"text": "member"}),
    )
    assert find_last_fencing(lines, "vapp1", NODES, START_MS + 60_000).stretches[0].ms == 7000


def test_node_that_gave_signs_of_life_when_nobody_heard_it_was_cut_off() -> None:
    for alive_s, is_cut_off in ((9, True), (4, False)):  # the others heard it until second 5
        back = (
            40,
            DAEMON_STARTED,
            "vapp1",
            {"told_by": "vapp1", "took_ms": 1000 * (40 - alive_s), "unsure_ms": 1000},
        )
        found = find_last_fencing([*SPLIT, *told(back)], "vapp1", NODES, START_MS + 60_000)
        assert found is not None
        assert (found.alive_ms is not None) is is_cut_off


def test_losses_of_other_nodes_are_another_story() -> None:
    earlier = told(
        (0, "links.lost", "vapp3", {"text": "it does not hear vapp2 any more", "told_by": "vapp3"}),
        (0, "member.lost", "vapp2", {"text": UNANSWERED}),
        (10, "links.lost", "vapp3", {"text": "it does not hear vapp1 any more", "told_by": "vapp3"}),
        (10, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 3000}),
        (10, "fence.victim", "vapp1", {"text": UNANSWERED}),
        (11, "fence.done", "vapp1", {"text": "agent"}),
    )
    found = find_last_fencing(earlier, "vapp1", NODES, START_MS + 60_000)
    assert found is not None
    assert [at(said.at_ms) for said in found.heard] == [10]
    assert found.stretches[0].ms == 3000


def test_node_that_was_never_fenced_has_no_story() -> None:
    assert find_last_fencing(SPLIT, "vapp2", NODES, START_MS) is None


def test_completed_restart_of_a_survivor_is_not_a_sign_of_trouble() -> None:
    lines = told(
        (10, "daemon.ended", "vapp2", {"text": "an operator asked for it", "told_by": "vapp2"}),
        (12, "member.online", "vapp2", {}),
        (30, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 7000}),
        (30, "fence.victim", "vapp1", {"text": UNANSWERED}),
    )
    found = find_last_fencing(lines, "vapp1", NODES, START_MS + 60_000)
    assert (found.heard, found.stretches[0].ms) == ((), 7000)


def test_exit_of_the_victim_is_reported_right_after_another_loss():
    lines = told(
        (0, "member.lost", "vapp2", {"text": UNANSWERED}),
        (1, "daemon.ended", "vapp1", {"text": "lost the connection to corosync", "told_by": "vapp1"}),
        (4, "member.lost", "vapp1", {"text": UNANSWERED, "silent_ms": 3000}),
        (4, "fence.victim", "vapp1", {"text": UNANSWERED}),
    )
    found = find_last_fencing(lines, "vapp1", NODES, START_MS + 60_000)
    assert [observation.node for observation in found.heard] == ["vapp1"]
