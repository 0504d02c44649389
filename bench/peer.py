"""Compare Standfast with Pacemaker, and for a virtual IP with keepalived, on the same machines with default timers.

Requires root. Downloads Debian's packages and installs them only on the lab machines.
`STANDFAST_BENCH_PARTS=crash2,crash3,hang2,stall2,stall3,three,rest,planning,constraints,keepalived,nodevice,addresses`
selects parts.
"""

import math
import os
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

from bench.machines.idleness import require_idle_machine
from bench.machines.usage import is_corosync, processes, usage
from bench.managers import keepalived
from bench.managers.constrained import Scene
from bench.managers.manager import INTERVAL_S, Command, Manager, Site, Software, must, settle, site_of, start
from bench.managers.ours import Standfast, StandfastWithoutFencing
from bench.managers.pacemaker import Pacemaker, download
from bench.stalls import measure_longest_stall_s
from tests.corosync.storm_lab import ADDRESS
from tests.support.waiting import WAIT_S_MAX, eventually

from standfast.fencing.power_probe import REQUEST_PAUSE_MS
from standfast.lab.address_ownership import list_ownership_periods
from standfast.lab.probe_results import find_probe_outages
from standfast.lab.prober_control import ProberSession

RUNS = 5  # of what is quick
KILLS = 3  # of the web server
CRASHES = 5  # of a node
HANGS = 3  # of each node
HEAD_START_S = 10  # keeps one of two nodes alive with a device that takes 8 s
SLOW_DEVICE_S = 0.3
FIRST_STALL_S = {2: 4.3, 3: 5.5}  # by number of nodes
IDLE = 50  # services while nothing happens
IDLE_S = 30
LOADED = 100  # services in one change
PLAN_S_MAX = 30
PLANS = ((3, 1000), (16, 5000))  # nodes and services
CLONES = (5, 50)  # each with 20 constrained services
PLAN_RUNS = 3
PARTITION_S = 20
# Two nodes with these timers survive every stall of 2.6 s, as keepalived does by default.
SHORT_TIMERS = '<totem token="1700" consensus="1150" hold="180"><interface knet_ping_timeout="4000"/></totem>'
FIRST_SHORT_STALL_S = 2.4
MANY_ADDRESSES = tuple(f"10.1.4.{host}" for host in (*range(2, 201), 250))  # the nodes begin at 201
ADDRESS_CRASHES = 3

Figures = Iterator[tuple[str, float]]
"""What was measured, with its unit in its name; infinite where nobody has waited for the end."""


def timed_s(site: Site, command: Command) -> float:
    """Return how long a command takes on the first node."""
    began_s = time.monotonic()
    must(site.first, command)
    return time.monotonic() - began_s


def owner(probing: ProberSession) -> str:
    """Wait for an answer of the web server, and return its node."""
    node = probing.wait_for_success(since_ms=time.monotonic() * 1000, within_s=WAIT_S_MAX).node
    assert node is not None
    return node


def away_s(probing: ProberSession, harm: Callable[[], object]) -> float:
    """Return how long it takes from some harm until the web server answers again."""
    began_ms = time.monotonic() * 1000
    harm()
    answer = probing.wait_for_success(since_ms=time.monotonic() * 1000, within_s=WAIT_S_MAX)
    return (answer.done_ms - began_ms) / 1000


def all_run_s(site: Site, command: Command, names: list[str]) -> tuple[float, float]:
    """Return after how long a command has returned, and the last of the idle services that it brings has started."""
    began_s = time.time()
    returned_s = timed_s(site, command)

    def marks() -> list[Path] | None:
        found = {mark.name.partition("@")[0]: mark for mark in site.marks.iterdir()}
        return [found[name] for name in names] if found.keys() >= set(names) else None

    return returned_s, max(mark.stat().st_mtime for mark in eventually(marks)) - began_s


