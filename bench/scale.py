"""Measure planning and validation with 100 to 10,000 services of about 1 KB each.

Prints the medians and draws docs/images/performance.svg. Uses CPU time to reduce the effect of other load.
"""

import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench.pictures.growth import draw
from msgspec.structs import replace

from standfast.conf.load import load
from standfast.conf.model import Cluster
from standfast.services.scheduler import coordinator_decisions
from standfast.services.scheduler.pending_services import prepare_scheduler_context
from standfast.services.scheduler.placement import PlacementContext
from standfast.services.scheduler.scheduler_context import SchedulerContext
from standfast.services.state import transitions
from standfast.services.state.proposal import Start
from standfast.services.state.record import ServiceRecord, ServiceState

COUNTS = (100, 300, 1000, 3000, 10_000)
NODES_MANY = 16
RUNS = 3
COMMAND = "from standfast.cli.standfast import run; run()"
PICTURE = Path(__file__).resolve().parents[1] / "docs/images/performance.svg"

SERVICE = """
<service name="customer{n:05}" domain="domain{d}" recovery="relocate">
  <ip address="10.{a}.{b}.{c}/16" monitor_link="1"><action name="status" interval="30s" timeout="20s"/></ip>
  <fs name="customer{n:05}-data" device="/dev/vg{d}/customer{n:05}" mountpoint="/srv/customers/{n:05}/data" fstype="ext4"
      options="noatime,nodev,nosuid" force_unmount="1" self_fence="0"><action name="status" interval="60s" timeout="20s"/>
    <script name="customer{n:05}-web" file="/etc/init.d/customer{n:05}-web">
      <action name="start" timeout="120s"/><action name="status" interval="30s" timeout="30s"/>
      <action name="stop" timeout="120s"/></script>
    <script name="customer{n:05}-jobs" file="/etc/init.d/customer{n:05}-jobs">
      <action name="status" interval="30s" timeout="30s"/></script>
  </fs>
</service>"""


def conf(services: int, nodes: int) -> str:
    """Return a cluster.conf in which the services are those of eight failover domains."""
    members = range(1, nodes + 1)
    fence = '<fence><method name="1"><device name="power" port="n{n}"/></method></fence>'
    listed = "".join(
        f'<clusternode name="n{n}" nodeid="{n}">{fence.format(n=n)}</clusternode>' for n in members
    )
    domains = "".join(
        f'<failoverdomain name="domain{d}" ordered="1">'
        + "".join(
            f'<failoverdomainnode name="n{(2 * d + k) % nodes + 1}" priority="{k + 1}"/>' for k in range(3)
        )
        + "</failoverdomain>"
        for d in range(8)
    )
    groups = "".join(
        SERVICE.format(n=n, d=n % 8, a=n // 62_500 + 1, b=n // 250 % 250, c=n % 250 + 1)
        for n in range(services)
    )
    return (
        f'<cluster name="bench" config_version="1"><clusternodes>{listed}</clusternodes><fencedevices>'
        f'<fencedevice name="power" agent="fence_lab"/></fencedevices><rm><failoverdomains>{domains}</failoverdomains>'
        f"{groups}</rm></cluster>"
    )


def plan(cluster: Cluster, *, is_new: bool) -> float:
    """Return how long the coordinator thinks, in all its decisions, until each service has a place.

    `is_new`: nothing ran before; else the last node has just been fenced.
    """
    nodes = [node.nodeid for node in cluster.nodes]
    online = tuple(nodes if is_new else nodes[:-1])
    records = []
    for number, service in enumerate(sorted(cluster.rm.services, key=lambda service: service.name)):
        owner = nodes[number % len(nodes)]
        runs = not is_new and owner in online
        state = ServiceState.STARTED if runs else ServiceState.STOPPED
        records.append(
            ServiceRecord(name=service.name, state=state, generation=1, owner=owner if runs else None)
        )
    around = PlacementContext(
        online=online,
        names={node.nodeid: node.name for node in cluster.nodes},
        domains={domain.name: domain for domain in cluster.rm.domains},
        services={service.name: service for service in cluster.rm.services},
        records=tuple(records),
    )
    now = SchedulerContext(placement=around, requests=(), victims=frozenset(), leaving=frozenset(), now_ms=0)
    took_s, last = 0.0, None
    while True:
        began_s = time.process_time()
        last = prepare_scheduler_context(now, last)
        steps = coordinator_decisions.decide_services(last)
        took_s += time.process_time() - began_s
        if not steps:
            return took_s
        chosen = {step.service: step for step in steps if isinstance(step, Start)}
        after = (
            transitions.apply_service_proposal(record, chosen[record.name], 0)
            if record.name in chosen
            else record
            for record in now.placement.records
        )
        now = replace(
            now,
            placement=replace(now.placement, records=tuple(record for record in after if record is not None)),
        )


def run_command(*words: str) -> float:
    """Return how much of a processor a command takes."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-c", COMMAND, *words], check=True, capture_output=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    """Measure, print and draw."""
    found: dict[str, list[tuple[int, float]]] = {}

    def note(name: str, count: int, measure: Callable[[], float]) -> None:
        took_s = statistics.median(measure() for _ in range(RUNS))
        found.setdefault(name, []).append((count, took_s))
        print(f"{count:6} services   {name:40} {took_s * 1000:9.1f} ms", flush=True)

    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as folder:
        for count in COUNTS:
            few, many = (
                load("cluster.conf", conf(count, nodes).encode()).cluster for nodes in (3, NODES_MANY)
            )
            assert few is not None
            assert many is not None
            path = Path(folder, "cluster.conf")
            path.write_text(conf(count, 3), encoding="utf-8")
            note("planning, one of 3 nodes lost", count, partial(plan, few, is_new=False))
            note("planning, one of 16 nodes lost", count, partial(plan, many, is_new=False))
            note("first placement on 16 nodes", count, partial(plan, many, is_new=True))
            note("standfast config check", count, partial(run_command, "config", "check", str(path)))
            note("standfast forecast, 3 nodes", count, partial(run_command, "forecast", "--file", str(path)))
    PICTURE.write_text(draw(found), encoding="utf-8")
    print(f"wrote {PICTURE}")


if __name__ == "__main__":
    main()
