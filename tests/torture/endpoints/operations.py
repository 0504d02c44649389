"""A round with a server that runs but does not serve, and often a second event while that lasts."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import cycle
from random import Random

from tests.torture.endpoints.trial import PORT, REPORT_S, EndpointTrial
from tests.torture.judge import Violation
from tests.torture.operations import inject_fault

FAULTS = ("error", "wrong-page", "no-reply", "closed-port", "hang", "firewall", "firewall")
FAULT_S = (REPORT_S + 15, REPORT_S + 15, 120)  # the last one outlasts the recovery attempts
LAUNCHES_MAX = 2  # for each node, with recover="1": a restart, and the arrival of the service
OBSERVATION_S = 2


def run_round(trial: EndpointTrial, seed: int, number: int) -> None:
    rng = Random(f"{seed}/{number}")
    operation = _blind_observer if len(trial.names) > 2 and rng.random() < 0.2 else _refuse_clients
    operation(trial, rng)
    trial.counts["operation"] += 1
    trial.log("end all faults")
    trial.workload.clear_faults()
    trial.await_health()


def _refuse_clients(trial: EndpointTrial, rng: Random) -> None:
    """Keep the server from serving, on its node or, as with a dead back end, on every node."""
    judge, fault = trial.judge, rng.choice(FAULTS)
    nodes = rng.choice(((judge.owner,), trial.names))
    allowed = judge.launches + LAUNCHES_MAX * len(trial.names) * trial.workload.variant.recover
    trial.causes.services |= {"web"} if trial.workload.variant.recover else set()
    with _drop_packets(trial, nodes if fault == "firewall" else (), "input"):
        for node in () if fault == "firewall" else nodes:
            inject_fault(trial, "web", f"{fault}-{node}")
        _watch_summaries(trial, rng.choice((1, REPORT_S)))
        allowed += _disturb_cluster(trial, rng)
        _watch_summaries(trial, rng.choice(FAULT_S))
    if judge.launches > allowed:
        raise Violation(f"needless interruption: the server had {judge.launches - allowed} launches too many")


def _disturb_cluster(trial: EndpointTrial, rng: Random) -> int:
    """Do something that might make the cluster forget the failure, and return how many launches that explains."""
    node = rng.choice(trial.names)
    match rng.choice(("", "kill", "restart all", "move", "restart", "reset")):
        case "kill":
            trial.log(f"kill the daemon of {node}")
            trial.nodes.kill_daemon(node)
            trial.watch(REPORT_S, until=lambda: not trial.nodes.find_daemon(node))
            trial.start_node(node)  # the lab has no systemd to do that
        case "restart all":
            for one in trial.names:
                trial.start_command(f"daemon {one}", one, "standfast node restart-daemon")
        case "move" | "restart" as command:
            trial.start_command("web", node, f"standfast service {command} web --yes")
            return 1
        case "reset":
            trial.switch_power(node, "reboot")
            return 1
    return 0


def _blind_observer(trial: EndpointTrial, rng: Random) -> None:
    """Keep one other node from reaching the server, which must be neither reported as down nor restarted."""
    launches = trial.judge.launches
    with _drop_packets(
        trial, [rng.choice([one for one in trial.names if one != trial.judge.owner])], "output"
    ):
        for screen in _watch_summaries(trial, FAULT_S[0]):
            if "degraded" in screen.partition("\n")[0]:
                raise Violation(f"false alarm: only one observer cannot reach the server:\n{screen}")
    if trial.judge.launches > launches:
        raise Violation("needless interruption: the server was restarted for one observer")


def _watch_summaries(trial: EndpointTrial, seconds: float) -> list[str]:
    """Judge the status screens of the nodes in turn for this long, and return them."""
    end, nodes, screens = time.monotonic() + seconds, cycle(trial.names), []
    while time.monotonic() < end:
        screens.append(trial.check_summary(next(nodes)))
        trial.watch(OBSERVATION_S)
    return screens


@contextmanager
def _drop_packets(trial: EndpointTrial, nodes, hook: str) -> Iterator[None]:
    """Drop the packets for the server's port that these nodes receive from the network, or send to it."""
    interface = "iifname" if hook == "input" else "oifname"
    chain = f"add chain inet torture web {{ type filter hook {hook} priority 0; }}"
    rule = f"add rule inet torture web {interface} != lo tcp dport {PORT} drop"
    for node in nodes:
        trial.run_shell(node, f"nft 'add table inet torture; {chain}; {rule}'")
    yield
    for node in nodes:
        trial.run_shell(node, "nft 'add table inet torture; delete table inet torture'")
