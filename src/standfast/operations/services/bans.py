"""Keeps a service off a node, and allows it there again."""

from collections.abc import Sequence

from msgspec import Struct

from standfast.command_line.predicted_losses import (
    accept_losses,
    find_losses,
    require_force,
)
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary, make_primary_name
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import extract_status
from standfast.operations.operation import Context, make_loss_warner
from standfast.operations.services.attributes import ANSWER_S_MAX, forecast_writes, write_attribute
from standfast.operations.services.move_checks import describe_refusal, find_failing_starts
from standfast.operations.services.selection import require_services, resolve_node_name, select_services
from standfast.wire.accepted_loss import Loss
from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.control.maintenance import MAINTENANCE_NOTE
from standfast.wire.control.protocol import GetStatus, Move, Status


class NodeRequiredError(StandfastError):
    """A ban names no node, and the service does not run on exactly one."""


class BanPlan(Struct, frozen=True, kw_only=True):
    """The bans that a request sets or clears, the writes that are needed for it, and their effects."""

    subject: ServiceName
    bans: tuple[Ban, ...]
    writes: tuple[NodeAttribute, ...]
    moves: tuple[Move, ...]
    losses: tuple[Loss, ...]  # that `force` has accepted


class BanService(Struct, frozen=True, kw_only=True):
    """Ban a service from `node`, by default the one that runs it. A `duration_s` of 0 means until it is cleared."""

    service: ServiceName
    node: str | None = None
    duration_s: int = 0
    force: bool = False  # proceed even if writes may be lost, or a start would fail

    def plan(self, context: Context) -> BanPlan:
        """Return the ban and the moves that it causes. Raises StandfastError."""
        status = _fetch_status(context)
        require_services(status, [self.service])
        node = get_copy_node(self.service) if self.node is None else self.node
        if node is None:
            owners = {service.owner for service in select_services(status, [self.service]) if service.owner}
            if len(owners) != 1:
                text = f"{self.service} runs on {len(owners)} nodes; specify the node"
                raise NodeRequiredError(text, code="node-unknown")
            (node,) = owners
        subject = _get_ban_subject(self.service)
        until_s = status.time_s + self.duration_s if self.duration_s else 0
        ban = Ban(subject, resolve_node_name(status, node), until_s)
        writes = () if ban in list_bans(status.attributes) else (build_ban_write(ban),)

        def predict() -> tuple[Move, ...]:
            return forecast_writes(context.ask, writes).moves

        moves = predict()
        if not self.force and (failing := find_failing_starts(context.ask, status, moves, predict)):
            raise StandfastError(describe_refusal(failing), code="request-failed")
        losses = find_losses(context.ask, status, moves)
        require_force(losses, force=self.force, warn=make_loss_warner(context))
        return BanPlan(subject=subject, bans=(ban,), writes=writes, moves=moves, losses=losses)

    def execute(self, context: Context, plan: BanPlan) -> None:
        """Store the ban. Raises StandfastError."""
        _write_bans(context, plan)


class ClearBans(Struct, frozen=True, kw_only=True):
    """Clear the bans of a service, or only the one from `node`."""

    service: ServiceName
    node: str | None = None
    force: bool = False  # proceed even if data may be lost

    def plan(self, context: Context) -> BanPlan:
        """Return the bans to clear and the moves that this causes. Raises StandfastError."""
        status, subject = _fetch_status(context), _get_ban_subject(self.service)
        bans = tuple(
            ban
            for ban in list_bans(status.attributes)
            if subject in (ban.service, get_configured_name(ServiceName(ban.service)))
        )
        if not bans:  # a ban can outlive its service and its node
            require_services(status, [self.service])
        node = get_copy_node(self.service) if self.node is None else self.node
        if node is not None:
            node = node if any(ban.node == node for ban in bans) else resolve_node_name(status, node)
            bans = tuple(ban for ban in bans if ban.node == node)
        writes = tuple(build_ban_write(ban, is_cleared=True) for ban in bans)
        moves = forecast_writes(context.ask, writes).moves
        losses = find_losses(context.ask, status, moves)
        require_force(losses, force=self.force, warn=make_loss_warner(context))
        writes = tuple(build_ban_write(ban, is_cleared=True) for ban in sort_targets_first(bans, moves))
        return BanPlan(subject=subject, bans=bans, writes=writes, moves=moves, losses=losses)

    def execute(self, context: Context, plan: BanPlan) -> None:
        """Delete the bans. Raises StandfastError."""
        _write_bans(context, plan)


def sort_targets_first(bans: Sequence[Ban], moves: Sequence[Move]) -> list[Ban]:
    """Return the bans in the order in which to clear them, so that the services go where `moves` predicts.

    Each ban is cleared by a write of its own, and a stopped service starts on the first node that it may use.
    """
    targets = {(_get_ban_subject(move.service), move.target) for move in moves}
    primaries = {
        (get_configured_name(move.service), move.target) for move in moves if is_primary(move.service)
    }
    return sorted(bans, key=lambda ban: [(ban.service, ban.node) not in own for own in (primaries, targets)])


def _write_bans(context: Context, plan: BanPlan) -> None:
    accept_losses(context.ask, plan.losses)
    for write in plan.writes:
        write_attribute(context.ask, write, context.reporter.warn)


def _fetch_status(context: Context) -> Status:
    status = extract_status(context.ask(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.maintenance is not None:
        raise StandfastError(MAINTENANCE_NOTE, code="in-maintenance")
    if status.services is None:
        raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
    return status


def _get_ban_subject(name: ServiceName) -> ServiceName:
    return make_primary_name(name) if is_primary(name) else get_configured_name(name)
