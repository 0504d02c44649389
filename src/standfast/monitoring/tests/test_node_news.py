"""Of all nodes one tells of the cluster, and each of itself."""

import socket

import pytest
from msgspec import json
from msgspec.structs import replace

from standfast.alerting.alerts import Alert, News
from standfast.alerting.events import Occurrence
from standfast.alerting.mail_message import format_body
from standfast.alerting.tests.assessment import assess_status
from standfast.alerting.webhook_formats import format_text
from standfast.ledger.absences import find_absences
from standfast.ledger.tests import small_ledgers
from standfast.ledger.tests.small_ledgers import START_MS, night
from standfast.monitoring.alert_dispatcher import SavedAlertState, load_alert_state
from standfast.monitoring.alerts_program import NodePoller
from standfast.monitoring.daemon_poll import PollResult
from standfast.monitoring.node_notifications import (
    NodeAlertState,
    list_occurrences,
    update_alert_state,
)
from standfast.monitoring.tests.looks import DEAD, assess, look, lose_node, service
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.control.monitoring import Link, Monitoring
from standfast.wire.control.protocol import Membership, NodeState
from standfast.wire.health import Check, FencingPhase, FencingProgress, HealthWarning, Severity
from standfast.wire.ledger import WOKE, Cause, CauseKind
from standfast.wire.paths import PREFIX_VARIABLE

STOPPED, STARTED = service("service:web", "stopped", None), service("service:web")


def told(*looks: tuple[int, PollResult], ledger=()) -> list[tuple[int, str]]:
    """What is told when, as a node sees this from these seconds on."""
    known, found = NodeAlertState(cluster="host", node="host"), []
    for now_s in range(looks[0][0], looks[-1][0] + 40):
        now_ms = START_MS + now_s * 1000
        seen = [one for at_s, one in looks if at_s <= now_s][-1]
        events = list_occurrences([line for line in ledger if line.at_ms <= now_ms], 0)
        known, news = update_alert_state(known, assess(seen), events, now_ms)
        found += [
            (now_s, f"{'event: ' if one.is_event else 'resolved: ' * one.is_over}{one.alert.text}")
            for one in news
        ]
    return found


def test_oldest_member_tells_of_a_problem_and_of_its_end() -> None:
    story = ((0, look(STOPPED, me=2, joined=(5, 1))), (30, look(STARTED, me=2, joined=(5, 1))))
    assert told(*story) == [(10, "web: stopped"), (39, "resolved: web: stopped")]


def test_node_that_came_later_tells_nothing_of_the_cluster() -> None:
    assert told((0, look(STOPPED, joined=(5, 1))), (30, look(STARTED, joined=(5, 1))), ledger=night()) == []


def change_node(seen: PollResult, name: str, **fields) -> PollResult:
    nodes = tuple(replace(node, **fields) if node.name == name else node for node in seen.status.nodes)
    return replace(seen, status=replace(seen.status, nodes=nodes))


def hand_over(at_s: int, before: PollResult, **sender) -> list[str]:
    """Return the beginning of each notification that vapp2 sends at the moment when vapp1 changes."""
    after = change_node(look(STOPPED, me=2), "vapp1", **sender)
    after = replace(
        after, status=replace(after.status, problems=assess_status(look(STOPPED).status).problems)
    )
    return [text[:12] for sent_s, text in told((0, before), (at_s, after), ledger=night()) if sent_s == at_s]


GONE = {"online": False, "manager": False}
RESTARTING = {"manager": False, "victim": True}
REPEATED = ["web: stopped", "event: vapp1", "event: web w"]


@pytest.mark.parametrize(
    ("at_s", "sender", "sent"),
    [
        (80, GONE | {"victim": True}, REPEATED),
        (80, GONE | {"was_fenced": True}, REPEATED),
        (80, GONE | {"is_lost_unfenced": True}, REPEATED),
        (
            80,
            RESTARTING | {"fencing": FencingProgress(phase=FencingPhase.PENDING, cause="", is_expelled=True)},
            REPEATED,
        ),
        (80, GONE, []),
        (80, RESTARTING, []),
        (80, {"membership": Membership(state=NodeState.LEAVING)}, []),
        (80, {"manager": False, "victim": True, "in_rollout": True}, []),
        (12, GONE, ["web: stopped"]),
        (63, {"membership": Membership(state=NodeState.LEAVING)}, ["event: web w"]),
    ],
)
def test_next_sender_repeats_only_what_may_not_have_been_sent(at_s, sender, sent) -> None:
    assert hand_over(at_s, look(STOPPED, me=2), **sender) == sent


def rejoin(at_s: int) -> PollResult:
    """Return what vapp2 sees just after the daemon of vapp1 has restarted."""
    joined_s = START_MS // 1000 + at_s
    seen = change_node(
        look(STARTED, me=2),
        "vapp1",
        membership=Membership(state=NodeState.MEMBER, incarnation=99, joined_s=joined_s),
    )
    return replace(seen, status=replace(seen.status, time_s=joined_s + 1))


