"""Reloads the exports of an nfs-ganesha without a private bus by a signal, and reads the result from its log.

Earlier releases started the server this way, and it keeps running across an upgrade. The expected log messages are
those of versions 4.3 and 6.5 with EXPORT = INFO; any others count as a failure.

Source: ganesha-config(8), "Reloading Config".
"""

import os
import signal
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import time_left_s
from standfast.agents.program_output import open_output, output_path
from standfast.agents.servers.server_process import find_main_pid
from standfast.linux.waiting import poll

READ_S = 10.0  # timeout for reloading the exports

# The errors of a configuration come after "complete", so that only its own list shows what is exported.
_COMPLETE = "Reread exports complete"
_LIST = "Exports after update"
_REFUSED = "Errors processing block (EXPORT)"
_CRITICAL = " : CRIT :"

_POLL_S = 0.01


def reload_exports(env: Mapping[str, str], out: TextIO, number: int | None) -> str:
    """Make the server reload its exports. Return the error message, or "" on success.

    `number` is the ID of an export that must exist afterwards.
    """
    pid, output = find_main_pid(env), output_path(env)
    if pid is None:
        return "it is not running"
    with open_output(output, out) as log:  # truncates an oversized file
        begins_at = log.seek(0, os.SEEK_END)
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGHUP)
    text = ""
    for _ in poll(min(READ_S, time_left_s(env)), _POLL_S):
        if find_main_pid(env) != pid:
            break
        text = _read_log_from(output, begins_at)
        if number is None and _COMPLETE in text:
            return ""
        if number is not None and f" {number:5d} pseudo " in text.partition(_LIST)[2]:
            return ""
        if number is not None and _REFUSED in text:
            break
    complaints = [line.partition(_CRITICAL)[2].strip() for line in text.splitlines() if _CRITICAL in line]
    return complaints[0] if complaints else "no reason was logged"


def _read_log_from(output: Path, begins_at: int) -> str:
    with suppress(OSError), output.open("rb") as log:
        log.seek(begins_at)
        return log.read().decode(errors="replace")
    return ""
