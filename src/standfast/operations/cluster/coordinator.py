"""The coordinator: the node whose daemon and cluster.conf an operation uses. For a command, that is this machine."""

from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import ConfError
from standfast.linux.control_client import refuse_on_boot_server
from standfast.operations.config.active import get_node_paths, read_config
from standfast.operations.config.change import ChangeConfig, ConfigChange, Edit
from standfast.operations.operation import Context
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.control.protocol import Status
from standfast.wire.steps.node_steps import LIVE_CHANGE_MARKER


class Coordinator(Protocol):
    """The node through which an operation reads and changes the configuration. Methods raise StandfastError."""

    name: str
    marker: Path  # a local file that records an unfinished live change
    retry_hint: str  # tells the operator how to run the operation again

    def has_conf(self) -> bool:
        """Return True if the node has a cluster.conf."""

    def read_cluster(self) -> Cluster:
        """Return the node's cluster.conf, which needs no daemon."""

    def read_config(self, *, for_edit: bool = False) -> Document:
        """Return the active configuration. `for_edit` refuses if the node's cluster.conf has unapplied edits."""

    def submit(self, edit: Edit) -> None:
        """Activate an edit of the active configuration, unless it changes nothing."""

    def describe_origin(self, status: Status) -> str:
        """Return where the operation runs, for the purpose of a maintenance period."""


class LocalCoordinator:
    """This machine as the coordinator."""

    retry_hint = "repeat this command on this node"

    def __init__(self, context: Context, review: Callable[[ConfigChange], None]) -> None:
        """`review` receives the plan of each submitted edit, and raises StandfastError to reject it."""
        self._context, self._review = context, review
        self._conf = get_node_paths(context).cluster_conf
        self.name = find_node_name(context.environ)
        self.marker = Path(get_node_paths(context).state_dir, LIVE_CHANGE_MARKER)

    def has_conf(self) -> bool:
        """Return False only if the file is known to be missing."""
        try:
            Path(self._conf).stat()
        except OSError as error:
            return not isinstance(error, FileNotFoundError)
        return True

    def read_cluster(self) -> Cluster:
        """Return this machine's cluster.conf. Raises StandfastError."""
        refuse_on_boot_server(get_node_paths(self._context).control_socket)
        try:
            return load_cluster(self._conf, read_file(self._conf, BYTES_MAX))
        except OSError as error:
            raise ConfError(
                f"{self._conf}: cannot read: {error.strerror}; run this command as root on a cluster node, or create a "
                "cluster with: standfast cluster setup",
                code="conf-unreadable",
            ) from error

    def read_config(self, *, for_edit: bool = False) -> Document:
        """Return the active configuration."""
        return read_config(self._context, for_edit=for_edit)

    def submit(self, edit: Edit) -> None:
        """Plan, review and activate an edit."""
        operation = ChangeConfig(edit=edit, review=self._review)
        change = operation.plan(self._context)
        self._review(change)
        operation.execute(self._context, change)

    def describe_origin(self, status: Status) -> str:
        """Return this node's name in the cluster."""
        return next(node.name for node in status.nodes if node.local)
