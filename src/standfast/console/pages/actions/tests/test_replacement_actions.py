"""The console offers the restore and upgrade of a PostgreSQL database, and the way back, to those who may configure it."""

import pytest
from msgspec.structs import replace

from standfast.command_line.remote_access import get_required_permission
from standfast.console.pages.actions.clone_actions import list_clone_actions
from standfast.console.pages.actions.tests.test_action_pages import (
    DB,
    NOW_MS,
    ONE,
    REPLICA,
    Visitor,
    make_cluster,
)
from standfast.console.work.task_access import format_masked_command
from standfast.wire.management.ricci import Right
from standfast.wire.steps.replacements import Replacement, ReplacementKind, build_journal_write

DATABASE = replace(REPLICA, agents=("postgresql-replica",))
JOURNAL = Replacement(
    kind=ReplacementKind.RESTORE, node="a", token="0f", term=1, timeline=2, old_identity="0", identity="1"
)
VALUES = {
    "command": "KEY=secret tool --into=%p /srv",
    "target-time": "2026-03-01 14:02+01",
    "bindir": "/b",
    "source": "a",
}


def list_actions(clone=DATABASE, journal=None, protocol=7, values=VALUES):
    attributes = (build_journal_write(clone.service, journal),) if journal else ()
    shop = make_cluster(protocol=protocol, replicas=(clone,), attributes=attributes)
    return {
        one.key: one for one in list_clone_actions(shop, DB, values) if one.key not in ("reseed", "promote")
    }


@pytest.mark.parametrize("values", [VALUES, {}], ids=["filled", "empty"])
@pytest.mark.parametrize(
    ("situation", "keys"),
    [
        ({}, "restore upgrade"),
        ({"clone": REPLICA}, ""),
        ({"protocol": 0}, ""),
        ({"clone": replace(DATABASE, primary=None)}, "restore declare"),
        ({"journal": JOURNAL}, "restore upgrade revert"),
        ({"journal": replace(JOURNAL, is_finished=True)}, "restore upgrade confirm revert"),
        ({"journal": replace(JOURNAL, is_finished=True, is_confirmed=True)}, "restore upgrade confirm"),
        ({"journal": replace(JOURNAL, identity="of an earlier database")}, "restore upgrade"),
    ],
)
def test_actions_follow_the_journal_and_need_the_permission_to_configure(situation, keys, values):
    offered = list_actions(**situation, values=values)
    actions = {key: action for key, action in offered.items() if not key.startswith("database-")}
    assert list(actions) == keys.split()
    commands = [words for one in actions.values() for words in (one.arguments, one.preview)]
    assert all(get_required_permission(words) is Right.CONFIG for words in commands)


def test_restore_command_reaches_the_node_as_one_word_and_is_masked_in_tasks():
    arguments = list_actions()["restore"].arguments
    assert f"--command={VALUES['command']}" in arguments
    assert "secret" not in format_masked_command(arguments)


def test_restore_is_offered_on_the_service_page_and_asks_for_a_confirmation(tmp_path):
    visitor = Visitor(tmp_path, (make_cluster(protocol=7, replicas=(DATABASE,)),), NOW_MS)
    assert "/do/restore?" in visitor.get(f"{ONE}/services/service:db")[1]
    assert 'name="target-time"' in visitor.get(f"{ONE}/do/restore?name=service:db")[1]
    status, text = visitor.send(f"{ONE}/do/restore", name="service:db", command="tool %p")
    assert (status, "confirmation required" in text) == (400, True)


def test_upgrade_can_be_confirmed_when_its_checks_take_too_long_for_a_page(tmp_path):
    visitor = Visitor(tmp_path, (make_cluster(protocol=7, replicas=(DATABASE,)),), NOW_MS)
    visitor.commands.silent = True
    text = visitor.get(f"{ONE}/do/upgrade?name=service:db&bindir=/opt/18/bin&preview=yes")[1]
    assert "did not complete the checks within 50 s" in text
    assert 'name="oath"' in text


@pytest.mark.parametrize(
    ("value", "word"), [("cp %p /srv", "archive_command=cp %p /srv"), ("", "--reset=archive_command")]
)
def test_setting_is_changed_or_reset_with_the_permission_to_configure(value, word):
    actions = list_actions(protocol=7, values={"setting": "archive_command", "value": value})
    change = actions["database-set"]
    assert change.arguments[-1] == word
    commands = (change.arguments, change.preview, actions["database-settings"].arguments)
    assert set(map(get_required_permission, commands)) == {Right.CONFIG}


def test_settings_are_offered_on_the_service_page(tmp_path):
    visitor = Visitor(tmp_path, (make_cluster(protocol=7, replicas=(DATABASE,)),), NOW_MS)
    assert "/do/database-set?" in visitor.get(f"{ONE}/services/service:db")[1]
    assert 'name="setting"' in visitor.get(f"{ONE}/do/database-set?name=service:db")[1]
    assert "standfast replica settings" in visitor.get(f"{ONE}/do/database-settings?name=service:db")[1]