def list_event_times(*looks: tuple[int, PollResult]) -> list[int]:
    """Return when vapp2 reports the fencing that vapp1 has reported after 42 s."""
    found = told((0, look(STARTED, me=2)), *looks, ledger=night())
    return [at_s for at_s, text in found if text.startswith("event: vapp1 was fenced")]


def test_restart_of_the_senders_daemon_repeats_no_event() -> None:
    restarting = change_node(look(STARTED, me=2), "vapp1", **RESTARTING)
    assert list_event_times((80, restarting), (84, rejoin(84))) == []
    assert list_event_times((80, rejoin(80))) == []


def test_events_are_repeated_once_if_the_sender_fails_soon_after_a_restart() -> None:
    restarting = (80, change_node(look(STARTED, me=2), "vapp1", **RESTARTING))
    fenced = change_node(look(STARTED, me=2), "vapp1", **GONE, was_fenced=True)
    fenced = replace(fenced, status=replace(fenced.status, problems=()))
    assert list_event_times(restarting, (190, fenced)) == [190]
    assert list_event_times(restarting, (84, rejoin(84)), (115, warn(rejoin(84)))) == [115]
    assert list_event_times(restarting, (84, rejoin(84)), (210, fenced)) == []


def test_planned_stop_of_a_sender_that_could_not_deliver_loses_nothing() -> None:
    assert hand_over(80, warn(look(STOPPED, me=2), Check.ALERT_DELIVERY), **GONE) == REPEATED


def test_oldest_member_without_an_alert_service_is_passed_over() -> None:
    assert told((0, change_node(look(STOPPED, me=2), "vapp2", has_alert_service=True))) == [
        (10, "web: stopped")
    ]


def test_lost_node_is_one_alert_that_names_its_remedy_once() -> None:
    seen = lose_node(look(service("service:web", owner="vapp2")), "vapp2")
    failure = "vapp2 could not be fenced in 2 attempts: timeout; fix the cause, or run: standfast fence confirm vapp2"
    progress = FencingProgress(phase=FencingPhase.FAILED.value, cause="timeout", failures=2)
    seen = change_node(seen, "vapp2", fencing=progress, note=failure)
    assert told((0, seen)) == [(10, failure)]


def test_problem_of_the_cluster_is_not_over_because_the_daemon_is() -> None:
    assert told((0, look(STOPPED)), (20, DEAD)) == [
        (10, "web: stopped"),
        (30, "vapp1: the daemon is not running"),
    ]


def test_restart_of_the_daemon_is_no_news() -> None:
    assert told((0, look(STARTED)), (20, DEAD), (25, look(STARTED))) == []


def test_daemon_that_was_stopped_on_request_raises_no_alert() -> None:
    assert told((0, look(STARTED)), (20, replace(DEAD, is_planned=True))) == []


def test_every_node_tells_that_it_has_no_quorum() -> None:
    ((_, text),) = told((0, look(me=2, quorate=False)))
    assert text.startswith("vapp2 is not an active cluster member: it has no quorum")


def links(*connected: bool) -> PollResult:
    found = (
        Link(node="vapp1", number=n, connected=up, latency_us=1, downs=0) for n, up in enumerate(connected)
    )
    return look(me=2, monitoring=Monitoring(links=tuple(found), services=()))


def test_links_to_a_node_that_is_gone_are_no_news() -> None:
    assert told((0, links(False, False))) == []


def test_link_is_down_until_it_is_seen_to_work() -> None:
    story = ((0, links(True, False)), (20, links(False, False)), (40, links()), (60, links(True, True)))
    text = "link 1 from vapp2 to vapp1 is down; check that network"
    assert told(*story) == [(10, text), (60, f"resolved: {text}")]


def test_lack_of_quorum_is_not_over_because_the_daemon_has_died() -> None:
    assert [at_s for at_s, _ in told((0, look(quorate=False)), (20, DEAD))] == [10]


def test_fencing_and_short_interruptions_are_reported_once_and_a_relocation_is_not() -> None:
    assert told((0, look(STARTED)), (60, look(STARTED)), ledger=night()) == [
        (42, ("event: vapp1 was fenced (method single, agent fence_ipmilan); cause: vapp1 was lost: its machine does not "
              "answer; as a result, db was down for 12.0 s and started again on vapp2")),
        (61, "event: web was down for 1.0 s and started again on vapp2: web.sh status returned 1: no answer on port 80"),
    ]  # fmt: skip


def test_node_that_came_back_by_itself_was_not_fenced() -> None:
    lines = [replace(line, outcome="member") for line in night() if line.event == "fence.done"]
    assert list_occurrences(lines, 0) == ()


