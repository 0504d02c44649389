"""Turns maintenance mode on and off. In it, no service is monitored, recovered or moved, and no node is fenced."""

from collections.abc import Callable

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.linux.waiting import poll, repeat_until
from standfast.operations.daemon_client import describe_unexpected_response, extract_status
from standfast.operations.operation import Context
from standfast.text import replace_unprintable
from standfast.wire.control.maintenance import (
    ChangeMaintenance,
    MaintenanceAction,
    MaintenancePlan,
    find_watchdog_caveat,
)
from standfast.wire.control.maintenance_exit import describe_exit_obstacle
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, GetStatus, Status
from standfast.wire.health import decode_fields
from standfast.wire.remedy_names import rename_commands

STATUS_S_MAX = 30.0
BUSY_S_MAX = 60.0  # how long to wait for operations in progress
PROBE_S_MAX = 900.0
RETRY_S = 1.0
DISARM_S_MAX = 10.0


class EnterMaintenance(Struct, frozen=True):
    """Turn maintenance mode on."""

    def plan(self, context: Context) -> bool:
        """Return True if the mode is off."""
        return fetch_status(context).maintenance is None

    def execute(self, context: Context, plan: bool) -> bool:
        """Turn the mode on, or take it over from an unfinished change. Return True if it was off."""
        enter_maintenance(context)
        _await_disarmed_watchdogs(context)
        return plan


def _await_disarmed_watchdogs(context: Context) -> None:
    """Wait until the nodes have disarmed their leases, and warn if a watchdog stays armed."""
    caveat = None
    for _ in poll(DISARM_S_MAX, RETRY_S):
        status = fetch_status(context)
        caveat = find_watchdog_caveat(status.storage)
        if caveat is None or status.maintenance is None or not status.maintenance.leases:
            break
    if caveat is not None:
        context.reporter.warn(caveat.text)


class LeaveMaintenance(Struct, frozen=True, kw_only=True):
    """Turn maintenance mode off. `force` fences absent nodes, stops duplicates and abandons an unfinished change."""

    force: bool = False

    def require_finished_change(self, context: Context) -> None:
        """Raise StandfastError if the mode belongs to a live change. A plan can be made nevertheless."""
        current = fetch_status(context).maintenance
        if current is not None and current.purpose and not self.force:
            raise StandfastError(
                f"a change has not finished ({replace_unprintable(rename_commands(current.purpose))}), "
                "so the nodes' keys or "
                "configurations may differ; wait for it, repeat its command there, or abandon it with --force",
                code="in-maintenance",
            )

    def plan(self, context: Context) -> MaintenancePlan:
        """Probe all nodes, and report the differences. The plan's ID is "" outside maintenance mode."""
        if fetch_status(context).maintenance is not None:
            context.reporter.report("Probing all services on all nodes")
        plan = send_request(context, ChangeMaintenance(action=MaintenanceAction.PROBE))
        if not isinstance(plan, MaintenancePlan):
            raise StandfastError(describe_unexpected_response(plan), code="request-failed")
        if plan.id:
            context.reporter.report("Differences:" if plan.differences else "No differences")
        for difference in plan.differences:
            context.reporter.report(f"  {difference.subject} {rename_commands(difference.text)}")
        if plan.actions:
            context.reporter.report("The cluster will then:")
        for action in plan.actions:
            context.reporter.report(f"  {action}")
        return plan

    def accept(self, plan: MaintenancePlan, confirm: Callable[[str], bool] | None) -> None:
        """Raise StandfastError if the plan needs `force`, or if `confirm` is given and declines it."""
        obstacle = str(describe_exit_obstacle(plan.differences, force=self.force))
        if not obstacle and confirm is not None and not confirm("End maintenance mode?"):
            obstacle = "the plan was not confirmed; accept it with: standfast cluster maintenance off --yes"
        if obstacle:
            raise StandfastError(f"maintenance mode is still on: {obstacle}", code="in-maintenance")

    def execute(self, context: Context, plan: MaintenancePlan) -> None:
        """Turn the mode off, unless the cluster no longer matches the plan."""
        call = ChangeMaintenance(action=MaintenanceAction.OFF, plan=plan.id, force=self.force)
        if isinstance(answer := send_request(context, call), Acknowledged) and answer.text:
            context.reporter.warn(answer.text)
        context.reporter.report("Maintenance mode is off")


def fetch_status(context: Context) -> Status:
    """Return the daemon's status. Raises UnreachableError."""
    return extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))


def enter_maintenance(context: Context, purpose: str = "") -> None:
    """Turn maintenance mode on, and wait until all members have confirmed it. Raises StandfastError."""
    answer = send_request(context, ChangeMaintenance(action=MaintenanceAction.ON, purpose=purpose))
    if isinstance(answer, Acknowledged) and answer.text:
        raise StandfastError(
            f"{answer.text}; fix this and repeat the command before stopping any node", code="request-failed"
        )


def send_request(context: Context, call: ChangeMaintenance) -> Answer:
    """Send a request, and repeat it while the cluster is busy. Raises StandfastError."""
    shown = ""

    def is_final(answer: Answer) -> bool:
        nonlocal shown
        if not isinstance(answer, Failure) or answer.code != "not-synced":
            return True
        if answer.text != shown:
            shown = answer.text
            context.reporter.report(f"Waiting: {decode_fields(answer.text, answer.fields).problem}")
        return False

    def pass_on_warning(progress: str) -> None:
        if progress.startswith("warning: "):
            context.reporter.warn(progress.removeprefix("warning: "))

    answer = repeat_until(
        lambda: context.ask(call, timeout_s=PROBE_S_MAX, progress=pass_on_warning),
        is_final,
        BUSY_S_MAX,
        RETRY_S,
    )
    if not isinstance(answer, Failure):
        return answer
    raise StandfastError(answer.text, code=answer.code)
