"""standfast node standby, node unstandby and service move: what they ask, what they say, and when they are done."""

import io

import pytest
from msgspec.structs import replace

from standfast.cli.rhcs import clusvcadm
from standfast.cli.tests.daemon_double import STATUS, Answers, seen, service
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import UnreachableError
from standfast.ids import ServiceName
from standfast.operations.services import standby
from standfast.wire.control.objections import GetObjections, Objections
from standfast.wire.control.protocol import (
    Answer,
    DrainNode,
    Failure,
    GetStatus,
    Move,
    Moves,
    OperateService,
    PlanOperation,
    ServiceOperationResult,
)
from standfast.wire.operations import Code, Operation

HTTP = ServiceName("service:VirtualHTTP")
MAIL = ServiceName("service:mail")
GUEST = ServiceName("vm:guest1")
AWAY = Moves(
    (
        Move(service=HTTP, source="vapp1", target="vapp2"),
        Move(service=MAIL, source="vapp1", target=None, because="it is stopped until a node can run it"),
    )
)


def drained(daemon: Answers, *argv: str, word: str = "standby") -> tuple[int, str, str]:
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command(f"standfast node {word}", (*argv, "--yes"), out, err, ask=daemon)
    return status, out.getvalue(), err.getvalue()


def test_node_is_drained_with_a_plan_first_and_each_service_told() -> None:
    daemon = Answers(
        AWAY,
        Failure(code="call-unreadable", text="a daemon of an earlier release"),
        STATUS,
        AWAY,
        seen(service(HTTP, "stopping", "vapp1"), service(MAIL, "stopped", None, "nobody")),
        seen(service(HTTP, "started", "vapp2"), service(MAIL, "stopped", None, "nobody")),
    )
    assert drained(daemon, "vapp1") == (
        0,
        (
            "vapp1: 2 services\n"
            "  service:VirtualHTTP  vapp1 -> vapp2\n"
            "  service:mail         vapp1: it is stopped until a node can run it\n"
            "service:mail is stopped: nobody\n"
            "service:VirtualHTTP runs on vapp2\n"
        ),
        "",
    )
    assert daemon.asked[:4] == [
        DrainNode(nodename="vapp1", drained=True, plan=True),
        GetObjections("vapp1"),
        GetStatus(),
        DrainNode(nodename="vapp1", drained=True),
    ]


def test_plan_of_a_refused_drain_gives_the_reason() -> None:
    daemon = Answers(Moves((), refusal="vip is frozen"), Objections(), STATUS)
    assert drained(daemon, "-n", "vapp1") == (1, "cannot drain vapp1: vip is frozen\n", "")


def test_plan_says_what_moves_without_an_interruption() -> None:
    plan = Moves((Move(service=GUEST, source="vapp1", target="vapp2", because="while it runs"),))
    _, out, _ = drained(Answers(plan, Objections(), STATUS), "-n", "vapp1")
    assert out.splitlines()[-1] == "  vm:guest1  vapp1 -> vapp2, while it runs"


def test_plan_names_what_it_interrupts_elsewhere_and_does_not_count_them() -> None:
    text = "it is stopped until service:db runs again"
    plan = Moves((AWAY.moves[0], Move(service=MAIL, source="vapp2", target="vapp2", because=text)))
    _, out, _ = drained(Answers(plan, Objections(), STATUS), "-n", "VAPP1")
    assert out == f"VAPP1: 1 service\n  service:VirtualHTTP  vapp1 -> vapp2\n  service:mail         {text}\n"


def test_service_that_is_stopped_on_its_way_has_not_come_to_rest() -> None:
    plan = Moves(AWAY.moves[:1])
    on_its_way = replace(service(HTTP, "stopped", None), under_way=True)
    daemon = Answers(
        plan, Objections(), STATUS, plan, seen(on_its_way), seen(service(HTTP, "started", "vapp2"))
    )
    status, out, _ = drained(daemon, "vapp1")
    assert (status, out.splitlines()[-1]) == (0, "service:VirtualHTTP runs on vapp2")


