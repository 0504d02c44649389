"""Evaluates all safety rules against the history of a run. Each verdict is held, broken or unknown.

Pure.
"""

from collections.abc import Sequence

from standfast.devtools.simulation.chronicle import StateAtPosition, Step
from standfast.devtools.simulation.rules import (
    acknowledged,
    clients,
    clones,
    cold_start,
    constraints,
    daemon_restarts,
    decisions,
    false_alarms,
    fencing,
    fencing_purpose,
    foreign_nodes,
    interruptions,
    jobs,
    lineage,
    locks,
    maintenance,
    ownership,
    quorate,
    quorum_disk,
    replicas,
    requires_quorum,
    resources,
    watchdog_resets,
)
from standfast.devtools.simulation.rules.instances import evaluate_instance_rules
from standfast.devtools.simulation.rules.verdict import Verdict

RULES = (
    foreign_nodes.check_no_invalid_actions,
    resources.resources_run_once,
    resources.only_the_owner_starts,
    resources.unfenced_only_when_clean,
    resources.not_stopped_under_a_user,
    resources.interrupted_starts_are_repeated,
    decisions.check_decisions_persist,
    decisions.check_recovery_policy,
    replicas.check_no_stale_promotion,
    locks.check_one_lock_holder,
    jobs.check_job_runs_once,
    maintenance.check_no_action_in_maintenance,
    quorum_disk.check_one_partition_has_disk,
    quorum_disk.check_survivor_keeps_disk,
    watchdog_resets.check_only_faulty_node_resets,
    ownership.check_one_owner,
    requires_quorum.check_overlaps_end,
    requires_quorum.check_failover_without_fencing,
    ownership.check_clean_leave,
    ownership.check_complete_starts,
    quorate.check_inquorate_node_stops,
    quorate.check_evicted_node_is_idle,
    lineage.check_states_agree,
    lineage.check_monotonic_time,
    lineage.check_single_history,
    acknowledged.check_config_durability,
    acknowledged.check_atomic_activation,
    cold_start.check_newest_config_wins,
    acknowledged.check_requests_answered_once,
    acknowledged.check_success_replies,
    ownership.check_fencing_before_recovery,
    fencing.check_evidence_counts,
    fencing.check_fenced_node_was_off,
    fencing.check_fencer_rotation,
    fencing.check_power_is_restored,
    foreign_nodes.check_only_foreign_nodes_refused,
    daemon_restarts.check_restart_is_harmless,
    clients.check_reachable_node_wins,
    clients.check_survivor_keeps_power,
)
INSTANCE_RULES = (
    clones.InstanceCount,
    clones.Promotion,
    clones.Notifications,
    clones.OneAtATime,
    constraints.Colocation,
    constraints.Separation,
    constraints.NodeRequirements,
    constraints.StartOrder,
    constraints.StopOrder,
    constraints.FailurePolicy,
    interruptions.NeedlessInterruption,
    interruptions.RestartInPlace,
    interruptions.NeedlessCopyInterruption,
    interruptions.EarlyFailback,
    interruptions.NeedlessFencing,
    fencing_purpose.FencingPurpose,
    false_alarms.FalseAlarm,
)
NEED_LOG_POSITIONS = (
    quorate.check_inquorate_node_stops,
    quorate.check_evicted_node_is_idle,
    lineage.check_states_agree,
    lineage.check_monotonic_time,
    lineage.check_single_history,
    fencing.check_fencer_rotation,
    clients.check_reachable_node_wins,
)
"""Only these rules are given the log positions, which make up most of a history."""


def evaluate_rules(history: Sequence[Step]) -> tuple[Verdict, ...]:
    """Evaluate every rule on the history up to the first false fencing that the cluster could not detect."""
    judged = fencing.truncate_at_false_fencing(history)
    outside = [step for step in judged if not isinstance(step, StateAtPosition)]
    verdicts = (rule(judged if rule in NEED_LOG_POSITIONS else outside) for rule in RULES)
    return (*verdicts, *evaluate_instance_rules(outside, INSTANCE_RULES))
