"""Measure activating and displaying thousands of services on corosync with default timers.

Requires root and one idle core per node (STANDFAST_BENCH_NODES, default 2). Updates add the services of
`scale` without starting them; `clustat` shows running, empty services. Fails if an update fails or a daemon
stalls long enough to risk eviction.
"""

import os
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path
from statistics import median

from bench.machines.usage import processes, usage
from bench.scale import SERVICE
from tests.corosync.storm_lab import configuration
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions

NAMES = tuple(f"vapp{number + 1}" for number in range(int(os.environ.get("STANDFAST_BENCH_NODES", "2"))))
COUNTS = (1000, 10_000)
SHOWN = 5000
RUNS = 9
COMMAND_S_MAX = 300.0
LOOK_S = 1.0  # between two looks at all services, which take CPU time from them


def cluster_conf(folder: Path, services: str, version: int) -> str:
    """Return a configuration with these elements."""
    text = configuration(
        NAMES, str(folder / "power.sock"), fence='action="off"', totem="", service="", more=services
    )
    return text.replace('config_version="1"', f'config_version="{version}"')


@contextmanager
def cluster() -> Iterator[Lab]:
    """Yield a cluster in which all nodes take part."""
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        folder = Path(name)
        (folder / "cluster.conf").write_text(cluster_conf(folder / "lab", "", 1))
        with Lab.up(
            LabOptions(directory=folder / "lab", config=folder / "cluster.conf", corosync=True)
        ) as lab:
            eventually(lambda: lab.node(NAMES[0]).run(["clustat"]).stdout.count("rgmanager") == len(NAMES))
            yield lab
            if found := re.findall(r".* (?:daemon\.woke|fence\.victim) .*", lab.place.log("all").read_text()):
                raise SystemExit("\n".join(found))


def run_s(lab: Lab, *command: str) -> float:
    """Return how long a command takes on the first node."""
    began_s = time.monotonic()
    done = lab.node(NAMES[0]).run(command, timeout_s=COMMAND_S_MAX)
    if done.returncode:
        raise SystemExit(done.stderr[-1000:])
    return time.monotonic() - began_s


def update_s(lab: Lab, services: str) -> float:
    """Return how long `ccs_tool update` takes."""
    file = lab.place.directory / "new.conf"
    file.write_text(cluster_conf(lab.place.directory, services, 2))
    return run_s(lab, "ccs_tool", "update", str(file))


def update_in_words(lab: Lab, services: str) -> str:
    """Say when a file is active on all nodes, and what their daemons have done until the command returns."""
    nodes = [lab.node(name) for name in NAMES]
    daemons = [(node, processes(node, lambda words: "standfast.node.daemon" in words)) for node in nodes[:2]]
    before, began_s = [usage(*daemon) for daemon in daemons], time.time()
    returned_s = update_s(lab, services)
    first_s, other_s = (
        usage(*one).processor_s - was.processor_s for one, was in zip(daemons, before, strict=True)
    )
    told = re.findall(r"(\d{4}-\S+) \S+ +config\.activated .* to 2\b", lab.place.log("all").read_text())
    assert len(told) == len(nodes), f"{len(told)} nodes have logged the new version"
    in_force_s = datetime.fromisoformat(max(told)).timestamp() - began_s
    return (
        f"active on {len(nodes)} nodes after {in_force_s:.1f} s, ccs_tool update returns after {returned_s:.1f} s; "
        f"CPU time of the requesting daemon {first_s:.1f} s, of another {other_s:.1f} s"
    )


def shown_s(lab: Lab) -> float:
    """Return how long `clustat` takes when all its services run."""

    def all_run() -> bool:
        time.sleep(LOOK_S)
        return lab.node(NAMES[0]).run(["clustat"]).stdout.count(" started") >= SHOWN

    update_s(lab, "".join(f'<service name="customer{number:05}"/>\n' for number in range(SHOWN)))
    eventually(all_run, what=f"the start of {SHOWN} services", within_s=COMMAND_S_MAX)
    return median(run_s(lab, "clustat") for _ in range(RUNS))


def main() -> int:
    """Measure and print."""
    if os.geteuid() != 0:
        print("thousands of services on corosync: skipped, requires root")
        return 0
    each = SERVICE.replace('domain="domain{d}"', 'autostart="0"')
    for count in COUNTS:
        services = "".join(each.format(n=n, d=n % 8, a=2, b=n // 250, c=n % 250 + 1) for n in range(count))
        with cluster() as lab:
            print(f"{count} services: {update_in_words(lab, services)}", flush=True)
    with cluster() as lab:
        print(f"{SHOWN} services: clustat takes {shown_s(lab):.2f} s", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
