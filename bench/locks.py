"""Compare an uncontended lock and unlock with etcd's, and time fencing during a flood of lock requests. Requires root.

Three lab nodes each run corosync, Standfast and a member of Debian's etcd, which is unpacked and has its default settings.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import mean, median

from bench.managers.manager import must
from bench.managers.pacemaker import download
from tests.processes.daemon.lock_clusters import flood_with_locks, start_cluster
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions

RATIO_MAX = 1.0
OVERALL = "repeatedly, all nodes"
FENCING_RUNS = 5
ROOT = Path(__file__).resolve().parents[1]


def measure_cycles(directory: Path) -> dict[str, dict[str, list[float]]]:
    """Return the milliseconds of all cycles, by usage pattern and by system."""
    download(directory / "packages", ("etcd-server", "python3-grpcio"))
    for package in directory.glob("packages/*.deb"):
        subprocess.run(("dpkg-deb", "--extract", package, directory), check=True)
    environment = (
        "env",
        f"PATH={directory}/usr/bin:/usr/bin",
        f"LD_LIBRARY_PATH={directory}/usr/lib/{os.uname().machine}-linux-gnu",
        f"PYTHONPATH={directory}/usr/lib/python3/dist-packages:{ROOT}/src",
    )
    with Lab.up(LabOptions(directory=directory / "lab", nodes=3, corosync=True)) as lab:
        urls = {
            m.name: f"http://{lab.network.address(m)}:2380" for m in lab.layout().machines if m.name != "core"
        }
        members = ",".join(f"{name}={url}" for name, url in urls.items())
        for name, url in urls.items():
            etcd = (
                f"setsid --fork etcd --name {name} --data-dir {directory}/{name}.etcd --initial-cluster {members} "
                f"--listen-peer-urls {url} --initial-advertise-peer-urls {url} >{directory}/{name}.log 2>&1"
            )
            must(lab.node(name), (*environment, "sh", "-c", etcd))
        eventually(lambda: lab.node("vapp1").run(["clustat"]).stdout.count("rgmanager") == len(urls))
        print(must(lab.node("vapp1"), (*environment, "etcd", "--version")).splitlines()[0])
        client = ("python3", f"{ROOT}/bench/managers/lock_client.py")
        rows: dict[str, dict[str, list[float]]] = {}
        for number, name in enumerate(urls, 1):
            rows[f"repeatedly on {name}"] = json.loads(
                must(lab.node(name), (*environment, *client, str(number), "10", "50", "0"))
            )
        rows[OVERALL] = merge_samples(rows.values())
        # With one cycle in each round, and all nodes taking turns, every cycle needs messages.
        with ThreadPoolExecutor() as pool:
            turns = [
                pool.submit(
                    must, lab.node(name), (*environment, *client, str(10 + number), "15", "1", str(number))
                )
                for number, name in enumerate(urls, 1)
            ]
        rows["single, nodes in turn"] = merge_samples([json.loads(turn.result()) for turn in turns])
        return rows


def merge_samples(rows: Collection[dict[str, list[float]]]) -> dict[str, list[float]]:
    """Combine the samples of several nodes, by system."""
    return {system: [ms for row in rows for ms in row[system]] for system in ("etcd", "Standfast")}


def measure_fencing_ms(*, flood: bool) -> float:
    """Return the time from a power loss to the start of fencing, on the embedded engine."""
    with start_cluster(3) as cluster, ExitStack() as stack:
        *survivors, victim = cluster.nodes
        if flood:
            stack.enter_context(flood_with_locks(survivors))
        began_ms = time.time() * 1000
        victim.power_off()
        eventually(survivors[0].has_seen_a_fencing)
        return next(line.at_ms for line in survivors[0].history() if line.event == "fence.began") - began_ms


def main() -> int:
    """Print the measurements, and return 1 if the ratio over all nodes exceeds the limit."""
    if os.geteuid() != 0:
        raise SystemExit("bench locks: corosync requires root")
    with tempfile.TemporaryDirectory(prefix="sf-locks-", dir="/tmp") as directory:
        Path(directory).chmod(0o755)
        rows = measure_cycles(Path(directory))
    ratios = {name: median(row["Standfast"]) / median(row["etcd"]) for name, row in rows.items()}
    print(f"{'lock and unlock, ms: median (mean)':36}{'etcd':>16}{'Standfast':>16}   ratio")
    for name, row in rows.items():
        cells = "".join(f"{median(ms):.2f} ({mean(ms):.2f})".rjust(16) for ms in row.values())
        print(f"{name:36}{cells}{ratios[name]:8.2f}{f'   (limit {RATIO_MAX})' if name == OVERALL else ''}")
    idle, flooded = (
        median(measure_fencing_ms(flood=flood) for _ in range(FENCING_RUNS)) for flood in (False, True)
    )
    print(
        f"from a power loss to the start of fencing: {idle:.0f} ms idle, {flooded:.0f} ms during a flood of locks"
    )
    return int(ratios[OVERALL] > RATIO_MAX)


if __name__ == "__main__":
    sys.exit(main())
