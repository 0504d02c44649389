"""Faults for clusters that are fenced by watchdog leases alone.

Each round begins with one scenario, which meets a healthy cluster and lasts until a fencing could have ended.
The caller ends the faults, and waits for the recovery.
"""

import signal
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from random import Random

from tests.torture.clones.judge import CloneJudge
from tests.torture.expectations import DRAINED
from tests.torture.judge import Violation
from tests.torture.operations import choose_node
from tests.torture.trial import Trial
from tests.torture.workload import MARKER, WATCHDOG_S, map_servers

from standfast.conf.fencing.self_fencing import WATCHDOG_S_MIN
from standfast.errors import StandfastError

SLACK_S = 5  # beyond the time within which a node without a lease is reset
FLAPS_S = (
    (4, 1),
    (3, 0.5),
    (5, 2),
    (2, 1),
    (7, 1),
    (1, 3),
)  # down and up; on both sides of the token timeout
FLAPS_IN_A_ROW = 3


def run_scenario(trial: Trial, seed: int, number: int) -> None:
    """Run the scenario of this round. With five rounds each, any two consecutive seeds run all of them."""
    scenarios = SCENARIOS if type(trial) is Trial else NODE_SCENARIOS
    scenario = scenarios[(5 * seed + number - 1) % len(scenarios)]
    trial.log(f"scenario {scenario.__name__}")
    if isinstance(trial.judge, CloneJudge):
        trial.judge.is_calm = False
    trial.is_idle = False
    scenario(trial, Random(f"{seed}/{number}/leases"))
    trial.counts["lease scenario"] += 1


def lose_power(trial: Trial, rng: Random) -> None:
    """Power off a node that runs a server."""
    owner = choose_owner(trial, rng)
    with expect_failover(trial, owner):
        trial.switch_power(owner, "off")


def isolate_owner(trial: Trial, rng: Random) -> None:
    """Cut all links of a node that runs a server."""
    owner = choose_owner(trial, rng)
    with expect_failover(trial, owner):
        cut_links(trial, owner, trial.names)


def fail_stops(trial: Trial, rng: Random) -> None:
    """Isolate a node whose scripts fail or hang when they are stopped, so that only its watchdog ends their servers."""
    owner = choose_owner(trial, rng, "script")
    with expect_failover(trial, owner):
        _break_stops(trial, owner, rng.choice(("failed-stop", "hung-stop")))
        cut_links(trial, owner, trial.names)


def pause_owner(trial: Trial, rng: Random) -> None:
    """Suspend a whole node, and let it continue after the failover if its watchdog has not reset it."""
    owner = choose_owner(trial, rng)
    with expect_failover(trial, owner):
        suspend_node(trial, owner)
    _resume_node(trial, owner)
    trial.watch(2)


def lose_daemon(trial: Trial, rng: Random) -> None:
    """Kill or suspend the daemon of a node, whose servers go on. Sometimes the node is also isolated."""
    owner = choose_owner(trial, rng)
    with expect_failover(trial, owner):
        _signal_daemon(trial, owner, rng.choice((signal.SIGKILL, signal.SIGSTOP)))
        if rng.random() < 0.3:
            cut_links(trial, owner, trial.names)
    trial.nodes.kill_daemon(owner, signal.SIGCONT)


def break_random_link(trial: Trial, rng: Random) -> None:
    break_link(trial, *rng.sample(trial.names, 2))


def break_link(trial: Trial, node: str, peer: str) -> None:
    """Cut one link until all servers run without it. Only its two ends may suffer."""
    with spare_others(trial, {node, peer}):
        servers = trial.list_running()
        cut_links(trial, node, (peer,))
        trial.watch(_get_reset_s(trial))
        trial.await_absence("no failover", lambda: describe_silent(trial, servers))


def flap_random_links(trial: Trial, rng: Random) -> None:
    node, peer = rng.sample(trial.names, 2)
    flap_links(trial, rng, node, rng.choice(("", peer)))


def flap_links(trial: Trial, rng: Random, node: str, peer: str = "") -> None:
    """Let a node's link to `peer`, or else its cable, fail and return for longer than a lease lasts."""
    with spare_others(trial, {node, peer}):
        end_s = time.monotonic() + _get_reset_s(trial)
        while time.monotonic() < end_s:
            for down_s, up_s in [rng.choice(FLAPS_S)] * FLAPS_IN_A_ROW:
                cut_links(trial, node, (peer,) if peer else trial.names)
                trial.watch(down_s)
                trial.nodes.restore_links()
                trial.watch(up_s)


