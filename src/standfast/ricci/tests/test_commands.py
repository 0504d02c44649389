import asyncio
import json
import os
import signal
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from standfast.ricci.commands import CommandRunner, RefusedCommandError, Requester, RunningCommand
from standfast.wire.management.ricci import CommandExited, Output, Right, RunCommand

ANNA = Requester("anna", "", "10.1.4.5")
CONF = '<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>\n'


def with_commands(folder: Path, story: Callable[[CommandRunner], Awaitable[None]]) -> None:
    async def run() -> None:
        async with asyncio.TaskGroup() as tasks:
            await story(
                CommandRunner(tasks, {**os.environ, "STANDFAST_PREFIX": str(folder)}, folder / "given")
            )

    asyncio.run(run())


def call(*arguments: str, stdin: str = "", rights: frozenset[Right] = frozenset(Right)) -> RunCommand:
    return RunCommand(arguments=arguments, stdin=stdin, user="anna", rights=rights)


async def whole(running: RunningCommand) -> tuple[str, int]:
    text = ""
    async for piece in running.stream_output():
        if isinstance(piece, CommandExited):
            return text, piece.status
        text += piece.text
    raise AssertionError


def test_file_of_the_console_is_read_under_a_name_that_says_nothing_of_the_node(tmp_path: Path) -> None:
    async def story(commands: CommandRunner) -> None:
        found = json.loads(
            (
                await whole(
                    await commands.start_command(
                        call("standfast", "cluster", "ports", "--json", "-", stdin=CONF), ANNA
                    )
                )
            )[0]
        )
        assert found[0]["port"] == 5405
        text, status = await whole(
            await commands.start_command(call("standfast", "cluster", "ports", "-", stdin="<cluster/>"), ANNA)
        )
        assert (text.partition(" ")[0], status) == ("cluster.conf:1:1:", 1)

    with_commands(tmp_path, story)
    assert list((tmp_path / "given").iterdir()) == []


@pytest.mark.parametrize(
    ("command", "rights", "code"),
    [
        (("standfast", "config", "check", "/etc/shadow"), frozenset(Right), "ricci-command"),
        (("standfast", "config", "check", "../etc/shadow"), frozenset(Right), "ricci-command"),
        (("standfast", "report", "--html", "/etc/motd"), frozenset(Right), "ricci-command"),
        (("standfast", "config", "show", "--show-secrets"), frozenset(Right), "ricci-command"),
        (("standfast", "config", "--show-s", "show"), frozenset({Right.VIEW}), "ricci-command"),
        (("standfast", "report", "--events", "--o=web"), frozenset({Right.VIEW}), "ricci-right"),
        (("standfast", "cluster", "keygen"), frozenset(Right), "ricci-command"),
        (("clustat", "a\0b"), frozenset(Right), "ricci-command"),
        (("clustat", *"x" * 100), frozenset(Right), "ricci-command"),
        (("clusvcadm", "-d", "web"), frozenset({Right.VIEW, Right.CONFIG}), "ricci-right"),
    ],
)
def test_forbidden_command_is_refused(
    tmp_path: Path, command: tuple[str, ...], rights: frozenset[Right], code: str
) -> None:
    async def story(commands: CommandRunner) -> None:
        with pytest.raises(RefusedCommandError) as refused:
            await commands.start_command(call(*command, rights=rights), ANNA)
        assert refused.value.code == code

    with_commands(tmp_path, story)


async def begun(*words: str, only_looks: bool) -> tuple[RunningCommand, asyncio.subprocess.Process]:
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        *words, stdin=pipe, stdout=pipe, stderr=pipe, start_new_session=True
    )
    return RunningCommand(process, only_looks=only_looks), process


def test_read_only_command_ends_when_its_console_disconnects() -> None:
    async def story() -> None:
        running, process = await begun("sh", "-c", "yes & yes", only_looks=True)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(running.relay_io(b""))
            assert isinstance(await anext(aiter(running.stream_output())), Output)
            running.detach_client()
        assert process.returncode == -signal.SIGTERM

    asyncio.run(story())


def test_changing_command_continues_whatever_its_output(tmp_path: Path) -> None:
    words = f"echo begun; read line; head -c 9000000 /dev/zero; echo done >{tmp_path / 'result'}"

    async def story() -> None:
        running, process = await begun("sh", "-c", words, only_looks=False)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(running.relay_io(b"yes\n"))
            await anext(aiter(running.stream_output()))
            running.detach_client()
        assert process.returncode == 0

    asyncio.run(story())
    assert (tmp_path / "result").read_text() == "done\n"


def test_html_report_goes_to_standard_output(tmp_path: Path) -> None:
    async def story(commands: CommandRunner) -> None:
        text, _ = await whole(await commands.start_command(call("standfast", "report", "--html", "-"), ANNA))
        assert text.startswith("<!doctype html>")

    with_commands(tmp_path, story)
