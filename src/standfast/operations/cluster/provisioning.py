"""Installs a cluster's files on machines, and starts and stops nodes."""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, suppress

from standfast.errors import StandfastError
from standfast.linux.waiting import pause
from standfast.operations.cluster.context import ClusterContext, undo_on_failure
from standfast.operations.cluster.preflight import Facts, find_node_status, inspect_nodes
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.steps.node_steps import (
    ALERTS_FILE,
    AskDaemon,
    ExportFiles,
    InstallAlerts,
    InstallFiles,
    NodeFiles,
    RevertFiles,
    compute_key_digest,
)

DAEMON_CHECK_S = 15.0  # longer than the restart of a daemon
POLL_S = 0.5
STATUS_S_MAX = 5.0
SETTLE_S = 2.0  # covers the gap between two steps of the scheduler


def export_files(context: ClusterContext, node: str) -> NodeFiles:
    """Return a node's files. Raises StandfastError."""
    context.access.connect([node])
    files = context.access.run_step(node, ExportFiles()).files
    assert files is not None
    return files


@contextmanager
def install_files(
    context: ClusterContext, nodes: Collection[str], files: NodeFiles, *, overwrite: bool = False
) -> Iterator[None]:
    """Install files on stopped nodes. If that or the block fails, put the previous files back.

    The service that sends alerts is started after the block, so that it does not report a daemon that has yet to start.
    """
    if not nodes:
        yield
        return
    access, paths = context.access, tuple(file.path for file in files.site_files)
    previous = access.map(nodes, lambda node: export_files(context, node))

    def revert(node: str) -> None:
        access.run_step(node, RevertFiles(previous[node], compute_key_digest(files.key), paths))

    with undo_on_failure(
        context, f"restoring the files of {', '.join(nodes)}", lambda: access.map(nodes, revert)
    ):
        context.reporter.report(f"Installing the configuration and key on {', '.join(nodes)}")
        access.map(nodes, lambda node: access.run_step(node, InstallFiles(files, overwrite)))
        yield
    start_alerts(context, nodes, files)


def start_alerts(context: ClusterContext, nodes: Collection[str], files: NodeFiles) -> None:
    """Make the nodes send the alerts that these files configure, if any. A failure is only a warning."""
    if text := _find_alert_settings(files):
        try:
            context.access.map(nodes, lambda node: context.access.run_step(node, InstallAlerts(text)))
        except StandfastError as error:
            context.reporter.warn(f"a new node sends no alerts ({error}); run: standfast alert sync")


def lacks_alerts(context: ClusterContext, node: str, files: NodeFiles) -> bool:
    """Return True if a node could send the alerts of these files, has no other settings, and does not send them."""
    text = _find_alert_settings(files)
    with suppress(StandfastError):
        return bool(text) and context.access.run_step(node, InstallAlerts(text, text, dry_run=True)).changed
    return False


def enable_nodes(context: ClusterContext, nodes: Collection[str]) -> None:
    """Make configured nodes start at boot, by repeating the installation of their own files."""
    access = context.access
    access.map(nodes, lambda node: access.run_step(node, InstallFiles(export_files(context, node))))


def list_stopped_nodes(facts: Facts) -> list[str]:
    """Return the nodes on which `standfast node start` has something to start."""
    return [
        node
        for node, found in facts.items()
        if found.status is None or any(node.local and node.manager_stopped for node in found.status.nodes)
    ]


def start_nodes(context: ClusterContext, facts: Facts) -> None:
    """Start the stopped nodes together, and wait until all nodes of `facts` are members. Raises StandfastError."""
    launch_nodes(context, facts)
    wait_for_members(context, facts)


def launch_nodes(context: ClusterContext, facts: Facts) -> None:
    """Start the stopped nodes together, without waiting for them to join. Raises StandfastError."""

    def start(node: str) -> None:
        engine = (
            () if facts[node].is_enabled is None else ("--engine", "corosync")
        )  # as the unit does at boot
        context.access.run(node, "node", "start", "--no-wait", *engine)

    if stopped := list_stopped_nodes(facts):
        context.reporter.report(f"Starting {', '.join(stopped)}")
        context.access.map(stopped, start)


