"""The edits of standfast alert, and the step that installs their result."""

import io
import json
import tomllib
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.errors import StandfastError
from standfast.monitoring.alert_commands import add_receiver, install_on_nodes, remove_receiver
from standfast.operations.cluster.transport import CommandOutput, NodeAccess
from standfast.wire.paths import PREFIX_VARIABLE
from standfast.wire.steps.node_steps import ALERTS_FILE, InstallAlerts

FIRST, SECOND = {"url": "https://a.example/s3cret"}, {"url": 'https://b.example/"\\', "format": "teams"}
HOOK = f"# chat\n[[hook]]\nurl = '{FIRST['url']}'"
MAIL = {
    "host": "m.example",
    "port": "25",
    "sender": "a@example.com",
    "recipients": "b@example.com, c@example.com",
}


@pytest.mark.parametrize(
    "original", [HOOK, HOOK.replace("\n", "\r\n"), f"# chat\nhook = [{{url = '{FIRST['url']}'}}]\n"]
)
def test_receivers_are_added_once_and_removed(original: str) -> None:
    text = add_receiver(add_receiver(original, "mail", MAIL), "webhook", SECOND)
    mail = {**MAIL, "port": 25, "recipients": ["b@example.com", "c@example.com"]}
    assert tomllib.loads(text) == {"hook": [FIRST, SECOND], "mail": mail}
    assert text.startswith("# chat")
    assert add_receiver(add_receiver(text, "mail", MAIL), "webhook", SECOND) == text
    text = remove_receiver(remove_receiver(text, "mail", {}), "webhook", {"host": "b.example"})
    assert tomllib.loads(text) == {"hook": [FIRST]}
    assert remove_receiver(text, "webhook", FIRST) == ""


@pytest.mark.parametrize(
    ("command", "status", "message"),
    [
        ("alert list", 0, "hook 1  a.example (json)"),
        ("alert add webhook url=ftp://s3cret", 1, "must be a valid"),
        ("alert add webhook format=teams", 1, "must be a valid"),
        ("alert add mail ops@example.com", 2, "use recipients=ADDRESS"),
        ("alert add mail hots=m password=s3cret", 1, "hots"),
        ("alert remove webhook", 2, "specify mail"),
        ("node step", 1, "standfast alert sync"),
    ],
)
def test_listing_and_errors_reveal_and_change_nothing(
    tmp_path: Path, command: str, status: int, message: str
) -> None:
    file, out = tmp_path / ALERTS_FILE, io.StringIO()
    file.parent.mkdir(parents=True)
    file.write_text(HOOK)
    step = io.StringIO(json.dumps({"type": "install-alerts", "text": "", "replaces": "# another file"}))
    assert (
        dispatch_command("standfast", command.split(), out, out, {PREFIX_VARIABLE: str(tmp_path)}, stdin=step)
        == status
    )
    assert message in out.getvalue()
    assert "s3cret" not in out.getvalue()
    assert file.read_text() == HOOK


class DirectoryTransport:
    """Runs each node's commands in a directory of its own. This machine is vapp1."""

    def __init__(self, root: Path) -> None:
        self._root = root

    def is_local(self, node):
        return node == "vapp1"

    def run_command(self, node, command, _interrupted):
        out, environ = io.StringIO(), {PREFIX_VARIABLE: str(self._root / node)}
        status = dispatch_command(
            "standfast", list(command.arguments), out, out, environ, stdin=io.StringIO(command.stdin)
        )
        return CommandOutput(status, out.getvalue(), "")


def test_failed_installation_names_the_nodes_that_have_the_change(tmp_path: Path) -> None:
    nodes = ("vapp1", "vapp2", "vapp3")
    for node in nodes:
        (tmp_path / node / ALERTS_FILE).parent.mkdir(parents=True)
    (tmp_path / "vapp3" / ALERTS_FILE).write_text("# written since the plan")
    with pytest.raises(StandfastError) as raised:
        install_on_nodes(NodeAccess(DirectoryTransport(tmp_path)), nodes, InstallAlerts(HOOK, ""))
    assert raised.value.__notes__[0] == (
        "the change to alerts.toml is complete on vapp2; it may be partly done on vapp3; it has not begun on vapp1"
    )
    assert (tmp_path / "vapp2" / ALERTS_FILE).read_text() == HOOK
    assert not (tmp_path / "vapp1" / ALERTS_FILE).exists()