def test_service_that_could_not_start_elsewhere_is_a_failure() -> None:
    failed = seen(service(HTTP, "failed", None, "stop failed"))
    plan = Moves(AWAY.moves[:1])
    status, out, _ = drained(Answers(plan, Objections(), STATUS, plan, failed), "vapp1")
    assert (status, out.splitlines()[-1]) == (1, "service:VirtualHTTP is failed: stop failed")


def test_service_that_is_configured_no_more_is_not_waited_for() -> None:
    plan = Moves(AWAY.moves[:1])
    gone = seen(service(MAIL, "started", "vapp2"))
    status, out, _ = drained(Answers(plan, Objections(), STATUS, plan, gone), "vapp1")
    assert (status, out.splitlines()[-1]) == (0, "  service:VirtualHTTP  vapp1 -> vapp2")


def test_plan_alone_does_nothing() -> None:
    daemon = Answers(Moves(()), STATUS)
    assert drained(daemon, "-n", "vapp1", word="unstandby")[1] == "unchanged\n"
    assert daemon.asked == [DrainNode(nodename="vapp1", drained=False, plan=True), GetStatus()]


@pytest.mark.parametrize(
    ("answer", "said"),
    [
        (Failure(code="node-unknown", text="there is no node"), "standfast node standby: there is no node\n"),
        (UnreachableError("/x: nobody", code="daemon-down"), "standfast node standby: /x: nobody\n"),
    ],
)
def test_drain_that_cannot_be_is_reported(answer: Answer | BaseException, said: str) -> None:
    assert drained(Answers(answer), "vapp1") == (1, "", said)


def test_service_is_moved_as_by_clusvcadm() -> None:
    out, err = io.StringIO(), io.StringIO()
    plan = Moves(
        (
            Move(service=HTTP, source="vapp1", target="vapp2"),
            Move(service=MAIL, source="vapp1", target=None, because="it is stopped"),
        )
    )
    daemon = Answers(STATUS, STATUS, plan, ServiceOperationResult(code=Code.SUCCESS, owner="vapp2"))
    assert dispatch_command("standfast service move", ["VirtualHTTP", "vapp2"], out, err, ask=daemon) == 0
    assert out.getvalue().splitlines() == [
        "service:VirtualHTTP: vapp1 -> vapp2",
        "service:mail: vapp1: it is stopped",
        "Trying to relocate service:VirtualHTTP to vapp2...Success",
        "service:VirtualHTTP is now running on vapp2",
    ]
    assert daemon.asked[-1] == OperateService(operation=Operation.RELOCATE, service=HTTP, target="vapp2")


def test_move_fails_if_the_service_has_failed_on_the_named_node() -> None:
    out = io.StringIO()
    plan = Moves((Move(service=HTTP, source="vapp1", target="vapp2"),))
    daemon = Answers(
        STATUS, STATUS, plan, ServiceOperationResult(code=Code.SUCCESS, owner="vapp3", text="no disk")
    )
    assert dispatch_command("standfast service move", ["VirtualHTTP", "vapp2"], out, out, ask=daemon) == 255
    assert out.getvalue().endswith("VirtualHTTP runs on vapp3 instead of vapp2: no disk\n")


@pytest.mark.parametrize(
    ("answer", "status", "said"),
    [
        (
            Moves((Move(service=HTTP, source="", target="vapp2"),)),
            0,
            "service:VirtualHTTP: starts on vapp2\n",
        ),
        (Moves((), "db is not started"), 1, "would not move: db is not started\n"),
        (Failure(code="node-unknown", text="there is no node"), 1, "would not move: there is no node\n"),
        (UnreachableError("/x: nobody", code="daemon-down"), 1, "would not move: /x: nobody\n"),
    ],
)
def test_plan_of_a_move_does_nothing(answer: Answer | BaseException, status: int, said: str) -> None:
    out = io.StringIO()
    daemon = Answers(STATUS, STATUS, answer)
    assert (
        dispatch_command("standfast service move", ["VirtualHTTP", "vapp2", "-n"], out, out, ask=daemon)
        == status
    )
    assert out.getvalue().endswith(said)
    assert daemon.asked[2:] == [PlanOperation(operation=Operation.RELOCATE, service=HTTP, target="vapp2")]


