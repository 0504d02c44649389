"""cman_tool against a daemon that answers as the test says: what it asks, what it prints, and its exit status."""

import pytest

from standfast.cli.membership.tests.cman_world import (
    BLOCKED,
    BUSY,
    DENIED,
    DIED,
    FORBIDDEN,
    GONE,
    LATE,
    World,
    always,
    in_turn,
)
from standfast.cli.rhcs.cman_options import OPERATIONS
from standfast.cli.tests.daemon_double import STATUS
from standfast.errors import UnreachableError
from standfast.wire.control.daemon import SetDebug
from standfast.wire.control.protocol import (
    Acknowledged,
    Answer,
    Call,
    Failure,
    GetStatus,
    KillNode,
    LeaveCluster,
    Progress,
    SetExpectedVotes,
    SetNodeVotes,
    Status,
)


@pytest.mark.parametrize(
    ("argv", "call"),
    [
        (("expected", "-e", "5"), SetExpectedVotes(5)),
        (("votes", "-v", "3"), SetNodeVotes(votes=3)),
        (("-n", "vapp2", "votes", "-v0"), SetNodeVotes(votes=0, nodename="vapp2")),
        (("kill", "-n", "vapp2"), KillNode("vapp2")),
        (("debug",), SetDebug(0)),
        (("debug", "-d"), SetDebug(255)),
        (("leave",), LeaveCluster(unless_busy=True)),
        (("leave", "force"), LeaveCluster()),
    ],
)
def test_change_is_asked_for_and_success_is_silent(argv: tuple[str, ...], call: Call) -> None:
    world = World(always(Acknowledged()))
    assert world.run(*argv) == 0
    assert (world.calls, world.said) == ([call], ("", ""))


@pytest.mark.parametrize(
    ("argv", "complaint"),
    [
        (("expected",), "cman_tool: expected votes not given (-e)\n"),
        (("expected", "-e", "0"), "cman_tool: expected votes must be at least 1\n"),
        (("votes",), "cman_tool: votes not given (-v)\n"),
        (("votes", "-n", "vapp2"), "cman_tool: votes not given (-v)\n"),
        (("kill",), "cman_tool: No node name specified\n"),
    ],
)
def test_change_without_its_argument_asks_nothing(argv: tuple[str, ...], complaint: str) -> None:
    world = World(always(Acknowledged()))
    assert world.run(*argv) == 1
    assert (world.calls, world.said) == ([], ("", complaint))


@pytest.mark.parametrize(
    ("argv", "failure", "complaint"),
    [
        (
            ("expected", "-e", "7"),
            Failure(code="value-refused", text="the quorum would be 4 votes, and the members have 3"),
            (
                "cman_tool: can't set expected votes: Invalid argument "
                "(the quorum would be 4 votes, and the members have 3)\n"
            ),
        ),
        (
            ("votes", "-v", "0"),
            Failure(code="value-refused", text="why"),
            "cman_tool: can't set votes: Invalid argument (why)\n",
        ),
        (
            ("votes", "-v", "2", "-n", "nosuch"),
            Failure(code="node-unknown", text="there is no such node"),
            "cman_tool: Can't set votes for node nosuch : No such file or directory\n",
        ),
        (
            ("leave",),
            BUSY,
            "cman_tool: Error leaving cluster: Device or resource busy (rgmanager: 2 services)\n",
        ),
        (
            ("leave",),
            Failure(code="leaving-already", text="wait for it"),
            "cman_tool: Error leaving cluster: Operation already in progress (wait for it)\n",
        ),
        (
            ("expected", "-e", "2"),
            Failure(code="not-synced", text="not yet"),
            "cman_tool: can't set expected votes: Node is not yet a cluster member (not yet)\n",
        ),
        (
            ("votes", "-v", "2"),
            Failure(code="not-quorate", text="quorum was lost; start more nodes"),
            "cman_tool: can't set votes: quorum was lost; start more nodes\n",
        ),
    ],
)
def test_refusal_has_the_wording_of_cman(argv: tuple[str, ...], failure: Failure, complaint: str) -> None:
    world = World(always(failure))
    assert world.run(*argv) == 1
    assert world.said == ("", complaint)


def test_kill_continues_after_a_name_that_nobody_has() -> None:
    unknown = Failure(code="node-unknown", text="there is no such node")
    down = Failure(code="node-not-member", text="vapp3 is not a member")
    world = World(in_turn(unknown, Acknowledged(), down))
    assert world.run("kill", "-n", "nosuch", "-n", "vapp2", "-n", "vapp3") == 1
    assert world.calls == [KillNode("nosuch"), KillNode("vapp2"), KillNode("vapp3")]
    assert world.said == (
        "",
        (
            "Can't kill node nosuch : No such file or directory\n"
            "kill node failed: Invalid argument (vapp3 is not a member)\n"
        ),
    )


@pytest.mark.parametrize("operation", sorted({*OPERATIONS} - {"join"}))
def test_every_operation_says_that_the_daemon_is_not_there(operation: str) -> None:
    world = World(always(GONE))
    assert world.run(operation, "-n", "vapp1", "-e", "1", "-v", "1") == 1
    assert world.said == ("", "cman_tool: Cannot open connection to cman, is it running ?\n")


@pytest.mark.parametrize("operation", ["leave", "kill", "expected", "votes", "debug"])
@pytest.mark.parametrize("answer", [FORBIDDEN, DENIED])
def test_every_change_says_that_it_is_not_permitted(
    operation: str, answer: Answer | UnreachableError
) -> None:
    world = World(always(answer))
    assert world.run(operation, "-n", "vapp1", "-e", "1", "-v", "1") == 1
    assert world.said == ("", "cman_tool: Cannot open connection to cman, permission denied.\n")


