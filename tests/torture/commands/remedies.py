"""The operator who repairs a fault, and then runs the remedies that the status prints until the cluster is healthy."""

import time
from collections.abc import Iterable, Sequence

from tests.torture.commands.terminal import Terminal
from tests.torture.commands.trial import CommandTrial
from tests.torture.judge import Violation
from tests.torture.trial import RECOVERY_TIMEOUT_S

from standfast.wire.health import Problem, ProblemKind, Remedy, RemedyOperation

STABLE_S = 2  # the operator acts on a status that has not changed for this long
RETRY_S = 10
REPEAT = Remedy("(the unfinished commands)")
# The constraints leave no room for some instances. The model decides whether one of those could run.
PLACEMENT_KINDS = (ProblemKind.SERVICE_STOPPED, ProblemKind.SERVICE_WAITING, ProblemKind.SERVICE_DEGRADED)
WITHOUT_CONFIRMATION = (RemedyOperation.START_NODE, RemedyOperation.CHECK_FENCING)


def list_unresolved(problems: Iterable[Problem]) -> list[Problem]:
    """Return the problems that a healthy cluster of this test does not have."""
    return [
        one
        for one in problems
        if one.kind != ProblemKind.FENCE_DEVICE_UNTESTED and (one.remedy or one.kind not in PLACEMENT_KINDS)
    ]


def list_remedies(problems: Iterable[Problem]) -> list[Remedy]:
    """Return the remedies to run. No fencing is confirmed by hand, because a repaired device must suffice."""
    remedies = dict.fromkeys(REPEAT if "repeat its command" in one.advice else one.remedy for one in problems)
    return [one for one in remedies if one and one.operation != RemedyOperation.CONFIRM_FENCING]


def restore_health(trial: CommandTrial, unfinished: Sequence[Terminal] = ()) -> None:
    """End all faults and run the printed remedies; raises Violation unless the cluster becomes healthy.

    The operator repeats the `unfinished` commands if the status says so, or if a remedy fails.
    """
    trial.log("end all faults")
    trial.workload.clear_faults()
    trial.nodes.restore_links()
    deadline = time.monotonic() + RECOVERY_TIMEOUT_S
    tried: dict[Remedy, float] = {}
    earlier = None
    while True:
        problems, remedies = _assess_cluster(trial)
        if not problems and earlier == ([], {}):
            return
        if problems and time.monotonic() > deadline:
            commands = ", ".join(" ".join(one.command) for one in tried) or "no remedy"
            raise Violation(
                f"no way out: after {trial.judge.step.text} and {commands}: {'; '.join(problems)}"
            )
        if problems and (not earlier or problems != earlier[0]):
            trial.log(f"status: {'; '.join(problems)}")
        lasting = (one for one in remedies if earlier and one in earlier[1])
        remedy = min(lasting, key=lambda one: tried.get(one, 0), default=None)
        earlier = problems, remedies
        if remedy and time.monotonic() > tried.get(remedy, 0) + RETRY_S:
            if remedy is REPEAT or not _run_remedy(trial, remedy, remedies[remedy]):
                unfinished = [
                    one for one in unfinished if not Terminal(trial, one.text, one.node).await_exit()
                ]
            tried[remedy] = time.monotonic()
        else:
            trial.watch(STABLE_S)


def _run_remedy(trial: CommandTrial, remedy: Remedy, node: str) -> bool:
    trial.judge.forget_repeats()
    trial.counts["remedy"] += 1
    text = " ".join(remedy.command) + " --yes" * (remedy.operation not in WITHOUT_CONFIRMATION)
    return Terminal(trial, text, remedy.node or node).await_exit()


def _assess_cluster(trial: CommandTrial) -> tuple[list[str], dict[Remedy, str]]:
    """Return what is wrong, and each remedy with the node that prints it."""
    statuses = {node: status for node in trial.names if (status := trial.nodes.read_status(node))}
    if not statuses:
        configured = trial.list_configured_nodes()
        options = tuple(f"--without={node}" for node in trial.members if node not in configured)
        return ["no daemon runs"], {Remedy("cluster start", options): configured[0]}
    node = max(statuses, key=lambda node: (statuses[node].quorate, statuses[node].config_version))
    trial.adopt_members([one.name for one in statuses[node].nodes if not one.estranged])
    for one in (node, *(other for other in trial.members if other in statuses)):
        if problems := list_unresolved(statuses[one].problems or ()):
            return [problem.text for problem in problems], dict.fromkeys(list_remedies(problems), one)
    return trial.list_unsettled(), {}