@pytest.mark.parametrize(
    ("answer", "status", "said"),
    [
        (
            Moves((Move(service=HTTP, source="vapp1", target=None, because="it is stopped"),)),
            0,
            "it is stopped\n",
        ),
        (Moves((), "db needs it"), 1, "clusvcadm: nothing would be done: db needs it\n"),
    ],
)
def test_plan_of_any_operation_does_nothing(answer: Answer, status: int, said: str) -> None:
    out = io.StringIO()
    daemon = Answers(answer)
    assert clusvcadm.main(["-d", "VirtualHTTP", "--plan"], daemon, out, out) == status
    assert out.getvalue().endswith(said)
    assert daemon.asked == [PlanOperation(operation=Operation.DISABLE, service=HTTP)]


@pytest.mark.parametrize("target", ["vapp2", None])
def test_virtual_machine_is_moved_while_it_runs(target: str | None) -> None:
    out = io.StringIO()
    seen_there = seen(service(GUEST, "started", "vapp1"))
    plan = Moves((Move(service=GUEST, source="vapp1", target="vapp2", because="while it runs"),))
    daemon = Answers(
        *[seen_there] * (2 if target else 1), plan, ServiceOperationResult(code=Code.SUCCESS, owner="vapp2")
    )
    assert (
        dispatch_command(
            "standfast service move",
            ["vm:guest1", *([target] if target else [])],
            out,
            io.StringIO(),
            ask=daemon,
        )
        == 0
    )
    assert out.getvalue().splitlines() == [
        "vm:guest1: vapp1 -> vapp2, while it runs",
        f"Trying to migrate vm:guest1{' to vapp2' if target else ''}...Success",
    ]
    assert daemon.asked[-1] == OperateService(operation=Operation.MIGRATE, service=GUEST, target=target)


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ((), "service:VirtualHTTP is already running on vapp1\n"),
        (
            ("--json",),
            (
                '{"type":"operated","code":0,"owner":"vapp1","text":"service:VirtualHTTP is already running on vapp1",'
                '"not_durable":false}\n'
            ),
        ),
    ],
)
def test_service_that_is_there_already_is_left_alone(options: tuple[str, ...], said: str) -> None:
    out = io.StringIO()
    daemon = Answers(STATUS, STATUS)
    assert (
        dispatch_command(
            "standfast service move", ["VirtualHTTP", "vapp1", *options], out, io.StringIO(), ask=daemon
        )
        == 0
    )
    assert (out.getvalue(), daemon.asked) == (said, [GetStatus(local=True)] * 2)


@pytest.mark.parametrize("argv", [(), ("-y",)])
def test_wrong_command_lines_are_answered_with_the_usage(argv: tuple[str, ...]) -> None:
    drained_status, _, said = drained(Answers(), *argv)
    assert (drained_status, "usage: standfast node standby" in said) == (2, True)


@pytest.mark.parametrize("target", ["vapp2", "vapp3"])
@pytest.mark.parametrize(("owner", "expected"), [("vapp2", 0), ("vapp3", 0), (None, 1)])
def test_drain_waits_for_a_dependent_service(target: str, owner: str | None, expected: int) -> None:
    plan = Moves((AWAY.moves[0], Move(service=MAIL, source="vapp2", target=target)))
    moving = seen(service(HTTP, "starting", "vapp2"), service(MAIL, "stopped", None))
    done = seen(service(HTTP, "started", "vapp2"), service(MAIL, "started" if owner else "stopped", owner))
    status, out, _ = drained(
        Answers(plan, Objections(), STATUS, plan, moving, *[done] * standby.QUIET_POLLS), "vapp1"
    )
    assert status == expected
    assert ("as planned" in out) == (owner not in (None, target))
