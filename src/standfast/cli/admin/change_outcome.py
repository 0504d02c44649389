"""What follows the activation of a configuration: waiting for its services, and the rollback if one of them fails."""

from collections.abc import Collection

from msgspec import Struct

from standfast.command_line.declaration import Invocation, Option
from standfast.conf.instances import get_configured_name
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.linux.command_wrapper import INTERRUPTED
from standfast.operations.daemon_client import make_daemon_client
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.wire.control.config_plan import Plan
lazy from standfast.cli.services.operation_runner import CommandReporter
lazy from standfast.cli.services.wait import (
    WaitOutcome,
    print_wait_outcome,
    track_services,
    wait_until_settled,
)
lazy from standfast.operations.config.rollback import list_services_at_risk, roll_back_change

ROLLBACK_ON_FAILURE = Option(
    "--rollback-on-failure",
    "Like --wait, and undo the change if a service that it adds or affects does not run",
    can_abbreviate=False,
)


class ChangeOutcome(Struct, frozen=True):
    """The exit status, the state that the change has led to, and the version that has undone it, or 0."""

    exit_status: int = 0
    wait: WaitOutcome | None = None
    rollback_version: int = 0


def is_wait_requested(args: Invocation) -> bool:
    """Return True if the exit status is to depend on the services."""
    return bool(args.values.get("wait") or args.values.get("rollback_on_failure"))


def may_roll_back(args: Invocation) -> bool:
    """Return True if `follow_change` makes or suggests the rollback of a failed change."""
    return bool(args.values.get("rollback_on_failure")) or args.is_for_terminal


def suggest_rollback(args: Invocation, version: int) -> None:
    """Print the command that restores a version."""
    args.print_error(f"the change remains active; undo it with: standfast config rollback {version}")


def follow_change(args: Invocation, plan: Plan | None, services: Collection[str] | None) -> ChangeOutcome:
    """On request, wait for the services of an activated plan and for `services` (None means all), and print the outcome.

    On a terminal, those of the plan are awaited anyway. The exit status is then 0.
    """
    awaited, is_requested = _list_planned_services(plan), is_wait_requested(args)
    if not is_requested and not (awaited and args.is_for_terminal):
        return ChangeOutcome()
    services = services if is_requested else ()
    try:
        tracker = track_services(args, None if services is None else {*services, *awaited})
    except KeyboardInterrupt:
        if not may_roll_back(args):  # a script gets the released message, and no JSON result
            raise
        args.print_error("interrupted; the configuration remains active, see: standfast status")
        return ChangeOutcome(INTERRUPTED)
    print_wait_outcome(args, outcome := tracker.outcome)
    if plan is not None and outcome.healthy and args.is_for_terminal:
        for name in _list_stopped_services(plan, outcome):
            args.print_message(replace_unprintable(f"{name} is stopped"))
    kept = ChangeOutcome(outcome.exit_status if is_requested else 0, outcome)
    if plan is None or not outcome.problems or not may_roll_back(args):
        return kept
    context = Context(
        ask=make_daemon_client(args.environ), environ=args.environ, reporter=CommandReporter(args)
    )
    try:
        if not tracker.has_failure(list_services_at_risk(context, plan)):
            return kept
        if args.values.get("rollback_on_failure"):
            return ChangeOutcome(1, outcome, _roll_back(args, context, plan))
    except StandfastError as error:
        args.print_error(error)
        return kept
    suggest_rollback(args, plan.old)
    return kept


def _roll_back(args: Invocation, context: Context, plan: Plan) -> int:
    change = roll_back_change(context, plan)
    context.reporter.report(f"Rolled back: version {change.new} restores version {plan.old}")
    awaited = _list_planned_services(plan) | _list_planned_services(change.plan)
    print_wait_outcome(args, wait_until_settled(args, awaited))
    return change.new


def _list_stopped_services(plan: Plan, outcome: WaitOutcome) -> list[str]:
    """Return the services that a plan has stopped, and of which no instance runs under any name."""
    stopped = {
        get_configured_name(ServiceName(service.service))
        for service in plan.services
        if service.what == "stop" and not service.renamed_to
    }
    return sorted(stopped - {get_configured_name(ServiceName(name)) for name in outcome.running})


def _list_planned_services(plan: Plan | None) -> set[str]:
    return {get_configured_name(ServiceName(step.service)) for step in (plan.services if plan else ())}
