"""standfast replica: shows replicated clones and their history, forces a promotion, and reseeds a copy."""

from collections.abc import Iterator

from msgspec import json

from standfast.alerting.replica_problems import describe_data_loss
from standfast.cli.service_state import qualify_service_name
from standfast.cli.services.operation_runner import run_operation
from standfast.cli.times import format_local_time
from standfast.command_line.declaration import JSON, YES, Argument, Command, Invocation, Option, UsageError
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import (
    make_daemon_client,
)
from standfast.operations.services.replicas import (
    ChangeCopy,
    CopyPlan,
    fetch_journals,
    fetch_replicated_clones,
)
from standfast.text import (
    align_columns,
    replace_unprintable,
)
from standfast.wire.control.replicas import ReplicaAction, ReplicaStatus
from standfast.wire.replica_agent import ReplicaReport
from standfast.wire.steps.replacements import Replacement, describe_journal

PROGRAM = "standfast replica"

Command(PROGRAM, exit_status="0 on success, 1 if refused or not confirmed, 2 for a usage error.")


@Command(f"{PROGRAM} status", Argument("[<service>]", "Show only this clone"), JSON)
def _show_status(args: Invocation) -> int:
    clones = _fetch_clones(args)
    if args.json:
        args.print_line(json.encode(clones).decode())
    else:
        journals = fetch_journals(make_daemon_client(args.environ))
        texts = (
            format_replica_status(replicas, is_brief=args.is_brief)
            + _describe_journal(replicas, journals.get(replicas.service))
            for replicas in clones
        )
        args.print_message("\n\n".join(texts) or "No clone has replication.")
    return 0


@Command(f"{PROGRAM} history", Argument("[<service>]", "Show only this clone"), JSON)
def _show_history(args: Invocation) -> int:
    clones = _fetch_clones(args)
    if args.json:
        args.print_line(json.encode({clone.service: clone.promotions for clone in clones}).decode())
    else:
        args.print_message("\n\n".join(map(format_promotions, clones)) or "No clone has replication.")
    return 0


def force_promotion(args: Invocation) -> int:
    """Run `standfast replica promote` for one copy."""
    if not args.force:
        raise UsageError(
            "this can lose acknowledged writes and needs --force; for a switchover, use: standfast service move"
        )
    risk = (
        f"Every write that {args.node} lacks will be LOST, even if it was acknowledged.\n"
        "The other copies will be rewound to match it, including those that return later (DRBD: after a reseed)."
    )
    result = f"The copy on {args.node} is chosen as the primary; follow its promotion with: {PROGRAM} status"
    return _change_copy(args, ReplicaAction.FORCE, risk, result)


@Command(
    f"{PROGRAM} reseed",
    Argument("<service>", "A clone with replication"),
    Argument("<node>", "The node of the copy"),
    Option("-n, --dry-run", "Show the copies and what would be lost, and change nothing"),
    YES,
    description="Waits until the copying has begun, and fails if the agent refuses it.",
)
def _reseed_copy(args: Invocation) -> int:
    risk = (
        f"The data on {args.node} will be REPLACED with the primary's, even if they belong to another database.\n"
        "If the disk has no room for both, an outdated copy of this database is deleted first."
    )
    result = f"The reseed of {args.node} has begun; see its progress with: {PROGRAM} status"
    return _change_copy(args, ReplicaAction.RESEED, risk, result)


