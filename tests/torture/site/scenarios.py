"""Single faults of a healthy cluster on an ordinary site. The caller ends the fault, and waits for the recovery."""

import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from random import Random

from tests.fencing.rack import OFF_DELAY_S_MAX, PowerChange
from tests.torture.expectations import DRAINED
from tests.torture.judge import Violation
from tests.torture.lease_faults import (
    choose_owner,
    cut_links,
    describe_silent,
    expect_failover,
    spare_others,
    suspend_node,
)
from tests.torture.site.judge import SingleFault
from tests.torture.trial import RECOVERY_TIMEOUT_S, Trial

LOSSES = (45, 5, 90, 60, 15, 75, 30)  # percent; the middle ones keep corosync from forming a membership
LOSS_S = 75  # longer than a lease and its watchdog's timeout
LONG_STOP_S = 180
# One of two nodes that boots alone waits up to 60 s for its peer. Its own start and a head start add to that.
ISOLATED_BOOT_S = 90
RESTORE_S = 20  # the time in which a fencing that has ended would switch its victim on
UNPLUGGED_S = 30

Scenario = Callable[[Trial, Random, int], None]
"""Receives how many times the scenario was due before, in this seed and all lower ones."""


def run_scenario(trial: Trial, seed: int, number: int) -> None:
    """Run the scenario of this round. With five rounds each, consecutive seeds continue the same cycle."""
    table = WATCHDOG_SCENARIOS if trial.workload.variant.watchdogs else POWER_SCENARIOS
    names = [name for name in table if name in trial.parts or not trial.parts]
    turn, position = divmod(5 * seed + number - 1, len(names))
    rng = Random(f"{seed}/{number}/site")
    delays_s = trial.nodes.site.rack.off_delay_s
    delays_s |= {node: round(rng.uniform(0, OFF_DELAY_S_MAX), 1) for node in trial.names}
    has_bmcs = trial.workload.variant.has_bmcs
    trial.log(f"scenario {names[position]}" + f"; the BMCs cut the power after {delays_s} s" * has_bmcs)
    _end_standby(trial)
    trial.is_idle = False
    with trial.nodes.site.supervise_daemons():
        table[names[position]](trial, rng, turn)
    trial.counts[f"scenario {names[position]}"] += 1


def split_pair(trial: Trial, _rng: Random, _turn: int) -> None:
    """Break the link of two nodes until the fenced one has booted, and has had time to fence the other."""
    rack, began_s, servers = trial.nodes.site.rack, time.monotonic(), trial.list_running()
    with _expect_single_fault(trial, "one broken link", trial.names):
        cut_links(trial, trial.names[0], trial.names)
        trial.await_absence("no failover", lambda: "no node is fenced" * (not trial.power.victims))
        (victim,) = set(trial.power.victims)
        _await_boot(trial, victim, began_s)
        booted_s = time.monotonic()
        _await_servers(trial, servers, victim)
        with spare_others(trial, {victim}):
            trial.watch(booted_s + ISOLATED_BOOT_S - time.monotonic())
        _await_servers(trial, servers, victim)
    assert set(rack.list_nodes(PowerChange.CUT, began_s)) == {victim}, rack.events


def lose_packets(trial: Trial, rng: Random, turn: int) -> None:
    """Let one node's cable lose packets. Of two nodes, neither can tell whose cable it is."""
    node, percent = rng.choice(trial.names), LOSSES[turn % len(LOSSES)]
    exposed = trial.names if len(trial.names) == 2 else (node,)
    description = f"a loss of {percent}% on the cable of {node}"
    trial.log(description)
    with _expect_single_fault(trial, description, exposed, may_alternate=True), spare_others(trial, exposed):
        trial.nodes.lose_packets(node, percent)
        trial.watch(LOSS_S)
        trial.nodes.restore_links()
        # A lease that has expired by now, or a fencing that has begun, costs its node only later.
        trial.watch(RESTORE_S)


def shut_down_all(trial: Trial, rng: Random, _turn: int) -> None:
    """Shut all machines down at once, while a server of one of them needs three minutes to stop."""
    _shut_down(trial, trial.names, choose_owner(trial, rng, "script"))


def shut_down_owner(trial: Trial, rng: Random, _turn: int) -> None:
    """Shut down the machine of a server that needs three minutes to stop."""
    owner = choose_owner(trial, rng, "script")
    with expect_failover(trial, owner):
        _shut_down(trial, (owner,), owner)


def switch_off_owner(trial: Trial, rng: Random, _turn: int) -> None:
    """Switch a serving machine off by hand. It must stay off."""
    owner = choose_owner(trial, rng)
    with _expect_single_fault(trial, f"the power loss of {owner}", ()):
        with expect_failover(trial, owner):
            trial.switch_power(owner, "off")
        trial.watch(RESTORE_S)


