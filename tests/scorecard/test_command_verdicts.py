"""The scorecard detects a command whose exit status contradicts what the client sees."""

import pytest
from tests.scorecard.outside import Client
from tests.scorecard.planned_events import Command
from tests.scorecard.planned_trial import Result, judge_command
from tests.scorecard.workloads import WORKLOADS

VALID = Command("service restart web", lambda: True)
INVALID = Command("service reload web", lambda: False, must_succeed=False)


@pytest.mark.parametrize(
    ("command", "has_succeeded", "failed_s", "faults"),
    [
        (VALID, True, 15, []),
        (VALID, True, 30, ["false success"]),
        (VALID, False, 0, ["command failed"]),
        (VALID._replace(may_interrupt=False), True, 15, ["interrupted"]),
        (INVALID, True, 0, ["false success"]),
        (INVALID._replace(list_detours=lambda: ["c"]), True, 15, []),
        (INVALID._replace(list_detours=lambda: ["d"]), True, 15, ["false success"]),
        (INVALID._replace(list_detours=lambda: ["c"]), False, 15, []),
        (INVALID, False, 0, []),
        (INVALID, False, 15, ["interrupted"]),
        (INVALID._replace(may_fail_late=True), False, 50, ["down"]),
    ],
)
def test_commands_are_judged(
    command: Command, has_succeeded: bool, failed_s: float, faults: list[str]
) -> None:
    client = Client(WORKLOADS[0])
    client.served_s, client.failed_s = [40, 41, 42], failed_s
    result = Result(has_succeeded, began_s=10, ended_s=20, output="Warning: web is now running on c")

    assert list(judge_command(command, result, client)) == faults
