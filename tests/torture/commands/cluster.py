"""The random operations on nodes, daemons and the whole cluster."""

import time
from random import Random

from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import PRIMARY
from tests.torture.commands import services
from tests.torture.commands.model import DRAINED, EXTRA, Decision
from tests.torture.commands.trial import Backup, CommandTrial
from tests.torture.operations import inject_fault

GRACE_S = 10  # a node that is without its daemon for this long has failed
MISTAKE_WAIT_S = 5  # for something that must not happen
WIPE_NODE = """echo '{"type": "remove"}' | standfast node step"""


def toggle_drain(trial: CommandTrial, rng: Random) -> None:
    drains = trial.list_decided(DRAINED)
    drain = drains[0] if drains else Decision(DRAINED, node=rng.choice(trial.members))
    services.decide(trial, f"standfast node {'unstandby' if drains else 'standby'} {drain.node}", drain)


def restart_daemons(trial: CommandTrial, rng: Random) -> None:
    """Restart or kill one daemon or all at once. Nothing may happen, unless a daemon misses its grace period."""
    nodes = rng.choice((trial.members, trial.members, [rng.choice(trial.members)]))
    is_killed = rng.random() < 0.5
    with trial.run_step(
        f"{'killing' if is_killed else 'restarting'} the daemons of {', '.join(nodes)}"
    ) as step:
        trial.log(step.text)
        step.recovering |= set(trial.list_failed())
        began = time.monotonic()
        old = {node: trial.nodes.find_daemon(node) for node in nodes}
        for node in nodes if is_killed else ():
            trial.nodes.kill_daemon(node)
        for node in nodes:
            trial.start_command(
                node, node, "standfast node start" if is_killed else "standfast node restart-daemon"
            )

        def is_back(node: str) -> bool:
            if not is_killed:  # a restart keeps the process ID
                return node not in trial.pending
            status = trial.nodes.find_daemon(node) not in (None, old[node]) and trial.nodes.read_status(node)
            return bool(status and status.synced)

        trial.watch(began + GRACE_S - 1 - time.monotonic(), until=lambda: all(map(is_back, nodes)))
        for node in nodes if time.monotonic() > began + GRACE_S - 1 else ():
            trial.log(f"the daemon of {node} may have missed its grace period")
            step.may_fence.add(node)
            trial.judge.note_lost_node(node)
        trial.await_condition("a daemon has not restarted", lambda: not trial.pending)


def lose_node(trial: CommandTrial, rng: Random) -> None:
    """Reset a node or have it fenced. It boots and joins again."""
    node, other = rng.sample(trial.members, 2)
    with trial.run_step(f"the loss of {node}") as step:
        boot = trial.nodes.read_boot_id(node)
        step.may_fence.add(node)
        trial.judge.note_lost_node(node)
        if rng.random() < 0.5:
            trial.switch_power(node, "reboot")
        elif not trial.run_command(f"standfast fence node {node} --yes", other):
            return
        trial.await_condition(
            f"{node} has not rebooted", lambda: trial.nodes.read_boot_id(node) not in ("", boot)
        )


def stop_and_start_node(trial: CommandTrial, rng: Random) -> None:
    """Take a node down, and bring it back as it was or as a new machine."""
    node = rng.choice(trial.members)
    with trial.run_step(f"the departure of {node}"):
        if not trial.in_maintenance:
            trial.judge.note_lost_node(node)
        if not trial.run_command("standfast node stop --no-check", node):
            return
        trial.away.add(node)
    with trial.run_step(f"the return of {node}"):
        if not trial.in_maintenance:
            trial.judge.note_lost_node(node)
        if trial.in_maintenance or rng.random() < 0.5:
            trial.require_command("standfast node start", node)
        else:
            trial.require_command(WIPE_NODE, node)
            trial.require_command(f"standfast node replace {node} --json --yes")
        trial.away.clear()


def change_members(trial: CommandTrial, rng: Random) -> None:
    """Remove the last of three nodes, or add it again."""
    node = trial.names[-1]
    is_member = node in trial.members
    text = (
        f"standfast node remove {node}"
        if is_member
        else f"standfast node add {node} --fence fence port={node} action=reboot"
    )
    with trial.run_step(text):
        trial.judge.note_lost_node(node)
        if not trial.run_command(f"{text} --json --yes"):
            return
        trial.adopt_members(trial.names[:-1] if is_member else trial.names)
    if is_member:
        back_up_cluster(trial, rng)
    else:
        services.apply_capacity(trial, rng)
        services.move_service(trial, rng, node)


