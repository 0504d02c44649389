"""Waits for a started node to gain quorum and join the fence domain, then reports on its services."""

import time
from collections.abc import Callable

from standfast.errors import NotQuorateError, StandfastError
from standfast.linux.waiting import pause, poll
from standfast.node.files.node_paths import NodePaths
from standfast.node.startstop.daemon_call import fetch_daemon_status
from standfast.node.startstop.steps import Step, StepRunner
from standfast.this_machine.dlm_state import DlmFiles
from standfast.wire.control.protocol import NodeState, NodeStatus, Status

POLL_S = 0.1  # polling interval for the daemon's status
AWAY_S_MAX = 10.0  # how long a restarting daemon may be unreachable
FENCE_S_MAX = 300.0  # as FENCED_START_TIMEOUT
HINT_S = 10.0  # troubleshooting hints are shown after this time
_TRANSITION_STATES = ("starting", "recovering", "stopping")


def await_quorum(paths: NodePaths, steps: StepRunner, limit_s: float | None, hints: str) -> None:
    """Wait for quorum; `hints` says why nodes may be unreachable. Raises NotQuorateError on timeout, or StandfastError."""
    with steps.step("quorum", "Waiting for quorum") as step:
        status = _poll_status(
            paths, step, lambda s: s.quorate, _format_quorum_wait_message, limit_s=limit_s, hints=hints
        )
        if not status.quorate:
            raise NotQuorateError(
                f"no quorum within {limit_s:g} s: {_format_quorum_wait_message(status)}; start more nodes, this node keeps "
                f"waiting for them\n{hints}".rstrip(),
                code="not-quorate",
            )
        step.result = format_votes(status)


def await_fence_domain(paths: NodePaths, steps: StepRunner) -> None:
    """Wait until the node is a synchronized member and not a fencing victim. Raises StandfastError."""
    with steps.step("fence domain", "Joining the fence domain") as step:
        status = _poll_status(paths, step, _is_member, _explain_why_not_joined, limit_s=FENCE_S_MAX, hints="")
        if not _is_member(status):
            raise StandfastError(
                f"this node has not joined the fence domain after {FENCE_S_MAX:.0f} s: "
                f"{_explain_why_not_joined(status)}; the daemon keeps running, see: standfast status",
                code="not-member",
            )
        members = [node.name for node in status.nodes if node.membership.state is NodeState.MEMBER]
        step.result = f"members {', '.join(members)}"


def await_shared_storage(paths: NodePaths, steps: StepRunner) -> None:
    """Wait for the first attempt to start the lock manager and the mounts. The daemon retries a failure."""
    files = DlmFiles(paths.prefix)

    def is_decided(status: Status) -> bool:
        return files.error.exists() or any(node.victim for node in status.nodes)

    with steps.step("storage", "Starting shared storage") as step:
        _poll_status(
            paths,
            step,
            is_decided,
            lambda _: "waiting for the lock manager and the mounts",
            limit_s=FENCE_S_MAX,
            hints="",
        )
        if not files.error.exists():
            step.result = "not ready yet; see: standfast storage status"
        elif error := files.read_error():
            step.result = f"incomplete: {error}"


def report_service_summary(paths: NodePaths, steps: StepRunner, name: str) -> Status:
    """Report the running and pending services, and return the status. Raises StandfastError."""
    with steps.step("services", "Starting services") as step:
        status = _await_status(paths)
        step.result = format_service_summary(status, name)
    return status


def suggest_next_step(status: Status) -> str:
    """Return a suggestion for the operator's next step after the node has started."""
    away = [node.name for node in status.nodes if not node.online and not node.estranged]
    if away:
        return f"run the same command on {' and '.join(away)}"
    if status.maintenance is not None:
        return "the cluster is in maintenance mode; end it with: standfast cluster maintenance off"
    if status.services == ():
        return (
            "add services to a copy of cluster.conf (see: standfast config example), raise its "
            "config_version, then run: standfast config apply COPY"
        )
    return "standfast status shows what runs where, and standfast doctor checks for problems"


def format_votes(status: Status) -> str:
    """Format the current votes and the votes needed for quorum."""
    if status.election is None:
        return ""
    return f"votes {status.election.total_votes}, needed {status.election.quorum}"


def format_service_summary(status: Status, name: str) -> str:
    """Summarize in one line the services that run on node `name`, are in transition or are stopped."""
    services = [service for service in status.services or () if not service.idle]
    if not status.services:
        return "none is configured"
    here = [service for service in services if service.owner == name and service.state == "started"]
    in_progress = [service.name for service in services if service.state in _TRANSITION_STATES]
    stopped = [service.name for service in services if service.state in ("stopped", "recoverable")]
    parts = [f"{len(here)} of {len(services)} run here"]
    if in_progress:
        parts.append(f"in progress: {', '.join(in_progress)}")
    if stopped:
        parts.append(f"stopped or about to start: {', '.join(stopped)}")
    return "; ".join(parts)


def _poll_status(
    paths: NodePaths,
    step: Step,
    is_done: Callable[[Status], bool],
    describe: Callable[[Status], str],
    *,
    limit_s: float | None,
    hints: str,
) -> Status:
    """Poll the daemon until `is_done` or the timeout, and return the last status. Raises StandfastError."""
    began = time.monotonic()
    while True:
        status = _await_status(paths)
        passed_s = time.monotonic() - began
        if is_done(status) or (limit_s is not None and passed_s >= limit_s):
            return status
        if passed_s >= 1.0:
            step.note(describe(status))
        if hints and passed_s >= HINT_S:
            step.note(hints)
            hints = ""
        pause(POLL_S)


def _await_status(paths: NodePaths) -> Status:
    """Return the daemon's status, waiting through a restart. Raises StandfastError if the daemon has exited."""
    for _ in poll(AWAY_S_MAX, POLL_S):
        status = fetch_daemon_status(paths.control_socket)
        if status is not None:
            return status
    raise StandfastError(
        "standfastd has exited; see its log (journalctl -u standfastd, or "
        f"{paths.prefix}/var/log/cluster/standfastd.log), then try again with: standfast node start",
        code="daemon-ended",
    )


def _find_local_node(status: Status) -> NodeStatus | None:
    return next((node for node in status.nodes if node.local), None)


def _is_member(status: Status) -> bool:
    me = _find_local_node(status)
    return status.synced and me is not None and not me.victim and me.membership.state is NodeState.MEMBER


def _format_quorum_wait_message(status: Status) -> str:
    away = [node.name for node in status.nodes if not node.online and not node.estranged]
    idle = [
        node.name
        for node in status.nodes
        if node.online and not node.local and node.membership.state is not NodeState.MEMBER
    ]
    parts = [format_votes(status)]
    if away:
        parts.append(f"unreachable: {', '.join(away)}")
    if idle:
        parts.append(f"reachable, but the daemon has not joined yet: {', '.join(idle)}")
    return "; ".join(part for part in parts if part)


def _explain_why_not_joined(status: Status) -> str:
    me = _find_local_node(status)
    if me is not None and me.victim:
        return me.note or "this node is waiting to be fenced"
    return "\n".join(status.fencing) or status.unavailable
