"""The event list of the History page names each cause once."""

from msgspec.structs import replace

from standfast.console.pages.actions.consequences import ServiceEffect, build_plan_effects
from standfast.console.pages.badges import Badge, label_services_in
from standfast.console.pages.timeline import TimelineReport, build_chart
from standfast.console.pages.timeline_events import EFFECTS_MAX, list_events
from standfast.ledger.absences import Absence
from standfast.ledger.report import Fencing, OperatorAction, Outage, QuorumLoss, Step
from standfast.ledger.storage_periods import StoragePeriod
from standfast.ledger.tests.small_ledgers import START_MS, told
from standfast.ledger.timeline_rows import TimelineRow, TimelineSegment, build_node_rows
from standfast.ledger.unknown_time import MAINTENANCE, UnknownPeriod
from standfast.wire.control.protocol import Move, Moves

SILENT = "its machine does not answer"
DB = Outage(
    service="service:db",
    from_ms=10_000,
    until_ms=None,
    ms=40_000,
    unsure_ms=0,
    source="vapp3",
    target="",
    why=f"vapp3 was lost: {SILENT}",
    troubles=(),
    steps=(),
)
PENDING = Fencing(node="vapp3", from_ms=10_000, ended_ms=None, why=SILENT, how="", attempts=())
EMPTY = TimelineReport(since_ms=0, until_ms=50_000)
LOST = replace(
    EMPTY,
    outages=(DB, replace(DB, service="service:app", source="vapp1")),
    degraded=(replace(DB, service="service:kv", running=2, wanted=3),),
    fencings=(PENDING,),
    absences=(Absence(node="vapp3", from_ms=10_000, until_ms=None, why=SILENT),),
)


def summarize(report: TimelineReport, search: str = "") -> list[list[str]]:
    return [
        [f"{one.subject} {one.text}{one.why and ': '}{one.why}" for one in (event, *event.effects)]
        for event in list_events(report, search)
    ]


def test_lost_node_is_one_entry_with_its_services():
    assert summarize(LOST) == [
        [
            f"vapp3 is lost, and is waiting to be fenced: {SILENT}",
            "db has been down for 40 s",
            "app has been down for 40 s",
            "kv has run 2 of 3 copies for 40 s",
        ]
    ]


def test_node_is_offline_once_it_is_fenced():
    (entry,) = summarize(replace(LOST, fencings=(replace(PENDING, ended_ms=30_000),)))
    assert entry[:2] == [f"vapp3 was fenced within 20 s: {SILENT}", "vapp3 has been offline for 40 s"]


def test_loss_of_several_nodes_has_the_cause_and_the_start_of_its_incident():
    absences = tuple(
        Absence(node=node, from_ms=10_000, until_ms=45_000, why=SILENT) for node in ("vapp2", "vapp3")
    )
    startup = replace(PENDING, from_ms=42_000, ended_ms=45_000, is_cancelled=True)
    (event,) = list_events(replace(EMPTY, absences=absences, fencings=(startup,)))
    assert (event.at_ms, event.text) == (10_000, f"vapp2, vapp3 went offline: {SILENT}")
    (event,) = list_events(replace(EMPTY, absences=absences[1:], fencings=(startup,)))
    assert (event.at_ms, event.text) == (10_000, "was offline for 35 s")


def test_manual_fencing_is_one_request_with_its_result():
    intent = OperatorAction(
        at_ms=1000,
        operator="jo",
        user="jo",
        command="fence_node vapp3",
        subject="vapp3",
        text="fence vapp3",
        operation="fence vapp3",
    )
    done, failed = (
        replace(intent, at_ms=2000, text=text, operation=text)
        for text in ("record that vapp3 was fenced", "record that vapp3 could not be fenced")
    )
    assert [
        summarize(replace(EMPTY, deeds=deeds)) for deeds in ((intent, done), (done,), (intent, failed))
    ] == [
        [["jo asked to fence vapp3"]],
        [["jo asked to fence vapp3"]],
        [["jo asked to fence vapp3: the fencing failed"]],
    ]


def test_own_failures_are_not_blamed_on_a_lost_node_or_on_each_other():
    crash = replace(DB, why="status check failed", is_failure=True)
    report = replace(LOST, outages=(crash, replace(crash, service="service:app")), degraded=())
    assert [len(entry) for entry in summarize(report)] == [1, 1, 1]


def test_events_of_one_service_omit_the_other_services():
    others = (replace(DB, service=f"service:a{n}") for n in range(EFFECTS_MAX))
    report = replace(LOST, outages=(*others, DB))
    for name in ("db", "kv"):
        (event,) = list_events(report, service=f"service:{name}")
        assert ([one.subject for one in (event, *event.effects)], event.omitted) == (["vapp3", name], 0)
    assert list_events(report, service="service:a") == ()


def test_search_finds_a_service_that_a_long_entry_omits():
    report = replace(
        LOST, outages=tuple(replace(DB, service=f"service:s{n}") for n in range(30)), degraded=()
    )
    (event,) = list_events(report)
    assert (len(event.effects), event.omitted) == (EFFECTS_MAX, 30 - EFFECTS_MAX)
    assert summarize(report, "s29")[0][1:] == ["s29 has been down for 40 s"]
    assert summarize(report, "mail") == []


def test_lost_quorum_is_one_entry():
    outages = (replace(DB, why="vapp3 lost quorum"), replace(DB, service="primary:kv", why="isolated"))
    loss = QuorumLoss(node="vapp3", from_ms=10_000, until_ms=None, text="it is alone")
    assert summarize(replace(EMPTY, outages=outages, blackouts=(loss,))) == [
        [
            "vapp3 has had no quorum for 40 s: it is alone",
            "db has been down for 40 s",
            "the primary of kv has been down for 40 s",
        ]
    ]