def fence_in_maintenance(trial: Trial, rng: Random) -> None:
    """In maintenance mode, move a server by hand to a node in standby, isolate and fence that node, and end the mode.

    Its daemon has started nothing, and does not know of the server.
    """
    idle = rng.choice(trial.expected.list_subjects(DRAINED) or trial.names)
    operator = rng.choice([node for node in trial.names if node != idle])
    servers = trial.list_running()
    trial.set_flag(operator, DRAINED, idle, value=True, permanent=True)
    trial.await_answers()
    trial.await_absence("no failover", lambda: describe_silent(trial, servers))
    _run_command(trial, operator, "standfast cluster maintenance on --yes")
    scripts = sorted(pair for pair in trial.list_running().items() if pair[0].startswith("script"))
    if scripts:
        server, owner = rng.choice(scripts)
        trial.causes.services.add(map_servers(trial.expected.services)[server])
        _run_command(trial, owner, f"{trial.workload.directory}/by-hand {server} stop")
        _run_command(trial, idle, f"{trial.workload.directory}/by-hand {server} start")
    cut_links(trial, idle, trial.names)
    trial.watch(rng.choice((0, 10)))
    _run_command(trial, operator, f"standfast fence node {idle} --yes")
    if _run_command(trial, operator, "standfast cluster maintenance off --yes"):
        trial.await_absence("no failover", lambda: describe_silent(trial, servers))
        trial.watch(2)
        return
    trial.nodes.restore_links()

    def end_maintenance() -> str:
        is_off = _run_command(trial, operator, "standfast cluster maintenance off --yes")
        return "" if is_off else "maintenance mode cannot be ended"

    trial.await_absence("no recovery", end_maintenance)