def format_replica_status(clone: ReplicaStatus, *, is_brief: bool = False) -> str:
    """Return the table of a clone's copies, and what a failover would mean."""
    secondary = "secondary" if is_brief else "standby"  # scripts read the released word
    rows = [("Node", "Role", "State", "Timeline", "Position", "Lag (bytes)", "Notes")]
    for copy in clone.copies:
        report = copy.report or ReplicaReport()
        role = "primary" if copy.is_primary else f"sync {secondary}" if copy.is_synchronous else secondary
        state = report.state if report.progress is None else f"{report.state} {report.progress}%"
        rows.append(
            (
                copy.node,
                role if copy.report else "-",
                state if copy.report else "not running",
                report.history[-1].name if report.history else "-",
                _format_position(report.position),
                "-" if copy.lag is None else f"{copy.lag:,}" + (f" ({copy.lag_s} s)" if copy.lag_s else ""),
                "; ".join((*copy.tags, *_list_notes(clone, report)))
                if copy.report
                else "see: standfast status",
            )
        )
    lines = (
        f"{clone.service}: policy {clone.policy}, term {clone.term}",
        *align_columns(rows),
        _describe_verdict(clone),
        *(
            f"Replication slots that a failover {effect}: {', '.join(names)}"
            for effect, names in (("keeps", clone.protected_slots), ("can lose", clone.unprotected_slots))
            if names
        ),
    )
    return "\n".join(map(replace_unprintable, lines))


def _describe_verdict(clone: ReplicaStatus) -> str:
    if clone.primary:
        return f"Failover {clone.failover}: {clone.text}"
    if clone.upstream:
        return f"Standby cluster: {clone.text}"
    return f"No primary: {(describe_data_loss(clone) or clone).text}"


def format_promotions(clone: ReplicaStatus) -> str:
    """Return the table of a clone's latest promotions."""
    rows = [("Term", "Time", "Primary", "From timeline", "At position", "Notes")]
    for promotion in clone.promotions:
        when = format_local_time(promotion.time_s * 1000)
        notes = "forced" if promotion.is_forced else ""
        rows.append(
            (
                str(promotion.term),
                when,
                promotion.node,
                promotion.timeline,
                _format_position(promotion.position),
                notes,
            )
        )
    lines = align_columns(rows) if clone.promotions else ["No promotion is recorded."]
    return "\n".join(map(replace_unprintable, (f"{clone.service}:", *lines)))


def _describe_journal(clone: ReplicaStatus, journal: Replacement | None) -> str:
    if journal is None:
        return ""
    text, remedy = describe_journal(journal, clone)
    return "\n" + replace_unprintable(f"{text[0].upper()}{text[1:]}; {remedy}")


def _format_position(position: int) -> str:
    return f"{position >> 32:X}/{position & 0xFFFFFFFF:X}" if position else "-"


def _list_notes(clone: ReplicaStatus, report: ReplicaReport) -> Iterator[str]:
    if report.identity not in ("", clone.identity):
        yield f"holds {'another ' if clone.identity else ''}database {report.identity}"
    if report.replay_lag:
        yield f"{report.replay_lag:,} bytes to replay"
    if report.pending_restart:
        yield f"restart pending for {', '.join(report.pending_restart)}"
    if report.problem:
        yield report.problem


def _fetch_clones(args: Invocation) -> tuple[ReplicaStatus, ...]:
    """Return the selected clone, or all. Raises StandfastError."""
    name = None if args.service is None else ServiceName(qualify_service_name(args.service))
    return fetch_replicated_clones(make_daemon_client(args.environ), name)


def _change_copy(args: Invocation, action: ReplicaAction, risk: str, result: str) -> int:
    """State the risk, ask for confirmation, send the request and print `result`."""

    def show_plan(args: Invocation, plan: CopyPlan) -> int:
        args.print_message(f"{format_replica_status(plan.clone, is_brief=args.is_brief)}\n\n{risk}")
        return 0

    def show_result(args: Invocation, _plan: CopyPlan, has_begun: bool) -> int:
        pending = f"The reseed of {args.node} is requested, but has not begun yet; see: {PROGRAM} status"
        args.print_message(result if has_begun else pending)
        return 0

    request = ChangeCopy(
        action=action, service=ServiceName(qualify_service_name(args.service)), node=args.node
    )
    return run_operation(args, request, show_plan=show_plan, confirm=_confirm_risk, show_result=show_result)


def _confirm_risk(args: Invocation, _plan: CopyPlan) -> None:
    if not args.confirm("Continue?"):
        raise StandfastError("not confirmed, so nothing was changed", code="request-failed")