def crashes(manager: Manager, site: Site) -> Figures:
    """The node with the service loses its power, again and again. Drills then enable Standfast's power probe."""
    start(manager, site, *site.names)
    what = f"{len(site.names)} nodes: from a power loss to the first response"
    yield f"{what}, s", (plain_s := _measure_crashes_s(manager, site))
    has_probe = manager.enable_power_probe(site)
    yield f"{what}, after a drill, s", _measure_crashes_s(manager, site) if has_probe else plain_s
    if len(site.names) == 2:
        site.device_s = SLOW_DEVICE_S
        yield f"the same, if a device request takes {SLOW_DEVICE_S} s, s", _measure_crashes_s(manager, site)


def _measure_crashes_s(manager: Software, site: Site) -> float:
    times_s, probed_s = [], time.monotonic()
    for number in range(CRASHES):
        with ProberSession(site.lab, every_ms=10) as probing:
            victim = owner(probing)
            # An idle cluster, at different points of the token's rotation.
            time.sleep(max(2, probed_s + REQUEST_PAUSE_MS / 1000 - time.monotonic()) + number / CRASHES)
            times_s.append(away_s(probing, lambda victim=victim: site.lab.kill(victim)))  # type: ignore[misc]
        probed_s = time.monotonic()
        _print_progress(f"{manager.name}: power loss {number + 1} of {CRASHES}: {times_s[-1]:.2f} s")
        site.lab.power_on(victim)
        start(manager, site, victim)
    return median(times_s)


def hangs(manager: Manager, site: Site) -> Figures:
    """Each of two nodes hangs in turn while it has the service, and one of them has a head start in a fence race."""
    start(manager, site, *site.names)
    manager.delay_fencing(site, HEAD_START_S)
    settle(manager, site)
    times_s: dict[str, list[float]] = {name: [] for name in site.names}
    for number in range(HANGS * len(site.names)):
        with ProberSession(site.lab, every_ms=10) as probing:
            victim = owner(probing)
            time.sleep(2 + number / HANGS)  # an idle cluster, at different points of the token's rotation
            times_s[victim].append(away_s(probing, partial(site.lab.freeze, victim)))
        _print_progress(f"{manager.name}: {victim} has hung: {times_s[victim][-1]:.2f} s")
        site.lab.power_on(victim)
        start(manager, site, victim)
    for name, measured_s in times_s.items():
        yield f"2 nodes: from a hang of {name} to the first response, s", median(measured_s)
    yield "the longer of the two, s", max(map(median, times_s.values()))


def stalls(manager: Manager, site: Site) -> Figures:
    """The node with the service is frozen for longer and longer, with the power probe on."""
    start(manager, site, *site.names)
    manager.enable_power_probe(site)
    with ProberSession(site.lab, every_ms=10) as probing:
        victim = owner(probing)
    yield (
        f"{len(site.names)} nodes: longest stall without a loss of membership, s",
        measure_longest_stall_s(site.lab, victim, FIRST_STALL_S[len(site.names)]),
    )


def measure_virtual_ip(software: keepalived.Keepalived | Standfast, site: Site, stall_s: float) -> Figures:
    """Measure a virtual IP on two nodes. The search for the longest stall begins at `stall_s`."""
    start(software, site, *site.names)
    yield "outage of a planned move, s", median(_measure_move_s(software, site) for _ in range(RUNS))
    yield "from a power loss to the first response, s", _measure_crashes_s(software, site)
    with ProberSession(site.lab, every_ms=10) as probing:
        victim = owner(probing)
    yield "longest stall without a failover, s", measure_longest_stall_s(site.lab, victim, stall_s)
    for name in site.names:
        site.lab.kill(name)
    for name in site.names:
        site.lab.power_on(name)
    start(software, site, *site.names)
    with ProberSession(site.lab, every_ms=10) as probing:
        owner(probing)
        site.lab.cut(*site.names)
        time.sleep(PARTITION_S)
        owner(probing)
    now_ms = time.monotonic() * 1000
    *_, earlier, last = list_ownership_periods(site.lab.address_events(), ADDRESS)
    overlap_ms = min(earlier.until_ms or now_ms, last.until_ms or now_ms) - last.from_ms
    yield f"partition of {PARTITION_S} s: both nodes have the address, s", max(0, overlap_ms) / 1000
    yield f"partition of {PARTITION_S} s: longest time between two responses, s", _find_longest_gap_s(probing)


