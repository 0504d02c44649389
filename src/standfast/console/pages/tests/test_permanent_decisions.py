"""The console makes decisions permanent, and says so."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.console.pages.actions.service_actions import PERMANENT_NOTE
from standfast.console.pages.problem_cards import find_remedy_action
from standfast.console.pages.tests.example_clusters import IN_TROUBLE, NOW_MS
from standfast.console.pages.tests.visitor import Visitor

UPGRADED = replace(IN_TROUBLE, status=replace(IN_TROUBLE.status, protocol=7))


@pytest.mark.parametrize(
    ("page", "command"),
    [
        ("do/stop?name=service:web", "standfast service disable service:web"),
        ("do/start?name=service:wiki&target=vapp1", "standfast service enable service:wiki --node vapp1"),
        ("several?do=freeze", "standfast service freeze -"),
    ],
)
def test_dialog_shows_command_and_lifetime(tmp_path: Path, page: str, command: str) -> None:
    _, text = Visitor(tmp_path, (UPGRADED,), NOW_MS).get(f"/clusters/{UPGRADED.id}/{page}")
    assert command in text
    assert PERMANENT_NOTE in text


def test_problems_keep_their_buttons() -> None:
    assert {find_remedy_action(UPGRADED, problem).command for problem in UPGRADED.problems} == {
        "fence_ack_manual -O vapp3",
        "standfast service cleanup service:reports",
        "standfast service unfreeze service:backup",
        "standfast service enable service:wiki",
    }