def rotate_key(trial: CommandTrial, rng: Random) -> None:
    with trial.run_step("standfast cluster rotate-key") as step:
        trial.require_command(f"{step.text} --json --yes")


def enter_maintenance(trial: CommandTrial, rng: Random) -> None:
    with trial.run_step("standfast cluster maintenance on") as step:
        trial.require_command(step.text)
        trial.in_maintenance = True


def _demote_surplus_primaries(trial: CommandTrial) -> None:
    """Choose the data to keep after a restore has lowered `primaries`. The cluster refuses to make that choice."""
    rules = trial.configuration.policy.services.get(PRIMARY)
    for node in sorted(list_nodes(PRIMARY, trial.judge.up))[rules.limit :] if rules else ():
        with trial.run_step("a demotion by hand"):
            trial.call_agent("demote", "db", node)


def leave_maintenance(trial: CommandTrial, rng: Random) -> None:
    _demote_surplus_primaries(trial)
    with trial.run_step("standfast cluster maintenance off") as step:
        trial.require_command(f"{step.text} --json --yes")
        trial.in_maintenance = False


def abandon_leaving(trial: CommandTrial, rng: Random) -> None:
    """Terminate `maintenance off` while its last probe hangs. The mode must stay on."""
    shared = trial.workload.directory
    with trial.run_step("an abandoned standfast cluster maintenance off"):
        if trial.run_command(f"{shared}/abandon-maintenance-off"):
            trial.in_maintenance = False
        trial.watch(MISTAKE_WAIT_S)


def stop_cluster(trial: CommandTrial, rng: Random) -> None:
    with trial.run_step("standfast cluster stop") as step:
        if trial.run_planned(step.text):
            trial.away = set(trial.members)


def start_cluster(trial: CommandTrial, rng: Random) -> None:
    with trial.run_step("standfast cluster start") as step:
        if not trial.in_maintenance:
            step.disturbed |= trial.configuration.policy.services.keys()
        trial.require_command(f"{step.text} --json --yes")
        trial.away.clear()
        while trial.omitted:
            _retire_omitted_node(trial, trial.omitted.pop())
        if trial.restored is not None:
            trial.adopt_decisions(lambda one: one not in trial.restored)
            trial.decisions |= trial.restored
            trial.restored = None


def _retire_omitted_node(trial: CommandTrial, node: str) -> None:
    """Give the cluster a chance to start the node's services twice, then stop them and confirm that."""
    if trial.in_maintenance and trial.run_planned("standfast cluster maintenance off"):
        trial.in_maintenance = False
    trial.watch(MISTAKE_WAIT_S)
    for service in sorted(name for name, place in trial.judge.active if place == node and name != PRIMARY):
        trial.call_agent("stop", service, node)
    # The operator is told to power the node off, which also ends its records of running services.
    trial.require_command(f"rm -rf /run/recorder-{EXTRA} /run/standfast/running; {WIPE_NODE}", node)
    trial.run_command(f"fence_ack_manual -O {node}")


def back_up_cluster(trial: CommandTrial, rng: Random) -> None:
    file = trial.workload.directory / f"backup-{len(trial.backups)}.tar.gz"
    with trial.run_step(f"standfast cluster backup {file}") as step:
        trial.require_command(step.text)
        trial.backups.append(Backup(file, trial.configuration, set(trial.decisions)))


def restore_cluster(trial: CommandTrial, rng: Random) -> None:
    """Restore a backup. Its decisions must hold unless they were revoked; others may.

    A node that the backup omits is often unreachable, so that the command cannot see what it runs.
    """
    backup = rng.choice(trial.backups[-2:])
    unreachable = set(trial.members) - set(backup.configuration.members) if rng.random() < 0.7 else set()
    for node in unreachable:
        inject_fault(trial, node, "unreachable")
    with trial.run_step(f"standfast cluster restore {backup.file}") as step:
        if trial.run_command(f"{step.text} --json --yes"):
            trial.configuration, trial.restored = backup.configuration, set(backup.decisions)
            trial.judge.policies.append(backup.configuration.policy)
            trial.away = set(trial.members)
            trial.omitted = unreachable
    for node in trial.names:
        trial.workload.clear_fault(node, "unreachable")
