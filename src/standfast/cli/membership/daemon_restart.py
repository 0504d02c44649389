"""standfast node restart-daemon: restarts the local daemon, for example after an upgrade, while services keep running."""

from collections.abc import Callable
from itertools import count
from typing import TextIO

from standfast.command_line.declaration import Command, Invocation
from standfast.errors import UnreachableError
from standfast.linux.waiting import wait_until
from standfast.operations import daemon_client
from standfast.wire.control.daemon import DaemonReport, GetDaemon, RestartDaemon
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, GetStatus, Status
from standfast.wire.protocol_versions import CLUSTER_TOO_OLD, PROTOCOL_VERSION_MIN

ANSWER_S_MAX = 10.0  # longest wait for one answer
WAIT_S_MAX = 60.0  # longest wait for the services' agents, and then for the new daemon
PAUSE_S = 0.2
REPEAT_POLLS = (
    50  # a request is repeated this often during a start, which may have begun to wait for an address
)


class _RestartTimeoutError(Exception):
    """A step of the restart timed out."""


@Command(
    "standfast node restart-daemon",
    description='To stop the services as well, use "standfast node stop".',
    getopt=True,
)
def main(args: Invocation, ask: daemon_client.DaemonRequestSender | None = None) -> int:
    """Restart the daemon and wait until it is an active member again."""
    ask = ask or daemon_client.make_daemon_client(args.environ)
    try:
        if _is_cluster_too_old(ask):
            args.print_error(f"the daemon was not restarted: {CLUSTER_TOO_OLD}")
            return 1
        before = _fetch_incarnation(ask)
        refusal = _request_restart_when_idle(ask, args.out)
        if refusal:
            args.print_error(refusal)
            return 1
        _wait_until(
            lambda: _has_restarted(ask, before),
            "the restarted daemon has not joined the cluster; check its log",
        )
        status = daemon_client.extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    except (UnreachableError, _RestartTimeoutError) as error:
        args.print_error(error)
        return 1
    here = next(node.name for node in status.nodes if node.local)
    kept = sum(service.owner == here for service in status.services or ())
    args.out.write(f"the daemon on {here} has restarted; services here: {kept}\n")
    return 0


def _is_cluster_too_old(ask: daemon_client.DaemonRequestSender) -> bool:
    """Return True if the cluster would refuse the installed release, and leave this node's services without a daemon."""
    status = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
    if not isinstance(status, Status):
        return False
    is_member = status.has_state or status.synced  # the earliest releases do not report their protocol
    return is_member and status.protocol < PROTOCOL_VERSION_MIN


def _request_restart_when_idle(ask: daemon_client.DaemonRequestSender, out: TextIO) -> str:
    """Request the restart once no resource agent is running. Return the reason for a refusal, or ""."""
    answers: list[Answer] = []
    polls = count()

    def is_answered() -> bool:
        if next(polls) % REPEAT_POLLS and _has_local_transition(
            ask
        ):  # each request is a line in the event log
            return False
        answer = ask(RestartDaemon(), timeout_s=ANSWER_S_MAX)
        answers.append(answer)
        if isinstance(answer, Failure) and answer.code == "daemon-at-work":
            if len(answers) == 1:
                out.write(f"{answer.text}; waiting\n")
                out.flush()
            return False
        return True

    _wait_until(is_answered, "services are still being started or stopped here; try again later")
    return (
        ""
        if isinstance(answers[-1], Acknowledged)
        else daemon_client.describe_unexpected_response(answers[-1])
    )


def _has_local_transition(ask: daemon_client.DaemonRequestSender) -> bool:
    """Return True if the status shows a service that is starting or stopping on this node."""
    status = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
    if not isinstance(status, Status):
        return False
    here = {node.name for node in status.nodes if node.local}
    return any(
        service.owner in here and service.state in ("starting", "stopping")
        for service in status.services or ()
    )


def _has_restarted(ask: daemon_client.DaemonRequestSender, before: str) -> bool:
    try:
        status = ask(GetStatus(), timeout_s=ANSWER_S_MAX)
        return (
            isinstance(status, Status)
            and not status.unavailable
            and any(node.local and node.manager for node in status.nodes)
            and _fetch_incarnation(ask) not in ("", before)
        )
    except UnreachableError:
        return False


def _fetch_incarnation(ask: daemon_client.DaemonRequestSender) -> str:
    report = ask(GetDaemon(), timeout_s=ANSWER_S_MAX)
    return report.incarnation if isinstance(report, DaemonReport) else ""


def _wait_until(condition: Callable[[], bool], otherwise: str) -> None:
    if not wait_until(condition, WAIT_S_MAX, PAUSE_S):
        raise _RestartTimeoutError(otherwise)
