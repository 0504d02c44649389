"""Runs an external program to completion and summarizes a failure in one sentence."""

import os
import selectors
import subprocess
import time
from collections.abc import Mapping, Sequence

from standfast.agents.contract import PROGRAM_PATH, Exit, OperationError
from standfast.linux.distribution import suggest_install

RUN_S_MAX = 30.0  # default timeout, for programs that only query or configure the kernel
REPORT_BYTES_MAX = 64 * 1024 * 1024  # limit on a program's output
_WORDS_MAX = 400  # length of the output tail that an error message quotes
_PIECE_BYTES = 64 * 1024


class _OutputLimitError(Exception):
    """A program's output has exceeded the size limit."""


def run_program(
    words: Sequence[str],
    *,
    package: str,
    limit_s: float = RUN_S_MAX,
    environment: Mapping[str, str] | None = None,
    leave_behind: bool = False,
    shown: str = "",
) -> subprocess.CompletedProcess[str]:
    """Run a program and return its result, whatever its exit status.

    Raises OperationError if it is missing (`package` is the Debian package to suggest, if any), cannot be run, prints
    too much or exceeds `limit_s`. It is then killed and, unless `leave_behind` is set, waited for. `shown`
    replaces a command line that may contain a password in messages.
    """
    shown = shown or " ".join(words)
    try:
        process = subprocess.Popen(
            words,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={"PATH": os.environ.get("PATH") or PROGRAM_PATH, "LC_ALL": "C.UTF-8", **(environment or {})},
        )
        try:
            output, errors = _communicate_bounded(process, limit_s)
        except (subprocess.TimeoutExpired, _OutputLimitError):
            process.kill()
            if not leave_behind:
                process.wait()
            raise
        return subprocess.CompletedProcess(words, process.returncode, output, errors)
    except FileNotFoundError:
        remedy = suggest_install(package, "install it with: ") if package else "install it on every node"
        raise OperationError(
            Exit.NOT_INSTALLED, f'the program "{words[0]}" is not installed; {remedy}'
        ) from None
    except subprocess.TimeoutExpired:
        raise OperationError(
            Exit.GENERIC, f'"{shown}" timed out after {limit_s:g} s; see the kernel log: dmesg'
        ) from None
    except _OutputLimitError:
        text = f'"{shown}" printed more than {REPORT_BYTES_MAX // 2**20} MiB and was killed; try it manually'
        raise OperationError(Exit.GENERIC, text) from None
    except OSError as error:
        raise OperationError(Exit.GENERIC, f'cannot run "{shown}": {error.strerror}') from None


def _communicate_bounded(process: subprocess.Popen[bytes], limit_s: float) -> tuple[str, str]:
    """Like Popen.communicate, but with bounded output. Raises TimeoutExpired, _OutputLimitError."""
    assert process.stdin
    assert process.stdout
    assert process.stderr
    give_up = time.monotonic() + limit_s
    process.stdin.close()
    output, errors = bytearray(), bytearray()
    with selectors.PollSelector() as selector, process.stdout, process.stderr:
        selector.register(process.stdout, selectors.EVENT_READ, output)
        selector.register(process.stderr, selectors.EVENT_READ, errors)
        while selector.get_map():
            if (left_s := give_up - time.monotonic()) <= 0:
                raise subprocess.TimeoutExpired(process.args, limit_s)
            for key, _ in selector.select(left_s):
                if data := os.read(key.fd, _PIECE_BYTES):
                    key.data.extend(data)
                else:
                    selector.unregister(key.fileobj)
            if len(output) + len(errors) > REPORT_BYTES_MAX:
                raise _OutputLimitError
    process.wait(max(0.0, give_up - time.monotonic()))
    return _decode_output(output), _decode_output(errors)


def _decode_output(data: bytearray) -> str:
    return data.decode(errors="replace").replace("\r\n", "\n").replace("\r", "\n")


def run_checked(
    words: Sequence[str],
    *,
    package: str,
    limit_s: float = RUN_S_MAX,
    environment: Mapping[str, str] | None = None,
    shown: str = "",
) -> str:
    """Run a program and return its output. Raises OperationError with its error message if it fails."""
    ended = run_program(words, package=package, limit_s=limit_s, environment=environment, shown=shown)
    if ended.returncode == 0:
        return ended.stdout
    raise OperationError(Exit.GENERIC, f'"{shown or " ".join(words)}" failed: {summarize_failure(ended)}')


def summarize_failure(ended: subprocess.CompletedProcess[str]) -> str:
    """Return a failed program's output as one line, or its exit status if it printed nothing."""
    text = " ".join((ended.stderr.strip() or ended.stdout).split())[-_WORDS_MAX:]
    if text:
        return text
    return (
        f"exit {ended.returncode}" if ended.returncode >= 0 else (f"terminated by signal {-ended.returncode}")
    )