def _measure_move_s(software: keepalived.Keepalived | Standfast, site: Site) -> float:
    with ProberSession(site.lab, every_ms=10) as probing:
        origin = owner(probing)
        (target,) = set(site.names) - {origin}
        must(site.lab.node(origin), software.move)
        probing.wait_for_success(target, within_s=WAIT_S_MAX)
    settle(software, site)
    return _find_longest_gap_s(probing)


def _find_longest_gap_s(probing: ProberSession) -> float:
    return max(outage.length_ms or 0 for outage in find_probe_outages(probing.probes(), 0)) / 1000


def compare_with_keepalived(folder: Path) -> None:
    """Print a table for keepalived, Standfast, and Standfast with short timers. The three labs run side by side."""
    download(folder / "keepalived", keepalived.PACKAGES)
    short = Standfast()
    short.name, short.totem = "short", SHORT_TIMERS
    programs: list[keepalived.Keepalived | Standfast] = [
        keepalived.Keepalived(folder / "keepalived"),
        Standfast(),
        short,
    ]
    stalls_s = FIRST_SHORT_STALL_S, FIRST_STALL_S[2], FIRST_SHORT_STALL_S
    with ExitStack() as stack, ThreadPoolExecutor(len(programs)) as pool:
        sites = [stack.enter_context(site_of(one, 2, folder)) for one in programs]
        columns = list(
            pool.map(dict[str, float], map(measure_virtual_ip, programs, sites, stalls_s, strict=False))
        )
    print(f"{'':72}" + "".join(f"{one.name:>10}" for one in programs))
    for what in columns[0]:
        print(f"{what:72}" + "".join(_cell(column[what]) for column in columns), flush=True)


def compare_without_fence_device(folder: Path) -> None:
    """Print the failover of an address with requires=quorum beside keepalived's, at the same stall tolerance."""
    download(folder / "nodevice", keepalived.PACKAGES)
    programs: list[Software] = [keepalived.Keepalived(folder / "nodevice"), StandfastWithoutFencing()]
    times_s = []
    for software in programs:
        with site_of(software, 2, folder) as site:
            start(software, site, *site.names)
            times_s.append(_measure_crashes_s(software, site))
    theirs, ours = times_s
    what = "no fence device: from a power loss to the first response, s"
    print(f"{'':72}{'keepalived':>10}{'Standfast':>10}{'ratio':>10}")
    print(f"{what:72}{_cell(theirs)}{_cell(ours)}{ours / theirs:10.2f}", flush=True)


def compare_many_addresses(folder: Path) -> None:
    """Print how long the first and the last of a service's addresses take to answer after a power loss."""
    download(folder / "addresses", keepalived.PACKAGES)
    programs: list[Software] = [
        keepalived.Keepalived(folder / "addresses", MANY_ADDRESSES),
        StandfastWithoutFencing(MANY_ADDRESSES),
    ]
    columns = []
    for software in programs:
        with site_of(software, 2, folder) as site:
            runs = [_measure_address_takeover_s(software, site) for _ in range(ADDRESS_CRASHES)]
        columns.append([median(times_s) for times_s in zip(*runs, strict=True)])
    print(f"{f'{len(MANY_ADDRESSES)} addresses, no fence device':72}{'keepalived':>10}{'Standfast':>10}")
    rows = ("from a power loss until the first answers, s", "until the last answers, s", "between the two, s")
    for what, theirs, ours in zip(rows, *columns, strict=True):
        print(f"{what:72}{_cell(theirs)}{_cell(ours)}", flush=True)


