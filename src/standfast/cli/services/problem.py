"""standfast problem: lists the current problems, and acknowledges those that are known."""

import shlex

from msgspec import json

from standfast.cli.services.operation_runner import CHANGE_NOTHING, run_operation
from standfast.cli.times import format_local_time, parse_lifetime_s
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.operations.acknowledgements import AcknowledgementPlan, ChangeAcknowledgement
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.text import align_columns, replace_unprintable
from standfast.wire.acknowledgements import (
    list_acknowledgements,
)
from standfast.wire.control.protocol import NOTE_CHARS_MAX, GetStatus
from standfast.wire.health import Acknowledgement

PROGRAM = "standfast problem"
_PROBLEM = Argument("<problem>", 'Its key, as "standfast problem list" shows it')

Command(PROGRAM, description="An acknowledged problem stays in the status, but raises no alert.")


def _parse_reason(text: str) -> str:
    if not (text.isprintable() and 0 < len(text.strip()) <= NOTE_CHARS_MAX):
        raise ValueError(f"expected one line of 1 to {NOTE_CHARS_MAX} characters")
    return text.strip()


@Command(f"{PROGRAM} list", JSON)
def _list_problems(args: Invocation) -> int:
    status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
    problems, stored = status.problems or (), list_acknowledgements(status.attributes)
    if args.json:
        args.print_line(json.encode({"problems": problems, "acknowledgements": stored}).decode())
        return 0
    notes = {
        acknowledgement.problem: _describe_acknowledgement(acknowledgement)
        for acknowledgement in stored
        if status.time_s < acknowledgement.until_s
    }
    rows = [("KEY", "PROBLEM")]
    for problem in problems:
        rows.append((shlex.quote(problem.key), problem.headline))
        if note := notes.pop(problem.key, ""):
            rows.append(("", note if problem.acknowledgement else f"worse than when it was {note}"))
    rows += ((shlex.quote(key), f"resolved, but still {note}") for key, note in notes.items())
    args.print_line(
        "\n".join(map(replace_unprintable, align_columns(rows))) if rows[1:] else "There are no problems."
    )
    return 0


@Command(
    f"{PROGRAM} acknowledge",
    _PROBLEM,
    Option(
        "--for <duration>",
        "How long, such as 2h or 7d",
        key="duration_s",
        convert=parse_lifetime_s,
        required=True,
    ),
    Option(
        "--reason <reason>", "Why; the status shows it to every user", convert=_parse_reason, required=True
    ),
    CHANGE_NOTHING,
    JSON,
    description="The problem raises an alert again when the time is over, or if it becomes more severe or spreads. "
    "Recovery and fencing are not affected.",
)
def _acknowledge_problem(args: Invocation) -> int:
    change = ChangeAcknowledgement(problem=args.problem, duration_s=args.duration_s, reason=args.reason)
    return run_operation(args, change, show_plan=_show_plan, show_result=_show_result)


@Command(f"{PROGRAM} unacknowledge", _PROBLEM, CHANGE_NOTHING, JSON)
def _withdraw_acknowledgement(args: Invocation) -> int:
    change = ChangeAcknowledgement(problem=args.problem, duration_s=None)
    return run_operation(args, change, show_plan=_show_plan, show_result=_show_result)


def _show_plan(args: Invocation, plan: AcknowledgementPlan) -> int:
    return _show_result(args, plan, None) if args.dry_run else 0


def _show_result(args: Invocation, plan: AcknowledgementPlan, _result: None) -> int:
    if plan.acknowledgement is not None:
        text = f"{'would be' if args.dry_run else 'is'} {_describe_acknowledgement(plan.acknowledgement)}"
    elif plan.changed:
        text = "would no longer be acknowledged" if args.dry_run else "is no longer acknowledged"
    else:
        text = "is not acknowledged (unchanged)"
    args.print_line(
        json.encode(plan).decode() if args.json else replace_unprintable(f"{args.problem} {text}")
    )
    return 0


def _describe_acknowledgement(acknowledgement: Acknowledgement) -> str:
    return f"acknowledged until {format_local_time(acknowledgement.until_s * 1000)}: {acknowledgement.reason}"
