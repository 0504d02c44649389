"""Installs a cluster's files on machines, and starts and stops nodes."""

import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager

from standfast.cli.cluster.operation import Operation
from standfast.cli.cluster.preflight import Facts, find_node_status, inspect_nodes
from standfast.cli.services.wait import QUIET_S, assess_status
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.parse import BYTES_MAX
from standfast.errors import ConfError, StandfastError
from standfast.this_machine.conf_file import read_file
from standfast.wire.node_steps import ExportFiles, InstallFiles, NodeFiles, RevertFiles, compute_key_digest
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

POLL_S = 0.5


def read_local_cluster(operation: Operation) -> Cluster:
    """Return this machine's cluster.conf. Raises ConfError."""
    path = paths_under(operation.args.environ.get(PREFIX_VARIABLE, "")).cluster_conf
    try:
        return load_cluster(path, read_file(path, BYTES_MAX))
    except OSError as error:
        remedy = (
            "run this command as root on a cluster node, or create a cluster with: standfast cluster setup"
        )
        raise ConfError(f"{path}: cannot read: {error.strerror}; {remedy}", code="conf-unreadable") from error


def export_files(operation: Operation, node: str) -> NodeFiles:
    """Return a node's files. Raises StandfastError."""
    operation.access.connect([node])
    files = operation.access.run_step(node, ExportFiles()).files
    assert files is not None
    return files


@contextmanager
def install_files(
    operation: Operation, nodes: Collection[str], files: NodeFiles, *, overwrite: bool = False
) -> Iterator[None]:
    """Install files on stopped nodes. If that or the block fails, put the previous files back."""
    if not nodes:
        yield
        return
    access, paths = operation.access, tuple(file.path for file in files.site_files)
    previous = access.map(nodes, lambda node: export_files(operation, node))

    def revert(node: str) -> None:
        access.run_step(node, RevertFiles(previous[node], compute_key_digest(files.key), paths))

    with operation.undo_on_failure(
        f"restoring the files of {', '.join(nodes)}", lambda: access.map(nodes, revert)
    ):
        operation.report(f"Installing the configuration and key on {', '.join(nodes)}")
        access.map(nodes, lambda node: access.run_step(node, InstallFiles(files, overwrite)))
        yield


def enable_nodes(operation: Operation, nodes: Collection[str]) -> None:
    """Make configured nodes start at boot, by repeating the installation of their own files."""
    access = operation.access
    access.map(nodes, lambda node: access.run_step(node, InstallFiles(export_files(operation, node))))


def list_stopped_nodes(facts: Facts) -> list[str]:
    """Return the nodes on which `standfast up` has something to start."""
    return [
        node
        for node, found in facts.items()
        if found.status is None or any(one.local and one.manager_stopped for one in found.status.nodes)
    ]


def start_nodes(operation: Operation, facts: Facts) -> None:
    """Start the stopped nodes together, and wait until all nodes of `facts` are members. Raises StandfastError."""

    def start(node: str) -> None:
        engine = (
            () if facts[node].is_enabled is None else ("--engine", "corosync")
        )  # as the unit does at boot
        operation.access.run(node, "up", "--no-wait", *engine)

    if stopped := list_stopped_nodes(facts):
        operation.report(f"Starting {', '.join(stopped)}")
        operation.access.map(stopped, start)
    wait_for_members(operation, facts)


def wait_for_members(operation: Operation, nodes: Collection[str]) -> None:
    """Wait until the nodes are members of a quorate cluster. Raises StandfastError."""
    _wait_for_cluster(operation, list(nodes), with_services=False)


def wait_for_services(operation: Operation, nodes: Collection[str]) -> None:
    """With --wait, wait until the services have settled. Raises StandfastError unless they all run."""
    if operation.args.wait and not operation.args.dry_run:
        _wait_for_cluster(operation, list(nodes), with_services=True)


def stop_nodes(operation: Operation, nodes: Collection[str]) -> None:
    """Run `standfast down` on the nodes. Raises StandfastError."""
    operation.access.map(nodes, lambda node: operation.access.run(node, "down", timeout_s=None))


def _wait_for_cluster(operation: Operation, nodes: list[str], *, with_services: bool) -> None:
    observer = min(nodes, key=lambda node: not operation.access.is_local(node))
    deadline, shown, previous = time.monotonic() + operation.args.timeout, "", None
    while True:
        status = inspect_nodes(operation, [observer])[observer].status
        if status is None:
            pending = [f"the daemon on {observer} does not respond"]
        else:
            pending = [
                f"{n} has not joined"
                for n in nodes
                if not ((one := find_node_status(status, n)) and one.manager)
            ]
            pending += [] if status.quorate else ["the cluster has no quorum"]
            if not pending and (status.maintenance or not with_services):
                return
            if not pending:
                outcome = assess_status(status, None, needs_all_nodes=False)
                if outcome.healthy and outcome == previous:
                    return
                if outcome.settled and outcome == previous:
                    raise StandfastError("\n".join(outcome.problems), code="step-failed")
                pending, previous = list(outcome.pending), outcome
        text = ", ".join(pending)
        if text and time.monotonic() >= deadline:
            raise StandfastError(
                f'timed out after {operation.args.timeout} s: {text}; check the firewalls ("standfast ports") and '
                '"journalctl -u standfastd", or raise --timeout',
                code="step-failed",
            )
        if text and text != shown:
            operation.report(f"Waiting: {text}")
        shown = text
        time.sleep(POLL_S if text else QUIET_S)
