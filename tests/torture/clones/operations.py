"""The random operations on a cluster with clones and constraints."""

from collections.abc import Callable
from functools import partial
from random import Random

from tests.torture import operations
from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import LICENSED, PRIMARY, UPLINK, edit_policy
from tests.torture.clones.trial import CloneTrial, await_recovery, get_service
from tests.torture.operations import apply_operation, choose_node, inject_fault


def run_round(trial: CloneTrial, seed: int, number: int) -> None:
    """Run one round. Odd rounds have no node faults, so that the rules that need a working cluster apply."""
    rng = Random(f"{seed}/{number}")
    for name in trial.expected.services.services:
        for action in ("promote", "demote") if name == PRIMARY else ("start", "stop"):
            if rng.random() < 0.35:
                inject_fault(trial, "db" if name == PRIMARY else name, f"slow-{action}")
    inject_fault(trial, "db", f"slow-notify-{rng.choice(trial.names)}")
    for step in range(rng.randint(4, 9)):
        apply_operation(
            trial, Random(f"{seed}/{number}/{step}"), WEIGHTS if number % 2 else WEIGHTS | NODE_FAULTS
        )
    await_recovery(trial)


def _choose_subject(trial: CloneTrial, rng: Random) -> tuple[str, set[str]]:
    """Return a service, clone, copy or primary, and the services that a command on it affects."""
    name, rules = rng.choice(list(trial.expected.services.services.items()))
    if name == PRIMARY:
        return "primary:db", {name}
    is_copy = rules.clone is not None and rng.random() < 0.6
    return f"copy:{name}@{rng.choice(trial.names)}" if is_copy else name, {
        name,
        PRIMARY,
    } if name == "db" else {name}


def command_service(trial: CloneTrial, rng: Random) -> None:
    subject, affected = _choose_subject(trial, rng)
    command = rng.choice((*(f"clusvcadm -{option}" for option in "RRRrddeZ"), "standfast service disable"))
    if command.endswith("-Z"):
        trial.judge.exempt |= affected
    elif command.endswith(("-d", "disable")):
        trial.may_be_disabled |= affected
    trial.start_command(get_service(subject), choose_node(trial, rng), f"{command} {subject}")


def move_service(trial: CloneTrial, rng: Random) -> None:
    name = rng.choice(("db", "db", "db", "app", "app", "batch", "report"))
    others = sorted(set(trial.names) - list_nodes(PRIMARY if name == "db" else name, trial.judge.active))
    trial.start_command(
        name, choose_node(trial, rng), f"standfast service move {name} {rng.choice([*others, ''])}"
    )


def toggle_drain(trial: CloneTrial, rng: Random) -> None:
    """Drain or undrain any node but the last, on which the marker server can always run."""
    verb = rng.choice(("standby", "standby", "unstandby"))
    command = f"standfast node {verb} {rng.choice(trial.names[:-1])} --yes"
    trial.start_command("drain", choose_node(trial, rng), command)


def edit_configuration(trial: CloneTrial, rng: Random) -> None:
    if "configuration" not in trial.pending:
        policy = edit_policy(trial.expected.services, rng, len(trial.names))
        trial.judge.policies.append(policy)
        trial.update_services(choose_node(trial, rng), policy, "new policy")


def toggle_attribute(trial: CloneTrial, rng: Random) -> None:
    """Restore an attribute, or take it from a node, preferably one that needs it."""
    attribute, service = rng.choice(((UPLINK, "web"), (LICENSED, "report")))
    lacking = list_nodes(attribute, trial.lacking)
    node = rng.choice(sorted(lacking | list_nodes(service, trial.judge.active)) or trial.names)
    if attribute in trial.pending:
        return
    trial.lacking ^= {(attribute, node)}
    trial.causes.services.add(service)
    trial.allow_lasting_warnings()
    trial.judge.lacking.discard((attribute, node))
    trial.log(f"{attribute} of {node} becomes {node in lacking:d}")
    file = trial.workload.directory / f"no-uplink-{node}"
    if attribute == LICENSED:
        trial.write_license(choose_node(trial, rng), node)
    elif node in lacking:
        file.unlink()
    else:
        file.touch()


def crash_service(trial: CloneTrial, rng: Random) -> None:
    name = rng.choice(list(trial.expected.services.services)).replace(PRIMARY, "db")
    if name == "report":
        trial.may_fail.add(name)
    if rng.random() < 0.4:
        inject_fault(
            trial, name, f"failed-{rng.choice(('promote', 'demote', 'start')) if name == 'db' else 'start'}"
        )
    inject_fault(trial, name, "crash")


def fail_stop(trial: CloneTrial, rng: Random) -> None:
    """Make a copy of `db` fail to stop, which gets its node fenced if that is possible."""
    trial.may_fail |= {"db", PRIMARY}
    inject_fault(trial, "db", "failed-stop")
    inject_fault(trial, "db", "crash")


def _disturb_nodes(operation: Callable[[CloneTrial, Random], None], trial: CloneTrial, rng: Random) -> None:
    trial.judge.is_calm = False
    operation(trial, rng)
    trial.watch(rng.choice((0, 0, 10)))


WEIGHTS = {
    command_service: 6,
    move_service: 5,
    edit_configuration: 5,
    crash_service: 4,
    toggle_attribute: 3,
    toggle_drain: 2,
}
NODE_FAULTS = {
    partial(_disturb_nodes, operation): weight
    for operation, weight in (operations.NODE_FAULTS | {fail_stop: 1}).items()
}
