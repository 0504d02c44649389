"""What a method asks its devices, one thing after the other, and what it makes of the answers."""

from collections.abc import Sequence

import pytest

from standfast.conf.model import FenceMethod, FenceStep
from standfast.fencing.metadata import AgentMetadata, AgentParameter
from standfast.fencing.method import plan_method_tasks
from standfast.fencing.method_execution import (
    ALREADY_OFF,
    STAYS_OFF,
    DeviceResponse,
    MethodOutcome,
    execute_fence_method,
)
from standfast.fencing.switched_outlets import OutletJournal

FULL = AgentMetadata(
    name="fence_apc",
    parameters=(AgentParameter(name="action", default="reboot"),),
    actions=frozenset({"on", "off", "reboot", "status", "list"}),
)
DONE, ON = DeviceResponse(exit_code=0), DeviceResponse(exit_code=0)
OFF = DeviceResponse(exit_code=2, reason="returned 2")
SILENT = DeviceResponse(exit_code=1, reason="no answer")


def carried_out(
    devices: str, answers: Sequence[DeviceResponse]
) -> tuple[list[str], MethodOutcome, list[str]]:
    """Return what was asked with these answers, the end, and what was told of the devices."""
    steps = tuple(FenceStep(device=d, agent="fence_apc", arguments=(("port", "2"),)) for d in devices)
    tasks = plan_method_tasks(FenceMethod(name="m", steps=steps), {"fence_apc": FULL})
    told: list[str] = []
    asked: list[str] = []
    talk = execute_fence_method(
        tasks,
        "vapp2",
        ("vapp1",),
        lambda task, answer: told.append(answer.reason),
        lambda: asked.append("it is off"),
        journal=OutletJournal(lambda: 0),
    )
    replies = iter(answers)
    question = next(talk)
    try:
        while True:
            asked.append(f"{question.task.device.device} {question.action}")
            question = talk.send(next(replies))
    except StopIteration as end:
        assert next(replies, None) is None
        return asked, end.value, told


def test_both_supplies_are_off_at_one_moment_before_any_is_given_back() -> None:
    asked, ending, told = carried_out("ab", [ON, ON, DONE, DONE, OFF, DONE, DONE, OFF, OFF, DONE, DONE])
    off = ["a list", "a off", "a status", "b list", "b off", "b status", "a status"]
    assert asked == ["a status", "b status", *off, "it is off", "a on", "b on"]
    assert (ending, told) == (MethodOutcome(), ["", "", "", ""])


def test_power_that_is_not_given_back_is_reported_and_is_no_failure() -> None:
    _, ending, told = carried_out("a", [ON, DONE, DONE, OFF, SILENT])
    assert ending == MethodOutcome(extra="; but it could not be powered on again: no answer")
    assert told == ["", "no answer"]


@pytest.mark.parametrize(
    ("answers", "words"),
    [
        ([DeviceResponse(exit_code=0, output="2,vapp1\n")], 'labels plug 2 "vapp1", not "vapp2"'),
        ([DONE, SILENT], "no answer"),
        ([SILENT, DONE, ON], "the node is still on according to the device"),
        ([DONE, DONE, SILENT], "cannot confirm that the node is off: no answer"),
        ([DONE, DONE, OFF, DONE, DONE, OFF, ON], "the node is still on according to the device"),
    ],
    ids=["another's plug", "refuses", "claims", "cannot tell", "comes back"],
)
def test_method_fails_unless_every_device_says_that_the_node_is_off(
    answers: list[DeviceResponse], words: str
) -> None:
    _, ending, told = carried_out("ab", [ON, ON, *answers])
    assert words in ending.reason
    assert told[-1] == ending.reason


def test_nothing_is_switched_unless_every_device_answers() -> None:
    asked, ending, told = carried_out("ab", [ON, SILENT])
    assert (asked, ending.reason, told) == (["a status", "b status"], "no answer", ["no answer"])


def test_one_wrong_answer_does_not_count_as_off() -> None:
    asked, ending, _ = carried_out("a", [OFF, DONE, ON, DONE, OFF, DONE])
    assert (asked[-4:], ending) == (["a off", "a status", "it is off", "a on"], MethodOutcome())


def test_machine_that_goes_off_by_itself_after_the_query_stays_off() -> None:
    asked, ending, _ = carried_out("a", [ON, DONE, DeviceResponse(exit_code=0, output=ALREADY_OFF), OFF])
    assert ("a on" in asked, ending) == (False, MethodOutcome(extra=STAYS_OFF))
