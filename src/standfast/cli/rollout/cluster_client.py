"""The requests that a rollout sends to the cluster through the local daemon."""

from collections.abc import Iterable

from standfast.cli.rollout import machine, obstacles
from standfast.command_line.predicted_losses import list_forecast_losses, may_predict_loss
from standfast.errors import StandfastError, UnreachableError
from standfast.operations.daemon_client import DaemonRequestSender, extract_status
from standfast.operations.services.move_checks import find_failing_starts
from standfast.operations.services.standby import fetch_shutdown_blockers
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.fencing import CheckFencing, FenceReport
from standfast.wire.control.objections import Objection
from standfast.wire.control.protocol import Answer, DrainNode, Failure, GetStatus, Move, Moves, Status
from standfast.wire.control.rollout import GetRollout, RolloutCall, RolloutOrder, RolloutStatus

ANSWER_S_MAX = 60.0  # the plan of a cluster with thousands of services takes a while
_PERMANENT_CODES = frozenset({"permission-denied", "rollout-order", "node-unknown"})


class ClusterClient:
    """A rollout's daemon client. Methods raise UnreachableError if a retry may help, otherwise StandfastError."""

    def __init__(self, ask: DaemonRequestSender) -> None:
        self._ask = ask

    def fetch_status(self) -> Status:
        """Return members and services."""
        status = extract_status(self._ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        if status.services is None:
            raise UnreachableError(status.unavailable, code="not-quorate")
        return status

    def send_rollout_request(self, call: RolloutCall | None = None) -> RolloutStatus:
        """Return the rollout, as it is after this call."""
        answer = self._ask(call or GetRollout(), timeout_s=ANSWER_S_MAX)
        if not isinstance(answer, RolloutStatus):
            raise _make_refusal_error(answer)
        return answer

    def drain(self, name: str, *, drained: bool, plan: bool = False) -> Moves:
        """Send a drain request and return the resulting or predicted service moves."""
        answer = self._ask(DrainNode(nodename=name, drained=drained, plan=plan), timeout_s=ANSWER_S_MAX)
        if not isinstance(answer, Moves):
            raise _make_refusal_error(answer)
        return answer

    def predict_losses(self, nodes: Iterable[str]) -> tuple[Loss, ...]:
        """Return the data that are lost if each of these nodes is taken out in turn."""
        if not may_predict_loss(self.fetch_status()):
            return ()
        return list_forecast_losses(
            move for name in nodes for move in self.drain(name, drained=True, plan=True).moves
        )

    def explain_why_node_is_needed(self, name: str, order: RolloutOrder) -> str:
        """Return why the other nodes cannot do without this one now, whatever runs on it."""
        standing = self.send_rollout_request()
        status = self.fetch_status()
        # The daemon has already checked that another node holds the votes of a quorum disk.
        has_disk = status.election is not None and bool(status.election.quorum_disk)
        votes = name in standing.vital_but_for_device and (has_disk or machine.is_quorum_device_connected())
        return (
            obstacles.describe_unavailable_peers(status, order, name)
            or obstacles.find_health_obstacle(status, standing, order, name)
            or obstacles.predict_quorum_loss(standing, name, device_votes=votes)
        )

    def fetch_shutdown_blockers(self, name: str, order: RolloutOrder) -> tuple[Objection, ...]:
        """Return why resources cannot spare this node, except those of services that the order allows to be down."""
        return tuple(
            objection
            for objection in fetch_shutdown_blockers(self._ask, name)
            if not obstacles.may_stop(objection.service, order)
        )

    def find_unfenceable_peer(self, name: str) -> str:
        """Query the fence devices, and return why this node could not fence a peer, or ""."""
        report = self._ask(CheckFencing(), timeout_s=None)
        if not isinstance(report, FenceReport):
            raise _make_refusal_error(report)
        return obstacles.describe_unfenceable_peer(report.paths, name, report.members)

    def find_failing_start(self, name: str, order: RolloutOrder) -> str:
        """Make the other nodes check this node's services, and return why one would not start again, or ""."""

        def predict() -> list[Move]:
            moves = self.drain(name, drained=True, plan=True).moves
            return [move for move in moves if not obstacles.may_stop(move.service, order)]

        try:
            failing = find_failing_starts(self._ask, self.fetch_status(), predict(), predict)
        except StandfastError as error:  # as during a membership change, which must not end the turn
            raise UnreachableError(str(error), code=error.code) from error
        return next(
            (f"{text}; to let it stop: --may-stop {service_name}" for service_name, text in failing.items()),
            "",
        )

    def find_drain_obstacle(self, name: str, order: RolloutOrder) -> str:
        """Return why this node cannot be taken out now."""
        status = self.fetch_status()
        if found := obstacles.describe_running_test(status):
            return found
        for node in status.nodes:
            if node.name == name and (found := obstacles.describe_unusable_node(node)):
                return found
        return self.explain_why_node_is_needed(name, order) or obstacles.predict_service_loss(
            self.drain(name, drained=True, plan=True), order, name
        )


def _make_refusal_error(answer: Answer) -> StandfastError:
    if not isinstance(answer, Failure):
        return StandfastError("unexpected response from the daemon; restart it", code="not-our-protocol")
    return (StandfastError if answer.code in _PERMANENT_CODES else UnreachableError)(
        answer.text, code=answer.code
    )