def test_first_start_does_not_tell_what_is_long_past() -> None:
    assert told((600, look(STARTED)), ledger=night()) == []


def test_uncertain_outage_is_reported_as_a_range() -> None:
    lines = [replace(line, unsure_ms=4000) if line.event == "member.lost" else line for line in night()]
    assert any("service:db was down for 12.0 to 16.0 s" in one.text for one in list_occurrences(lines, 0))
    assert [one.unsure_ms for one in find_absences(lines, 0, lines[-1].at_ms, ())] == [4000]


def test_outage_is_not_announced_as_past_until_the_service_has_stayed_up() -> None:
    ledger = small_ledgers.told(
        small_ledgers.started(0, "service:web", "vapp1"),
        (1, "service.recoverable", "service:web", {"node": "vapp1", "text": "status check failed"}),
        small_ledgers.started(2, "service:web", "vapp1"),
    )
    restarted = replace(STARTED, down_since_s=START_MS // 1000 + 1)
    assert [at_s for at_s, _ in told((0, look(restarted)), (32, look(STARTED)), ledger=ledger)] == [32]


def test_failover_is_not_announced_as_past_until_the_service_answers() -> None:
    outage = Occurrence(
        key="a",
        incident=0,
        subject="service:web",
        origin="vapp2",
        from_ms=START_MS,
        until_ms=START_MS + 9000,
        text="web was down",
        cause="",
    )
    known = NodeAlertState(cluster="votus", node="vapp1")
    rows = (replace(STARTED, down_since_s=START_MS // 1000 + 8), STARTED)
    assert [
        len(update_alert_state(known, assess(look(row)), [outage], START_MS + 30_000)[1]) for row in rows
    ] == [
        0,
        1,
    ]


def test_crash_loop_is_one_event() -> None:
    lines = [small_ledgers.started(0, "service:web", "vapp1")]
    for at_s in (10, 13, 16, 100):
        lines += [
            (at_s, "service.recoverable", "service:web", {"node": "vapp1", "text": "status check failed"}),
            (at_s + 1, "service.started", "service:web", {"node": "vapp1"}),
        ]
    assert [one.until_ms - START_MS for one in list_occurrences(small_ledgers.told(*lines), 0)] == [
        11_000,
        101_000,
    ]


@pytest.mark.parametrize(
    ("event", "subject", "alerts"),
    [
        ("operator.asked", "vapp1", 0),
        ("node.manager-stopped", "vapp1", 0),
        ("cluster.halting", "shop", 0),
        ("operator.asked", "vapp2", 1),
    ],
)
def test_requested_stop_of_a_node_sends_no_outage_alert(event, subject, alerts) -> None:
    lines = small_ledgers.told(
        (0, "member.online", "vapp1", {}),
        (1, "service.started", "service:web", {"node": "vapp1"}),
        (10, event, subject, {}),
        (11, "service.stopping", "service:web", {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp1")}),
        (12, "service.started", "service:web", {"node": "vapp2"}),
    )
    assert len(list_occurrences(lines, 0)) == alerts


def test_failback_sends_no_outage_alert() -> None:
    lines = small_ledgers.told(
        (1, "service.started", "service:web", {"node": "vapp1"}),
        (10, "member.online", "vapp2", {}),
        (11, "service.stopping", "service:web", {"node": "vapp1", "cause": Cause(CauseKind.NODE, "vapp2")}),
        (12, "service.started", "service:web", {"node": "vapp2"}),
    )
    assert list_occurrences(lines, 0) == ()


def test_all_clear_omits_the_remedy() -> None:
    alert = Alert(
        cluster="shop",
        severity=Severity.DOWN,
        text="service:db is not running: disk full; next step: standfast service cleanup db",
        summary="db: cannot start: disk full",
        since_ms=0,
        seen_ms=42_000,
    )
    assert "next step" in format_text(News(alert, is_over=False))
    assert (
        format_text(News(alert, is_over=True)) == "shop: resolved: db: cannot start: disk full (lasted 42 s)"
    )
    assert "next step" not in format_body([News(alert, is_over=True)], "")


def warn(seen: PollResult, check: Check = Check.ALERT_SERVICE) -> PollResult:
    health = (HealthWarning(node="vapp1", check=check, text=check),)
    return replace(seen, status=replace(seen.status, health=health))


def test_next_node_sends_while_the_alert_service_is_stopped_and_its_return_repeats_nothing() -> None:
    second = look(STOPPED, me=2)
    assert told((0, second), (30, warn(second)), (100, second), (120, look(STARTED, me=2))) == [
        (30, "web: stopped"),
        (40, "vapp1: alert-service"),
    ]
    assert told((84, warn(look(STOPPED))), (100, look(STOPPED)), (120, look(STARTED)), ledger=night()) == [
        (109, "resolved: vapp1: alert-service"),
        (129, "resolved: web: stopped"),
    ]


def test_all_clear_that_a_silent_sender_has_missed_is_sent() -> None:
    healthy = look(STARTED, me=2)
    found = told((0, look(STOPPED, me=2)), (20, healthy), (50, warn(healthy)))
    assert found[0] == (50, "resolved: web: stopped")


@pytest.mark.parametrize(("me", "sent"), [(2, [(10, "vapp1: alert-delivery")]), (3, [])])
def test_next_node_reports_that_the_sender_cannot_deliver(me, sent) -> None:
    assert told((0, warn(look(STOPPED, me=me, joined=(1, 1, 1)), Check.ALERT_DELIVERY))) == sent


def fail_deliveries(*failures: str) -> PollResult:
    """Return a poll with a delivery warning for each "NODE RECEIVER ERROR"."""
    seen = look(STARTED, joined=(1, 1, 1))
    health = tuple(
        HealthWarning(node=node, check=Check.ALERT_DELIVERY, text=f"{receiver} fails: {error}")
        for node, receiver, error in map(str.split, failures)
    )
    return replace(seen, status=replace(seen.status, health=health))


@pytest.mark.parametrize(
    ("before", "after", "sent"),
    [
        (["vapp3 mail refused"], ["vapp1 mail refused", "vapp3 mail refused"], []),
        (["vapp1 mail refused", "vapp3 mail refused"], ["vapp3 mail refused"], []),
        (["vapp1 mail timeout", "vapp3 mail refused"], ["vapp1 mail refused", "vapp3 mail refused"], []),
        (
            ["vapp3 hook refused", "vapp3 mail refused"],
            ["vapp1 hook refused", "vapp3 hook refused", "vapp3 mail refused"],
            [],
        ),
        (
            ["vapp3 hook refused", "vapp3 mail refused"],
            ["vapp3 mail refused"],
            ["resolved: vapp3: hook fails: refused"],
        ),
        (
            ["vapp3 mail refused"],
            ["vapp3 hook refused", "vapp3 mail refused"],
            ["vapp3: hook fails: refused"],
        ),
    ],
)
def test_warning_is_resolved_only_when_it_has_ended(before, after, sent) -> None:
    found = told((0, fail_deliveries(*before)), (30, fail_deliveries(*after)), (90, fail_deliveries()))
    assert [text for at_s, text in found if 30 <= at_s < 90] == sent
    assert 2 * sum(text.startswith("resolved: ") for _, text in found) == len(found)


def test_tolerated_stall_is_no_event() -> None:
    stall = (10, WOKE, "vapp1", {"told_by": "vapp1", "silent_ms": 3400})
    assert (
        list_occurrences(small_ledgers.told(small_ledgers.started(0, "service:web", "vapp1"), stall), 0) == ()
    )


def test_boot_delays_the_alert_about_the_daemon_but_resolves_none() -> None:
    booting = replace(DEAD, is_booting=True)
    assert told((0, booting), (180, DEAD), (200, booting)) == [(190, "host: the daemon is not running")]


def test_unsent_alert_does_not_survive_a_restart(tmp_path) -> None:
    known, _ = update_alert_state(NodeAlertState(cluster="c", node="n"), DEAD, (), START_MS)
    (tmp_path / "memory").write_bytes(json.encode(SavedAlertState(known=known)))
    loaded = load_alert_state(tmp_path / "memory", "n").known
    assert update_alert_state(loaded, DEAD, (), START_MS + 240_000)[1] == []


def test_daemon_that_did_not_start_at_boot_is_reported_here_only_if_no_peer_runs(tmp_path) -> None:
    ask = make_daemon_client({PREFIX_VARIABLE: str(tmp_path)})
    with socket.create_server(("127.0.0.1", 0)) as peer:
        poller = NodePoller(ask, str(tmp_path), [peer.getsockname()], booting_until_s=0.0)
        assert told((0, poller.poll()[0])) == []
    assert told((0, poller.poll()[0])) == [
        (10, "host: the daemon is not running; start this node with: standfast node start")
    ]


def test_only_peers_with_an_alert_service_are_remembered_even_while_they_are_absent() -> None:
    known = NodeAlertState(cluster="c", node="vapp1")
    seen = change_node(look(joined=(1, 1, 1)), "vapp1", has_alert_service=True)
    for poll in (change_node(seen, "vapp2", has_alert_service=True), change_node(seen, "vapp2", **GONE)):
        known, _ = update_alert_state(known, assess(poll), (), START_MS)
        assert known.peers == ("vapp2",)


def test_alert_about_a_stopped_node_also_names_its_removal() -> None:
    problems = assess_status(change_node(look(STARTED), "vapp2", **GONE).status).problems
    assert "standfast node remove vapp2" in next(one.advice for one in problems if one.node == "vapp2")
