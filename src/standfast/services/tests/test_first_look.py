"""What a new daemon does first with each service, by the notes of those before it."""

import pytest

from standfast.ids import ServiceName
from standfast.services.work.startup_action import StartupAction, choose_startup_action, find_known_stopped

WEB, DB = ServiceName("service:web"), ServiceName("service:db")


@pytest.mark.parametrize(
    ("may_run", "stopped", "look"),
    [
        ([WEB], [DB], StartupAction.ADOPT),
        ([DB], [WEB], StartupAction.SEEK),
        ([], [], StartupAction.STOP),
        ([DB], [], StartupAction.STOP),
    ],
)
def test_service_that_no_note_knows_may_run(
    may_run: list[ServiceName], stopped: list[ServiceName], look: StartupAction
) -> None:
    assert choose_startup_action(WEB, may_run=may_run, stopped=stopped) is look


def test_possibly_running_service_is_never_recorded_as_stopped() -> None:
    assert find_known_stopped([WEB, DB], [WEB]) == {DB}