def unplug_owner(trial: Trial, rng: Random, _turn: int) -> None:
    """Take the power from a serving machine and its BMC. When the BMC returns, the machine must stay off."""
    owner = choose_owner(trial, rng)
    stranded = {server for server, node in trial.list_running().items() if node == owner}
    with _expect_single_fault(trial, f"the power loss of {owner} and its BMC", ()):
        with expect_failover(trial, owner):
            trial.nodes.site.set_bmc_reachable(owner, is_reachable=False)
            trial.switch_power(owner, "off")
            trial.watch(UNPLUGGED_S)
            if moved := sorted(stranded & trial.list_running().keys()):
                raise Violation(
                    f"failover without fencing: {moved[0]} runs, but the BMC of {owner} is silent"
                )
            trial.log(f"the BMC of {owner} returns")
            trial.nodes.site.plug_in(owner)
        trial.watch(RESTORE_S)


def hang_owner(trial: Trial, rng: Random, _turn: int) -> None:
    """Suspend a serving machine. The cluster must fence it, and switch it on again."""
    owner, began_s = choose_owner(trial, rng), time.monotonic()
    with _expect_single_fault(trial, f"a hang of {owner}", (owner,)):
        with expect_failover(trial, owner):
            suspend_node(trial, owner)
        _await_boot(trial, owner, began_s)


def _shut_down(trial: Trial, nodes: Collection[str], slow: str) -> None:
    trial.log(f"shut down {', '.join(nodes)}; a stop on {slow} takes {LONG_STOP_S} s")
    trial.workload.inject_fault(slow, "long-stop", str(LONG_STOP_S))
    trial.stopped.update(nodes)
    trial.causes.faulty.update(nodes)
    trial.causes.unpowered.update(nodes)
    scripts = [server for server, node in trial.list_running().items() if node == slow and "script" in server]
    trial.clean_exits.clear()
    executor = ThreadPoolExecutor(len(nodes))  # no `with`: a violation must not wait for the shutdowns
    shutdowns = [executor.submit(trial.nodes.site.shut_down, node) for node in nodes]
    executor.shutdown(wait=False)
    with _expect_single_fault(trial, f"the shutdown of {', '.join(nodes)}", ()):
        trial.await_absence(
            "no shutdown",
            lambda: ", ".join(
                f"{node} is on" for node, end in zip(nodes, shutdowns, strict=True) if not end.done()
            ),
            LONG_STOP_S + RECOVERY_TIMEOUT_S,
        )
        trial.watch(1)
    for node, shutdown in zip(nodes, shutdowns, strict=True):
        if not shutdown.result():
            raise Violation(f"healthy node lost: {node} went down before its shutdown had ended")
    for server in scripts:
        if (server, slow) not in trial.clean_exits:
            raise Violation(f"stop cut short: {slow} went down while {server} was running")


@contextmanager
def _expect_single_fault(
    trial: Trial, description: str, exposed: Collection[str], *, may_alternate: bool = False
) -> Iterator[None]:
    with trial.power.expect_single_fault(SingleFault(description, exposed, may_alternate)):
        yield
        trial.observe()


def _end_standby(trial: Trial) -> None:
    """One of two nodes that is in standby does not fence, and runs no servers."""
    for node in trial.expected.list_subjects(DRAINED):
        trial.set_flag(node, DRAINED, node, value=False, permanent=True)
        trial.await_answers()
        trial.watch(RESTORE_S)  # services may return to it


def _await_boot(trial: Trial, node: str, since_s: float) -> None:
    rack = trial.nodes.site.rack
    trial.await_absence(
        "power not as it was",
        lambda: f"{node} is left off" * (node not in rack.list_nodes(PowerChange.BOOTED, since_s)),
    )


def _await_servers(trial: Trial, servers: Collection[str], victim: str) -> None:
    trial.await_absence(
        "no failover",
        lambda: (
            describe_silent(trial, servers) or f"{victim} serves" * (victim in trial.list_running().values())
        ),
    )


POWER_SCENARIOS: dict[str, Scenario] = {
    "split": split_pair,
    "switch-off": switch_off_owner,
    "lossy-cable": lose_packets,
    "hang": hang_owner,
    "unplug": unplug_owner,
    "shutdown": shut_down_all,
}
WATCHDOG_SCENARIOS: dict[str, Scenario] = {
    "lossy-cable": lose_packets,
    "shutdown": shut_down_all,
    "owner-shutdown": shut_down_owner,
}
