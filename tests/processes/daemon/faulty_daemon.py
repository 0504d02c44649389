"""Runs the daemon with the faults that files in its root directory switch on, and lists the event loop's file access."""

import _thread
import os
import sys
import threading
import time
from pathlib import Path

from standfast.cluster.participant_events import RequestSubmitted
from standfast.node.daemon import program

ROOT = Path(os.environ.get("STANDFAST_PREFIX", "/run/faults"))
FILE_EVENTS = (
    "open",
    "os.remove",
    "os.rename",
    "os.mkdir",
    "os.listdir",
    "os.scandir",
    "os.chmod",
    "os.utime",
)


def inject_fault(module: str, name: str, applies=lambda _: True) -> None:
    """Make a function raise while the file of its name exists."""
    original = getattr(sys.modules[module], name)

    def call(*args, **kwargs):
        if (ROOT / name).exists() and applies(args):
            raise RuntimeError("injected")
        return original(*args, **kwargs)

    for user in list(sys.modules.values()):
        for alias in [key for key, value in getattr(user, "__dict__", {}).items() if value is original]:
            setattr(user, alias, call)


def read_seconds(name: str) -> float:
    """Return the number that a symbolic link holds, or 0. Reading a link needs no file descriptor."""
    try:
        return float((ROOT / name).readlink().name)
    except OSError:
        return 0


def inject_host_faults() -> None:
    """Shift the wall clock by the seconds in the link `clock`, and delay each disk flush by those in `fsync`."""
    read_real_ns, fsync = time.time_ns, os.fsync

    def flush(file) -> None:
        began_s = time.monotonic()
        while time.monotonic() - began_s < read_seconds("fsync"):
            time.sleep(0.1)
        fsync(file)

    time.time_ns = lambda: read_real_ns() + int(read_seconds("clock")) * 10**9
    time.time = lambda: time.time_ns() / 1e9
    os.fsync = os.fdatasync = flush


def report_file_access(event: str, args: tuple[object, ...]) -> None:
    if event in FILE_EVENTS and _thread.get_ident() == threading.main_thread().ident:
        path = str(args[0])
        is_on_disk = (
            path.startswith("/") and not path.startswith(("/proc", "/sys", "/dev")) and "/run/" not in path
        )
        if is_on_disk and (ROOT / "audit").exists():
            os.write(1, f"on the loop: {event} {path}\n".encode())


if __name__ == "__main__":
    inject_fault("_thread", "start_new_thread")
    inject_fault(
        "standfast.services.scheduler.coordinator_decisions",
        "decide_next_step",
        lambda args: args[0].name == "service:new",
    )
    inject_fault(
        "standfast.cluster.services.scheduler_input",
        "update_context_cache",
        lambda args: 'name="new"' in args[0].document,
    )
    inject_fault("standfast.cluster.explanation.status", "build_cluster_status")
    inject_fault("standfast.cluster.replication.log", "on_message")
    inject_fault("standfast.cluster.decide", "_decide_leave")
    inject_fault("standfast.cluster.decide", "_decide_drain")
    inject_fault("standfast.cluster.decide", "propose_config_step")
    inject_fault("standfast.cluster.decide", "propose_fence_on_failed_stop")
    inject_fault("standfast.node.control.service_handler", "validate_permanent_operation")
    inject_fault("standfast.node.control.config_handler", "list_added_conflicts")
    inject_fault("standfast.cluster.participant", "step", lambda args: isinstance(args[1], RequestSubmitted))
    inject_host_faults()
    sys.addaudithook(report_file_access)
    program.run()
