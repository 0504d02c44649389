"""Holds a node lost but not fenced, a state in which the cluster's records still show its services as started."""

from random import Random

from tests.torture.clones.judge import CloneJudge
from tests.torture.operations import inject_fault
from tests.torture.statements.judge import check_statements
from tests.torture.trial import Trial


def check_statements_before_fencing(trial: Trial, rng: Random) -> None:
    """Power off a node of a calm cluster while the fence device is unavailable. The caller ends both faults."""
    if isinstance(trial.judge, CloneJudge):
        trial.judge.is_calm = False
    trial.is_idle = False
    inject_fault(trial, "fencing", "outage")
    has_copies = trial.workload.variant.clones or trial.workload.variant.replication
    node = rng.choice(trial.names if has_copies else sorted(set(trial.list_running().values())))
    trial.switch_power(node, "off")
    check_statements(trial, lost={node})
