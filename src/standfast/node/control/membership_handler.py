"""Handles the calls that change the members or their votes, and those that stop or restart this daemon."""

from standfast.cluster.explanation.cman_status import (
    compute_current_votes,
    describe_qdevice_expected_votes,
)
from standfast.cluster.explanation.full_stop_status import describe_full_stop
from standfast.cluster.explanation.override_status import find_vote_override
from standfast.cluster.maintenance.local_mode import get_maintenance
from standfast.cluster.participant import Participant, compute_permission
from standfast.cluster.state import (
    ExpectedRequest,
    KillRequest,
    LeaveRequest,
    MemberStatus,
    OperatorRequest,
    Outcome,
    OverrideRequest,
    VotesRequest,
)
from standfast.conf.checks.stack_restart import describe_stack_dependency
from standfast.membership.quorum import MemberRemoved, apply_quorum_event
from standfast.node.control.call_answers import (
    build_acknowledgement,
    build_exiting_failure,
    build_invalid_value_failure,
    build_membership_answer,
    build_request_failure,
)
from standfast.node.control.control_socket import ReplyCallback
from standfast.node.control.handler_context import HandlerContext
from standfast.node.control.operator_requests import OutcomeCallback
from standfast.services.work.reconcile import Phase, may_run_locally
from standfast.wire.control import protocol as control
from standfast.wire.control.full_stop import StopPhase
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

VOTES_MAX = 255  # per node, as in cluster.conf
EXPECTED_VOTES_MAX = 1_000_000  # exceeds the total votes of the largest possible cluster

_BUSY_PHASES = frozenset({Phase.STARTING, Phase.CHANGING, Phase.STOPPING, Phase.REPAIRING, Phase.MIGRATING})


