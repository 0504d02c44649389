"""The random operations. None of them waits for the cluster to react, so their effects overlap."""

from collections.abc import Callable, Mapping
from functools import partial
from random import Random

from tests.torture.expectations import DISABLED, DRAINED, FROZEN
from tests.torture.trial import Trial
from tests.torture.workload import TYPOS, correct_services, map_servers, set_typos

from standfast.devtools.simulation.config.structural_edits import apply_random_service_edits

PAUSES_S = (0, 0.3, 1, 1, 2, 4, 8)
ANSWER_WAIT_S = 6
FENCING_WAIT_S = 25


def apply_operation(trial: Trial, rng: Random, weights: Mapping[Callable[..., None], int]) -> None:
    """Apply one random operation, and pause for a random time."""
    (operation,) = rng.choices(list(weights), list(weights.values()))
    pause_s, awaits_answer = rng.choice(PAUSES_S), rng.random() < 0.6
    operation(trial, rng)
    trial.is_idle = False
    if awaits_answer:
        trial.watch(ANSWER_WAIT_S, until=lambda: not trial.pending)
    trial.watch(pause_s)
    trial.counts["operation"] += 1


def slow_down_servers(trial: Trial, rng: Random) -> None:
    """Make some starts and stops slow, so that other operations meet them in progress."""
    for server in map_servers(trial.expected.services):
        if rng.random() < 0.4:
            inject_fault(trial, server, "slow-stop")
        if rng.random() < 0.25 and server.startswith("script"):
            inject_fault(trial, server, "slow-start")


def choose_node(trial: Trial, rng: Random) -> str:
    """Prefer a node whose daemon runs and that is not impaired."""
    nodes = rng.sample(trial.names, len(trial.names))
    return next((one for one in nodes if one != trial.impaired and trial.nodes.find_daemon(one)), nodes[0])


def _choose_service(trial: Trial, rng: Random) -> str:
    return rng.choice(trial.expected.services).get("name")


def inject_fault(trial: Trial, subject: str, fault: str) -> None:
    trial.log(f"inject {fault} into {subject}")
    trial.note_injection(fault, subject)
    trial.workload.inject_fault(subject, fault)


def edit_structure(trial: Trial, rng: Random) -> None:
    tag = str(max(trial.expected.versions) + 1)
    edited = apply_random_service_edits(
        trial.expected.services, rng, tag, partial(trial.workload.create_resource, rng)
    )
    if correct_services(edited.services) != edited.services:
        trial.causes.allow_warnings(("programs",), trial.names)
    trial.update_services(choose_node(trial, rng), edited.services, "; ".join(edited.edits))


def mistype_parameter(trial: Trial, rng: Random) -> None:
    typo = rng.choice(TYPOS)
    trial.causes.allow_warnings(("programs",), trial.names)
    trial.update_services(choose_node(trial, rng), set_typos(trial.expected.services, typo), "=".join(typo))


def toggle_service_flag(flag: str, trial: Trial, rng: Random) -> None:
    service = _choose_service(trial, rng)
    flagged = [one for one in trial.expected.list_subjects(flag) if trial.expected.get_flag(flag, one)]
    if flagged and rng.random() < 0.5:
        service = rng.choice(flagged)
    node = choose_node(trial, rng)
    trial.set_flag(node, flag, service, value=service not in flagged, permanent=rng.random() < 0.5)


def toggle_drain(trial: Trial, rng: Random) -> None:
    """Drain at most one node, so that every service has a node to run on."""
    drained = trial.expected.list_subjects(DRAINED)
    subject = rng.choice(drained or trial.names)
    trial.set_flag(choose_node(trial, rng), DRAINED, subject, value=not drained, permanent=True)


def drill_node(trial: Trial, node: str) -> None:
    """Prove a node's fence device, so that the power probe may use it. The node may be off afterwards."""
    peer, boot_id = next(name for name in trial.names if name != node), trial.nodes.read_boot_id(node)
    trial.set_flag(peer, DRAINED, node, value=True, permanent=True)
    trial.watch(FENCING_WAIT_S, until=lambda: not trial.pending)
    trial.causes.faulty.add(node)
    trial.causes.unpowered.add(node)
    trial.start_command(f"drill {node}", peer, f"standfast fence drill {node} --yes")
    trial.watch(FENCING_WAIT_S, until=lambda: trial.nodes.read_boot_id(node) != boot_id)
    trial.set_flag(peer, DRAINED, node, value=False, permanent=True)


