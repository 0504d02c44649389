"""Every operation of clusvcadm in every state, as one table.

What we do otherwise is marked: `waits` stands where rgmanager answers at once because its queue is on another node, and what
is answered in the end is told by the stories.
"""

import pytest
from msgspec.structs import replace

from standfast.conf.model import ResourceElement, Service
from standfast.ids import NodeId, ServiceName
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state.proposal import (
    Answer,
    FinishOperation,
    Freeze,
    Migrate,
    Repair,
    ServiceProposal,
    ServiceRequest,
    Start,
    Stop,
)
from standfast.services.state.record import Flag, Goal, Intent, ServiceRecord, ServiceState
from standfast.services.tests.service_story import OPERATIONS

WEB = ServiceName("service:web")
SERVICE = Service(name=WEB, element=ResourceElement(type="service"))
GUEST = Service(name=ServiceName("vm:web"), element=ResourceElement(type="vm"))
HERE, THERE, ELSEWHERE = NodeId(1), NodeId(2), NodeId(3)

# R is node 1. An answer is its number; with a state or a flag where the record changes with it.
TABLE = """
              | -e      | -e -m 3 | -eF     | -r             | -r -m 3             | -r -m 2             | -R
stopped       | start 1 | start 3 | start 1 | start 2        | start 3             | start 2             | start 1
disabled      | start 1 | start 3 | start 1 | -8             | -8                  | -8                  | -8
starting on 2 | waits   | waits   | waits   | waits          | waits               | waits               | waits
started on 1  | -10     | -10     | -10     | stop, relocate | stop, relocate to 3 | stop, relocate to 2 | stop, restart to 1
started on 2  | -10     | -10     | -10     | stop, relocate | stop, relocate to 3 | stop, restart to 2  | stop, restart to 2
stopping on 2 | waits   | waits   | waits   | waits          | waits               | waits               | waits
recoverable   | waits   | waits   | waits   | waits          | waits               | waits               | waits
recovering    | waits   | waits   | waits   | waits          | waits               | waits               | waits
failed        | -2      | -2      | -1      | -2             | -2                  | -2                  | -1
failed, loose | -2      | -2      | -1      | -2             | -2                  | -2                  | -1
off, held     | -6      | -6      | -6      | -8             | -8                  | -8                  | -8
frozen        | -11     | -11     | -11     | -11            | -11                 | -11                 | -11
frozen on 2   | -11     | -11     | -11     | -11            | -11                 | -11                 | -11
frozen, off   | -11     | -11     | -11     | -11            | -11                 | -11                 | -11
partial on 2  | -10     | -10     | -10     | stop, relocate | stop, relocate to 3 | stop, restart to 2  | stop, restart to 2

              | -s            | -d                   | -Z            | -U           | -c
stopped       | 0, parked     | 0 disabled           | 0 frozen      | 0 unfrozen   | -8
disabled      | 0             | 0 disabled           | 0 frozen      | 0 unfrozen   | -8
starting on 2 | stop, stop    | stop, disable        | waits         | waits        | waits
started on 1  | stop, stop    | stop, disable        | 0 frozen      | 0 unfrozen   | -10
started on 2  | stop, stop    | stop, disable        | 0 frozen      | 0 unfrozen   | -10
stopping on 2 | waits         | waits                | -6            | -6           | -6
recoverable   | waits         | waits                | -6            | -6           | -6
recovering    | 0 stopped, parked | 0 disabled       | -6            | -6           | -6
failed        | -1            | stop on 1, disable   | -6            | -6           | -8
failed, loose | -1            | 0 disabled           | -6            | -6           | -8
off, held     | 0             | stop on 1, disable   | 0 frozen      | 0 unfrozen   | -8
frozen        | -11           | -11                  | 0 frozen      | 0 unfrozen   | -11
frozen on 2   | -11           | -11                  | 0 frozen      | 0 unfrozen   | -11
frozen, off   | -11           | -11                  | 0 frozen      | 0 unfrozen   | -11
partial on 2  | stop, stop    | stop, disable        | 0 frozen      | 0 unfrozen   | repair
"""

