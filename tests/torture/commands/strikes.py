"""The faults that strike while a command on several nodes is running."""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import NamedTuple

from tests.torture.clones.policy import PRIMARY
from tests.torture.commands.plans import get_service
from tests.torture.commands.remedies import restore_health
from tests.torture.commands.terminal import Terminal
from tests.torture.commands.trial import CommandTrial
from tests.torture.operations import inject_fault
from tests.torture.trial import RECOVERY_TIMEOUT_S

FAILING, SLOW, INTERRUPT, SECOND, LOSS = (
    "failing agent",
    "slow agent",
    "Ctrl-C",
    "second command",
    "node loss",
)
STRIKES = (FAILING, SLOW, INTERRUPT, SECOND, LOSS)
MOMENT_S_MAX = 60


class Target(NamedTuple):
    """A command, and what it may do to the services."""

    text: str
    node: str  # on which it runs
    actions: tuple[str, ...] = ()  # that it asks of agents
    vacates: tuple[str, ...] = ()  # the nodes whose copies of the database it may stop or start
    moves: bool = True  # it may stop and start the other services
    names: tuple[str, ...] = ()  # the services that it may stop and start even without `moves`
    rival: Target | None = None  # the command that is most likely to conflict with it
    is_resumable: bool = False  # the manual says to repeat it after a failure


@contextmanager
def run_incident(trial: CommandTrial, text: str) -> Iterator[list[Terminal]]:
    """Run a block as one step that must end with a healthy cluster. Yields the list of commands to repeat."""
    with trial.run_step(text):
        unfinished: list[Terminal] = []
        yield unfinished
        restore_health(trial, unfinished)
        trial.judge.step.planned.clear()


def allow_any_action(trial: CommandTrial) -> None:
    """Let the step stop and start every service. The rules for safety and fencing still apply."""
    trial.judge.step.disturbed |= trial.configuration.policy.services.keys()


def start_command(trial: CommandTrial, target: Target) -> Terminal:
    trial.judge.forget_repeats()
    trial.judge.step.lost |= set(target.vacates)
    trial.judge.step.disturbed |= set(target.names)
    if target.moves:
        trial.judge.step.disturbed |= trial.configuration.policy.services.keys() - {"db"}
    return Terminal(trial, target.text, target.node)


def strike_command(trial: CommandTrial, rng: Random, target: Target) -> list[Terminal]:
    """Run a command with a random strike, wait for all commands to end, and return those to repeat."""
    strike = rng.choice(STRIKES if target.actions else (INTERRUPT, SECOND, LOSS))
    trial.log(f"strike: {strike}")
    trial.judge.step.text += f" ({strike})"
    faults = _count_agent_faults(trial)
    if target.actions:  # a slow agent also gives the other strikes time to hit
        _impair_agent(trial, rng, target, "broken" if strike == FAILING else "stalled")
    first = start_command(trial, target)
    commands = {first: target}
    is_hit = strike not in (FAILING, SLOW) and _await_moment(trial, rng, first)
    if is_hit and strike == LOSS:
        reset_node(trial, rng.choice(trial.members))
    elif is_hit and strike == SECOND:
        second = _choose_second_command(trial, rng, target)
        commands[start_command(trial, second)] = second
    elif is_hit:
        first.interrupt()
        if target.rival and rng.random() < 0.6:
            trial.watch(RECOVERY_TIMEOUT_S, until=first.has_ended)
            commands[start_command(trial, target.rival)] = target.rival
    unfinished = [one for one, its in commands.items() if not one.await_exit() and its.is_resumable]
    if is_hit or _count_agent_faults(trial) > faults:
        trial.counts[strike if is_hit or strike == FAILING else SLOW] += 1
    return unfinished


def reset_node(trial: CommandTrial, node: str) -> None:
    allow_any_action(trial)  # the others may lose quorum
    trial.judge.step.may_fence.add(node)
    trial.switch_power(node, "reboot")


def _count_agent_faults(trial: CommandTrial) -> int:
    return sum(
        count for kind, count in trial.counts.items() if kind.startswith(("failed-", "crash", "stalled"))
    )


def _impair_agent(trial: CommandTrial, rng: Random, target: Target, fault: str) -> None:
    """Inject a fault into one action of a service, preferably one that the command concerns."""
    action = rng.choice(target.actions)
    concerned = {name for name, node in trial.judge.up if node in target.vacates} - {PRIMARY}
    if action == "monitor" and not trial.list_absences():  # only a probe checks a frozen service
        concerned |= {get_service(one.name) for one in trial.status.services if one.frozen} - {PRIMARY}
    service = "db" if action in ("promote", "demote") else rng.choice(sorted(concerned) or trial.services)
    if fault == "broken" and service in (
        "db",
        "report",
    ):  # their failures cause fencing, which may cost quorum
        allow_any_action(trial)
    elif fault == "broken":
        trial.judge.step.disturbed.add(service)
    inject_fault(trial, service, "crash" if (fault, action) == ("broken", "monitor") else f"{fault}-{action}")


def _await_moment(trial: CommandTrial, rng: Random, terminal: Terminal) -> bool:
    """Wait for a random line of the command's output, or for a stalled agent. Return whether the command still runs."""
    lines, delay_s = rng.choice((1, 2, 3, 4, 6, 9, 99)), rng.choice((0, 0, 0.3, 1, 3))
    stalls = trial.counts["stalled"]

    def is_due() -> bool:
        progress = [line for line in terminal.read_output().splitlines() if not line.startswith(" ")]
        return terminal.has_ended() or len(progress) >= lines or trial.counts["stalled"] > stalls

    trial.watch(MOMENT_S_MAX, until=is_due)
    trial.watch(delay_s, until=terminal.has_ended)
    return not terminal.has_ended()


def _choose_second_command(trial: CommandTrial, rng: Random, target: Target) -> Target:
    """Return what another administrator runs, unaware of the first command."""
    node, subject = rng.choice(trial.members), rng.choice(trial.members)
    if target.rival and rng.random() < 0.5:
        return target.rival
    trial.judge.exempt |= trial.configuration.policy.services.keys()  # nothing waits for a frozen service
    app = trial.configuration.get_name("app")
    return rng.choice(
        (
            target,
            Target("standfast cluster stop --yes", node, vacates=trial.names),
            Target("standfast cluster maintenance on", node),
            Target("standfast cluster rotate-key --yes", node, is_resumable=True),
            Target(f"standfast node standby {subject} --yes", node, vacates=(subject,)),
            Target(f"standfast node maintenance on {subject} --yes", node),
            Target("standfast node stop", node, vacates=trial.names),  # which may cost quorum
            Target(f"standfast service disable {app} --yes", node),
            Target(f"standfast service freeze {app} --yes", node),
            Target(f"standfast config set post_join_delay={rng.randint(120, 180)} --yes", node, moves=False),
        )
    )
