"""Runs every command and option that the remote table allows a viewer, and looks for planted secrets in the output."""

import asyncio
from collections.abc import Iterator, Sequence

import pytest
from tests.processes.daemon.rig import Node, Rig, rig
from tests.support.waiting import eventually

from standfast.command_line.declaration import load_command
from standfast.command_line.remote_table import REMOTE_FORMS
from standfast.ricci.commands import CommandRunner, Requester
from standfast.wire.management.ricci import CommandExited, Right, RunCommand

pytestmark = pytest.mark.lab

CANARY = "c4n4ry"
VALUES = {  # by placeholder; a new one fails the test until it has a value here
    "file": "-",
    "lines": "1000",
    "member": "vapp1",
    "name": "site",
    "new": "2",
    "node": "vapp2",
    "node:name=value": "vapp1:site=a",
    "old": "1",
    "release": "0.1.0",
    "seconds": "1",
    "service": "app",
    "service=node": "app=vapp1",
    "time": "1s",
    "user": "root",
    "version": "1",
    "word": "fence_lab",
}
ENDLESS = {"--watch", "-i"}
AT_ONCE = 4

# Both print whatever they are given, as programs in debug mode do.
FENCE_AGENT = r"""#!/bin/sh
input="$* $(tr "\n" " ")"
case "$input" in
*metadata*) echo '<resource-agent name="debug"><parameters>
  <parameter name="passwd"/><parameter name="community"/><parameter name="snmp_priv_passwd"/></parameters>
  <actions><action name="status"/><action name="off"/><action name="reboot"/></actions></resource-agent>' ;;
*) echo "Failed: $input" >&2; exit 1 ;;
esac
"""
SERVER = '#!/bin/sh\necho "error: cannot log in with $* $DB_PASSWORD $API_TOKEN" >&2\nexit 1\n'


def build_conf(cluster: Rig, version: int) -> str:
    """Return a configuration whose secrets differ in each version."""
    secret, folder = f"{CANARY}{version}", cluster.folder
    services = f"""
    <!-- the old password="{secret}-comment" -->
    <service name="app" recovery="disable">
      <process name="app" command="{folder}/server.sh --password={secret}-option redis://app:{secret}-url@localhost/0"
        environment="DB_PASSWORD={secret}-variable" environment_file="{folder}/environment"/>
    </service>
    <clone primaries="1" replication="degrade"><service name="db" autostart="0">
      <postgresql-replica name="db" directory="{folder}/data" password="{secret}-postgresql"/>
    </service></clone>"""
    devices = "".join(
        f'<fencedevice name="{name}" agent="{folder}/fence_debug.sh" {attributes}/>'
        for name, attributes in {
            "plain": f'passwd="{secret}-device" community="{secret}-community"',
            "script": f'passwd_script="{folder}/password.sh"',
            "inline": f'passwd_script="echo {secret}-inline"',
            "file": f'passwd_file="{folder}/password"',
        }.items()
    )
    methods = "".join(
        f'<method name="{name}"><device name="{name}" snmp_priv_passwd="{secret}-instance"/></method>'
        for name in ("plain", "script", "inline", "file")
    )
    return (
        cluster.conf(services, version=version)
        .replace("</fencedevices>", f"{devices}</fencedevices>")
        .replace("<fence>", f"<fence>{methods}")
    )


async def run_remotely(node: Node, lines: Sequence[Sequence[str]], right: Right, stdin: str) -> list[str]:
    """Run command lines as the node's management agent does, and return their output."""
    slots = asyncio.Semaphore(AT_ONCE)

    async def run(words: Sequence[str]) -> str:
        async with slots:
            call = RunCommand(arguments=tuple(words), stdin=stdin, user="jo", rights=frozenset({right}))
            running, text = await runner.start_command(call, Requester("jo", "", "console")), ""
            async for piece in running.stream_output():
                text += "" if isinstance(piece, CommandExited) else piece.text
                if ENDLESS.intersection(words) and "service:app" in text:
                    break
            running.detach_client()
            return text

    async with asyncio.TaskGroup() as tasks:
        runner = CommandRunner(tasks, node.environment, node.root / "given")
        return await asyncio.gather(*map(run, lines))


def run_one(node: Node, line: str, right: Right, stdin: str = "") -> str:
    return asyncio.run(run_remotely(node, [line.split()], right, stdin))[0]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Rig]:
    """A cluster in which a service and four fence agents have failed and printed their secrets."""
    with rig() as found:
        found.script("fence_debug", text=FENCE_AGENT)
        found.script("server", text=SERVER)
        found.script("password", text=f"#!/bin/sh\necho {CANARY}-script\n")
        (found.folder / "password").write_text(f"{CANARY}-file\n")
        (found.folder / "environment").write_text(f"API_TOKEN={CANARY}-environment-file\n")
        for node in found.nodes:
            node.conf.with_name("authkey").write_text(f"{CANARY}-key" * 32)
            node.conf.with_name("alerts.toml").write_text(
                f'[[hook]]\nurl = "http://localhost/{CANARY}-hook"\n'
            )
        found.start(build_conf(found, 1))
        node = found.nodes[0]
        eventually(lambda: any("cannot log in" in line.text for line in node.history()), what="the failure")
        assert "Version 2 is active" in run_one(
            node, "standfast config apply --force --yes -", Right.CONFIG, build_conf(found, 2)
        )
        assert "Failed: " in run_one(node, "standfast fence check", Right.NODE_CMD)
        assert "fence vapp2 success" in run_one(node, "fence_node vapp2", Right.NODE_CMD)
        yield found


def iter_viewer_command_lines() -> Iterator[list[str]]:
    """Yield each form with only what it requires, and then with its arguments and each option in turn."""
    for name, form in REMOTE_FORMS:
        if form.right is not Right.VIEW:
            continue
        command, start = load_command(name), [*name.split(), *sorted(form.required)]
        arguments = [one for one in command.arguments if f"<{one.placeholder}>" in form.allowed]
        if not all(one.is_required for one in arguments) and name != "standfast wait":
            yield [*start, *(VALUES[one.placeholder] for one in arguments if one.is_required)]
        start += [VALUES[one.placeholder] for one in arguments]
        start += ["--timeout=1"] * (name == "standfast wait")
        yield start
        if name == "standfast status":  # the options of clustat take no service
            start = name.split()
        options = {flag: one for one in reversed(command.list_options()) for flag in one.flags}
        for flag in sorted((form.allowed - form.required) & options.keys()):
            placeholder = options[flag].placeholder
            yield [*start, flag, *([VALUES[placeholder]] if placeholder else [])]


def test_viewer_reads_no_secret(cluster: Rig) -> None:
    lines = list(iter_viewer_command_lines())
    changed = build_conf(cluster, 3).replace(CANARY, "guess")
    outputs = asyncio.run(run_remotely(cluster.nodes[0], lines, Right.VIEW, changed))
    printed = dict(zip(map(" ".join, lines), outputs, strict=True))
    assert {line for line, text in printed.items() if CANARY in text} == set()
    assert {line for line, text in printed.items() if "usage:" in text or "Traceback" in text} == set()
    assert 'passwd="****"' in printed["standfast config show"]
    assert "passwd=****" in printed["standfast fence check --last"]
    assert "--password=****" in printed["standfast report --events"]
    assert "standfast config plan -" not in printed  # A plan would confirm a guessed password.
