"""Reports for each node whether the power probe would detect its power loss, and if not, why."""

from collections.abc import Iterator, Sequence

from standfast.cli.doctor.findings import Finding, Grade
from standfast.wire.control.fencing import ProbeReport

SUBJECT = "power probe"


def assess_power_probe(
    probes: Sequence[ProbeReport], *, is_on: bool, is_suspended: bool = False
) -> Iterator[Finding]:
    """Yield the nodes that qualify, and the reason of each other one. Those are warnings only if the probe is on."""
    fit = ", ".join(one.node for one in probes if not one.obstacle)
    if fit and is_on:
        yield Finding(
            Grade.OK, SUBJECT, f"used for {fit}{' once maintenance mode ends' if is_suspended else ''}"
        )
    elif fit:
        what = f"off, but it would speed up the failover after a power loss of {fit}"
        yield Finding(Grade.OK, SUBJECT, what, "turn it on with: standfast config set power_probe=1")
    for one in probes:
        remedy = one.remedy and f"run: {one.remedy}"
        if one.obstacle and is_on:
            what = f"not used for {one.node}: {one.obstacle}"
            yield Finding(Grade.WARNING, SUBJECT, what, remedy or "its failover waits for corosync's timers")
        elif one.obstacle:
            yield Finding(Grade.OK, SUBJECT, f"off, and {one.node} does not qualify: {one.obstacle}", remedy)
