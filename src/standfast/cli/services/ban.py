"""standfast service ban and clear: keep a service off a node, and allow it there again."""

from collections.abc import Sequence

from msgspec import json

from standfast.cli.services.attribute import ANSWER_S_MAX, write_attribute
from standfast.cli.services.operation_plan import render_moves
from standfast.cli.services.service import DRY_RUN, PROGRAM
from standfast.cli.services.service_state import qualify_service_name, resolve_node_name
from standfast.cli.services.status import describe_ban
from standfast.cli.services.wait import WAIT_OPTIONS, require_services, select_services, wait_if_requested
from standfast.cli.times import parse_duration_s
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option, UsageError
from standfast.conf.instances import get_configured_name, get_copy_node, is_primary, make_primary_name
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import (
    describe_unexpected_response,
    extract_status,
    make_daemon_client,
)
from standfast.text import replace_unprintable
from standfast.wire.attributes import NodeAttribute
from standfast.wire.bans import Ban, build_ban_write, list_bans
from standfast.wire.control import GetStatus, Moves, PlanAttributes, Status
from standfast.wire.maintenance import MAINTENANCE_NOTE

_SERVICE = Argument("<service>", "A service, a clone, or the primary role of a clone such as primary:db")
_OPTIONS = (DRY_RUN, YES, JSON, *WAIT_OPTIONS)


@Command(
    f"{PROGRAM} ban",
    _SERVICE,
    Argument("[<node>]", "The node (default: the one that runs the service)"),
    Option(
        "--for <duration>",
        "Clear the ban after this time, such as 30m or 2h",
        key="duration_s",
        convert=parse_duration_s,
    ),
    *_OPTIONS,
    description="The service leaves the node and does not start there, even if no other node is available. "
    "The ban survives a cold start.",
)
def _ban_service(args: Invocation) -> int:
    status, name, node = _read_arguments(args)
    require_services(status, [name])
    if node is None:
        owners = {one.owner for one in select_services(status, [name]) if one.owner}
        if len(owners) != 1:
            raise UsageError(f"{name} runs on {len(owners)} nodes; specify the node")
        (node,) = owners
    ban = Ban(
        _get_ban_subject(name),
        resolve_node_name(status, node),
        status.time_s + args.duration_s if args.duration_s else 0,
    )
    writes = [] if ban in list_bans(status.attributes) else [build_ban_write(ban)]
    return _change_bans(args, name, writes, describe_ban(ban))


@Command(f"{PROGRAM} clear", _SERVICE, Argument("[<node>]", "Clear only the ban from this node"), *_OPTIONS)
def _clear_bans(args: Invocation) -> int:
    status, name, node = _read_arguments(args)
    subject = _get_ban_subject(name)
    bans = [
        one
        for one in list_bans(status.attributes)
        if subject in (one.service, get_configured_name(ServiceName(one.service)))
    ]
    if not bans:  # a ban can outlive its service and its node
        require_services(status, [name])
    if node is not None:
        node = node if any(one.node == node for one in bans) else resolve_node_name(status, node)
        bans = [one for one in bans if one.node == node]
    text = "; ".join(f"{one.service}: no longer banned from {one.node}" for one in bans)
    writes = [build_ban_write(one, is_cleared=True) for one in bans]
    return _change_bans(args, name, writes, text or f"{subject}: no ban to clear")


def _read_arguments(args: Invocation) -> tuple[Status, ServiceName, str | None]:
    """Return the cluster's status, and the service and node that the arguments name."""
    status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
    if status.maintenance is not None:
        raise StandfastError(MAINTENANCE_NOTE, code="in-maintenance")
    if status.services is None:
        raise StandfastError(f"{status.unavailable}; see: standfast status", code="request-failed")
    name = ServiceName(qualify_service_name(args.service))
    return status, name, get_copy_node(name) if args.node is None else args.node


def _get_ban_subject(name: ServiceName) -> ServiceName:
    return make_primary_name(name) if is_primary(name) else get_configured_name(name)


def _change_bans(args: Invocation, name: ServiceName, writes: Sequence[NodeAttribute], result: str) -> int:
    """Show the plan, ask if it interrupts a service, and write the attributes."""
    plan = make_daemon_client(args.environ)(PlanAttributes(tuple(writes)), timeout_s=ANSWER_S_MAX)
    if not isinstance(plan, Moves):
        raise StandfastError(describe_unexpected_response(plan), code="request-failed")
    if plan.refusal:
        raise StandfastError(plan.refusal, code="request-failed")
    out = args.err if args.json else args.out
    out.write(render_moves(plan.moves))
    if not args.dry_run:
        must_ask = not args.yes and any(move.source and not move.keeps_running for move in plan.moves)
        if must_ask and (args.json or not args.confirm("Interrupt these services now?")):
            raise StandfastError(
                "nothing was changed; confirm the interruption, or use --yes", code="not-confirmed"
            )
        for write in writes:
            write_attribute(args, write)
    if args.json:
        args.print_line(json.encode({"changed": bool(writes), "diff": "", "moves": plan.moves}).decode())
    elif args.dry_run:
        args.print_line("Dry run: nothing was changed")
    else:
        args.print_line(replace_unprintable(result if writes else f"{result} (unchanged)"))
    return 0 if args.dry_run else wait_if_requested(args, [name, *(move.service for move in plan.moves)])
