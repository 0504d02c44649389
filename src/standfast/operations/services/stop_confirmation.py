"""Lets an operator declare that a service whose stop failed no longer runs."""

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import extract_status
from standfast.operations.operation import Context
from standfast.operations.services.selection import require_services, resolve_node_name, select_services
from standfast.operations.services.service_operation import STATUS_S_MAX, ServiceOperation, describe_failure
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import Failure, GetStatus
from standfast.wire.operations import Code, Operation


class FailedStop(Struct, frozen=True):
    """An instance, and a node that may still run it."""

    service: ServiceName
    node: str


class ConfirmStopped(Struct, frozen=True, kw_only=True):
    """Count a service as stopped on `node`, by default on every node that may still run it."""

    service: ServiceName
    node: str | None = None

    def plan(self, context: Context) -> tuple[FailedStop, ...]:
        """Return the stops to confirm, with roles before their copies. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(local=True), timeout_s=STATUS_S_MAX))
        if status.services is None:
            text = "this node does not know the state of the services; see why with: standfast status"
            raise StandfastError(text, code="stop-not-confirmed")
        require_services(status, [self.service])
        only = None if self.node is None else resolve_node_name(status, self.node)
        return tuple(
            FailedStop(row.name, host)
            for row in sorted(select_services(status, [self.service]), key=lambda row: row.is_copy)
            for host in row.unconfirmed_on
            if row.state in ("failed", "disabled") and only in (None, host)
        )

    def execute(self, context: Context, plan: tuple[FailedStop, ...]) -> None:
        """Confirm each stop. Raises StandfastError."""
        for stop in plan:
            request = ServiceOperation(
                operation=Operation.CONFIRM_STOPPED, service=stop.service, target=stop.node
            )
            answer = request.execute(context)
            if answer.code is not Code.SUCCESS:
                code = answer.code if isinstance(answer, Failure) else "stop-not-confirmed"
                raise StandfastError(
                    replace_unprintable(f"{stop.service}: {describe_failure(answer)}"), code=code
                )
