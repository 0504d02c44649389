"""A paired node as the coordinator of an operation that runs in the console.

Requests reach its daemon in the step AskDaemon. Earlier releases lack that step, so their commands are used instead.
Those cannot hold maintenance mode for a change, so two-node mode is switched there by a stop of the whole cluster.
"""

from collections.abc import Callable
from pathlib import Path

from standfast.conf.corosync.reload import list_reload_obstacles
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.versions import increment_config_version
from standfast.conf.load import load_cluster
from standfast.conf.model import Cluster
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse
from standfast.console.nodes.agent_transport import AgentTransport
from standfast.errors import RefusedError, StandfastError, UnreachableError
from standfast.linux.waiting import poll
from standfast.operations.cluster.transport import STEP_S_MAX, NodeAccess
from standfast.operations.config.active import STORE_S_MAX
from standfast.operations.config.change import Edit
from standfast.operations.config.documents import CONF_NAME, get_config_version
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status
from standfast.wire.attributes import SetAttribute
from standfast.wire.control.config import Changes, GetChanges, Reconfigure
from standfast.wire.control.protocol import Acknowledged, Answer, Call, GetStatus, Status
from standfast.wire.steps.node_steps import AskDaemon, Inspect, NodeFacts, RelayedCall

POLL_S = 0.2


class RemoteCoordinator:
    """A Coordinator that is reached through its management agent. Methods raise StandfastError."""

    retry_hint = "repeat this action in the console"

    def __init__(self, transport: AgentTransport, name: str, marker: Path) -> None:
        """`marker` is a path of the console that belongs to this cluster."""
        self.name, self.marker = name, marker
        self._transport, self._access = transport, NodeAccess(transport)
        self._relays_requests = True  # until the node has refused the step

    def ask(
        self, call: Call, *, timeout_s: float | None = None, progress: Callable[[str], None] | None = None
    ) -> Answer:
        """Return the daemon's response to a RelayedCall. There is no progress. Raises UnreachableError."""
        del progress
        assert isinstance(call, RelayedCall)
        if self._relays_requests:
            try:
                result = self._access.run_step(
                    self.name, AskDaemon(call, timeout_s), timeout_s and timeout_s + STEP_S_MAX
                )
            except StandfastError as error:
                if error.code != "call-unreadable":
                    raise UnreachableError(str(error), code=error.code) from error
                self._relays_requests = False
            else:
                assert result.answer is not None
                return result.answer
        return self._ask_earlier_release(call)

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

    def check_live_change(self, status: Status) -> None:
        """Raise RefusedError if this node or another member runs an earlier release."""
        if not (self._relays_requests and status.has_state):
            raise RefusedError(
                "this change restarts corosync on all nodes, which interrupts the services unless all are upgraded",
                code="live-change",
            )

    def _inspect(self) -> NodeFacts:
        facts = self._access.run_step(self.name, Inspect()).facts
        assert facts is not None
        return facts

    def _ask_earlier_release(self, call: RelayedCall) -> Answer:
        match call:
            case GetStatus():
                if (status := self._inspect().status) is None:
                    text = f"the daemon on {self.name} does not respond"
                    raise UnreachableError(text, remedy="start that node", code="node-access")
                return status
            case GetChanges():
                old, new = self.read_cluster(), load_cluster(CONF_NAME, call.document.encode())
                stop = list_reload_obstacles(old, new)
                return Changes(old=old.config_version, new=new.config_version, stop=stop, live=())
            case Reconfigure():
                self._access.run(
                    self.name,
                    "config",
                    "apply",
                    "--full-stop",
                    "--yes",
                    "-",
                    stdin=call.document,
                    timeout_s=None,
                )
            case SetAttribute(attribute) if attribute.value is None:
                self._access.run(
                    self.name, "node", "attribute", "delete", attribute.name, "--node", attribute.node
                )
            case _:
                raise RefusedError(f"{self.name}: its release cannot do this; upgrade it", code="live-change")
        return Acknowledged()
