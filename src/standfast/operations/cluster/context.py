"""What the operations on several machines have in common: their context, plan, result and rollback.

An operation inspects the nodes and does what is missing, so repeating it completes a run that was interrupted.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Protocol

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.operations.cluster.coordinator import Coordinator
from standfast.operations.cluster.transport import NodeAccess
from standfast.operations.operation import Context
from standfast.wire.accepted_loss import Loss


class ClusterContext(Context, frozen=True, kw_only=True):
    """The context of an operation on several machines. `ask` reaches the coordinator's daemon."""

    access: NodeAccess
    coordinator: Coordinator
    confirm: Callable[[str], bool]  # answers a question that arises after the plan was accepted
    timeout_s: int  # how long to wait for nodes to join


class ClusterPlan(Struct, frozen=True, kw_only=True):
    """What an operation would do. Without `changes`, executing it at most waits for the nodes."""

    summary: str  # the state afterwards
    changes: tuple[str, ...] = ()
    consequence: str = ""  # what needs confirmation, such as "stops all services"
    losses: tuple[Loss, ...] = ()  # what needs a force
    diff: str = ""  # of the configuration, without secrets
    members: tuple[str, ...] = ()  # running nodes on which the services can be observed afterwards


class ClusterResult(Struct, frozen=True):
    """The result of an operation. `summary` describes the state that it has reached."""

    summary: str


class ClusterOperation[Plan: ClusterPlan](Protocol):
    """An Operation that needs a ClusterContext. Both methods raise StandfastError."""

    def plan(self, context: ClusterContext) -> Plan:
        """Inspect the nodes, and return what `execute` would do."""

    def execute(self, context: ClusterContext, plan: Plan, /) -> ClusterResult:
        """Carry out an accepted plan. What can be undone is rolled back after a failure or an interrupt."""


@contextmanager
def undo_on_failure(context: Context, description: str, undo: Callable[[], object]) -> Iterator[None]:
    """Call `undo` if the block fails or is interrupted."""
    try:
        yield
    except (StandfastError, KeyboardInterrupt) as failure:
        context.reporter.report(f"Rolling back: {description}")
        try:
            undo()
        except StandfastError as error:
            failure.add_note(f"the rollback is incomplete: {error}")
            failure.add_note("fix the cause, then repeat the command to complete the change")
        raise


def describe_action(action: str, nodes: Iterable[str]) -> list[str]:
    """Return the plan line for an action on some nodes, or no line if there are none."""
    names = ", ".join(nodes)
    return [f"{action} {names}"] if names else []