def stop_nodes(context: ClusterContext, nodes: Collection[str], *options: str) -> None:
    """Run `standfast node stop` on the nodes, whose losses the caller has checked. Raises StandfastError."""

    def stop(node: str) -> None:
        try:
            context.access.run(node, "node", "stop", "--no-check", *options, timeout_s=None)
        except StandfastError as error:
            if 'unknown option "--no-check"' not in str(error):
                raise
            context.access.run(node, "down", *options, timeout_s=None)  # it runs 0.4.0

    context.access.map(nodes, stop, make_stop_reporter(context, nodes))


def make_stop_reporter(context: ClusterContext, nodes: Collection[str]) -> Callable[[], None]:
    """Return a function that reports what these stopping nodes are waiting for, whenever that has changed."""
    shown: dict[str, str] = {}

    def report() -> None:
        for node in nodes:
            with suppress(StandfastError):  # its daemon may have exited
                status = context.access.run_step(
                    node, AskDaemon(GetStatus(), STATUS_S_MAX), 2 * STATUS_S_MAX
                ).answer
                if isinstance(status, Status) and (text := _describe_stop_wait(status, node)) != shown.get(
                    node
                ):
                    shown[node] = text
                    context.reporter.report(f"Waiting: {text}")

    return report


def _describe_stop_wait(status: Status, node: str) -> str:
    if status.full_stop is not None:
        return status.full_stop.detail
    names = ", ".join(service.name for service in status.services or () if service.owner == node)
    return f"still stopping {names} on {node}" if names and not status.maintenance else f"{node} is leaving"


def wait_for_members(
    context: ClusterContext,
    nodes: Collection[str],
    list_pending: Callable[[Status], list[str] | None] = lambda _: None,
) -> None:
    """Wait until the nodes are members of a quorate cluster. Raises StandfastError.

    Then wait until `list_pending` returns None. An empty list from it means that the status must settle first.
    """
    observer = min(nodes, key=lambda node: not context.access.is_local(node))
    deadline, shown = time.monotonic() + context.timeout_s, ""
    require_daemons = make_daemon_check(context, nodes)
    while True:
        status = inspect_nodes(context, [observer])[observer].status
        if status is None:
            pending: list[str] | None = [f"the daemon on {observer} does not respond"]
        else:
            pending = _list_missing_members(status, nodes) or list_pending(status)
        if pending is None:
            return
        require_daemons()
        text = ", ".join(pending)
        if text and time.monotonic() >= deadline:
            raise StandfastError(
                f'timed out after {context.timeout_s} s: {text}; check the firewalls ("standfast cluster ports") and '
                '"journalctl -u standfastd", or raise --timeout',
                code="step-failed",
            )
        if text and text != shown:
            context.reporter.report(f"Waiting: {text}")
        shown = text
        pause(POLL_S if text else SETTLE_S)


def make_daemon_check(context: ClusterContext, nodes: Collection[str]) -> Callable[[], None]:
    """Return a function to call while waiting for started nodes. It raises StandfastError if a daemon stays stopped.

    An unreachable node may be rebooting, and is awaited.
    """
    due, stopped = time.monotonic() + DAEMON_CHECK_S, set[str]()

    def is_stopped(node: str) -> bool:
        with suppress(StandfastError):
            return not inspect_nodes(context, [node])[node].is_running
        return False

    def check() -> None:
        nonlocal due, stopped
        if time.monotonic() >= due:
            earlier, stopped = stopped, set(filter(is_stopped, nodes))
            due = time.monotonic() + DAEMON_CHECK_S
            if names := ", ".join(sorted(earlier & stopped)):
                raise StandfastError(
                    f"the daemon has exited or was stopped meanwhile on {names}; repeat the command, or see the "
                    "cause there with: standfast node start",
                    code="step-failed",
                )

    return check


def _find_alert_settings(files: NodeFiles) -> str:
    return next(
        (file.data.decode(errors="replace") for file in files.site_files if file.path == ALERTS_FILE), ""
    )


def _list_missing_members(status: Status, nodes: Collection[str]) -> list[str]:
    absent = [name for name in nodes if not ((node := find_node_status(status, name)) and node.manager)]
    return [f"{name} has not joined" for name in absent] + (
        [] if status.quorate else ["the cluster has no quorum"]
    )