def test_move_is_one_entry_with_its_origin_and_old_state_in_the_details():
    request = OperatorAction(
        at_ms=9_900,
        operator="jo from 10.0.0.9 by the console at 10.0.0.1",
        command="standfast service move kv vapp1",
        subject="service:kv",
        text="move service:kv to vapp1",
        operation="move service:kv to vapp1",
        user="jo",
        origin="from 10.0.0.9 by the console at 10.0.0.1",
        request="r1",
        previous="copy:kv@vapp3 started on vapp3; primary:kv started on vapp3",
    )
    move = replace(
        DB,
        until_ms=50_000,
        target="vapp1",
        is_planned=True,
        why="jo asked to move service:kv to vapp1",
        request="r1",
    )
    report = replace(EMPTY, outages=(replace(move, service="primary:kv"), move), deeds=(request,))
    assert summarize(report) == [
        [
            "jo asked to move kv to vapp1",
            "the primary of kv moved from vapp3 to vapp1, and was down for 40 s",
            "db moved from vapp3 to vapp1, and was down for 40 s",
        ]
    ]
    assert [step.text for step in list_events(report)[0].steps] == [
        "Requested from 10.0.0.9 by the console at 10.0.0.1",
        "Previous state: a copy of kv started on vapp3; the primary of kv started on vapp3",
    ]


def test_only_internal_names_are_replaced():
    effect = ServiceEffect("web", Badge("warn", "moves"), because="since it depends on service:api")
    assert effect.explanation == "since it depends on api"
    output = "nginx.service:12: cannot copy: /srv/copy:1 of vm:guest"
    assert label_services_in(output) == output


def test_node_whose_loss_is_detected_late_is_still_one_entry():
    (entry,) = summarize(replace(LOST, fencings=(replace(PENDING, from_ms=30_000),)))
    assert len(entry) == 4


def test_failing_fencing_names_its_last_error():
    attempts = Step(11_000, "attempt 1 failed: timeout"), Step(12_000, "attempt 2 failed: login failed")
    (event,) = list_events(replace(LOST, fencings=(replace(PENDING, attempts=attempts),)))
    assert (event.text, event.why, event.steps) == (
        "is lost, and could not be fenced yet",
        f"{SILENT}; attempt 2 failed: login failed",
        attempts[:1],
    )


def test_maintenance_commands_are_one_entry_each():
    def ask(at_ms: int, command: str, text: str) -> OperatorAction:
        return OperatorAction(
            at_ms=at_ms,
            operator="root",
            user="root",
            command=command,
            subject="shop",
            text=text,
            operation=text,
        )

    on, probe = ask(10_000, "on", "begin maintenance"), ask(30_000, "off", "probe all services")
    unknown = (UnknownPeriod("service:db", 10_000, EMPTY.until_ms, MAINTENANCE),)
    report = replace(EMPTY, deeds=(on, probe, ask(30_000, "off", "end maintenance")), unknown=unknown)
    assert summarize(report) == [
        ["root asked to end maintenance"],
        ["root asked to begin maintenance", "db has been in an unknown state for 40 s"],
    ]


def test_preview_names_the_node_of_a_restart_once_and_a_spare_copy_is_no_outage():
    moves = (
        Move(service="service:db", source="a", target="a", because="it is restarted on a"),
        Move(service="copy:web@a", source="a", target=None, is_redundant=True),
    )
    effects = build_plan_effects(Moves(moves)).effects
    assert [(one.badge.tone, one.place) for one in effects] == [("warn", ""), ("warn", "on a")]


def test_disk_that_fails_on_several_nodes_is_one_entry():
    first = StoragePeriod(
        item="disk", node="vapp1", condition="failed", from_ms=1000, until_ms=3000, why="EIO"
    )
    later = replace(first, from_ms=40_000, until_ms=None)
    assert summarize(replace(EMPTY, storage=(first, replace(first, node="vapp2", from_ms=2000), later))) == [
        ["disk failed on vapp1 for 10 s so far: EIO"],
        ["disk failed on vapp1 for 2.0 s: EIO", "disk failed on vapp2 for 1.0 s"],
    ]


def test_chart_marks_unknown_and_degraded_time():
    row = TimelineRow(
        "service:kv", (TimelineSegment(from_ms=0, until_ms=50_000, is_up=True, label="copies"),)
    )
    unknown = (UnknownPeriod("copy:kv@vapp3", 5000, 10_000, MAINTENANCE),)
    (lane,) = build_chart(replace(LOST, timeline=(row,), unknown=unknown)).lanes
    assert [(one.state, one.x, one.width) for one in lane.bars] == [
        ("up", 0, 100),
        ("unknown", 10, 10),
        ("degraded", 20, 80),
    ]


def test_chart_and_list_give_an_isolated_node_the_same_downtime():
    online = "member.online", "vapp3", {}
    lines = told((0, *online), (40, "member.lost", "vapp3", {"silent_ms": 30_000}), (77, *online))
    span = START_MS, START_MS + 90_000
    absences = (Absence(node="vapp3", from_ms=START_MS + 40_000, until_ms=START_MS + 77_000, why=SILENT),)
    report = TimelineReport(
        since_ms=span[0],
        until_ms=span[1],
        absences=absences,
        timeline=build_node_rows(lines, *span, absences),
    )
    assert (build_chart(report).lanes[0].word, list_events(report)[0].text) == (
        "down 37 s",
        "was offline for 37 s",
    )
