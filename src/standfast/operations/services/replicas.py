"""Reads the state of replicated clones, forces a promotion, and reseeds a copy."""

from msgspec import Struct

from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError, UnreachableError
from standfast.ids import ServiceName
from standfast.linux.waiting import poll
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
)
from standfast.operations.operation import Context
from standfast.text import describe_unknown_node, list_matching_nodes, match_node_name
from standfast.wire.control.protocol import Acknowledged, GetStatus
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction, ReplicaStatus
from standfast.wire.reasons import ReasonCode
from standfast.wire.replica_agent import ReplicaReport, ReplicaState
from standfast.wire.steps.replacements import Replacement, find_journal

ANSWER_S_MAX = 30.0
RESEED_S_MAX = 30.0  # how long to wait for the agent to begin a reseed
POLL_S = 0.3


class CopyPlan(Struct, frozen=True):
    """The state that the administrator decides on. The cluster refuses `call` if the copy's data has changed since."""

    clone: ReplicaStatus
    call: ChangeReplica


class ChangeCopy(Struct, frozen=True, kw_only=True):
    """Force the promotion of the copy on `node`, or replace its data with the primary's."""

    action: ReplicaAction
    service: ServiceName
    node: str

    def plan(self, context: Context) -> CopyPlan:
        """Find the copy, and check that the action applies to it. Raises StandfastError."""
        (clone,) = fetch_replicated_clones(context.ask, self.service)
        copies = {copy.node: copy for copy in clone.copies}
        node = match_node_name(self.node, copies)
        if node is None and list_matching_nodes(self.node, copies):
            raise StandfastError(describe_unknown_node(self.node, copies), code="node-unknown")
        if node is None:
            raise StandfastError(
                f"{clone.service} has no copy on {self.node!r}; choose one of {', '.join(copies)}",
                code="node-unknown",
            )
        if self.action is ReplicaAction.FORCE and clone.primary:
            raise StandfastError(str(ReasonCode.REPLICA_MAY_HAVE_PRIMARY()), code="request-failed")
        if self.action is ReplicaAction.FORCE and clone.upstream:
            raise StandfastError(str(ReasonCode.REPLICA_HAS_UPSTREAM()), code="request-failed")
        if self.action is ReplicaAction.RESEED and clone.primary in (None, node) and not clone.upstream:
            raise StandfastError(str(ReasonCode.REPLICA_NO_SOURCE()), code="request-failed")
        report = copies[node].report
        if self.action is ReplicaAction.FORCE and report and report.state is ReplicaState.RECOVERING:
            raise StandfastError(
                f"the copy on {node} is still recovering, so the end of its log is not known yet; "
                "wait until standfast replica status shows another state, then repeat this command",
                code="request-failed",
            )
        data_id = report.data_id if report else ""
        return CopyPlan(
            clone, ChangeReplica(action=self.action, service=clone.service, node=node, data_id=data_id)
        )

    def execute(self, context: Context, plan: CopyPlan) -> bool:
        """Send the request. Return False if the agent has yet to begin a reseed. Raises StandfastError.

        The cluster answers a force once the promotion has begun, and withdraws it if this call ends earlier.
        """
        try:
            answer = context.ask(plan.call, timeout_s=ANSWER_S_MAX, progress=context.reporter.warn)
        except UnreachableError as error:
            if self.action is not ReplicaAction.FORCE or error.code != "daemon-timeout":
                raise
            raise StandfastError(
                f"no promotion of {plan.call.node} was confirmed within {ANSWER_S_MAX:.0f} s, so the force has ended; "
                f"find the cause with: standfast why {plan.clone.service.removeprefix('service:')}",
                code="request-failed",
            ) from error
        if not isinstance(answer, Acknowledged):
            raise StandfastError(describe_unexpected_response(answer), code="request-failed")
        if answer.text:
            context.reporter.warn(answer.text)
        return self.action is not ReplicaAction.RESEED or self._wait_for_reseed(context, plan)

    def _wait_for_reseed(self, context: Context, plan: CopyPlan) -> bool:
        node = plan.call.node
        before = now = _find_report(plan.clone, node)
        for _ in poll(RESEED_S_MAX, POLL_S):
            now = _find_report(fetch_replicated_clones(context.ask, self.service)[0], node)
            if is_reseed_refused(before, now):
                raise StandfastError(
                    f"the reseed of {node} has not begun: {now.problem}", code="request-failed"
                )
            if has_reseed_begun(before, now):
                return True
        if now.problem:
            context.reporter.warn(f"{node}: {now.problem}")
        return False


def is_reseed_refused(before: ReplicaReport, now: ReplicaReport) -> bool:
    """Return True if the agent has ended the request by a new `data_id`, and the same problem keeps the copy empty."""
    is_ended = now.data_id not in ("", before.data_id)
    stays_empty = before.state is now.state is ReplicaState.EMPTY
    return is_ended and stays_empty and bool(now.problem) and now.problem == before.problem


def has_reseed_begun(before: ReplicaReport, now: ReplicaReport) -> bool:
    """Return True if the copy is receiving the primary's data, or has received them since `before`."""
    has_data = now.state not in (ReplicaState.EMPTY, ReplicaState.UNKNOWN)
    return now.state is ReplicaState.SEEDING or (has_data and now.data_id != before.data_id)


def _find_report(clone: ReplicaStatus, node: str) -> ReplicaReport:
    return next((copy.report for copy in clone.copies if copy.node == node and copy.report), ReplicaReport())


def fetch_journals(ask: DaemonRequestSender) -> dict[str, Replacement | None]:
    """Return the unconfirmed restore or upgrade of each replicated clone. Raises StandfastError."""
    status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    return {clone.service: find_journal(status, clone) for clone in status.replicas}


def fetch_replicated_clones(
    ask: DaemonRequestSender, service: ServiceName | None
) -> tuple[ReplicaStatus, ...]:
    """Return the named clone, or all. Raises StandfastError."""
    status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.services is None:
        raise StandfastError(
            f"cannot read the replicas: {status.unavailable}; see: standfast status", code="request-failed"
        )
    if service is None:
        return status.replicas
    if found := tuple(clone for clone in status.replicas if clone.service == get_configured_name(service)):
        return found
    raise StandfastError(
        f"{service.removeprefix('service:')!r} is not a clone with replication; see: standfast replica status",
        code="request-failed",
    )
