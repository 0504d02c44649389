"""Formats the fencing history, the explanation of one fencing, and the results of device checks."""

from collections.abc import Sequence
from time import localtime, strftime

from standfast.text import format_table, join_printable_lines, replace_unprintable
from standfast.wire.control.fencing import (
    NO_METHOD_TEXT,
    AgentRun,
    Fenced,
    FenceRecord,
    FenceReport,
    PathReport,
    Proof,
    Result,
    VictimReport,
)
from standfast.wire.reasons import ReasonCode

DAY_S = 24 * 3600
HOW = {
    "agent": "fenced",
    "external": "fenced by an operator",
    "override": "declared off by an operator (standfast fence confirm)",
    "member": "not fenced: it rejoined",
    "left": "not fenced: it had left",
}
_BRIEF_WAYS = {"agent": "automatically", "external": "on request", "override": "confirmed off"}
_NOT_FENCED = {"member": "not fenced, it joined", "left": "not fenced, it left"}


def render_history(records: Sequence[FenceRecord], *, is_brief: bool = False) -> str:
    """Return one line for each fencing, oldest first."""
    ways = _NOT_FENCED | (_BRIEF_WAYS if is_brief else {})
    rows = [("Ended", "Node", "How", "By", "Attempts", "Took", "Reason")]
    rows += [
        (
            _format_time(r.ended_s),
            r.victim,
            ways.get(r.how, r.how),
            r.by or "-",
            str(r.attempts),
            format_seconds(r.took_ms),
            replace_unprintable(r.reason),
        )
        for r in records
    ]
    return format_table(rows)


def explain_fencing(record: FenceRecord) -> str:
    """Return why a node was fenced and how that went, as sentences."""
    is_late = record.how == "member" and not record.heard_s
    outcome = "not fenced: it joined" if is_late else HOW.get(record.how, record.how)
    lines = [
        f"{record.victim}: {outcome} at {_format_time(record.ended_s)}",
        *_describe_cause(record),
    ]
    if record.by and record.how == "agent":
        lines.append(f"  who      {record.by}, attempt {record.attempts}: {replace_unprintable(record.text)}")
    elif record.by:
        how = f": {replace_unprintable(record.text)}" if record.text else ""
        lines.append(f"  who      an operator on {record.by}{how}")
    if record.attempts and record.how != "agent":
        lines.append(f"  tried    {record.attempts} times before")
    if record.last_failure == NO_METHOD_TEXT:
        lines.append("  method   none was configured")
    elif record.last_failure:
        lines.append(f"  failed   the last time because {replace_unprintable(record.last_failure)}")
    lines += [f"  device   {_describe_agent_run(run)}" for run in record.runs]
    if record.power_on_pending:
        lines.append(
            "  power    switching it on again is not confirmed; if it stays off, switch it on manually"
        )
    lines.append(f"  took     {format_seconds(record.took_ms)} from node loss to resolution")
    waited = ", ".join(record.waited) or "no service"
    lines.append(f"  waited   {waited}")
    return "".join(f"{line}\n" for line in lines)


def explain_pending_fencing(victim: VictimReport) -> str:
    """Explain why a node must be fenced and what the fencing is waiting for."""
    return "".join(f"{line}\n" for line in (replace_unprintable(victim.text), *_describe_cause(victim)))


def render_device_check_results(report: FenceReport, victim: str | None, *, with_times: bool) -> str:
    """Return one line per checked device, then the problems and the time of each node's check."""
    paths = [p for p in report.paths if victim is None or p.victim == victim]
    rows = [("Node", "Method", "Device", "Agent", "From", "Proof", "Took", "Last fenced")]
    rows += [
        (
            p.victim,
            p.path.method,
            p.path.device,
            p.path.agent,
            p.by,
            p.path.proof.value,
            format_seconds(p.path.ms),
            _format_time(p.cut_s) if p.cut_s else "never",
        )
        for p in sorted(paths, key=lambda p: (p.victim, p.path.method, p.path.device, p.by))
    ]
    notes = [*dict.fromkeys(_describe_path_problem(p) for p in paths if p.path.text)]
    notes += [
        f"{name}: its BMC or hypervisor can fail together with it; add a method that depends on neither"
        for name in dict.fromkeys(p.victim for p in paths if p.shares_power)
    ]
    notes += [
        f'{row.name}: method "{method.name}" has not passed a drill; run: standfast fence drill {row.name}'
        for row in report.nodes
        for method in row.methods
        if method.proof is not Proof.PROVEN and victim in (None, row.name)
    ]
    notes += [f"{name} has not checked every device of cluster.conf yet" for name in report.missing]
    notes += [
        f"{row.name} has no fence method; "
        + ("nothing requires one" if row.is_exempt else "its services cannot fail over automatically")
        for row in report.nodes
        if not row.has_methods and victim in (None, row.name)
    ]
    notes += _list_recent_failures(report, victim)
    if with_times:
        times = dict(sorted((p.by, p.at_s) for p in report.paths))
        notes += [f"{name} last checked at {_format_time(at_s)}" for name, at_s in times.items()]
    return format_table(rows) + ("\n" + join_printable_lines(notes) if notes else "")


