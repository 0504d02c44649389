"""A paired node as the coordinator of an operation that runs in the console, through the step AskDaemon."""

from collections.abc import Callable
from pathlib import Path

from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console.nodes.agent_transport import AgentTransport
from standfast.errors import StandfastError, UnreachableError
from standfast.linux.waiting import poll
from standfast.operations.cluster.transport import STEP_S_MAX, NodeAccess
from standfast.operations.config.active import STORE_S_MAX
from standfast.operations.config.change import Edit
from standfast.operations.config.documents import CONF_NAME, get_config_version
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status
from standfast.wire.control.protocol import Answer, Call, GetStatus, Status
from standfast.wire.steps.node_steps import AskDaemon, Inspect, NodeFacts, RelayedCall

POLL_S = 0.2


class RemoteCoordinator:
    """A Coordinator that is reached through its management agent. Methods raise StandfastError."""

    retry_hint = "repeat this action in the console"

    def __init__(self, transport: AgentTransport, name: str, marker: Path) -> None:
        """`marker` is a path of the console that belongs to this cluster."""
        self.name, self.marker = name, marker
        self._transport, self._access = transport, NodeAccess(transport)

    def ask(
        self, call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        """Return the daemon's response to a RelayedCall. There is no progress. Raises UnreachableError."""
        del progress
        assert isinstance(call, RelayedCall)
        try:
            result = self._access.run_step(
                self.name, AskDaemon(call, timeout_s), timeout_s and timeout_s + STEP_S_MAX
            )
        except StandfastError as error:
            raise UnreachableError(str(error), code=error.code) from error
        assert result.answer is not None
        return result.answer

    def has_conf(self) -> bool:
        """Return True if the node has a cluster.conf."""
        return self._inspect().has_conf

    def read_cluster(self) -> Cluster:
        """Return the node's cluster.conf."""
        return load_cluster(
            f"{self.name}: {CONF_NAME}", self._transport.read_files(self.name).cluster_conf.encode()
        )

    def read_config(self, *, for_edit: bool = False) -> Document:
        """Return the active configuration, once the node has stored it."""
        version = 0
        for _ in poll(STORE_S_MAX, POLL_S):
            version = extract_status(self.ask(GetStatus(), timeout_s=ANSWER_S_MAX)).config_version
            text = self._transport.read_files(self.name, version).cluster_conf
            document = parse(CONF_NAME, text.encode())
            is_edited = for_edit and self._transport.read_files(self.name).cluster_conf != text
            if get_config_version(document) == version and not is_edited:
                return document
        raise make_edit_error(
            f"{self.name}: its cluster.conf differs from the active version {version}; activate it there "
            "with: standfast config apply --auto-version /etc/cluster/cluster.conf"
        )

    def submit(self, edit: Edit) -> None:
        """Let the node's own command plan and activate an edit."""
        document = self.read_config(for_edit=True)
        if (edited := edit(document)).text != document.text:
            self._access.run(
                self.name,
                "config",
                "apply",
                "--yes",
                "-",
                stdin=increment_config_version(edited).text,
                timeout_s=None,
            )

    def describe_origin(self, _status: Status, /) -> str:
        """Return the same for every coordinator, so that any of them can finish an interrupted change."""
        return "the console"

    def _inspect(self) -> NodeFacts:
        facts = self._access.run_step(self.name, Inspect()).facts
        assert facts is not None
        return facts
