"""Runs the operator's command on this node, with output to the rollout log. Standfast never kills the command."""

import os
import pwd
import shlex
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from standfast.decoding import collapse_to_line
from standfast.linux.process_table import read_start_time
from standfast.wire.control.rollout import LINE_CHARS_MAX

LOG = "/var/log/cluster/rollout.log"
SHOWN_LINES_MAX = 10  # output lines per progress report
SHOWN_BYTES_MAX = 16 * 1024  # how much of the log's tail is read for them


class OperatorProcess:
    """One execution of the operator's command. Raises OSError if the program cannot be started."""

    def __init__(self, words: Sequence[str], environ: Mapping[str, str], node: str, log: int) -> None:
        """`log` is a file descriptor that is open for appending and reading."""
        os.write(log, f"--- {time.strftime('%Y-%m-%d %H:%M:%S')} {shlex.join(words)}\n".encode())
        self._log = log
        self._shown = os.fstat(log).st_size
        home = pwd.getpwuid(os.getuid()).pw_dir
        self.process = subprocess.Popen(
            words,
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            env={**environ, "HOME": home, "DEBIAN_FRONTEND": "noninteractive", "STANDFAST_NODE": node},
            start_new_session=True,
        )

    def read_new_output(self) -> tuple[str, ...]:
        """Return the last lines of the command's output since the previous call."""
        size = os.fstat(self._log).st_size
        begin = max(self._shown if self._shown <= size else 0, size - SHOWN_BYTES_MAX)
        text = os.pread(self._log, size - begin, begin).decode(errors="replace")
        self._shown = size
        lines = [line for raw in text.splitlines() if (line := collapse_to_line(raw, LINE_CHARS_MAX))]
        return tuple(lines[-SHOWN_LINES_MAX:])


def open_log(prefix: str) -> int:
    """Return the descriptor of the log, which only root reads. Raises OSError."""
    path = Path(f"{prefix}{LOG}")
    path.parent.mkdir(parents=True, exist_ok=True)
    return os.open(path, os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)


def is_command_running(pid: int) -> bool:
    """Whether a command that an earlier program has started still runs, as the leader of its session."""
    try:
        return read_start_time(pid) is not None and os.getsid(pid) == pid
    except OSError:
        return False


def describe_exit_status(status: int) -> str:
    """Describe a command's exit status."""
    if status >= 0:
        return f"the command exited with status {status}"
    return f"the command was killed by signal {-status} ({signal.strsignal(-status)})"
