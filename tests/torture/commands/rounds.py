"""Chooses the operations of a round. Which ones are possible depends on what the earlier ones have left behind."""

from collections.abc import Callable
from itertools import count, takewhile
from random import Random

from tests.torture.clones.policy import PRIMARY
from tests.torture.commands import cluster, faults, incidents, services
from tests.torture.commands.model import FROZEN
from tests.torture.commands.trial import INCIDENTS, PARTS, PLANS, CommandTrial

INCIDENTS_PER_ROUND = 5

Weights = dict[Callable[[CommandTrial, Random], None], int]


def run_round(trial: CommandTrial, seed: int, number: int) -> None:
    parts = trial.parts or PARTS
    if PLANS in parts:
        _run_planned_operations(trial, seed, number)
    if INCIDENTS in parts:
        incidents.clear_problems(trial)
        for step in range(INCIDENTS_PER_ROUND):
            run_operation(trial, Random(f"{seed}/{number}/incident/{step}"), _list_incidents(trial))


def run_operation(trial: CommandTrial, rng: Random, weights: Weights) -> None:
    (operation,) = rng.choices(list(weights), list(weights.values()))
    trial.log(f"operation: {operation.__name__}")
    operation(trial, rng)
    trial.counts["operation"] += 1


def _run_planned_operations(trial: CommandTrial, seed: int, number: int) -> None:
    """Run random operations until the cluster is running and outside maintenance mode, then end all faults."""
    rng = Random(f"{seed}/{number}")
    steps = rng.randint(6, 12)
    for step in takewhile(lambda step: step < steps or not trial.is_managed, count()):
        run_operation(trial, Random(f"{seed}/{number}/{step}"), _list_possible(trial))
    trial.log("end of the planned operations")
    services.unfreeze_services(trial, rng)
    faults.repair_services(trial, rng)
    trial.check_recovered()


def _list_incidents(trial: CommandTrial) -> Weights:
    return {
        incidents.strike_full_stop: 6,
        incidents.strike_full_start: 2,
        incidents.strike_destruction: 3,
        incidents.strike_standby: 2,
        incidents.strike_node_stop: 2,
        incidents.strike_switchover: 1 * (PRIMARY in trial.configuration.policy.services),
        incidents.strike_key_rotation: 2,
        incidents.strike_maintenance_mode: 2,
        incidents.strike_node_maintenance: 4,
        incidents.strike_membership_change: (4 if trial.members == trial.names else 20)
        * (len(trial.names) > 2),
        incidents.strike_drill: 1,
        incidents.roll_back_bad_edit: 2 * incidents.has_secondary(trial),
        incidents.drill_wrong_port: 1,
        incidents.isolate_with_wrong_port: 2,
        incidents.misconfigure_follower: 2 * bool(incidents.list_running_followers(trial)),
    }


def _list_possible(trial: CommandTrial) -> Weights:
    if trial.away:
        return {
            cluster.start_cluster: 1,
            cluster.restore_cluster: 3 * bool(trial.backups and trial.restored is None),
        }
    # A backup that omits a member is rare, so the way to its restore gets more weight.
    is_outdated = bool(trial.backups) and len(trial.backups[-1].configuration.members) < len(trial.members)
    if trial.in_maintenance:
        return {
            cluster.leave_maintenance: 6,
            cluster.stop_cluster: 20 if is_outdated else 4,
            cluster.abandon_leaving: 2,
            cluster.restart_daemons: 1,
            cluster.rotate_key: 1,
            cluster.stop_and_start_node: 1,
            services.move_by_hand: 4,
            services.switch_over_by_hand: 2,
        }
    is_frozen = bool(trial.list_decided(FROZEN))
    is_faulty = bool(trial.broken or trial.list_mistyped() or trial.list_failed())
    is_clear = not (is_frozen or trial.list_mistyped() or trial.list_failed())
    return {
        services.toggle_disable: 3,
        services.freeze_service: 3 * is_clear,
        services.unfreeze_services: 15 * is_frozen,
        services.move_service: 4,
        services.restart_service: 1,
        services.toggle_ban: 3,
        services.change_node_list: 4,
        services.change_domain: 1,
        services.toggle_relation: 1,
        services.change_primaries: 2 * is_clear,
        services.change_copies: 1 * is_clear,
        services.rename_service: 2 * is_clear,
        services.change_parameter: 1,
        services.toggle_service: 1 * is_clear,
        services.toggle_resource: 1 if trial.configuration.has_extra else 3,
        services.toggle_attribute: 2,
        services.duplicate_address: 1,
        services.apply_capacity: 1,
        services.change_and_roll_back: 1,
        services.change_setting: 1,
        faults.crash_service: 2,
        faults.break_service: 4,
        faults.mistype_parameter: 2 * is_clear,
        faults.fail_stop: 1 * is_clear,
        faults.outlast_retries: 4 * bool(trial.broken),
        faults.repair_services: 4 * (is_faulty and not is_frozen),
        cluster.toggle_drain: 2,
        cluster.restart_daemons: 10 if is_faulty or is_frozen else 4,
        cluster.lose_node: 1 * (not is_frozen),
        cluster.stop_and_start_node: 2 * is_clear,
        cluster.change_members: (2 if trial.members == trial.names else 20)
        * (is_clear and len(trial.names) > 2),
        cluster.rotate_key: 1,
        cluster.enter_maintenance: 30 if is_outdated else 5,
        cluster.stop_cluster: 2 * is_clear,
        cluster.back_up_cluster: 2 if trial.backups else 6,
    }
