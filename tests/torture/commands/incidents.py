"""The operations that go wrong: commands with a strike, wrong fence ports and bad definitions.

Each begins with a healthy cluster, and must end with one.
"""

from random import Random

from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import PRIMARY
from tests.torture.commands import cluster, services
from tests.torture.commands.model import DISABLED, DRAINED, UNSTARTABLE
from tests.torture.commands.strikes import (
    Target,
    allow_any_action,
    reset_node,
    run_incident,
    start_command,
    strike_command,
)
from tests.torture.commands.terminal import Terminal
from tests.torture.commands.trial import CommandTrial
from tests.torture.judge import Violation
from tests.torture.operations import inject_fault

STOPS, STARTS, PROBES = ("stop", "stop", "stop", "demote"), ("start", "start", "promote"), ("monitor",)
MOVES = STOPS + STARTS
UNUSED_OUTLET = 9


def clear_problems(trial: CommandTrial) -> None:
    """Run the remedies for what earlier operations have left, which ends all disables and standbys."""
    with run_incident(trial, "the earlier operations"):
        expect_remedies(trial)


def expect_remedies(trial: CommandTrial) -> None:
    """Let the remedies of this step end all disables and standbys."""
    allow_any_action(trial)
    trial.revoke_decisions(lambda one: one.kind in (DISABLED, DRAINED))


def _build_stop(trial: CommandTrial, rng: Random) -> Target:
    start = Target("standfast cluster start --yes", rng.choice(trial.members), STARTS, trial.names)
    return Target("standfast cluster stop --yes", rng.choice(trial.members), STOPS, trial.names, rival=start)


def _require_success(trial: CommandTrial, target: Target) -> None:
    terminal = start_command(trial, target)
    if not terminal.await_exit():
        raise Violation(f"refused: {target.text}: {terminal.read_output()[-300:]}")


def _strike_after(trial: CommandTrial, rng: Random, target: Target, *preparations: Target) -> None:
    with run_incident(trial, target.text) as unfinished:
        for one in preparations:
            _require_success(trial, one)
        unfinished += strike_command(trial, rng, target)


def _strike_either(trial: CommandTrial, rng: Random, do: Target, undo: Target) -> None:
    """Strike a command, or the one that reverses it."""
    if rng.random() < 0.6:
        _strike_after(trial, rng, do._replace(rival=undo))
    else:
        _strike_after(trial, rng, undo._replace(rival=do), do)


def strike_full_stop(trial: CommandTrial, rng: Random) -> None:
    _strike_after(trial, rng, _build_stop(trial, rng))


def strike_full_start(trial: CommandTrial, rng: Random) -> None:
    stop = _build_stop(trial, rng)
    _strike_after(
        trial, rng, stop.rival._replace(text=f"{stop.rival.text} --wait --timeout 20", rival=stop), stop
    )


def strike_standby(trial: CommandTrial, rng: Random) -> None:
    node, subject = rng.choice(trial.members), rng.choice(trial.members)
    standby = Target(f"standfast node standby {subject} --yes", node, MOVES, (subject,))
    _strike_either(trial, rng, standby, standby._replace(text=f"standfast node unstandby {subject} --yes"))


def strike_node_stop(trial: CommandTrial, rng: Random) -> None:
    """Strike the departure of a node, its return, or its replacement by a new machine."""
    node, other = rng.sample(trial.members, 2)
    stop = Target("standfast node stop", node, MOVES, (node,))
    if rng.random() < 0.7:
        _strike_either(trial, rng, stop, Target("standfast node start --wait-quorum 30", node, (), (node,)))
        return
    replacement = Target(f"standfast node replace {node} --yes", other, is_resumable=True)
    with run_incident(trial, replacement.text) as unfinished:
        _require_success(trial, stop)
        trial.require_command(cluster.WIPE_NODE, node)
        trial.judge.step.may_fence.add(node)  # after a cold start without it
        unfinished += strike_command(trial, rng, replacement)


def strike_switchover(trial: CommandTrial, rng: Random) -> None:
    text = f"standfast service move {trial.configuration.get_name(PRIMARY)} --yes"
    _strike_after(
        trial,
        rng,
        Target(text, rng.choice(trial.members), ("demote", "promote"), moves=False, names=(PRIMARY,)),
    )


