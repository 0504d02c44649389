"""Acknowledges a problem for a time, and withdraws an acknowledgement."""

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status
from standfast.operations.operation import Context
from standfast.operations.services.attributes import write_attribute
from standfast.wire.acknowledgements import (
    build_acknowledgement_write,
    list_acknowledgements,
)
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.health import Acknowledgement, Problem


class AcknowledgementPlan(Struct, frozen=True, kw_only=True):
    """The acknowledgement that a problem will have, if any, and whether that is a change."""

    changed: bool
    acknowledgement: Acknowledgement | None


class ChangeAcknowledgement(Struct, frozen=True, kw_only=True):
    """Acknowledge the problem with this key, or if `duration_s` is None, withdraw its acknowledgement."""

    problem: str
    duration_s: int | None
    reason: str = ""

    def plan(self, context: Context) -> AcknowledgementPlan:
        """Return the change. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        if status.services is None:
            raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
        is_stored = any(
            acknowledgement.problem == self.problem
            for acknowledgement in list_acknowledgements(status.attributes)
        )
        if self.duration_s is None and is_stored:
            return AcknowledgementPlan(changed=True, acknowledgement=None)
        problem = self._find_problem(status)
        if self.duration_s is None:
            return AcknowledgementPlan(changed=False, acknowledgement=None)
        new = Acknowledgement(
            problem=problem.key,
            reason=self.reason,
            until_s=status.time_s + self.duration_s,
            severity=problem.severity,
            extent=problem.extent,
            kind=problem.kind,
        )
        return AcknowledgementPlan(changed=True, acknowledgement=new)

    def execute(self, context: Context, plan: AcknowledgementPlan) -> None:
        """Store the change on the nodes. Raises StandfastError."""
        if plan.changed:
            write_attribute(
                context.ask,
                build_acknowledgement_write(self.problem, plan.acknowledgement),
                context.reporter.warn,
            )

    def _find_problem(self, status: Status) -> Problem:
        for problem in status.problems or ():
            if problem.key == self.problem:
                return problem
        raise StandfastError(
            f'no current problem has the key "{self.problem}"; see: standfast problem list',
            code="request-failed",
        )
