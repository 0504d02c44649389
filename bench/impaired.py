"""Give Pacemaker and Standfast the same partial failures, and print when each reports them and what a client loses.

Requires root, FUSE, nft and Apache. `STANDFAST_BENCH_PARTS=hung-server,full-disk` selects rows.
Fails if Standfast misses the target. The two clusters run side by side, and start afresh for each row.
"""

import math
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.machines.idleness import require_idle_machine
from bench.managers.manager import Site, site_of, start
from bench.managers.monitored import PAGE, PATTERN, MonitoredPacemaker, MonitoredStandfast
from bench.managers.pacemaker import PACKAGES, download
from bench.peer import owner
from tests.corosync.storm_lab import ADDRESS, ask_power_switch
from tests.torture.hosts import faults

from standfast.errors import StandfastError
from standfast.lab.client_protocol import DiskState
from standfast.lab.prober_control import ProberSession

NODES = 3
STARTS_MAX = 3
WINDOW_S = 30  # for which a fault lasts
WINDOW_S_MAX = 45  # if the client is still not served
REPORT_S_MAX = 20
POLL_S = 0.25
REQUEST_MS = 100

Manager = MonitoredPacemaker | MonitoredStandfast


class Row(NamedTuple):
    """A fault of the service's node, or of a standby. With `has_change`, an operator then changes an option."""

    inject: Callable[[faults.Host], AbstractContextManager[None]]
    has_change: bool = False
    is_on_standby: bool = False


class Result(NamedTuple):
    """The outcome of one fault under one manager."""

    reported_s: float  # infinite if it was not reported
    lost_s: float
    is_served: bool  # at the end
    fenced: int

    def format_cells(self) -> str:
        """Return the three cells of the table."""
        reported = "no" if self.reported_s == math.inf else f"{self.reported_s:.1f} s"
        lost = f"{'' if self.is_served else 'over '}{self.lost_s:.1f} s"
        return f"{reported:>12}{lost:>13}{self.fenced:8}"


@contextmanager
def _run_script(script: str, host: faults.Host) -> Iterator[None]:
    host.run_shell(script)
    yield


_FIREWALL = """nft 'add table ip web; add chain ip web in { type filter hook input priority 0; }
add rule ip web in iifname != lo tcp dport 80 drop'"""
ROWS = {
    "hung-server": Row(partial(_run_script, "kill -STOP $(pidof apache2)")),
    "wrong-page": Row(partial(_run_script, f"echo Welcome >{PAGE}")),
    "firewall": Row(partial(_run_script, _FIREWALL)),
    "lost-address": Row(partial(_run_script, f"ip address flush to {ADDRESS}")),
    "stalled-disk": Row(faults.break_disk, has_change=True),
    "slow-disk": Row(partial(faults.break_disk, state=DiskState.SLOW), has_change=True),
    "full-disk": Row(faults.fill_disk, has_change=True),
    "read-only-disk": Row(faults.make_disk_read_only, has_change=True),
    "no-fork": Row(faults.forbid_new_tasks),
    "no-descriptors": Row(faults.exhaust_descriptors),
    "packet-loss": Row(
        partial(faults.drop_packets, match="numgen random mod 100 < 15"), has_change=True, is_on_standby=True
    ),
    "large-packets": Row(
        partial(faults.drop_packets, match="meta length > 1000"), has_change=True, is_on_standby=True
    ),
}


def restart_cluster(manager: Manager, site: Site) -> None:
    """Start a new cluster that reports no problem. A check can time out while everything starts at once."""
    for _ in range(STARTS_MAX):
        _reset_machines(manager, site)
        start(manager, site, *site.names)
        if not (report := manager.find_report(site, site.first)):
            return
        print(f"  {manager.name}, without a fault: {report}", file=sys.stderr, flush=True)
    raise SystemExit(f"bench: {manager.name} reports a problem without a fault; use an idle machine")


