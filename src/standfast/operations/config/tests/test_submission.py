"""The outcome of an update whose connection is lost, for the answers that a restarted daemon can give."""

import pytest
from msgspec.structs import replace

from standfast.cli.tests.daemon_double import STATUS
from standfast.errors import UnreachableError
from standfast.operations.config.submission import Rejected, Undetermined, submit_config
from standfast.operations.daemon_client import Ask
from standfast.wire.control.config import StoredConfig, Updated, UpdateRejected
from standfast.wire.control.config_plan import Plan
from standfast.wire.control.protocol import Answer, Call, Failure

TEXT = '<cluster name="c" config_version="6"/>'
DIED = UnreachableError("the connection was closed", code="daemon-died")
DOWN = UnreachableError("the daemon is not running", code="daemon-down")
BEFORE, AFTER = replace(STATUS, config_version=4), replace(STATUS, config_version=7)
PLAN = Plan(id="1f", old=4, new=6, overtaken=False)
STORED = StoredConfig(document=TEXT, versions={3: 0, 4: 0, 6: 0, 7: 0})


def answer_in_turn(*answers: Answer | UnreachableError) -> Ask:
    rest = iter(answers)

    def ask(_: Call) -> Answer:
        if isinstance(answer := next(rest), UnreachableError):
            raise answer
        return answer

    return ask


@pytest.mark.parametrize("loss", [DIED, UpdateRejected(reason="unknown")])
def test_version_that_became_active_is_a_success(loss: Answer | UnreachableError) -> None:
    ask = answer_in_turn(loss, DOWN, BEFORE, replace(PLAN, overtaken=True), AFTER, STORED)
    assert submit_config(ask, TEXT) == Updated(old=4, new=6)


@pytest.mark.parametrize("answers", [(AFTER, replace(STORED, document="<other/>")), (BEFORE, PLAN)])
def test_version_that_lost_or_never_arrived_can_be_retried(answers: tuple[Answer, ...]) -> None:
    outcome = submit_config(answer_in_turn(DIED, *answers), TEXT)
    assert isinstance(outcome, Rejected)
    assert outcome.is_outdated


def test_version_to_which_the_daemon_has_added_the_watchdog_timers_is_a_success() -> None:
    device = '<fencedevices><fencedevice name="wd" agent="fence_watchdog" lease="1"/></fencedevices>'
    text = TEXT.replace("/>", f">{device}</cluster>")
    stored = replace(STORED, document=text.replace('lease="1"', 'lease="1" lease_margin="auto"'))
    assert submit_config(answer_in_turn(DIED, AFTER, stored, STORED), text) == Updated(old=4, new=6)


def test_version_number_alone_does_not_prove_success() -> None:
    earlier_release = Failure(code="call-unreadable", text="malformed request")
    assert submit_config(answer_in_turn(DIED, AFTER, earlier_release), TEXT) == Undetermined(6, DIED)


def test_daemon_that_was_never_reached_is_an_error() -> None:
    with pytest.raises(UnreachableError, match="not running"):
        submit_config(answer_in_turn(DOWN), TEXT)
