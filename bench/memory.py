"""Measure whether the daemons' memory levels off while the configuration keeps changing.

Uses two nodes on the embedded engine. The versions alternately add a service with a new name and remove it.
STANDFAST_BENCH_VERSIONS sets their number. Bounded caches fill during the first 600, so a shorter run is not judged.
"""

import os
import sys
from pathlib import Path

from bench.changes import element
from tests.processes.daemon.rig import Node, rig
from tests.support.waiting import eventually

from standfast.wire.control.config import UpdateConfig

VERSIONS = int(os.environ.get("STANDFAST_BENCH_VERSIONS", "2000"))
WARM_UP_VERSIONS = 600
SERVICES = 100
SAMPLES = 10
LIMIT_KIB = 2.0  # growth per version in the second half of the run


def read_memory_kib(node: Node) -> int:
    """Return the resident anonymous memory of a node's daemon."""
    assert node.daemon is not None
    return int(Path(f"/proc/{node.daemon.pid}/status").read_text().partition("RssAnon:")[2].split()[0])


def activate_config(node: Node, document: str, services: int) -> None:
    """Activate a configuration, and wait until exactly this many services exist and run."""
    answer = node.ask(UpdateConfig(document))

    def is_settled() -> bool:
        status = node.status()
        return status is not None and [one.state for one in status.services or ()] == ["started"] * services

    eventually(is_settled, what=f"{services} services after {answer}")


def main() -> int:
    """Measure and print; return 1 if the limit is exceeded."""
    step, samples = max(1, VERSIONS // SAMPLES), list[list[int]]()
    with rig() as cluster:
        fixed = "".join(element(cluster, f"fixed{number}") for number in range(SERVICES))
        cluster.start(cluster.conf(fixed))
        for number in range(1, step * SAMPLES + 1):
            added = element(cluster, f"added{number}") if number % 2 else ""
            activate_config(
                cluster.nodes[0], cluster.conf(fixed + added, version=number + 1), SERVICES + bool(added)
            )
            if number % step == 0:
                samples.append([read_memory_kib(node) for node in cluster.nodes])
                print(
                    f"{number:>6} versions", *(f"{kib / 1024:>7.1f} MiB" for kib in samples[-1]), flush=True
                )
    half = step * SAMPLES // 2
    growth_kib = (
        max(end - middle for middle, end in zip(samples[SAMPLES // 2 - 1], samples[-1], strict=True)) / half
    )
    is_judged = half >= WARM_UP_VERSIONS
    limit = f"limit {LIMIT_KIB:g} KiB" if is_judged else "too few versions to judge"
    print(f"growth per version in the second half {growth_kib:>6.1f} KiB   ({limit})")
    return int(is_judged and growth_kib > LIMIT_KIB)


if __name__ == "__main__":
    sys.exit(main())
