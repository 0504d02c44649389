"""The lab supervisor. However it exits, the lab's processes, namespaces and files are removed.

The outer process enters the lab's namespaces (through a user namespace if unprivileged), waits for the inner
process and cleans up. The inner process is PID 1 of the lab, so the kernel kills all other processes when it
exits. It also exits if the outer process dies.
"""

import asyncio
import contextlib
import os
import shutil
import signal
import sys
import traceback
from collections.abc import Sequence
from pathlib import Path

from msgspec import json, structs

from standfast.errors import StandfastError
from standfast.lab import isolation, processes
from standfast.lab.laboratory import LabServer
from standfast.lab.layout import LabLayout, LabPaths, describe_namespace_requirement, read_layout
from standfast.lab.realtime_guard import guard_realtime_processes
from standfast.linux import kernel_calls

READY = "ready"
PROGRESS = "progress"
FAILED = "failed"
RELEASE = b"r"  # written by the lab's owner to keep the lab running after it exits


def main(arguments: Sequence[str]) -> int:
    """Run a lab in the background. The arguments are DIRECTORY and the descriptors PROGRESS, OWNER and LOCK.

    PROGRESS receives `progress TEXT` lines, then `ready` or `failed TEXT`. If the OWNER pipe closes before
    RELEASE is written, the lab is removed. LOCK stays locked until the lab has shut down.
    """
    if os.fork() != 0:
        os._exit(0)
    os.setsid()
    place = LabPaths(directory=Path(arguments[0]))
    progress, owner, lock = (int(argument) for argument in arguments[1:4])
    for descriptor in (progress, owner, lock):
        os.set_inheritable(descriptor, False)
    layout = read_layout(place.layout)
    if layout.isolated:
        refusal = isolation.find_namespace_problem()
        if refusal:
            if layout.corosync:
                _report_progress(
                    progress,
                    FAILED,
                    describe_namespace_requirement(f"namespaces are not available ({refusal})"),
                )
                shutil.rmtree(place.directory, ignore_errors=True)
                return 1
            layout = structs.replace(layout, isolated=False, fallback=refusal)
            _report_progress(
                progress,
                PROGRESS,
                f"namespaces are not available ({refusal}); using loopback addresses",
            )
    place.layout.write_bytes(json.encode(layout))
    try:
        if layout.isolated:
            isolation.enter_lab_namespaces()
        else:
            kernel_calls.set_child_subreaper()
        return _supervise_inner(layout, progress, owner)
    except OSError as failure:
        _report_progress(progress, FAILED, str(failure))
        return 1
    finally:
        shutil.rmtree(place.directory, ignore_errors=True)


def _supervise_inner(layout: LabLayout, progress: int, owner: int) -> int:
    """Run the inner process, then kill any processes that it left behind."""
    life, our_life = os.pipe()
    inner = os.fork()
    if inner == 0:
        status = 1
        try:
            os.close(our_life)
            status = _run_inner(layout, progress, owner, life)
        finally:
            if status:
                traceback.print_exc()
            os._exit(status)
    os.close(life)
    os.close(progress)
    os.close(owner)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda number, _frame: processes.signal_one(inner, number))
    _, status = os.waitpid(inner, 0)
    if not layout.isolated:
        asyncio.run(processes.kill_descendants(os.getpid()))
    return os.waitstatus_to_exitcode(status)


def _run_inner(layout: LabLayout, progress: int, owner: int, life: int) -> int:
    try:
        if layout.isolated:
            isolation.mount_proc()
        else:
            kernel_calls.set_child_subreaper()
        with guard_realtime_processes() if layout.corosync else contextlib.nullcontext():
            asyncio.run(_run_lab(layout, progress, owner, life))
    except (OSError, StandfastError) as failure:
        _report_progress(progress, FAILED, str(failure))
        return 1
    return 0


async def _run_lab(layout: LabLayout, progress: int, owner: int, life: int) -> None:
    loop = asyncio.get_running_loop()
    lab = LabServer(layout, lambda text: _report_progress(progress, PROGRESS, text))
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        loop.add_signal_handler(number, lab.stop)

    def hear_owner() -> None:
        loop.remove_reader(owner)
        if os.read(owner, 1) != RELEASE:
            lab.stop()

    loop.add_reader(owner, hear_owner)
    loop.add_reader(life, lab.stop)

    def ready() -> None:
        _report_progress(progress, READY, "")
        os.close(progress)

    await lab.run(ready)


def _report_progress(progress: int, word: str, text: str) -> None:
    with contextlib.suppress(OSError):  # the lab's owner may have exited
        os.write(progress, f"{word} {' '.join(text.split())}".rstrip().encode() + b"\n")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
