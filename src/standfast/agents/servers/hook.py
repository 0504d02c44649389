"""The hook resource: commands that run when its service has started and before it stops, such as pausing a pooler.

A command that fails or misses its deadline is reported, but never fails the service, which waits only until the deadline.
Each monitor repeats a failed `after_start`.
"""

import os
import shlex
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO, TextIO

from standfast.agents import contract
from standfast.agents.contract import Exit, OperationError
from standfast.agents.servers.server_process import require_user
from standfast.decoding import collapse_to_line
from standfast.linux.file_replacement import replace_file
from standfast.linux.programs import ChildHook, Command, start_process_group

DEADLINE_S = 5
OUTPUT_BYTES_MAX = 400  # of the end of a command's output, for the log
REMEDIES = {
    "after_start": "it is repeated until it succeeds, so fix the command or its deadline with: standfast resource set",
    "before_stop": "run the command yourself if it is still needed, or change it with: standfast resource set",
}


def _locate_marker(env: Mapping[str, str]) -> Path:
    """Return the file that exists while the hook is started. It has the warning of a failed `after_start`."""
    return contract.locate_resource_run_file(env, "hooks")


def _start(env: Mapping[str, str], out: TextIO) -> None:
    contract.require_parameter(env, "name", "pgbouncer")
    if not _locate_marker(env).exists():
        _locate_marker(env).parent.mkdir(parents=True, exist_ok=True)
        replace_file(_locate_marker(env), b"")  # private, because it will quote the command's output
        if failure := _run_after_start(env):
            contract.warn(out, failure)


def _stop(env: Mapping[str, str], out: TextIO) -> None:
    """Run the command only where the service ran: every other node stops the resource too, as a precaution."""
    if _locate_marker(env).exists():
        _locate_marker(
            env
        ).unlink()  # first, so that the next start runs its command even if this agent is killed
        if failure := _run_hook(env, "before_stop"):
            contract.warn(out, failure)


def _check_status(env: Mapping[str, str], out: TextIO) -> None:
    if not _locate_marker(env).exists():
        raise OperationError(Exit.NOT_RUNNING, "the hook is not started")
    if failure := _locate_marker(env).read_text(errors="replace"):
        # The daemon clears the warning of a start only after a monitor has repeated it.
        contract.warn(out, failure)
        _run_after_start(env)


def _run_after_start(env: Mapping[str, str]) -> str:
    """Run `after_start`, and record and return its warning."""
    failure = _run_hook(env, "after_start")
    with suppress(OSError):  # a full disk must not fail the service
        _locate_marker(env).write_text(failure, errors="replace")
    return failure


def _run_hook(env: Mapping[str, str], name: str) -> str:
    """Run one of the commands, and return a warning if it fails."""
    if not (command := contract.parameter(env, name)):
        return ""
    deadline_s = min(
        contract.read_integer_parameter(env, "deadline") or DEADLINE_S, contract.time_left_s(env) / 2
    )
    hook = f'{name} of hook "{contract.parameter(env, "name")}"'
    try:
        # A file, because a pipe would stay open in any process that the command leaves running.
        with tempfile.TemporaryFile(dir=_locate_marker(env).parent) as output:
            status = _run_command(env, shlex.split(command), output, deadline_s)
            output.seek(max(0, output.tell() - OUTPUT_BYTES_MAX))
            text = collapse_to_line(output.read().decode(errors="replace"), OUTPUT_BYTES_MAX)
    except (OSError, ValueError, OperationError) as error:
        return f"{hook} could not be run: {error}; {REMEDIES[name]}"
    if status is None:
        return f"{hook} was killed at its deadline of {deadline_s:g} s; {REMEDIES[name]}"
    output_text = f": {text.replace('; ', ', ')}" if text else ""
    return f"{hook} exited with status {status}{output_text}; {REMEDIES[name]}" if status else ""


def _run_command(
    env: Mapping[str, str], words: list[str], output: IO[bytes], deadline_s: float
) -> int | None:
    """Return a command's exit status, or None if it and its process group had to be killed."""
    user = contract.parameter(env, "user")
    account = require_user(user) if user else None
    if not os.access(words[0], os.X_OK):
        raise OperationError(Exit.GENERIC, f"{words[0]} is missing or not executable")

    def start(command: Command, prepare: ChildHook) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd="/",
            env={"PATH": contract.PROGRAM_PATH, "HOME": account.pw_dir if account else "/root"},
            user=account and account.pw_uid,
            group=account and account.pw_gid,
            extra_groups=account and os.getgrouplist(account.pw_name, account.pw_gid),
            start_new_session=True,
            preexec_fn=prepare,  # noqa: PLW1509 - an agent has one thread
        )

    try:
        with start_process_group(words, start) as process:
            return process.wait(deadline_s)
    except subprocess.TimeoutExpired:
        return None


main = contract.build_agent_entry_point("hook", _start, _stop, _check_status)


if __name__ == "__main__":
    contract.run(main)
