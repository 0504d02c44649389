"""Compares `standfast report` with the journal: it must have every interruption of a server, and name what caused it."""

import json
import re
import time
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from tests.torture.judge import Event, Violation
from tests.torture.trial import Injection, Trial
from tests.torture.workload import MARKER, map_servers

from standfast.devtools.simulation.config.structural_edits import Services

TOLERANCE_S = 2.0
WRITE_INTERVAL_S = 0.2  # of a server
CHECK_INTERVAL_S = 32.0  # of a script, with the length of the check
SYNC_TIMEOUT_S = 30.0  # for a node that was off to receive the events that it missed
UPDATE_S = 60.0  # how long after its submission a configuration may still move a server
Report = Mapping[str, Any]  # the output of standfast report --json

# How the report names each injection as a root cause. A fault of one node can also cost the others their quorum.
_NODE_FAULT = (
    r"^{0} (was lost|lost power|stalled|stopped it while isolated)|the daemon of {0} |lost quorum|no quorum"
)
_CAUSES = {
    r"clusvcadm -[rRd] (\S+)|standfast service disable (\S+)": r"asked to (move|restart|disable) service:{0}\b",
    r"standfast node standby (\S+).*": "put {0} in standby",
    r"standfast node unstandby (\S+).*": "take {0} out of standby",
    r"ccs_tool update \S+/(\d+)\.conf": r"use version {0} |version \d+ to {0}\b",
    r"standfast node stop.*": f"let {{0}} leave|^{{0}} left|{_NODE_FAULT}",
    r"standfast node start.*": "^{0} is online",  # a failback
    r"cman_tool kill -n (\S+)": f"kill the daemon of {{0}}|{_NODE_FAULT}",
    r"power (?:off|reboot)|reset|kill daemon|suspend|cut link|standfast node restart-daemon": _NODE_FAULT,
}


class Gap(NamedTuple):
    """The time between the last write of a server and the first of its next instance, in Unix seconds.

    `end` is how the instance ended: "exit" (it was told to), "crash", or "" if it was killed or lost its storage.
    """

    server: str
    node: str
    from_s: float
    until_s: float
    end: str


def find_gaps(events: Iterable[Event]) -> Iterator[Gap]:
    """Yield the interruptions that the journal shows, as they end."""
    last: dict[str, Event] = {}
    ends: dict[str, str] = {}
    revoked: set[str] = set()
    for event in events:
        before = last.get(event.server)
        if event.kind in ("revoke", "grant"):
            (revoked.add if event.kind == "revoke" else revoked.discard)(event.node)
        elif event.node in revoked:
            continue
        elif event.kind in ("exit", "crash") and before is not None and before.node == event.node:
            ends[before.instance] = event.kind
        elif event.kind == "write":
            if before is not None and before.instance != event.instance:
                end = ends.get(before.instance, "")
                yield Gap(event.server, before.node, float(before.time), float(event.time), end)
            last[event.server] = event


def find_mismatch(gap: Gap, service: str, report: Report, injections: Sequence[Injection]) -> str:
    """Return what the report gets wrong about one interruption of a server of `service`, or ""."""
    names = {service}  # an outage that spans a rename has the new name
    for rename in report.get("renames", ()):
        if rename["old"] in names and rename["at_ms"] / 1000 > gap.from_s:
            names.add(rename["new"])
    outages = [
        one
        for one in report["outages"]
        if one["service"] in names and _overlaps(gap, *_get_span_s(one, report))
    ]
    unknown = [one for one in report["unknown"] if one["service"] == service]
    spans = [span for one in (*outages, *unknown) if _overlaps(gap, *(span := _get_span_s(one, report)))]
    # A server that did not record its end may have run until just before its next write.
    ended_s = gap.from_s if gap.end else min(gap.from_s + WRITE_INTERVAL_S, gap.until_s)
    first = next((one for one in outages if _get_span_s(one, report)[1] > ended_s), None)
    # A crash goes unnoticed if something else stops the service before the next status check.
    # No check runs while the node has no daemon.
    unchecked = (_get_span_s(period, report) for period in unknown)
    checked_from_s = max((end for begin, end in unchecked if begin <= gap.from_s <= end), default=gap.from_s)
    is_overtaken = (
        gap.end == "crash"
        and first is not None
        and not first["is_failure"]
        and first["from_ms"] / 1000 < checked_from_s + CHECK_INTERVAL_S
    )
    if first is not None and is_overtaken:
        spans.append((gap.from_s, first["from_ms"] / 1000))
    if not spans or (missing_s := _measure_uncovered_s(gap, spans)) > TOLERANCE_S:
        return f"the report lacks {f'{missing_s:.1f} s of ' if spans else ''}this interruption"
    if first is None:
        return ""  # the report says that the service was not monitored
    is_new = first["from_ms"] / 1000 > gap.from_s - 0.3  # the server did not end during an outage under way
    if first["is_planned"] and is_new and gap.end == "" and not _is_unknown_at(gap, unknown):
        return f'the server was killed, but the outage is reported as planned: "{first["why"]}"'
    earlier = [one for one in injections if one.time_s < _get_span_s(first, report)[1]]
    if not any(_is_named(one, first) for one in earlier):
        return f'no injected fault or command is the cause that it gives: "{first["why"]}"'
    return ""


