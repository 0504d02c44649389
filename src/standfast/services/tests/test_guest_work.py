"""What a node does or reports for a virtual machine that comes, goes, or is looked for: each phase of its own work."""

import pytest
from msgspec.structs import replace

from standfast.ids import NodeId, ServiceName
from standfast.services.state.proposal import ConfirmedStopped, FoundRunning, ServiceFact, StartStopFinished
from standfast.services.state.record import Goal, Intent, ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase, ServiceWork, reconcile_service
from standfast.services.work.tasks import (
    AbortWork,
    MigrateService,
    ProbeService,
    ReleaseService,
    ServiceTask,
    StopService,
)

GUEST = ServiceName("vm:guest1")
ME, OTHER = NodeId(1), NodeId(2)
NOW, OLD = 7, 3  # the record's generation, and an earlier one

TABLE = """
                 | stopped | stopped, now | running | running, now | migrating | migrating, old | seeking | stopping | broken
goes from here   | gone    | gone         | migrate | here         | -         | give up        | -       | -        | stuck
cannot go        | gone    | gone         | here    | here         | give up   | give up        | -       | -        | stuck
has come here    | look    | gone         | here    | here         | give up   | give up        | -       | -        | stuck
is on its way    | -       | -            | -       | -            | -         | -              | -       | -        | -
is looked for    | look    | cleared      | here    | here         | give up   | give up        | -       | -        | other
may be here      | look    | cleared      | stop    | stop         | give up   | give up        | -       | -        | other
started here     | other   | other        | -       | -            | give up   | give up        | -       | -        | other
not configured   | -       | -            | release | release      | give up   | give up        | -       | -        | -
"""

_INTENT = Intent(goal=Goal.MIGRATE, target=OTHER, origin=ME)
_HERE = ServiceRecord(name=GUEST, generation=NOW, owner=ME, may_run_on=(ME, OTHER), intent=_INTENT)
RECORDS = {
    "goes from here": replace(_HERE, state=ServiceState.MIGRATING),
    "cannot go": replace(_HERE, state=ServiceState.MIGRATING, intent=replace(_INTENT, tried=(OTHER,))),
    "has come here": replace(_HERE, state=ServiceState.MIGRATING, intent=replace(_INTENT, target=ME)),
    "is on its way": replace(
        _HERE, state=ServiceState.MIGRATING, owner=OTHER, intent=replace(_INTENT, target=ME)
    ),
    "is looked for": replace(_HERE, owner=None, intent=None, probed_generation=NOW),
    "may be here": replace(_HERE, owner=OTHER, state=ServiceState.STARTED, intent=None),
    "started here": replace(_HERE, state=ServiceState.STARTED, intent=None),
    "not configured": None,
}
_IDLE = ServiceWork(name=GUEST, generation=NOW)
WORKS = {
    "stopped": replace(_IDLE, generation=OLD),
    "stopped, now": _IDLE,
    "running": replace(_IDLE, phase=Phase.RUNNING, generation=OLD),
    "running, now": replace(_IDLE, phase=Phase.RUNNING),
    "migrating": replace(_IDLE, phase=Phase.MIGRATING),
    "migrating, old": replace(_IDLE, phase=Phase.MIGRATING, generation=OLD),
    "seeking": replace(_IDLE, phase=Phase.SEEKING),
    "stopping": replace(_IDLE, phase=Phase.STOPPING),
    "broken": replace(_IDLE, phase=Phase.BROKEN),
}


def cells() -> list[tuple[str, str, str]]:
    head, *rows = ([cell.strip() for cell in line.split("|")] for line in TABLE.strip("\n").splitlines())
    return [
        (state, phase, expected)
        for state, *row in rows
        for phase, expected in zip(head[1:], row, strict=True)
    ]


def spelled(wanted: ServiceTask | ServiceFact | None) -> str:
    match wanted:
        case None:
            return "-"
        case StartStopFinished():
            return ("here" if wanted.start else "gone") if wanted.ok else "stuck"
        case FoundRunning():
            return "here"
        case MigrateService(target=target):
            assert target == OTHER
            return "migrate"
        case ProbeService() | ReleaseService() | StopService() | AbortWork() | ConfirmedStopped():
            return {
                ProbeService: "look",
                ReleaseService: "release",
                StopService: "stop",
                AbortWork: "give up",
            }.get(type(wanted), "cleared")
        case _:
            return "other"  # as of any service


@pytest.mark.parametrize(("state", "phase", "expected"), cells())
def test_node_does_what_the_table_says(state: str, phase: str, expected: str) -> None:
    found = reconcile_service(RECORDS[state], WORKS[phase], ME, may_start=True, must_stop="")
    assert spelled(found) == expected


def test_work_table_has_every_cell() -> None:
    assert len(cells()) == len(RECORDS) * len(WORKS)


def test_nothing_migrates_from_a_node_that_may_begin_nothing() -> None:
    record, work = RECORDS["goes from here"], WORKS["running"]
    assert reconcile_service(record, work, ME, may_start=False, must_stop="") is None


def test_only_a_guest_that_is_expected_is_stopped_where_nobody_can_tell() -> None:
    found = [
        reconcile_service(RECORDS[state], WORKS["stopped"], ME, may_start=True, must_stop="")
        for state in ("has come here", "is looked for")
    ]
    assert [isinstance(task, ProbeService) and task.is_expected for task in found] == [True, False]