# Of a virtual machine; node 9 is offline.
GUEST_TABLE = """
              | -M -m 3   | -M -m 2   | -M -m 9
stopped       | -6        | -6        | -12
disabled      | -6        | -6        | -12
starting on 2 | waits     | waits     | waits
started on 1  | migrate 3 | migrate 2 | -12
started on 2  | migrate 3 | 0         | -12
stopping on 2 | -6        | -6        | -6
recoverable   | -6        | -6        | -6
recovering    | -6        | -6        | -6
failed        | -6        | -6        | -12
failed, loose | -6        | -6        | -12
off, held     | -6        | -6        | -12
frozen        | -11       | -11       | -11
frozen on 2   | -11       | -11       | -11
frozen, off   | -11       | -11       | -11
partial on 2  | migrate 3 | 0         | -12
"""

RECOVER = Intent(goal=Goal.RECOVER, origin=THERE)
EMPTY = ServiceRecord(name=WEB, generation=7)
RECORDS = {
    "stopped": EMPTY,
    "disabled": replace(EMPTY, state=ServiceState.DISABLED),
    "starting on 2": replace(
        EMPTY, state=ServiceState.STARTING, owner=THERE, may_run_on=(THERE,), intent=Intent(goal=Goal.START)
    ),
    "started on 1": replace(EMPTY, state=ServiceState.STARTED, owner=HERE, may_run_on=(HERE,)),
    "started on 2": replace(EMPTY, state=ServiceState.STARTED, owner=THERE, may_run_on=(THERE,)),
    "stopping on 2": replace(
        EMPTY,
        state=ServiceState.STOPPING,
        owner=THERE,
        may_run_on=(THERE,),
        intent=Intent(goal=Goal.FAILBACK),
    ),
    "recoverable": replace(
        EMPTY, state=ServiceState.RECOVERABLE, owner=THERE, may_run_on=(THERE,), intent=RECOVER
    ),
    "recovering": replace(EMPTY, state=ServiceState.RECOVERING, last_owner=THERE, intent=RECOVER),
    "failed": replace(EMPTY, state=ServiceState.FAILED, last_owner=HERE, may_run_on=(HERE,)),
    "failed, loose": replace(EMPTY, state=ServiceState.FAILED, last_owner=HERE),
    "off, held": replace(EMPTY, state=ServiceState.DISABLED, last_owner=HERE, may_run_on=(HERE,)),
    "frozen": replace(EMPTY, flags=int(Flag.FROZEN)),
    "frozen on 2": replace(
        EMPTY, state=ServiceState.STARTED, owner=THERE, may_run_on=(THERE,), flags=int(Flag.FROZEN)
    ),
    "partial on 2": replace(
        EMPTY, state=ServiceState.STARTED, owner=THERE, may_run_on=(THERE,), flags=int(Flag.PARTIAL)
    ),
    "frozen, off": replace(EMPTY, state=ServiceState.DISABLED, flags=int(Flag.FROZEN)),
}


def cells(table: str = TABLE) -> list[tuple[str, str, str]]:
    found: list[tuple[str, str, str]] = []
    for block in table.strip("\n").split("\n\n"):
        head, *rows = ([cell.strip() for cell in line.split("|")] for line in block.splitlines())
        found.extend(
            (state, command, expected)
            for state, *row in rows
            for command, expected in zip(head[1:], row, strict=True)
        )
    return found


def asked(command: str) -> ServiceRequest:
    option, _, target = command.partition(" -m ")
    return ServiceRequest(
        id="r1",
        operation=OPERATIONS[option],
        service=WEB,
        asked_by=HERE,
        target=NodeId(int(target)) if target else None,
        by_domain=option == "-eF",
    )


def decided(
    record: ServiceRecord, request: ServiceRequest, *, locked: bool = False, service: Service = SERVICE
) -> ServiceProposal | None:
    """What the coordinator proposes for this request about `service`, None where it has to wait."""
    request = replace(request, service=service.name)
    around = PlacementContext(
        online=(HERE, THERE, ELSEWHERE),
        names={n: f"node{n}" for n in (HERE, THERE, ELSEWHERE)},
        domains={},
        services={service.name: service},
        records=(replace(record, name=service.name),),
    )
    situation = SchedulerContext(
        placement=around,
        requests=(request,),
        victims=frozenset(),
        leaving=frozenset(),
        now_ms=0,
        locked=locked,
    )
    proposals = coordinator_decisions.decide_services(situation)
    return next((p for p in proposals if answers(p) == request.id), None)


