"""The console makes decisions permanent where the cluster supports that, and says so where it does not."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.console.pages.actions.service_actions import PERMANENT_NOTE, TEMPORARY_NOTE
from standfast.console.pages.problem_cards import find_remedy_action
from standfast.console.pages.tests.example_clusters import IN_TROUBLE, NOW_MS
from standfast.console.pages.tests.visitor import Visitor

UPGRADED = replace(IN_TROUBLE, status=replace(IN_TROUBLE.status, protocol=7))


@pytest.mark.parametrize(
    ("protocol", "page", "command"),
    [
        (7, "do/stop?name=service:web", "standfast service disable service:web"),
        (7, "do/start?name=service:wiki&target=vapp1", "standfast service enable service:wiki --node vapp1"),
        (7, "several?do=freeze", "standfast service freeze -"),
        (0, "several?do=freeze", "clusvcadm -Z service:"),
    ],
)
def test_dialog_shows_command_and_lifetime(tmp_path: Path, protocol: int, page: str, command: str) -> None:
    cluster = replace(IN_TROUBLE, status=replace(IN_TROUBLE.status, protocol=protocol))
    _, text = Visitor(tmp_path, (cluster,), NOW_MS).get(f"/clusters/{cluster.id}/{page}")
    assert command in text
    assert (PERMANENT_NOTE if protocol else TEMPORARY_NOTE) in text


def test_problems_keep_their_buttons() -> None:
    assert {find_remedy_action(UPGRADED, problem).command for problem in UPGRADED.problems} == {
        "fence_ack_manual -O vapp3",
        "standfast service cleanup service:reports",
        "standfast service unfreeze service:backup",
        "standfast service enable service:wiki",
    }