def _reset_machines(manager: Manager, site: Site) -> None:
    for name in _list_powered_nodes(site):
        site.lab.kill(name)

    def boot_node(name: str) -> None:
        site.lab.power_on(name)
        manager.reset_node(site, site.lab.node(name))

    with ThreadPoolExecutor() as executor:
        list(executor.map(boot_node, site.names))


def measure_row(row: Row, manager: Manager, site: Site) -> Result:
    """Inject the fault, and watch the status on a healthy node and the client's requests."""
    with ProberSession(site.lab, every_ms=REQUEST_MS) as client, ExitStack() as fault:
        serving = owner(client)
        observer, standby = (site.lab.node(name) for name in site.names if name != serving)
        host = faults.Host(
            site.lab, standby.name if row.is_on_standby else serving, manager.state_dir, manager.is_own
        )
        fault.enter_context(row.inject(host))
        began_s, reported_s = time.monotonic(), math.inf
        if row.has_change:
            observer.run(("sh", "-c", f"setsid {manager.small_change} >/dev/null 2>&1 &"), check=True)
        while time.monotonic() < began_s + (WINDOW_S if _is_served(client) else WINDOW_S_MAX):
            with suppress(StandfastError):  # the observer has been fenced
                if reported_s == math.inf and (report := manager.find_report(site, observer)):
                    reported_s = time.monotonic() - began_s
                    print(f"  {manager.name}, fault on {host.name}: {report}", file=sys.stderr, flush=True)
            time.sleep(POLL_S)
        served = [PATTERN in (one.answer or "") for one in client.probes(began_s * 1000)]
        is_served, fenced = _is_served(client), NODES - len(_list_powered_nodes(site))
        with suppress(StandfastError):  # the faulty node has been fenced
            fault.close()
    return Result(reported_s, served.count(False) * REQUEST_MS / 1000, is_served, fenced)


def _is_served(client: ProberSession) -> bool:
    return any(PATTERN in (one.answer or "") for one in client.probes()[-5:])


def _list_powered_nodes(site: Site) -> list[str]:
    return [
        name
        for name in site.names
        if ask_power_switch(site.lab.place.power_socket, "status", name) == "ok on"
    ]


def main() -> int:
    """Measure and print. Return 1 if the target is missed."""
    rows = os.environ.get("STANDFAST_BENCH_PARTS", ",".join(ROWS)).split(",")
    if not ROWS.keys() >= set(rows):
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(rows)}; choose among {', '.join(ROWS)}")
    if os.geteuid() != 0:
        print("partial failures: skipped, requires root")
        return 0
    if not (shutil.which("apache2") and shutil.which("nft")):
        raise SystemExit("bench: impaired needs Apache and nft; run: apt-get install apache2 nftables")
    late = []
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="standfast-bench-")))
        folder.chmod(0o755)
        print("  installing Pacemaker on the lab machines", file=sys.stderr, flush=True)
        download(folder / "packages", (*PACKAGES, "pacemaker-resource-agents", "iputils-ping", "bc", "wget"))
        managers: list[Manager] = [MonitoredPacemaker(folder / "packages"), MonitoredStandfast()]
        sites = [stack.enter_context(site_of(manager, NODES, folder, disks=NODES)) for manager in managers]
        executor = stack.enter_context(ThreadPoolExecutor())
        print(f"{'':20}{managers[0].name:33}{managers[1].name}")
        print(f"{'':16}" + f"{'reported':>12}{'client lost':>13}{'fenced':>8}" * 2, flush=True)
        for name in rows:
            list(executor.map(restart_cluster, managers, sites))
            theirs, ours = executor.map(partial(measure_row, ROWS[name]), managers, sites)
            print(f"{name:16}{theirs.format_cells()}{ours.format_cells()}", flush=True)
            late += [name] if ours.reported_s > REPORT_S_MAX else []
    require_idle_machine()
    print(f"not reported by Standfast within {REPORT_S_MAX} s: {', '.join(late) or 'none'}")
    return 1 if late else 0


if __name__ == "__main__":
    sys.exit(main())
