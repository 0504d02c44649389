"""What `standfast report` says of interruptions, beside what the client had of the service."""

from collections.abc import Sequence
from functools import partial

from msgspec import Struct, json
from tests.corosync.storm_rig import SILENCE_MS_MAX, Rig
from tests.support.waiting import eventually

from standfast.lab.probe_results import ProbeOutage, find_probe_outages

SLACK_MS = 300.0  # between what both say, beyond what the report itself calls unsure


class Outage(Struct, frozen=True, kw_only=True):
    """An interruption, as the report has it."""

    service: str
    from_ms: int
    until_ms: int | None
    ms: int
    unsure_ms: int
    less_ms: int
    why: str
    count: int


class Report(Struct, frozen=True, kw_only=True):
    """What of a report is judged here."""

    outages: tuple[Outage, ...]


def report(rig: Rig, on: str) -> Report:
    """What a node says of the last hour."""
    told = rig.node(on).run(["standfast", "report", "--since", "1h", "--json"], check=True, timeout_s=60)
    return json.decode(told.stdout, type=Report)


def had(rig: Rig, since_ms: float) -> tuple[tuple[ProbeOutage, ...], float]:
    """The interruptions that the client had since then, and its longest other pause: so busy is this machine."""
    probes = rig.probing.probes(since_ms - SILENCE_MS_MAX)  # with the last answer before
    over = [silence for silence in find_probe_outages(probes, 0.0) if silence.length_ms is not None]
    longest = tuple(one for one in over if (one.length_ms or 0.0) > SILENCE_MS_MAX)
    return longest, max((one.length_ms or 0.0 for one in over if one not in longest), default=0.0)


def is_told(silence: ProbeOutage, outages: Sequence[Outage], slack_ms: float) -> bool:
    """Whether the report has this interruption, as long as it was, within what it calls unsure."""
    assert silence.until is not None
    assert silence.length_ms is not None
    back_ms = silence.until.done_unix_ms
    return any(
        one.until_ms is not None
        and (one.from_ms if one.count > 1 else one.until_ms - slack_ms) <= back_ms <= one.until_ms + slack_ms
        and (one.count > 1 or one.ms - one.less_ms - slack_ms <= silence.length_ms)  # or part of a crash loop
        and silence.length_ms <= one.ms + one.unsure_ms + slack_ms
        for one in outages
    )


def check_report(rig: Rig, since_ms: float, *, at_least: int = 1) -> None:
    """Fail where a node's report lacks an interruption that the client had, or has it too long or too short."""
    seen, busy_ms = had(rig, since_ms)
    assert len(seen) >= at_least
    for name in rig.names:
        says = partial(_has_all, rig, name, seen, SLACK_MS + busy_ms)
        lengths = [silence.length_ms for silence in seen]
        eventually(says, what=f"the report of {name} to say what the client had ({lengths} ms): it")


def _has_all(rig: Rig, name: str, seen: Sequence[ProbeOutage], slack_ms: float) -> bool:
    outages = report(rig, name).outages
    return all(is_told(silence, outages, slack_ms) for silence in seen)