def relocate_service(trial: Trial, rng: Random) -> None:
    service = _choose_service(trial, rng)
    if trial.expected.get_flag(DISABLED, service) is False:
        trial.start_command(service, choose_node(trial, rng), f"clusvcadm -{rng.choice('rrR')} {service}")


def crash_server(trial: Trial, rng: Random) -> None:
    """Crash a server once or repeatedly; the next start of a script may fail or time out."""
    server = rng.choice(list(map_servers(trial.expected.services)))
    if server.startswith("script") and rng.random() < 0.6:
        inject_fault(trial, server, rng.choice(("failed-start", "hung-start")))
    inject_fault(trial, server, rng.choice(("crash", "crash", "crash-loop")))


def crash_daemon(trial: Trial, rng: Random) -> None:
    node = choose_node(trial, rng)
    trial.log(f"kill the daemon of {node}")
    trial.note_injection("kill daemon", node)
    trial.nodes.kill_daemon(node)
    trial.watch(rng.choice((0.3, 1, 3)))
    if rng.random() < 0.7:
        trial.start_node(node)
    else:
        _stop_node(trial, rng, node, "standfast node stop --no-check --force")


def restart_daemons(trial: Trial, rng: Random) -> None:
    for node in rng.choice((trial.names, [choose_node(trial, rng)])):
        trial.start_command(f"daemon {node}", node, "standfast node restart-daemon")


def stop_node(trial: Trial, rng: Random) -> None:
    _stop_node(trial, rng, choose_node(trial, rng), "standfast node stop --no-check")


def _stop_node(trial: Trial, rng: Random, node: str, command: str) -> None:
    trial.stopped.add(node)
    trial.start_command(f"daemon {node}", node, command)
    _maybe_bring_back(trial, rng, node)


def expel_node(trial: Trial, rng: Random) -> None:
    node, victim = rng.sample(trial.names, 2)
    trial.stopped.add(victim)
    trial.start_command(f"daemon {victim}", node, f"cman_tool kill -n {victim}")
    _maybe_bring_back(trial, rng, victim)


def _maybe_bring_back(trial: Trial, rng: Random, node: str) -> None:
    """Sometimes wait until the other nodes have taken over, and then start this one again."""
    if rng.random() < 0.5:
        writes = trial.judge.last_writes
        servers = [server for server, place in trial.list_running().items() if place == node]
        trial.watch(FENCING_WAIT_S, until=lambda: all(writes[server].node != node for server in servers))
        trial.start_node(node)


def start_nodes(trial: Trial, rng: Random) -> None:
    for node in trial.names:
        trial.start_node(node)


def cut_power(trial: Trial, rng: Random) -> None:
    node = rng.choice(trial.names)
    trial.switch_power(node, rng.choice(("off", "off", "reboot")))
    _maybe_bring_back(trial, rng, node)


def cold_start(trial: Trial, rng: Random) -> None:
    for action in ("off", "on"):
        for node in rng.sample(trial.names, len(trial.names)):
            trial.switch_power(node, action)
            trial.watch(rng.choice((0, 0, 2)))


def cut_links(trial: Trial, rng: Random) -> None:
    """Isolate a node or cut one of its links, sometimes while the fence device is unavailable."""
    node, *others = rng.sample(trial.names, len(trial.names))
    if rng.random() < 0.4 and not trial.workload.variant.is_self_fencing:
        inject_fault(trial, "fencing", "outage")
    for other in rng.choice((others, others, others[:1])):
        trial.log(f"cut the link between {node} and {other}")
        trial.note_injection("cut link", node)
        trial.note_injection("cut link", other)
        trial.nodes.cut_link(node, other)
    trial.watch(rng.choice((0, 4, 10)))


def restore_links(trial: Trial, rng: Random) -> None:
    trial.log("restore all links")
    trial.nodes.restore_links()


WEIGHTS = {
    edit_structure: 12,
    mistype_parameter: 1,
    partial(toggle_service_flag, DISABLED): 4,
    partial(toggle_service_flag, FROZEN): 4,
    toggle_drain: 2,
    relocate_service: 3,
    crash_server: 6,
}
NODE_FAULTS = {
    crash_daemon: 4,
    restart_daemons: 2,
    stop_node: 2,
    expel_node: 1,
    start_nodes: 1,
    cut_power: 2,
    cold_start: 1,
    cut_links: 3,
    restore_links: 1,
}