def check_report(trial: Trial, since_s: float, versions: Mapping[int, Services]) -> None:
    """Check the interruptions that began after `since_s` against the report of every node; raises Violation."""
    journal = (trial.workload.directory / "journal").read_text().split("\n")[:-1]
    events = [Event(*line.split()) for line in journal]
    servers = {event.server for event in events}
    gaps = [
        (gap, service)
        for gap in find_gaps(events)
        if gap.from_s > since_s and (service := _find_service(trial, gap, versions, servers))
    ]
    deadline = time.monotonic() + SYNC_TIMEOUT_S
    for node in trial.names if gaps else ():
        while mismatch := _compare_report(trial, node, gaps):
            if time.monotonic() > deadline:
                trial.log(trial.nodes.run_command(node, "standfast", "report").stdout)
                trial.log(
                    trial.nodes.run_command(node, "standfast", "report", "--events", "-n", "1000").stdout
                )
                raise Violation(f"wrong report on {node}: {mismatch}")
            trial.watch(1)
    trial.counts["reported interruption"] += len(gaps)


def _compare_report(trial: Trial, node: str, gaps: Sequence[tuple[Gap, str]]) -> str:
    result = trial.nodes.run_command(node, "standfast", "report", "--json")
    if result.returncode:
        return result.stderr
    report = json.loads(result.stdout)
    for gap, service in gaps:
        if mismatch := find_mismatch(gap, service, report, trial.injections):
            began = time.strftime("%T", time.localtime(gap.from_s))
            return f"{gap.server} of {service} was down for {gap.until_s - gap.from_s:.1f} s from {began}; {mismatch}"
    return ""


def _find_service(trial: Trial, gap: Gap, versions: Mapping[int, Services], servers: Container[str]) -> str:
    """Return the server's service, or "" if an update around the gap gave the server to another service or to none.

    A version whose marker is not among the `servers` that have run may have been refused.
    """
    services: set[str | None] = set()
    for version, configured in sorted(versions.items(), reverse=True):
        submitted_s = (trial.workload.directory / f"{version}.conf").stat().st_mtime
        if submitted_s < gap.until_s:
            services.add(map_servers(configured).get(gap.server))
        if submitted_s < gap.from_s - UPDATE_S and f"{MARKER}{version}" in servers:
            break
    return f"service:{services.pop()}" if len(services) == 1 and None not in services else ""


def _is_named(injection: Injection, outage: Report) -> bool:
    if injection.action in ("crash", "crash-loop", "failed-start", "hung-start"):
        return bool(outage["is_failure"])
    for action, cause in _CAUSES.items():
        if found := re.fullmatch(action, injection.action):
            subject = next(filter(None, found.groups()), injection.subject)
            return re.search(cause.format(re.escape(subject)), outage["why"]) is not None
    return False


def _get_span_s(period: Report, report: Report) -> tuple[float, float]:
    """Return the longest time that an outage or an unknown period may have lasted."""
    return (period["from_ms"] - period.get("unsure_ms", 0)) / 1000, (
        period["until_ms"] or report["until_ms"]
    ) / 1000


def _overlaps(gap: Gap, from_s: float, until_s: float) -> bool:
    return from_s < gap.until_s + TOLERANCE_S and gap.from_s - TOLERANCE_S < until_s


def _is_unknown_at(gap: Gap, unknown: Iterable[Report]) -> bool:
    return any(one["from_ms"] <= gap.from_s * 1000 <= one["until_ms"] for one in unknown)


def _measure_uncovered_s(gap: Gap, spans: Iterable[tuple[float, float]]) -> float:
    missing_s, reached_s = 0.0, gap.from_s
    for from_s, until_s in sorted(spans):
        missing_s += max(0, min(from_s, gap.until_s) - reached_s)
        reached_s = max(reached_s, until_s)
    return missing_s + max(0, gap.until_s - reached_s)
