"""The fencing and the outages that have one root cause are one event."""

from msgspec.structs import replace

from standfast.alerting.alerts import News
from standfast.alerting.events import HOLD_MS_MAX, LISTED_MAX
from standfast.alerting.webhook_formats import HookFormat, build_body, format_text, select_notifications
from standfast.alerting.webhook_queue import WAITING_MAX, enqueue_notifications
from standfast.ledger.report import build_report
from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.monitoring.node_notifications import NodeAlertState, list_occurrences, update_alert_state
from standfast.monitoring.tests.looks import assess, look, service
from standfast.wire.ledger import WAIT_BEGAN, Cause, CauseKind, WaitKind

DB, APP = "service:db", "service:app"
RUNNING = started(0, DB, "vapp1"), started(0, APP, "vapp1")
HEALTHY = look(service(DB))


def collect(*lines, until_s=200, db_down_s=range(0)) -> list[tuple[int, News]]:
    """Return the notifications by second. The status shows db as stopped during `db_down_s`."""
    known, found = NodeAlertState(cluster="shop", node="vapp1"), []
    ledger = sorted(told(*lines), key=lambda line: line.at_ms)
    for now_s in range(until_s):
        now_ms = START_MS + now_s * 1000
        occurrences = list_occurrences([line for line in ledger if line.at_ms <= now_ms], 0)
        seen = look(service(DB, "stopped", None)) if now_s in db_down_s else HEALTHY
        known, news = update_alert_state(known, assess(seen), occurrences, now_ms)
        found += [(now_s, one) for one in news]
    return found


def fail(at_s, name=DB, down_s=1):
    failure = (at_s, "service.recoverable", name, {"node": "vapp1", "words": "no answer"})
    return failure, started(at_s + down_s, name, "vapp1")


def follow_db(at_s, down_s=2):
    stop = (at_s, "service.stopping", APP, {"node": "vapp1", "cause": Cause(CauseKind.SERVICE, DB)})
    return stop, started(at_s + down_s, APP, "vapp1")


def lose(at_s, node, *names):
    cause = Cause(CauseKind.NODE, node)
    return (
        (at_s, "member.lost", node, {"text": "its machine does not answer"}),
        (at_s + 1, "fence.done", node, {"outcome": "agent", "cause": cause}),
        *((at_s + 1, "service.stopped", name, {"node": node, "cause": cause}) for name in names),
    )


def test_failure_and_its_dependent_are_one_event() -> None:
    ((at_s, event),) = collect(*RUNNING, *fail(10), *follow_db(10))
    body = build_body(HookFormat.JSON, [event], "vapp1", 0)
    assert (at_s, body) == (
        22,
        {
            "text": f"{event.alert.cluster}: db was down for 1.0 s and started again on vapp1: no answer; "
            "as a result, app was down for 2.0 s and started again on vapp1",
            "cluster": event.alert.cluster,
            "node": "vapp1",
            "severity": "danger",
            "is_over": True,
            "is_event": True,
            "since_ms": START_MS + 10_000,
            "subjects": (DB, APP),
        },
    )


def test_simultaneous_failures_of_unrelated_services_are_separate_events() -> None:
    assert [one.alert.subjects for _, one in collect(*RUNNING, *fail(10), *fail(10, APP))] == [(APP,), (DB,)]


def test_dependent_of_a_crash_loop_adds_no_events() -> None:
    loop = (line for at_s in (10, 30, 50) for line in (*fail(at_s), *follow_db(at_s)))
    assert [(at_s, one.alert.subjects) for at_s, one in collect(*RUNNING, *loop)] == [(22, (DB, APP))]


def test_failover_is_one_event_however_late_the_failed_copy_returns() -> None:
    copy, primary = "copy:db@vapp1", "primary:db"
    running = started(0, copy, "vapp1"), started(0, "copy:db@vapp2", "vapp2"), started(0, primary, "vapp1")
    news = collect(*running, *fail(10, copy, 100), fail(10, primary)[0], started(12, primary, "vapp2"))
    assert [(at_s, one.alert.subjects) for at_s, one in news] == [(22, (primary,))]


def test_event_waits_for_a_slow_service_but_not_for_ever() -> None:
    def list_events(app_start_s):
        restarts = started(12, DB, "vapp2"), started(app_start_s, APP, "vapp2")
        news = collect(*RUNNING, *lose(10, "vapp1", DB, APP), *restarts)
        return [(at_s, {*one.alert.subjects}) for at_s, one in news]

    assert list_events(40) == [(50, {"vapp1", DB, APP})]
    assert list_events(150) == [(11 + HOLD_MS_MAX // 1000, {"vapp1", DB}), (160, {APP})]


def test_event_names_no_node_that_the_service_has_left() -> None:
    first, second = collect(
        *RUNNING[:1],
        *lose(10, "vapp1", DB),
        started(12, DB, "vapp2"),
        *lose(14, "vapp2", DB),
        started(16, DB, "vapp3"),
    )
    assert first[1].text.endswith("db was down for 2.0 s")
    assert second[1].text.endswith("db was down for 2.0 s and started again on vapp3")


def test_event_of_many_services_lists_a_few() -> None:
    names = [f"service:s{number}" for number in range(30)]
    ((_, event),) = collect(
        *(started(0, name, "vapp1") for name in names),
        *lose(10, "vapp1", *names),
        *(started(12, name, "vapp2") for name in names),
        until_s=30,
    )
    assert (event.text.count("was down"), len(event.alert.subjects)) == (LISTED_MAX, 31)
    assert event.text.endswith("for at least 25 more, see: standfast report")


def test_all_clear_is_the_last_message_in_a_chat() -> None:
    news = [one for _, one in collect(*RUNNING, *fail(10, down_s=40), *fail(100), db_down_s=range(10, 50))]

    def list_kinds(kind):
        return [(one.is_over, one.is_event) for one in select_notifications(kind, news)]

    problem, all_clear, event = (False, False), (True, False), (True, True)
    assert list_kinds(HookFormat.SLACK) == [problem, all_clear, event]  # that of the second, short outage
    assert list_kinds(HookFormat.JSON) == [problem, all_clear, event, event]


def test_origin_of_a_planned_outage_is_what_prolonged_it() -> None:
    asked = {"node": "vapp1", "cause": Cause(CauseKind.REQUEST, "r1")}
    lines = told(
        *RUNNING,
        (10, "operator.asked", "vapp1", {"request": "r1", "text": "drain vapp1"}),
        (10, "service.stopping", APP, asked),
        (10, "service.stopping", DB, asked),
        (11, WAIT_BEGAN, APP, {"wait": WaitKind.DEPENDENCY, "cause": Cause(CauseKind.SERVICE, DB)}),
        (12, "service.recoverable", DB, {"node": "vapp2"}),
        started(15, DB, "vapp3"),
        started(16, APP, "vapp3"),
    )
    assert [one.origin for one in build_report(lines, 0, lines[-1].at_ms).outages] == [DB, DB]


def test_summary_of_resolved_problems_counts_them() -> None:
    _, (_, all_clear) = collect(db_down_s=range(10, 50))
    news = [replace(all_clear, alert=replace(all_clear.alert, key=str(n))) for n in range(WAITING_MAX + 2)]
    assert ": resolved: 2 more problems, not sent" in format_text(enqueue_notifications([], news)[0])