def strike_key_rotation(trial: CommandTrial, rng: Random) -> None:
    text = "standfast cluster rotate-key --yes"
    _strike_after(trial, rng, Target(text, rng.choice(trial.members), PROBES, moves=False, is_resumable=True))


def strike_maintenance_mode(trial: CommandTrial, rng: Random) -> None:
    on = Target("standfast cluster maintenance on", rng.choice(trial.members), moves=False)
    off = on._replace(text="standfast cluster maintenance off --yes", actions=PROBES, rival=on)
    _strike_after(trial, rng, off, on)


def strike_node_maintenance(trial: CommandTrial, rng: Random) -> None:
    """Strike the beginning or the end. In between, the node often reboots, and its servers are started by hand."""
    subject, node = rng.sample(trial.members, 2)
    on = Target(f"standfast node maintenance on {subject} --yes", node)
    off = Target(f"standfast node maintenance off {subject} --yes", node, PROBES, rival=on)
    trial.judge.exempt |= trial.configuration.policy.services.keys()
    if rng.random() < 0.25:
        _strike_after(trial, rng, on._replace(rival=off))
        return
    with run_incident(trial, off.text) as unfinished:
        _require_success(trial, on)
        if rng.random() < 0.7:
            own = [name for name in (*services.MOVABLE, "sidecar") if (name, subject) in trial.judge.up]
            reset_node(trial, subject)
            trial.await_condition(f"{subject} has not rejoined", lambda: not trial.list_absences())
            for service in own:
                if not (service == "report" and trial.configuration.has_extra):
                    trial.call_agent("start", service, subject)
        unfinished += strike_command(trial, rng, off)


def strike_membership_change(trial: CommandTrial, rng: Random) -> None:
    """Strike the removal or the addition of the third node. Another administrator may remove the second."""
    first, second, third = trial.names

    def build_removal(node: str) -> Target:
        return Target(f"standfast node remove {node} --yes", first, MOVES, (node,), is_resumable=True)

    def build_addition(node: str) -> Target:
        text = f"standfast node add {node} --fence fence port={node} action=reboot --yes"
        return Target(text, first, PROBES, (node,), is_resumable=True)

    if third in trial.members:
        _strike_after(trial, rng, build_removal(third)._replace(rival=build_removal(second)))
    else:
        _strike_after(trial, rng, build_addition(third))
    for node in sorted(set(trial.names) - set(trial.members)):
        with run_incident(trial, f"completing the removal of {node}"):
            _require_success(trial, build_removal(node))
            if node == second:
                _require_success(trial, build_addition(node))
    if trial.unequipped:
        services.apply_capacity(trial, rng)


def strike_destruction(trial: CommandTrial, rng: Random) -> None:
    """Strike `cluster destroy` or the restore after it. A cluster that has lost files is restored from a backup."""
    cluster.back_up_cluster(trial, rng)
    destroy = _build_stop(trial, rng)._replace(text="standfast cluster destroy --yes")
    restore = Target(f"standfast cluster restore {trial.backups[-1].file} --yes", destroy.node)
    target = rng.choice((destroy, destroy, destroy, restore))
    with run_incident(trial, target.text) as unfinished:
        if target is restore:
            _require_success(trial, destroy)
        unfinished += strike_command(trial, rng, target)
        trial.workload.clear_faults()
        configured = trial.list_configured_nodes()
        if len(configured) < len(trial.members):
            if configured:
                _require_success(trial, destroy._replace(node=configured[0]))
            _require_success(trial, restore)


def _prepare_drill(trial: CommandTrial, subject: str, node: str) -> Target:
    _require_success(trial, Target(f"standfast node standby {subject} --yes", node, vacates=(subject,)))
    trial.judge.step.may_fence.add(subject)
    return Target(f"standfast fence drill {subject} --yes", node)


def strike_drill(trial: CommandTrial, rng: Random) -> None:
    with run_incident(trial, "a drill") as unfinished:
        unfinished += strike_command(trial, rng, _prepare_drill(trial, *rng.sample(trial.members, 2)))