def _measure_address_takeover_s(software: Software, site: Site) -> tuple[float, float, float]:
    """Start what is off, and cut the holder's power. Return the times to the first and the last answer, and between them."""
    stopped = [node for node in site.lab.status().machines if node.name in site.names and not node.daemon_pid]
    start(software, site, *(node.name for node in stopped))
    source = (Path(__file__).parent / "managers/address_client.py").read_text()
    client = (sys.executable, "-c", source, *MANY_ADDRESSES)
    must(site.lab.core, client)  # it now has the holder in its neighbor cache
    with ProberSession(site.lab, every_ms=10) as probing:
        victim = owner(probing)
    time.sleep(2)  # an idle cluster
    began_s = time.monotonic()
    site.lab.kill(victim)
    times_s = [float(line) - began_s for line in must(site.lab.core, client).split()]
    first_s, last_s = min(times_s), max(times_s)
    _print_progress(f"{software.name}: the first after {first_s:.2f} s, the last after {last_s:.2f} s")
    site.lab.power_on(victim)
    return first_s, last_s, last_s - first_s


def three_nodes(manager: Manager, site: Site) -> Figures:
    """What people do and wait for in a cluster that runs."""
    start(manager, site, *site.names)
    yield "the status command, ms", 1000 * median(timed_s(site, manager.status) for _ in range(RUNS))
    yield (
        "downtime of a killed web server, s",
        median(_killed_server_s(manager, site, n) for n in range(KILLS)),
    )
    names = [f"idle{number}" for number in range(LOADED)]
    returned_s, run_s = all_run_s(site, manager.load(site, names), names)
    yield f"{LOADED} services are loaded: the command returns, s", returned_s
    yield f"{LOADED} services are loaded: all run, s", run_s


def _killed_server_s(manager: Manager, site: Site, number: int) -> float:
    """The kills are spread evenly over the time between two checks, which begin with the server's start."""
    with ProberSession(site.lab, every_ms=10) as probing:
        node = site.lab.node(owner(probing))
        started_s = float(must(node, ["stat", "-c", "%.3Y", "/run/web.pid"]))
        time.sleep((started_s + INTERVAL_S * (number + 0.5) / KILLS - time.time()) % INTERVAL_S)
        took_s = away_s(probing, lambda: must(node, ["sh", "-c", "kill -KILL $(cat /run/web.pid)"]))
    settle(manager, site)
    return took_s


def at_rest(manager: Manager, site: Site) -> Figures:
    """What the second of three nodes takes while nothing happens but checks."""
    start(manager, site, *site.names)
    names = [f"idle{number}" for number in range(IDLE)]
    all_run_s(site, manager.load(site, names), names)
    settle(manager, site)
    node = site.lab.node(site.names[1])
    corosync = processes(node, is_corosync)
    daemons = processes(node, manager.is_own)
    before = usage(node, corosync), usage(node, daemons)
    time.sleep(IDLE_S)
    after = usage(node, corosync), usage(node, daemons)
    for name, earlier, later in zip(("corosync", "the daemons"), before, after, strict=True):
        yield (
            f"{IDLE} services: CPU time of {name} in {IDLE_S} s, s",
            later.processor_s - earlier.processor_s,
        )


def planning(manager: Manager, site: Site) -> Figures:
    """The CPU time of the commands that say where services would go; no cluster runs."""
    for is_new, scene in ((False, "a node is lost"), (True, "first placement")):
        for nodes, services in PLANS:
            took_s, _ = measure_cpu_s(site, manager.plan(site, nodes, services, is_new=is_new))
            yield f"planning, {scene}: {nodes} nodes, {services} services, s", took_s


