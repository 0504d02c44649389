"""The random faults of services, of which most persist, and their repair."""

from random import Random

from tests.torture.clones.judge import list_nodes
from tests.torture.clones.policy import Rules
from tests.torture.commands.model import DISABLED, Decision
from tests.torture.commands.services import choose_service, decide, set_edition
from tests.torture.commands.trial import CommandTrial
from tests.torture.operations import inject_fault

RETRY_WAIT_S = 70  # longer than the cluster's first delay between two attempts to start a service


def crash_service(trial: CommandTrial, rng: Random) -> None:
    _crash_instance(trial, rng.choice(trial.services))


def break_service(trial: CommandTrial, rng: Random) -> None:
    """Make every start of a service fail, on its node or on all, and crash it."""
    service = choose_service(trial, rng, ("batch", "batch", "vip", "sidecar", *trial.services))
    nodes = rng.choice((trial.names, sorted(list_nodes(service, trial.judge.up))[:1]))
    for node in nodes:
        inject_fault(trial, service, f"broken-{node}")
        trial.broken.add((service, node))
    _crash_instance(trial, service)


def mistype_parameter(trial: CommandTrial, rng: Random) -> None:
    """Configure a value that makes the agent reject every action on every node."""
    service = choose_service(trial, rng, ("db", "db", "web", *trial.services))
    set_edition(trial, service, -1 - abs(trial.configuration.policy.services[service].edition))


def fail_stop(trial: CommandTrial, rng: Random) -> None:
    """Make a crashed service fail to stop. Then either repair it, or let the cluster repeat the stop."""
    service = choose_service(trial, rng, ("app", "sidecar", "batch"))
    inject_fault(trial, service, "broken-stop")
    _crash_instance(trial, service)
    trial.workload.clear_fault(service, "broken-stop")
    if service not in trial.list_failed() or "block" in trial.configuration.policy.services[service].options:
        return
    if rng.random() < 0.5:
        _repair_failed(trial, rng, service)
        return
    with trial.run_step("a wait for the next stop attempt") as step:
        step.disturbed.add(service)  # it continues as after a fencing
        trial.await_condition(
            f"the stop of {service} is not repeated", lambda: not list_nodes(service, trial.judge.broken)
        )


def outlast_retries(trial: CommandTrial, rng: Random) -> None:
    """Do nothing until the cluster has tried a broken service again."""
    with trial.run_step("a wait for the next start attempt") as step:
        trial.log(step.text)
        trial.watch(RETRY_WAIT_S, until=lambda: step.failed)


def repair_services(trial: CommandTrial, rng: Random) -> None:
    """End all faults of services, and do what the manual leaves to the operator."""
    for service in trial.list_mistyped():
        set_edition(trial, service, -trial.configuration.policy.services[service].edition)
    for service in trial.list_failed():
        _repair_failed(trial, rng, service)
    if broken := sorted({name for name, _ in trial.broken}):
        with trial.run_step("the end of all faults") as step:
            trial.log(step.text)
            trial.workload.clear_faults()
            trial.broken.clear()
            step.disturbed |= {
                *broken,
                *trial.configuration.preferring,
            }  # a timer may come before the command
            for service in broken:
                trial.run_command(f"standfast service cleanup {trial.configuration.get_name(service)}")


def _repair_failed(trial: CommandTrial, rng: Random, service: str) -> None:
    name = trial.configuration.get_name(service)
    may_be_blocked = "block" in trial.configuration.policy.services.get(service, Rules()).options
    if rng.random() < 0.5 and not may_be_blocked:  # a block has no failed stop to confirm
        with trial.run_step(f"standfast service confirm-stopped {name}") as step:
            for node in sorted(list_nodes(service, trial.judge.broken)):
                trial.call_agent("stop", service, node)
            step.disturbed.add(service)  # it continues as after a fencing
            trial.require_command(f"{step.text} --yes")
        return
    if Decision(DISABLED, service) not in trial.decisions:
        decide(trial, f"standfast service disable {name}", Decision(DISABLED, service), prints_plan=False)
        decide(trial, f"standfast service enable {name}", Decision(DISABLED, service), prints_plan=False)
        return
    with trial.run_step(f"standfast service cleanup {name}") as step:
        trial.run_planned(step.text, prints_plan=False)


def _crash_instance(trial: CommandTrial, service: str) -> None:
    rows = (one for one in trial.status.services if one.frozen or one.state == "failed")
    if not list_nodes(service, trial.judge.up) or any(service in one.name for one in rows):
        return
    with trial.run_step(f"a crash of {service}") as step:
        inject_fault(trial, service, "crash")
        trial.await_condition(f"{service} is not checked", lambda: step.crashed)
