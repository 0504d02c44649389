"""Boots one of two nodes in standby and without its link. It must leave the working node alone."""

from random import Random

from tests.torture.clones.judge import CloneJudge
from tests.torture.expectations import DRAINED
from tests.torture.operations import FENCING_WAIT_S
from tests.torture.trial import Trial


def boot_isolated_standby(trial: Trial, rng: Random) -> None:
    """Raises Violation. The caller restores the link."""
    node = rng.choice(trial.expected.list_subjects(DRAINED) or trial.names)
    if isinstance(trial.judge, CloneJudge):
        trial.judge.is_calm = False
    trial.is_idle = False
    if type(trial) is Trial:  # its recovery keeps a standby, and the others end it
        trial.set_flag(node, DRAINED, node, value=True, permanent=True)
    else:
        trial.start_command("drain", node, f"standfast node standby {node} --yes")
    trial.await_answers()
    trial.start_command(f"daemon {node}", node, "standfast node stop --no-check")
    trial.await_answers()
    trial.log("cut the link")
    trial.nodes.cut_link(*trial.names)
    trial.switch_power(node, "reboot")
    trial.watch(trial.workload.POST_JOIN_DELAY_S + FENCING_WAIT_S)
