"""Reads, sets and deletes node attributes."""

from collections.abc import Callable
from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from standfast.command_line.predicted_losses import (
    accept_losses,
    find_losses,
    may_predict_loss,
    require_force,
)
from standfast.errors import StandfastError
from standfast.operations.daemon_client import (
    DaemonRequestSender,
    describe_unexpected_response,
    extract_status,
)
from standfast.operations.operation import Context, make_loss_warner
from standfast.text import describe_unknown_node, match_node_name
from standfast.wire.accepted_loss import Loss
from standfast.wire.attributes import CLUSTER, AttributeKind, NodeAttribute, SetAttribute
from standfast.wire.control.protocol import Acknowledged, GetStatus, Move, Moves, PlanAttributes, Status

ANSWER_S_MAX = 30.0


class AttributePlan(Struct, frozen=True):
    """The writes that a request needs, the current values with the overriding one last, and the predicted moves."""

    writes: tuple[NodeAttribute, ...]
    current: tuple[NodeAttribute, ...]
    moves: tuple[Move, ...]
    losses: tuple[Loss, ...] = ()  # that `force` has accepted


class ChangeAttribute(Struct, frozen=True, kw_only=True):
    """Set an attribute, or delete it if `value` is None. `node` is CLUSTER, a name, or None for the local node.

    A `transient` deletion keeps the durable value. The moves are predicted if it `needs_forecast`, and where possible
    if it `wants_forecast`.
    """

    name: str
    value: str | None
    node: str | None = None
    transient: bool = False
    needs_forecast: bool = True
    wants_forecast: bool = False
    force: bool = False  # proceed even if data may be lost

    def plan(self, context: Context) -> AttributePlan:
        """Return the writes. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
        node = _resolve_node(status, self.node)
        current = tuple(
            attribute
            for attribute in status.attributes
            if (attribute.node, attribute.name) == (node, self.name)
        )
        writes = self._list_writes(node, current)
        moves: tuple[Move, ...] = ()
        if self.needs_forecast:
            moves = forecast_writes(context.ask, writes).moves
        elif self.wants_forecast or may_predict_loss(status):
            with suppress(StandfastError):
                moves = forecast_writes(context.ask, writes).moves
        losses = find_losses(context.ask, status, moves)
        require_force(losses, force=self.force, warn=make_loss_warner(context))
        return AttributePlan(
            writes, current, moves if self.needs_forecast or self.wants_forecast else (), losses
        )

    def _list_writes(self, node: str, current: tuple[NodeAttribute, ...]) -> tuple[NodeAttribute, ...]:
        if self.value is not None:
            kind = AttributeKind.TRANSIENT if self.transient else AttributeKind.DURABLE
            return (NodeAttribute(node, self.name, self.value, kind),)
        if [attribute.kind for attribute in current] == [AttributeKind.STATIC] and not self.transient:
            raise StandfastError(
                f"{self.name} is a static attribute; remove it from cluster.conf", code="request-failed"
            )
        kept = {AttributeKind.STATIC, *([AttributeKind.DURABLE] if self.transient else ())}
        return tuple(replace(attribute, value=None) for attribute in current if attribute.kind not in kept)

    def execute(self, context: Context, plan: AttributePlan) -> None:
        """Make the writes. Raises StandfastError."""
        accept_losses(context.ask, plan.losses)
        for write in plan.writes:
            write_attribute(context.ask, write, context.reporter.warn)
        overriding = [
            attribute.value for attribute in plan.current[-1:] if attribute.kind is AttributeKind.TRANSIENT
        ]
        if overriding and self.value is not None and not self.transient:
            context.reporter.warn(
                f"the value is stored, but the transient value {overriding[0]!r} overrides it"
            )


def fetch_attributes(ask: DaemonRequestSender, node: str | None) -> tuple[str, tuple[NodeAttribute, ...]]:
    """Return the full name of `node` (None: the local one), and the attributes of all nodes. Raises StandfastError."""
    status = extract_status(ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    return _resolve_node(status, node), status.attributes


def _resolve_node(status: Status, node: str | None) -> str:
    if status.services is None:
        raise StandfastError(
            f"cannot read the attributes: {status.unavailable}; see: standfast status", code="request-failed"
        )
    if node is None:
        return next(node_status.name for node_status in status.nodes if node_status.local)
    if node == CLUSTER:
        return node
    names = [node_status.name for node_status in status.nodes]
    removed = [
        attribute.node for attribute in status.attributes if attribute.node
    ]  # an earlier release keeps their durable values
    if name := match_node_name(node, (*names, *removed)):
        return name
    raise StandfastError(describe_unknown_node(node, names), code="node-unknown")


def forecast_writes(ask: DaemonRequestSender, writes: tuple[NodeAttribute, ...]) -> Moves:
    """Return the service moves that attribute writes would cause. Raises StandfastError if they are refused."""
    plan = ask(PlanAttributes(writes), timeout_s=ANSWER_S_MAX)
    if not isinstance(plan, Moves):
        raise StandfastError(describe_unexpected_response(plan), code="request-failed")
    if plan.refusal:
        raise StandfastError(plan.refusal, code="request-failed")
    return plan


def write_attribute(
    ask: DaemonRequestSender, attribute: NodeAttribute, warn: Callable[[str], None] | None = None
) -> None:
    """Set or delete an attribute, and wait for the confirmation. Raises StandfastError."""
    answer = ask(SetAttribute(attribute), timeout_s=ANSWER_S_MAX, progress=warn)
    if not isinstance(answer, Acknowledged):
        raise StandfastError(describe_unexpected_response(answer), code="request-failed")