def return_behind_broken_links(trial: Trial, rng: Random) -> None:
    """Let a majority leave with --remove, which lowers the votes of the others, and boot it without links to them."""
    leavers = rng.sample(trial.names, len(trial.names) // 2 + 1)
    for node in leavers:
        _run_command(trial, node, "standfast node stop --remove")
    trial.stopped.update(leavers)
    for node in leavers:
        trial.switch_power(node, "off")
    for node in leavers:
        cut_links(trial, node, set(trial.names) - set(leavers))
    for node in leavers:
        trial.switch_power(node, "on")
    # They boot, form a cluster, wait for the absent nodes, and then wait for the longest lease of any release.
    trial.watch(trial.workload.POST_JOIN_DELAY_S + _get_reset_s(trial) + 4 * SLACK_S)


def change_timeout_and_isolate(trial: Trial, rng: Random) -> None:
    """Isolate a node whose stops hang while the watchdog's timeout changes, so that it may know either value."""
    owner = choose_owner(trial, rng, "script")
    with expect_failover(trial, owner):
        _break_stops(trial, owner, "hung-stop")
        change_watchdog_timeout(trial, rng)
        trial.watch(rng.uniform(0.5, 4), until=lambda: not trial.pending)
        cut_links(trial, owner, trial.names)


def change_watchdog_timeout(trial: Trial, rng: Random) -> None:
    device = trial.workload.added_device
    is_short = int(device.get("watchdog_timeout", WATCHDOG_S_MIN)) == WATCHDOG_S_MIN
    timeout_s = device["watchdog_timeout"] = str(WATCHDOG_S if is_short else WATCHDOG_S_MIN)
    trial.update_services(choose_node(trial, rng), trial.expected.services, f"watchdog_timeout={timeout_s}")


def stall_node(trial: Trial, rng: Random) -> None:
    """Suspend a node for about the watchdog's timeout, so that it may or may not be reset."""
    node = rng.choice(trial.names)
    suspend_node(trial, node)
    trial.watch(rng.uniform(1, WATCHDOG_S))
    _resume_node(trial, node)


def stall_daemon(trial: Trial, rng: Random) -> None:
    """Suspend a daemon for up to the length of a lease."""
    node = choose_node(trial, rng)
    _signal_daemon(trial, node, signal.SIGSTOP)
    trial.watch(rng.uniform(1, trial.nodes.read_lease_plan(node).lease_ms / 1000))
    trial.nodes.kill_daemon(node, signal.SIGCONT)


@contextmanager
def spare_others(trial: Trial, faulty: Collection[str]) -> Iterator[None]:
    """Raise Violation after the block if it has interrupted a server on a node that is not `faulty`."""
    writes = trial.judge.last_writes
    before = [writes[server] for server, node in trial.list_running().items() if node not in faulty]
    yield
    for write in before:
        is_marker = write.server.startswith(MARKER)  # an update replaces it
        if not is_marker and writes[write.server].instance != write.instance:
            raise Violation(
                f"needless interruption: {write.server} was restarted, but {write.node} had no fault"
            )


@contextmanager
def expect_failover(trial: Trial, owner: str) -> Iterator[None]:
    """Wait after the block until the node's servers run again, and require that no others were interrupted."""
    writes = trial.judge.last_writes
    before = [writes[server] for server, node in trial.list_running().items() if node == owner]

    def describe_waiting() -> str:
        running = trial.list_running()
        # An update may have given the marker another name.
        markers = [writes[server] for server in running if server.startswith(MARKER)]
        waiting = [
            write.server
            for write in before
            if not any(
                successor.node != owner or successor.instance != write.instance
                for successor in (markers if write.server.startswith(MARKER) else [writes[write.server]])
            )
        ]
        return ", ".join(f"{server} of {owner} has not been recovered" for server in waiting)

    with spare_others(trial, {owner}):
        yield
        trial.await_absence("no failover", describe_waiting)
        trial.watch(2)  # an instance that was not stopped writes again


def describe_silent(trial: Trial, servers: Collection[str]) -> str:
    return ", ".join(f"{server} does not run" for server in sorted(servers - trial.list_running().keys()))


def choose_owner(trial: Trial, rng: Random, prefix: str = "") -> str:
    """Return a node that runs a server, if possible one whose name has this prefix."""
    running = trial.list_running()
    preferred = {node for server, node in running.items() if server.startswith(prefix)}
    return rng.choice(sorted(preferred or running.values()))


def _get_reset_s(trial: Trial) -> float:
    return trial.nodes.read_lease_plan(trial.names[0]).reset_ms / 1000 + SLACK_S


def cut_links(trial: Trial, node: str, peers: Collection[str]) -> None:
    others = sorted(set(peers) - {node})
    trial.log(f"cut {node} off from {', '.join(others)}")
    for end in (node, *others):
        trial.note_injection("cut link", end)
    for other in others:
        trial.nodes.cut_link(node, other)


def _break_stops(trial: Trial, node: str, fault: str) -> None:
    """Make the stops of all scripts fail or hang on this node, until it is reset or the faults end."""
    trial.log(f"inject {fault} into {node}")
    trial.workload.inject_fault(trial.boot_ids[node].strip(), fault)


def _signal_daemon(trial: Trial, node: str, number: signal.Signals) -> None:
    trial.log(f"send {number.name} to the daemon of {node}")
    trial.note_injection("kill daemon", node)
    trial.nodes.kill_daemon(node, number)


def suspend_node(trial: Trial, node: str) -> None:
    trial.log(f"suspend {node}")
    trial.note_injection("suspend", node)
    trial.causes.faulty.add(node)
    with suppress(StandfastError):  # it is off
        trial.nodes.lab.freeze(node)


def _resume_node(trial: Trial, node: str) -> None:
    trial.log(f"resume {node}")
    with suppress(StandfastError):  # it is off, or is being reset
        trial.nodes.lab.thaw(node)


def _run_command(trial: Trial, node: str, text: str) -> bool:
    """Keep judging until the command has ended, and return whether it was acknowledged."""
    successes = []
    trial.start_command(text, node, text, lambda: successes.append(text))
    trial.await_answers()
    return bool(successes)


NODE_SCENARIOS = (lose_power, break_random_link, pause_owner, isolate_owner, flap_random_links, lose_daemon)
# These need the scripts and the expectations of the default workload.
SCENARIOS = (
    *NODE_SCENARIOS,
    fence_in_maintenance,
    fail_stops,
    return_behind_broken_links,
    change_timeout_and_isolate,
)
WEIGHTS = {stall_node: 3, stall_daemon: 2, change_watchdog_timeout: 3}