def constrained_planning(manager: Manager, site: Site) -> Figures:
    """The CPU time to plan the loss of one of 16 nodes. Each plan must recover all that was lost."""
    for scene in map(Scene, CLONES):
        command = manager.plan_constrained(site, scene)
        took_s, output = sorted(measure_cpu_s(site, command) for _ in range(PLAN_RUNS))[PLAN_RUNS // 2]
        if took_s != math.inf:
            planned = set(manager.list_planned(site, scene, output)) - {"power"}  # the fence device
            wrong = planned ^ {*scene.lost, *scene.promotable}
            assert not wrong, f"{manager.name} has another plan for {sorted(wrong)}"
        yield (
            f"planning, a node is lost: {len(scene.clones)} clones, {len(scene.services)} constrained, s",
            took_s,
        )


def measure_cpu_s(site: Site, command: Command) -> tuple[float, str]:
    """Return a command's CPU time, which is infinite beyond the limit, and its output."""
    path = site.folder / "output"
    counted = f'ulimit -St {PLAN_S_MAX}; ulimit -c 0; TIMEFORMAT="%U %S"; time "$@" >"$0"'
    done = site.first.run(("bash", "-c", counted, str(path), *command), timeout_s=20 * PLAN_S_MAX)
    is_over = done.returncode == 128 + signal.SIGXCPU
    assert is_over or done.returncode == 0, done.stderr
    return math.inf if is_over else sum(map(float, done.stderr.split()[-2:])), path.read_text()


PARTS = {
    "crash2": (crashes, 2),
    "crash3": (crashes, 3),
    "hang2": (hangs, 2),
    "stall2": (stalls, 2),
    "stall3": (stalls, 3),
    "three": (three_nodes, 3),
    "rest": (at_rest, 3),
    "planning": (planning, 1),
    "constraints": (constrained_planning, 1),
}


def compare_with_pacemaker(folder: Path, parts: list[str]) -> None:
    """Measure the parts with each manager in turn, and print one table."""
    download(folder / "packages")
    print(f"{'':72}{Pacemaker.name:>10}{Standfast.name:>10}{'Ratio':>10}", flush=True)
    for number, part in enumerate(parts, 1):
        (measure, nodes), columns = PARTS[part], []
        for manager in (Pacemaker(folder / "packages"), Standfast()):
            _print_progress(f"{manager.name}: part {number} of {len(parts)}, {part}")
            with site_of(manager, nodes, folder) as site:
                columns.append(dict(measure(manager, site)))
            require_idle_machine()
        for what, theirs in columns[0].items():
            ours = columns[1][what]
            ratio = f"{ours / theirs:10.2f}" if 0 < theirs < math.inf else ""
            print(f"{what:72}{_cell(theirs)}{_cell(ours)}{ratio}", flush=True)


def main() -> int:
    """Run the selected parts."""
    known = [*PARTS, "keepalived", "nodevice", "addresses"]
    parts = os.environ.get("STANDFAST_BENCH_PARTS", ",".join(known)).split(",")
    if not set(known) >= set(parts):
        raise SystemExit(f"STANDFAST_BENCH_PARTS: {','.join(parts)}; choose among {', '.join(known)}")
    if os.geteuid() != 0:
        print("beside Pacemaker: skipped, requires root")
        return 0
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        folder = Path(name)
        folder.chmod(0o755)
        if beside_pacemaker := [part for part in parts if part in PARTS]:
            compare_with_pacemaker(folder, beside_pacemaker)
        if "keepalived" in parts:
            compare_with_keepalived(folder)
        if "nodevice" in parts:
            compare_without_fence_device(folder)
        if "addresses" in parts:
            compare_many_addresses(folder)
    return 0


def _print_progress(text: str) -> None:
    print(f"  {text}", file=sys.stderr, flush=True)


def _cell(figure: float) -> str:
    return f"{f'over {PLAN_S_MAX:g}' if figure == math.inf else f'{figure:.3g}':>10}"


if __name__ == "__main__":
    sys.exit(main())
