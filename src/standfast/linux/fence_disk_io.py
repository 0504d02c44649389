"""Runs the procedures of wire/fence_mailbox.py on real disks."""

import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from queue import Empty, SimpleQueue

from standfast.linux.block_device import DirectDisk, DiskError
from standfast.linux.process_table import list_other_pids, read_proc_file
from standfast.wire.fence_disk_format import SECTORS, DiskContentError
from standfast.wire.fence_mailbox import IO_MS_MAX, DiskProcedure, Read


def run_procedure[T](path: str, procedure: DiskProcedure[T], *, must_be_writable: bool = True) -> T | str:
    """Return the procedure's result, or a clause that explains its failure. Blocks while the disk hangs.

    The disk is opened each time, because its path may lead to another device after a reconnect. It is opened for writing
    only to write, because udev examines a disk again whenever a writer closes it.
    """
    try:
        with DirectDisk(path) as disk:
            size = disk.device.sector_size
            if must_be_writable and disk.device.read_only:
                return "it is read-only"
            if disk.device.size < SECTORS * size:
                return f"it is smaller than {SECTORS * size:,} bytes"
            request = next(procedure)
            while True:
                data = b""
                if isinstance(request, Read):
                    data = disk.read(request.sector * size, request.count * size)
                else:
                    with DirectDisk(path, writable=True) as writer:
                        if writer.device.number != disk.device.number:
                            return "its path now leads to another device"
                        writer.write(request.sector * size, request.data)
                request = procedure.send([data[at : at + size] for at in range(0, len(data), size)])
    except StopIteration as end:
        result: T = end.value
        return result
    except OSError as failure:
        return failure.strerror or str(failure)
    except DiskError as failure:
        return failure.problem
    except DiskContentError as failure:
        return str(failure)


def run_procedures[T](
    procedures: Mapping[str, DiskProcedure[T]], *, must_be_writable: bool = True
) -> Iterator[tuple[str, T | str]]:
    """Run one procedure per path concurrently, and yield each path with its result as it finishes or times out."""
    results: SimpleQueue[tuple[str, T | str]] = SimpleQueue()

    def run(path: str) -> None:
        results.put((path, run_procedure(path, procedures[path], must_be_writable=must_be_writable)))

    for path in procedures:
        threading.Thread(target=run, args=(path,), daemon=True).start()
    pending, deadline = list(procedures), time.monotonic() + IO_MS_MAX / 1000
    with suppress(Empty):
        while pending:
            path, result = results.get(timeout=max(0, deadline - time.monotonic()))
            pending.remove(path)
            yield path, result
    for path in pending:
        yield path, f"it did not respond within {IO_MS_MAX // 1000} s"


def describe_running_sbd() -> str:
    """Return an error message if the sbd daemon runs, since it erases messages; otherwise ""."""
    for pid in list_other_pids():
        with suppress(OSError):
            if read_proc_file(pid, "cmdline").startswith(b"sbd: inquisitor"):
                return (
                    f"the sbd daemon is running (pid {pid}); run systemctl disable sbd, and reboot this node"
                )
    return ""
