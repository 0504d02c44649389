"""Runs a module that collects data from this node's files in a subprocess, so that a hung disk cannot block the daemon."""

import asyncio
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import ExitStack

from standfast.linux.kernel_calls import create_memfd
from standfast.node.agents.output import extract_last_line
from standfast.node.agents.process import ChildProcess, terminate_group
from standfast.wire.control.support import WORD_CHARS_MAX


async def run_collector(
    words: Sequence[str], environment: Sequence[tuple[str, str]], timeout_s: float, request: bytes = b""
) -> tuple[str, str]:
    """Run a module with its arguments and with `request` as its input. Return (its last line, ""), or ("", error)."""
    try:
        with ExitStack() as descriptors:
            descriptors.callback(os.close, given := create_memfd("request"))
            descriptors.callback(os.close, output := create_memfd("collected"))
            os.pwrite(given, request, 0)
            command = (sys.executable, "-m", *words)
            process = ChildProcess(command, environment=tuple(environment), given=given, output=output)
            await asyncio.wait((process.ended,), timeout=timeout_s)
            if not process.ended.done():
                process.signal(signal.SIGKILL)
                assert process.pid is not None
                await terminate_group(process.pid)
                return "", f"data collection timed out after {timeout_s:.0f} s"
            printed = os.pread(output, WORD_CHARS_MAX, 0).decode(errors="replace")
            if process.ended.result().status != 0:
                return "", f"data collection failed: {extract_last_line(printed)}"
            return printed.strip().rpartition("\n")[2], ""
    except OSError as failure:
        return "", f"data collection failed: {failure.strerror}"