def _list_recent_failures(report: FenceReport, victim: str | None) -> list[str]:
    """Describe fencing failures in the day before the last check: a device may have recovered only since."""
    since_s = max((path.at_s for path in report.paths), default=0) - DAY_S
    return [
        f"{r.victim}: an attempt to fence it failed before {_format_time(r.ended_s)}: {r.last_failure}"
        for r in report.history
        if r.last_failure not in ("", NO_METHOD_TEXT) and r.ended_s >= since_s and victim in (None, r.victim)
    ]


def is_fencing_ready(report: FenceReport, victim: str | None) -> bool:
    """Whether every device answered from every node, and every node that needs one has one."""
    return (
        not report.missing
        and all(p.path.proof is not Proof.FAILED for p in report.paths if victim in (None, p.victim))
        and all(row.has_methods or row.is_exempt for row in report.nodes if victim in (None, row.name))
    )


def is_late_join(record: FenceRecord) -> bool:
    """Return True if a node only joined later than the others at cluster startup, before its fencing was due."""
    is_spared = record.how == "member" and not record.attempts and not record.last_failure
    return is_spared and record.reason_code == ReasonCode.ABSENT_AT_STARTUP.name


def is_last_contact_detection_time(of: FenceRecord | VictimReport) -> bool:
    """Return True if `heard_s` is when the node's silence was detected, which is later than when it began."""
    return of.reason_code == ReasonCode.UNRESPONSIVE.name and of.heard_s >= of.since_s > 0


def _describe_cause(of: FenceRecord | VictimReport) -> tuple[str, str]:
    heard = f"last at {_format_time(of.heard_s)}" if of.heard_s else "none since the cluster started"
    if is_last_contact_detection_time(of):
        heard = f"last some time before {_format_time(of.heard_s)}, when its silence was detected"
    last = f"; its last report: {replace_unprintable(of.told)}" if of.told else ""
    return (
        f"  why      {replace_unprintable(of.reason)} (view {of.view_id}, at {_format_time(of.since_s)})",
        f"  contact  {heard}{last}",
    )


def _describe_path_problem(report: PathReport) -> str:
    path = report.path
    return f'{report.victim}, device "{path.device}" from {report.by}: {path.text}'


def _describe_agent_run(run: AgentRun) -> str:
    said = f": {replace_unprintable(run.said)}" if run.said else ""
    action = run.action or "its default action"
    return f'{run.method}.{run.step} "{run.device}" {run.agent} {action}, {format_seconds(run.ms)}, {run.result}{said}'


def format_seconds(ms: int) -> str:
    """Format milliseconds as seconds with one decimal."""
    return f"{ms / 1000:.1f} s"


def _format_time(at_s: int) -> str:
    if at_s <= 0:
        return "-"
    try:
        return strftime("%Y-%m-%d %H:%M:%S", localtime(at_s))
    except OverflowError, ValueError, OSError:
        return str(at_s)


def summarize_agent_runs(answer: Fenced) -> list[str]:
    """Return a sentence for each device that has acted, and the cause if the node could not be fenced."""
    lines = [
        f"{run.device or run.agent}: {run.action or 'fencing'} "
        + (
            f"succeeded in {format_seconds(run.ms)}"
            if run.result is Result.SUCCESS
            else f"failed: {run.said or run.result}"
        )
        for run in answer.runs
    ]
    return list(
        map(replace_unprintable, lines + ([answer.text] if answer.result == "failed" and answer.text else []))
    )
