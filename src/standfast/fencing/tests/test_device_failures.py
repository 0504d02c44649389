"""A device that has failed to fence counts as broken until it has fenced, or an operator has had it checked."""

from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing.device_checks import CheckReport
from standfast.fencing.device_failures import DeviceFailure, find_unresolved_failures, update_device_failures
from standfast.ids import NodeId
from standfast.wire.control.fencing import AgentRun, FencePath, Proof, Result

ONE, TWO = NodeId(1), NodeId(2)
STEP = FenceStep(device="pdu", agent="fence_apc", arguments=())
NODES = (ClusterNode(name="vapp1", nodeid=ONE, methods=(FenceMethod(name="power", steps=(STEP,)),)),)


def run(result: Result, action: str = "off", said: str = "") -> AgentRun:
    return AgentRun(
        method=0, step=0, device="pdu", agent="fence_apc", action=action, result=result, said=said
    )


def after(*runs: AgentRun, before: tuple[DeviceFailure, ...] = ()) -> tuple[DeviceFailure, ...]:
    return update_device_failures(before, ONE, TWO, runs, now_s=5, round=1)


def report(number: int, proof: Proof) -> CheckReport:
    path = FencePath(victim=ONE, method="power", device="pdu", agent="fence_apc", proof=proof)
    return CheckReport(by=TWO, round=number, version=1, at_s=9, paths=(path,))


def test_failures_in_a_row_are_counted_until_the_device_has_fenced() -> None:
    first = after(run(Result.AGENT, said="timed out"))
    (failure,) = after(run(Result.AGENT), before=first)
    assert (failure.times, failure.said) == (2, "error from agent")
    assert after(run(Result.SUCCESS), before=(failure,)) == ()


def test_switching_on_again_says_nothing() -> None:
    assert after(run(Result.AGENT, "on")) == ()
    assert after(run(Result.SUCCESS, "on"), before=after(run(Result.AGENT))) == after(run(Result.AGENT))


def test_only_a_check_that_an_operator_asks_for_later_takes_a_failure_back() -> None:
    failures = after(run(Result.AGENT))
    assert (
        find_unresolved_failures(failures, NODES, (report(1, Proof.PROVEN),)) == failures
    )  # the device's own hourly one
    assert find_unresolved_failures(failures, NODES, (report(2, Proof.FAILED),)) == failures
    assert find_unresolved_failures(failures, NODES, (report(2, Proof.PROVEN),)) == ()
    assert find_unresolved_failures(failures, (), ()) == ()  # cluster.conf does not have it any more
