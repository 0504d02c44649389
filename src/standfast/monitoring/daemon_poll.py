"""Polls the local daemon without special privileges. A dead or hung daemon is a result, not an error.

The results go to monitoring systems and alert receivers, so they are reduced to their public form even for root.
"""

import time
from contextlib import suppress

from msgspec import Struct

from standfast.disclosure.public_answers import make_answer_public
from standfast.disclosure.public_status import make_status_public
from standfast.errors import UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender, extract_status
from standfast.wire.control.daemon import DaemonReport, GetDaemon
from standfast.wire.control.fencing import FenceReport, GetFencing
from standfast.wire.control.monitoring import GetMonitoring, Monitoring
from standfast.wire.control.protocol import Call, GetStatus, Status
from standfast.wire.management.ricci import Daemon

LOOK_S_MAX = 3.0  # for all requests of one poll; Prometheus times out after 10 s
_GONE = frozenset({"daemon-down", "daemon-died"})


class PollResult(Struct, frozen=True, kw_only=True):
    """The result of one poll. `because` says why there is no status. Other answers may be missing even with a status."""

    daemon: Daemon
    because: str = ""
    is_planned: bool = False  # the daemon was stopped on request
    is_booting: bool = (
        False  # the node has not joined since the boot, which is recent or which a peer reports
    )
    took_s: float = 0.0  # until the status request succeeded or failed
    status: Status | None = None
    fencing: FenceReport | None = None
    monitoring: Monitoring | None = None
    report: DaemonReport | None = None


def poll_daemon[T](ask: DaemonRequestSender, *, sends_alerts: bool = False) -> PollResult:
    """Poll the daemon, waiting at most LOOK_S_MAX. `sends_alerts` is as in GetMonitoring."""
    began_s = time.monotonic()
    try:
        status = extract_status(ask(GetStatus(), timeout_s=LOOK_S_MAX))
    except UnreachableError as failure:
        daemon = Daemon.DOWN if failure.code in _GONE else Daemon.SILENT
        return PollResult(
            daemon=daemon, because=failure.brief or str(failure), took_s=time.monotonic() - began_s
        )
    took_s = time.monotonic() - began_s

    def more(call: Call, kind: type[T]) -> T | None:
        with suppress(UnreachableError):
            answer = ask(call, timeout_s=began_s + LOOK_S_MAX - time.monotonic())
            answer = make_answer_public(answer)
            return answer if isinstance(answer, kind) else None
        return None

    fencing = more(GetFencing(), FenceReport)
    return PollResult(
        daemon=Daemon.RUNNING,
        took_s=took_s,
        status=make_status_public(status),
        monitoring=more(GetMonitoring(sends_alerts), Monitoring),
        report=more(GetDaemon(), DaemonReport),
        fencing=fencing,
    )


def get_local_node_name(status: Status) -> str:
    """Return the name of the node that has answered."""
    return next((node.name for node in status.nodes if node.local), f"node {status.local}")


def now_ms() -> int:
    """Return the current Unix time in milliseconds."""
    return time.time_ns() // 1_000_000
