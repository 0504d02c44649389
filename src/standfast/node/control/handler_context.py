"""What the handlers of control socket calls share."""

from collections.abc import Callable, Mapping
from typing import Protocol

from msgspec import Struct

from standfast.cluster.explanation.cman_status import (
    Addresses,
)
from standfast.cluster.explanation.state_change_text import STOP_WARNING
from standfast.cluster.participant import Participant
from standfast.conf.instances import get_configured_name
from standfast.engine.votequorum_info import VoteCount
from standfast.ids import NodeId, ServiceName
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.node_lookup import build_unknown_node_failure, find_node
from standfast.node.control.operator_requests import PendingRequests
from standfast.node.files.event_history import NodeHistory
from standfast.wire.control import protocol as control
from standfast.wire.control.daemon import DaemonReport
from standfast.wire.control.locks import LockSummary
from standfast.wire.health import WarningFields


class DaemonContext(Protocol):
    """The daemon operations that the call handler needs in addition to the state machine."""

    def get_addresses(self) -> Addresses:
        """Return the known node addresses."""

    def get_qdevice_votes(self) -> VoteCount | None:
        """Return corosync's vote count if the cluster has a quorum device."""

    def count_clients(self) -> int:
        """Return the number of open connections to the control socket."""

    def count_lock_holders(self) -> int:
        """Return the number of application locks that local processes hold."""

    def summarize_locks(self) -> LockSummary | None:
        """Return the numbers of lock holders and waiters in the cluster, if there are any."""

    def build_doctor_report(self) -> DaemonReport:
        """Return the daemon's runtime state for `standfast doctor`."""

    def list_connectivity_warnings(self) -> tuple[WarningFields | None, ...]:
        """Return the warnings about the engine and connectivity; None stands for a check that passes."""

    def get_service_warnings(self) -> Mapping[ServiceName, tuple[WarningFields, ...]]:
        """Return this node's warnings about services."""

    def is_waiting_for_address(self, service: ServiceName) -> bool:
        """Return True if the start of a service is only waiting for another machine to give up its virtual IP."""

    def stop_waiting_for_absent_nodes(self) -> None:
        """Stop waiting for absent nodes, because an operator has lowered the expected votes to the nodes present."""

    def set_debug_mask(self, mask: int) -> None:
        """Enable debug logging, or disable it if `mask` is 0."""

    def start_or_stop_rgmanager(self, call: control.SwitchManager) -> control.Answer:
        """Stop or start the service manager."""

    def restart(self) -> None:
        """Restart the daemon and leave its services running."""

    def exit_without_leaving(self) -> None:
        """Stop all local services and exit without the cluster's consent."""


class HandlerContext(Struct, frozen=True, kw_only=True):
    """This node's state, daemon and pending requests."""

    nodeid: NodeId
    history: NodeHistory
    get_participant: Callable[[], Participant]
    daemon: DaemonContext
    requests: PendingRequests

    def resolve_node(self, name: str | None, reply: ReplyCallback) -> NodeId | None:
        """Return the ID of a configured or estranged node (None: this node). An unknown name is answered with an error."""
        if name is None:
            return self.nodeid
        session = self.get_participant().session
        named = [(node.name, node.nodeid) for node in session.config.nodes]
        if session.state is not None:
            named.extend((other, nodeid) for nodeid, other in session.state.estranged)
        if (found := find_node(named, name)) is None:
            reply(build_unknown_node_failure(name, session.config.nodes))
        return found

    def get_node_name(self, nodeid: NodeId) -> str:
        """Return the name of a node, or its ID while there is no state."""
        state = self.get_participant().session.state
        return f"node {nodeid}" if state is None else state.name_of(nodeid)

    def send_stop_warnings(
        self, reply: ReplyCallback, began_at: int, service: ServiceName | None = None
    ) -> None:
        """Send the stop warnings recorded since history position `began_at`, for one service or for all."""
        for line in self.history.list_since(began_at):
            if line.event == STOP_WARNING and service in (
                None,
                line.subject,
                get_configured_name(ServiceName(line.subject)),
            ):
                reply(control.Progress(f"warning: {line.text}"))