def answers(proposal: ServiceProposal) -> str | None:
    """The request that a proposal is about."""
    match proposal:
        case Answer() | Freeze() | FinishOperation() | Repair():
            return proposal.request
        case Start() | Stop() | Migrate():
            return proposal.intent.request
        case _:
            return None


def spelled(proposal: ServiceProposal | None) -> str:
    match proposal:
        case Answer():
            return str(proposal.code.value)
        case Start():
            return f"start {proposal.owner}"
        case Stop():
            where = "" if proposal.owner is None else f" on {proposal.owner}"
            target = proposal.intent.target
            return f"stop{where}, {proposal.intent.goal.value}" + (f" to {target}" if target else "")
        case FinishOperation():
            state = "" if proposal.state is None else f" {proposal.state.value}"
            return f"{proposal.code.value}{state}" + (", parked" if proposal.parked else "")
        case Repair():
            return "repair"
        case Migrate():
            return f"migrate {proposal.target}"
        case Freeze():
            return "0 frozen" if proposal.frozen else "0 unfrozen"
        case _:
            return "waits"


@pytest.mark.parametrize(("state", "command", "expected"), cells())
def test_operation_in_a_state_is_answered_as_the_table_says(state: str, command: str, expected: str) -> None:
    assert spelled(decided(RECORDS[state], asked(command))) == expected


@pytest.mark.parametrize(("state", "command", "expected"), cells(GUEST_TABLE))
def test_virtual_machine_migrates_as_the_table_says(state: str, command: str, expected: str) -> None:
    assert spelled(decided(RECORDS[state], asked(command), service=GUEST)) == expected


@pytest.mark.parametrize(("table", "commands"), [(TABLE, 12), (GUEST_TABLE, 3)])
def test_table_has_a_cell_for_each_state_and_command(table: str, commands: int) -> None:
    assert len(cells(table)) == len(RECORDS) * commands
    assert {state for state, _, _ in cells(table)} == set(RECORDS)


LOCKED_TABLE = """
              | -e  | -r  | -R  | -s         | -d
stopped       | -6  | -6  | -6  | 0, parked  | 0 disabled
disabled      | -6  | -8  | -8  | 0          | 0 disabled
started on 2  | -10 | -6  | -6  | stop, stop | stop, disable
failed        | -2  | -2  | -1  | -1         | stop on 1, disable
frozen        | -11 | -11 | -11 | -11        | -11
"""


@pytest.mark.parametrize("state", RECORDS)
def test_service_that_is_no_virtual_machine_never_migrates(state: str) -> None:
    assert spelled(decided(RECORDS[state], asked("-M -m 3"))) == "-8"


@pytest.mark.parametrize(("state", "command", "expected"), cells(LOCKED_TABLE))
def test_while_services_are_locked_they_can_be_stopped_and_not_started(
    state: str, command: str, expected: str
) -> None:
    assert spelled(decided(RECORDS[state], asked(command), locked=True)) == expected


@pytest.mark.parametrize(("command", "expected"), [("-e", "waits"), ("-r", "waits"), ("-d", "0 disabled")])
def test_request_to_start_a_new_service_waits_until_it_is_known_to_run_nowhere(
    command: str, expected: str
) -> None:
    new = replace(EMPTY, state=ServiceState.DISABLED, generation=0, may_run_on=(HERE,))
    assert spelled(decided(new, asked(command))) == expected


def test_request_for_a_service_that_is_no_longer_configured_is_answered_so() -> None:
    around = PlacementContext(
        online=(HERE,), names={}, domains={}, services={}, records=(RECORDS["disabled"],)
    )
    record = replace(RECORDS["disabled"], may_run_on=(HERE,))
    situation = SchedulerContext(
        placement=replace(around, records=(record,)),
        requests=(asked("-e"),),
        victims=frozenset(),
        leaving=frozenset(),
        now_ms=0,
    )
    assert [spelled(p) for p in coordinator_decisions.decide_services(situation)] == ["-4"]