def test_leave_that_waits_returns_when_the_daemon_has_ended() -> None:
    def script(call: Call) -> list[Answer | UnreachableError]:
        if isinstance(call, GetStatus):
            return [DIED] if len(world.calls) > 2 else [STATUS]
        return [Progress("going"), Acknowledged("left the cluster")]

    world = World(script)
    assert world.run("-w", "leave") == 0
    assert world.calls == [LeaveCluster(unless_busy=True), GetStatus(), GetStatus()]
    assert world.said == ("", "")


def test_leave_that_does_not_wait_returns_when_the_cluster_consents() -> None:
    world = World(always(Progress("going"), DIED))
    assert world.run("leave") == 0
    assert world.said == ("", "")


def test_leave_for_good_says_what_quorum_the_others_will_need() -> None:
    world = World(always(Progress("the others will need 2 votes for quorum, and have 2"), Acknowledged()))
    assert world.run("leave", "remove") == 0
    assert world.calls == [LeaveCluster(unless_busy=True, remove=True)]
    assert world.said[0] == "the others will need 2 votes for quorum, and have 2\n"
    assert "keep it off until it can reach them, also if it is diskless" in world.said[1]


def test_leave_that_is_vetoed_ends_at_once_although_it_waits() -> None:
    world = World(always(BUSY))
    assert world.run("leave", "-w") == 1
    assert world.now_s == 100.0


@pytest.mark.parametrize("answers", [[LATE], [Progress("going"), LATE]])
def test_leave_that_takes_too_long_exits_2(answers: list[Answer | UnreachableError]) -> None:
    world = World(always(*answers))
    assert world.run("leave", "-w", "-t", "3") == 2
    assert world.said == ("", "Timed-out waiting for cluster\n")


def test_daemon_that_does_not_end_in_time_exits_2() -> None:
    world = World(lambda call: [STATUS] if isinstance(call, GetStatus) else [Acknowledged()])
    assert world.run("leave", "-w", "-t", "3") == 2
    assert world.said == ("", "Timed-out waiting for cluster\n")
    assert world.now_s == pytest.approx(103.0, abs=0.2)


def test_wait_returns_when_the_daemon_answers() -> None:
    world = World(always(BLOCKED))
    assert world.run("wait") == 0
    assert world.calls == [GetStatus()]


def test_wait_for_quorum_looks_every_second() -> None:
    world = World(in_turn(BLOCKED, BLOCKED, STATUS))
    assert world.run("wait", "-q") == 0
    assert (world.now_s, len(world.calls)) == (102.0, 3)


def test_wait_for_quorum_continues_while_the_daemon_is_overloaded() -> None:
    late = UnreachableError("/run/standfast/control.sock: no answer within 5 s", code="daemon-timeout")
    world = World(in_turn(late, BLOCKED, STATUS))
    assert world.run("wait", "-q") == 0
    assert len(world.calls) == 3


def test_wait_for_quorum_exits_2_when_the_time_is_over() -> None:
    world = World(always(BLOCKED))
    assert world.run("wait", "-q", "-t", "2") == 2
    assert (world.now_s, world.said) == (102.0, ("", "Timed-out waiting for cluster\n"))


def test_wait_ends_when_the_daemon_goes_away() -> None:
    world = World(in_turn(BLOCKED, DIED))
    assert world.run("wait", "-q") == 1
    assert world.said == ("", "cman_tool: Cannot open connection to cman, is it running ?\n")


def test_leave_ends_corosync_as_well() -> None:
    world = World(always(Progress("it leaves"), Acknowledged()))
    assert world.run("leave") == 0
    assert world.programs == [("begin", "node stop", "--after-leave")]
    world = World(in_turn(Acknowledged(), GONE))
    assert world.run("-w", "leave") == 0
    assert world.programs == [("node stop", "--after-leave")]
    world = World(in_turn(Acknowledged(), GONE))
    world.failure = "corosync, process 7, did not end within 60 s"
    assert world.run("-w", "leave") == 1
    assert "left the cluster, but: corosync, process 7, did not end" in world.said[1]


def test_refused_leave_ends_nothing() -> None:
    world = World(always(BUSY))
    assert world.run("leave") == 1
    assert world.programs == []


@pytest.mark.parametrize("operation", OPERATIONS)
def test_help_of_an_operation_is_about_it_alone(operation: str) -> None:
    world = World(always(GONE))
    assert world.run("-h", operation) == 0
    assert world.said[0].startswith(operation)
    assert world.calls == []


def test_help_is_about_all_operations() -> None:
    world = World(always(GONE))
    assert world.run("-h") == 0
    assert [name for name in OPERATIONS if f"\n{name} " not in world.said[0]] == []


def test_version_of_the_program_is_printed() -> None:
    world = World(always(GONE))
    assert world.run("-V") == 0
    assert world.said[0].startswith("cman_tool ")
    assert world.calls == []


def test_answer_of_another_release_gives_a_clear_error() -> None:
    world = World(always(Acknowledged()))
    assert world.run("status") == 1
    assert "the daemon may be running a different release" in world.said[1]


def test_status_of_the_wire_has_every_field_that_is_read() -> None:
    assert isinstance(STATUS, Status)
    world = World(always(STATUS))
    assert world.run("nodes", "-a", "-f") == 0