def _set_ports(trial: CommandTrial, ports: dict[str, object], node: str) -> None:
    for subject, port in ports.items():
        text = f"standfast fence device set fence --node {subject} port={port} --force --yes"
        _require_success(trial, Target(text, node, moves=False))


def drill_wrong_port(trial: CommandTrial, rng: Random) -> None:
    """Drill a node whose port is an unused outlet, or is swapped with that of another node. The drill must fail."""
    node, subject, *others = rng.sample(trial.members, len(trial.members))
    ports = {subject: others[0][-1], others[0]: subject[-1]} if others else {subject: UNUSED_OUTLET}
    with run_incident(trial, f"a drill with the ports {ports}"):
        drill = _prepare_drill(trial, subject, node)
        inject_fault(trial, "fencing", "unlabeled")
        _set_ports(trial, ports, node)
        allow_any_action(trial)
        trial.judge.step.may_fence |= ports.keys()
        if start_command(trial, drill).await_exit():
            raise Violation(f"wrong port accepted: {drill.text} succeeded")
        trial.await_condition("a node has not rejoined", lambda: not trial.list_absences())
        _set_ports(trial, {one: one for one in ports}, node)
        trial.counts["wrong port"] += 1


def isolate_with_wrong_port(trial: CommandTrial, rng: Random) -> None:
    """Isolate a node whose services stop slowly, after a check has shown that its port is an unused outlet."""
    subject, *others = rng.sample(trial.members, len(trial.members))
    with run_incident(trial, f"the isolation of {subject}, whose port is wrong"):
        inject_fault(trial, "fencing", "unlabeled")
        _set_ports(trial, {subject: UNUSED_OUTLET}, others[0])
        if Terminal(trial, "standfast fence check", others[0]).await_exit():
            raise Violation("wrong port accepted: standfast fence check succeeded")
        allow_any_action(trial)
        trial.judge.step.may_fence |= {subject} if len(others) > 1 else {subject, *others}
        for service in trial.services:
            inject_fault(trial, service, f"stalled-stop-{subject}")
        trial.log(f"isolate {subject}")
        for other in others:
            trial.nodes.cut_link(subject, other)
        step, active = trial.judge.step, trial.judge.active
        trial.await_condition(
            f"{subject} has neither stopped its services nor fenced its peer",
            lambda: step.lost or all(node != subject for _, node in active),
        )
        # Of two nodes, the one that cannot be fenced wins.
        _set_ports(trial, {subject: subject}, others[0] if len(others) > 1 else subject)
        trial.counts["wrong port"] += 1


def has_secondary(trial: CommandTrial) -> bool:
    return set() < list_nodes(PRIMARY, trial.judge.up) < list_nodes("db", trial.judge.up)


def roll_back_bad_edit(trial: CommandTrial, rng: Random) -> None:
    """Give the database a definition that starts nowhere. It fails on a secondary, so no primary may stop."""
    name = trial.configuration.get_name("db")
    text = f"standfast resource set {name} db edition={UNSTARTABLE} --rollback-on-failure --yes"
    trial.judge.pinned = {PRIMARY, "vip"}
    with run_incident(trial, text):
        start_command(trial, Target(text, rng.choice(trial.members), moves=False, names=("db",))).await_exit()
    trial.judge.pinned = set()
    trial.counts["bad definition"] += 1


def list_running_followers(trial: CommandTrial) -> list[str]:
    rules = trial.configuration.policy.services
    return [name for name in rules if rules[name].colocate and list_nodes(name, trial.judge.up)]


def misconfigure_follower(trial: CommandTrial, rng: Random) -> None:
    """Give a follower a definition that starts nowhere, raise its timeout, and correct it. Its leader must stay."""
    service = rng.choice(list_running_followers(trial))
    rules, name = trial.configuration.policy.services[service], trial.configuration.get_name(service)
    trial.judge.pinned = {rules.colocate}
    services.set_edition(trial, service, UNSTARTABLE)
    text = f"standfast resource set {name} {service} start.timeout={rng.randint(30, 90)}"
    trial.change_configuration(text, trial.configuration)
    services.set_edition(trial, service, rules.edition + 1)
    clear_problems(trial)
    trial.judge.pinned = set()
    trial.counts["bad definition"] += 1