class MembershipHandler:
    """Handles membership calls, and tracks the clients that wait until this node has left."""

    def __init__(self, context: HandlerContext) -> None:
        self._context = context
        self.leave_waiters: list[ReplyCallback] = []
        self._stop_waiters: list[ReplyCallback] = []
        self.leaves_alone = False  # leaving without the cluster's consent, which the state does not show
        self._leave_began_at = context.history.count

    def request_leave(self, on_outcome: OutcomeCallback) -> None:
        """Request a graceful leave from the cluster. `on_outcome` receives the outcome."""
        self._context.requests.submit(
            LeaveRequest(id=self._context.requests.allocate_id(), asked_by=self._context.nodeid), on_outcome
        )

    def notify_leave_waiters(self, answer: control.Answer) -> None:
        """Send `answer` to all clients that are waiting for this node to leave."""
        stop = describe_full_stop(self._context.get_participant().session) if self._stop_waiters else None
        if stop is not None and stop.phase == StopPhase.LEAVING:
            self.leave_waiters += self._stop_waiters
            self._stop_waiters.clear()
        self._fail_stop_waiters("this node was stopped separately; repeat: standfast cluster stop")
        for reply in self.leave_waiters:
            self._context.send_stop_warnings(reply, self._leave_began_at)
            reply(answer)
        self.leave_waiters.clear()

    def await_full_stop(self, reply: ReplyCallback) -> None:
        """Answer once this node has left, or once the full stop has failed or was cancelled."""
        self._stop_waiters.append(reply)
        self.report_incomplete_stop()

    def report_incomplete_stop(self) -> None:
        """Answer the clients that wait for a full stop, if it has failed or was cancelled."""
        if not self._stop_waiters:
            return
        session = self._context.get_participant().session
        stop = describe_full_stop(session)
        if stop is None and session.state is not None:
            self._fail_stop_waiters("another command cancelled the stop; see: standfast report --events")
        elif stop is not None and stop.phase == StopPhase.FAILED:
            self._fail_stop_waiters(
                f'{stop.detail}; follow the remedy in "standfast status", then {stop.remedy}'
            )

    def _fail_stop_waiters(self, text: str) -> None:
        for reply in self._stop_waiters:
            reply(control.Failure(code="stop-incomplete", text=f"the cluster has not stopped: {text}"))
        self._stop_waiters.clear()

    def leave(self, call: control.LeaveCluster, reply: ReplyCallback) -> None:
        """Leave the cluster, with its consent if possible, and answer once this node has left."""
        if call.unless_busy and (count := self._context.daemon.count_lock_holders()):
            reply(control.Failure(code="node-busy", text=f"application locks: {count} held"))
            return
        self._leave_began_at = self._context.history.count
        node = self._context.get_participant()
        if can_leave_gracefully(node):
            state = node.session.state
            member = None if state is None else state.member(self._context.nodeid)
            if member is not None and member.leaving:
                reply(
                    control.Failure(
                        code="leaving-already", text="this node is already leaving; wait for it to finish"
                    )
                )
                return
            request = LeaveRequest(
                id=self._context.requests.allocate_id(),
                asked_by=self._context.nodeid,
                remove=call.remove,
                unless_busy=call.unless_busy,
            )
            text = "this node is moving or stopping its services, and will then leave"
            if call.remove:
                left = apply_quorum_event(compute_current_votes(node), MemberRemoved(self._context.nodeid))
                text = f"the others will need {left.quorum} votes for quorum, and have {left.total}"
            self._context.requests.submit(
                request, lambda outcome: self._handle_leave_outcome(outcome, text, reply)
            )
            return
        busy = [work for work in node.own_work.services if may_run_locally(work)]
        if call.unless_busy and busy:
            reply(
                control.Failure(code="node-busy", text=f"rgmanager: {len(busy)} services are being stopped")
            )
            return
        if call.remove and not compute_permission(node).must_stop:
            text = (
                "this node is not a member yet and cannot be removed; try again in a moment, or leave "
                "without remove"
            )
            reply(control.Failure(code="not-synced", text=text))
            return
        self.leave_waiters.append(reply)
        self.leaves_alone = True
        kept = (
            "; the other nodes still expect its votes until you run: standfast cluster quorum expect VOTES"
            if call.remove
            else ""
        )
        reply(
            control.Progress(
                f"this node has no quorum or is not synced; leaving without the cluster's agreement{kept}"
            )
        )
        self._context.daemon.exit_without_leaving()

    def detach(self, call: control.LeaveCluster, reply: ReplyCallback) -> None:
        """Exit during maintenance, unless something on this node would have to stop."""
        obstacle = describe_stack_dependency(
            self._context.get_participant().session.config, [self._context.nodeid]
        )
        if call.remove:
            obstacle = "a node cannot leave permanently now"
        elif count := self._context.daemon.count_lock_holders():
            obstacle = f"application locks would be lost ({count} held)"
        if obstacle:
            reply(control.Failure(code="in-maintenance", text=f"{obstacle}; {ReasonCode.IN_MAINTENANCE()}"))
            return
        self.leave_waiters.append(reply)
        reply(control.Progress("maintenance mode: the services on this node keep running"))
        self._context.daemon.exit_without_leaving()

    def change_membership(
        self, call: control.SetExpectedVotes | control.SetNodeVotes | control.KillNode, reply: ReplyCallback
    ) -> None:
        """Change the expected votes or the votes of a node, or evict a node."""
        if isinstance(call, control.SetExpectedVotes):
            if not 1 <= call.votes <= EXPECTED_VOTES_MAX:
                reply(build_invalid_value_failure("expected votes must be at least 1"))
                return
            if warning := describe_qdevice_expected_votes(self._context.get_participant(), call.votes):
                reply(control.Progress(warning))
            request: OperatorRequest = ExpectedRequest(
                id=self._context.requests.allocate_id(), asked_by=self._context.nodeid, votes=call.votes
            )
        else:
            found = self._context.resolve_node(call.nodename, reply)
            if found is None:
                return
            if isinstance(call, control.KillNode):
                request = KillRequest(
                    id=self._context.requests.allocate_id(), asked_by=self._context.nodeid, nodeid=found
                )
            elif not 0 <= call.votes <= VOTES_MAX:
                reply(build_invalid_value_failure(f"votes must be between 0 and {VOTES_MAX}"))
                return
            else:
                request = VotesRequest(
                    id=self._context.requests.allocate_id(),
                    asked_by=self._context.nodeid,
                    nodeid=found,
                    votes=call.votes,
                )

        def settle(outcome: Outcome) -> None:
            if outcome.code is Code.SUCCESS and not isinstance(call, control.KillNode):
                node = self._context.get_participant()
                ballot = compute_current_votes(node)
                if isinstance(call, control.SetExpectedVotes) and call.votes <= ballot.total:
                    self._context.daemon.stop_waiting_for_absent_nodes()
                if override := find_vote_override(node.session.config, ballot):
                    reply(control.Progress(override.text))
            reply(build_membership_answer(outcome))

        self._context.requests.submit(request, settle)

    def restart_daemon(self, reply: ReplyCallback) -> None:
        """Restart the daemon unless a service operation is in progress. The new daemon adopts the running services.

        A start that waits for an address can last for ever, so the new daemon repeats it.
        """
        busy = [
            work.name
            for work in self._context.get_participant().own_work.services
            if work.phase in _BUSY_PHASES and not self._context.daemon.is_waiting_for_address(work.name)
        ]
        if busy:
            reply(control.Failure(code="daemon-at-work", text=f"{busy[0]} is being started or stopped here"))
            return
        reply(control.Acknowledged("the daemon is restarting; its services keep running"))
        self._context.daemon.restart()

    def acknowledge_fencing(self, nodename: str, reply: ReplyCallback) -> None:
        """Submit an operator's confirmation that a victim is off."""
        victim = self._context.resolve_node(nodename, reply)
        if victim is None:
            return
        request = OverrideRequest(
            id=self._context.requests.allocate_id(), asked_by=self._context.nodeid, victim=victim
        )
        self._context.requests.submit(request, lambda outcome: reply(build_acknowledgement(outcome)))

    def _handle_leave_outcome(self, outcome: Outcome, text: str, reply: ReplyCallback) -> None:
        if outcome.code is Code.SUCCESS:
            self.leave_waiters.append(reply)
            reply(control.Progress(text))
        elif self._context.requests.is_closed:
            reply(build_exiting_failure())
        else:
            reply(build_request_failure(outcome))


def can_leave_gracefully(node: Participant) -> bool:
    """Whether this node can ask the cluster to let it leave: it is synchronized, quorate and not in maintenance.

    During a membership change, as when several machines shut down together, the request waits for the result.
    """
    session, allowed = node.session, compute_permission(node)
    if get_maintenance(session) is not None or allowed.must_stop:
        return False
    member = None if session.state is None else session.state.member(session.me.nodeid)
    if member is not None and member.status is MemberStatus.ONLINE:
        return True
    return allowed.begun and session.quorate is True
