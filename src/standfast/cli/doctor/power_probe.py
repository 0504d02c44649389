"""Reports for each node whether the power probe would detect its power loss, and if not, why."""

from collections.abc import Iterator, Sequence

from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.model import FenceDaemon
from standfast.wire.control.fencing import ProbeReport

SUBJECT = "power probe"


def assess_power_probe(
    probes: Sequence[ProbeReport], settings: FenceDaemon, *, is_suspended: bool = False
) -> Iterator[Finding]:
    """Yield the nodes that are probed, and the reason of each other one. That is a warning only with power_probe=1."""
    if settings.forbids_power_probe:
        yield Finding(Grade.OK, SUBJECT, "turned off by power_probe=0")
        return
    if fit := ", ".join(probe.node for probe in probes if not probe.obstacle):
        yield Finding(
            Grade.OK, SUBJECT, f"used for {fit}{' once maintenance mode ends' if is_suspended else ''}"
        )
    for probe in probes:
        what, remedy = f"not used for {probe.node}: {probe.obstacle}", probe.remedy and f"run: {probe.remedy}"
        if probe.obstacle and settings.power_probe:
            yield Finding(Grade.WARNING, SUBJECT, what, remedy or "its failover waits for corosync's timers")
        elif probe.obstacle:
            yield Finding(Grade.OK, SUBJECT, what, remedy)
