"""A round in which one node is impaired while an operator works on the others."""

from random import Random

from tests.torture.hosts.impairment import FAULTS, Impairment
from tests.torture.hosts.operators import ANSWER_S, Operator
from tests.torture.trial import Trial

from standfast.conf.instances import get_configured_name

SEED_STRIDE = 5  # the default number of rounds, so that the seeds of one combination continue the list
BLOCKED_STOP_S = 150  # until a node that cannot run a stop is fenced
SETTLE_S = 3  # an outage that a command has caused shows by then


def run_round(create_operator: type[Operator], trial: Trial, seed: int, number: int) -> None:
    """Either apply the workload's random operations, or check that its service stays available."""
    rng, variant = Random(f"{seed}/{number}"), trial.workload.variant
    has_test_agent = not (variant.replication or variant.endpoints)
    names = [one for one in FAULTS if has_test_agent or one != "killed-monitor"]
    names = [one for one in trial.parts if one in names] or names
    impairment = Impairment(trial, names[(variant.serial * SEED_STRIDE + number - 1) % len(names)])
    operator = create_operator(trial, impairment)
    trial.observe()
    owner = operator.locate_service()
    is_random = rng.random() < 0.35 or not owner
    impairment.node = rng.choice(trial.names)
    if rng.random() < 0.4 and len(trial.names) > 2 and not is_random and impairment.fault != "damaged-file":
        impairment.absent = rng.choice([one for one in impairment.healthy if one != owner])
    with operator.attend_round(is_random=is_random):
        with impairment.apply(rng):
            if is_random:
                trial.watch(rng.choice((0, 2, 8)))
                operator.apply_random_operations(rng)
            else:
                _check_availability(operator, rng)
        if not is_random:
            _end_standby(trial)
        if impairment.node in trial.causes.blocking & trial.causes.unpowered:
            _reset_fencing_limits(trial)
    trial.await_absence("no recovery", impairment.find_remaining_warning)


def _check_availability(operator: Operator, rng: Random) -> None:
    """Crash or move the service, and put a node in standby. A command may be refused, but must cause no outage."""
    trial, impairment = operator.trial, operator.impairment
    impairment.await_report()
    if impairment.absent and impairment.blocks_store and trial.workload.variant.replication:
        trial.watch(SETTLE_S)
        if not operator.locate_service():  # commits wait for the stopped node, and no record can replace it
            return
    for operation in (rng.choice(("crash", "crash", "move")), "standby"):
        owner = await_service(operator, impairment.fault, impairment.progress_s)
        present = [one for one in trial.boot_ids if one != impairment.absent]
        vacated = rng.choice((owner, *present)) if operation == "standby" else ""
        is_stuck = impairment.blocks_agents and owner == impairment.node
        if is_stuck and operation == "crash":  # nothing would notice it
            continue
        needs_stop = is_stuck or operator.has_dependents(impairment.node)
        impairment.allow_fencing(needs_stop=operator.has_hard_recovery() and (needs_stop or bool(vacated)))
        trial.counts["operation"] += 1
        if operation == "crash":
            operator.crash_service(owner)
        else:
            words = f"node standby {vacated}" if vacated else f"service move {operator.SERVICE}"
            operator.start_command(rng.choice(impairment.healthy), f"standfast {words} --yes")
            trial.watch(impairment.progress_s / 2, until=lambda: not trial.pending)
            trial.watch(SETTLE_S)
        is_blocked = impairment.blocks_agents and needs_stop
        may_drop_out = impairment.blocks_agents or impairment.node in trial.causes.blocking
        vacated = vacated if vacated in _list_standby(trial, impairment.healthy[0]) else ""
        working = set(present) - {vacated, impairment.node if may_drop_out else ""}
        # Without the absent node, the impaired one cannot be fenced, and no promotion can be stored.
        must_wait = impairment.absent and (is_blocked or (impairment.blocks_store and operation == "crash"))
        is_spared = is_blocked and not operator.has_hard_recovery()
        if must_wait or is_spared or (operator.needs_secondary() and len(working) < 2):
            trial.watch(ANSWER_S)
            return
        await_service(
            operator, f"the {operation}", impairment.progress_s + BLOCKED_STOP_S * is_blocked, vacated
        )
        if impairment.node not in trial.boot_ids:
            return


def await_service(operator: Operator, event: str, within_s: float, vacated: str = "") -> str:
    """Return the node that serves the clients, once there is one other than `vacated`; raises Violation."""
    node = ""

    def find_outage() -> str:
        nonlocal node
        node = operator.locate_service()
        return f"{operator.SERVICE} is served by {node or 'no node'} after {event}" * (node in ("", vacated))

    operator.trial.await_absence("held up", find_outage, within_s)
    operator.trial.log(f"served by {node}")
    return node


def _list_standby(trial: Trial, asked: str) -> list[str]:
    status = trial.nodes.read_status(asked)
    return [one.name for one in status.nodes if one.drained] if status else []


def _end_standby(trial: Trial) -> None:
    trial.await_answers()
    for node in _list_standby(trial, trial.names[0]):
        trial.start_command(node, node, f"standfast node unstandby {node} --yes")
    trial.await_answers()


def _reset_fencing_limits(trial: Trial) -> None:
    """Clean up the services, because each has at most one node fenced until then."""
    node = trial.names[0]
    for name in sorted({get_configured_name(one.name) for one in trial.nodes.read_status(node).services}):
        trial.start_command(f"cleanup {name}", node, f"standfast service cleanup {name}")
    trial.await_answers()
