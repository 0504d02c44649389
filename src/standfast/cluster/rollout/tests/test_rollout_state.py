"""At most one rollout exists, and a change applies only to its current state."""

from msgspec.structs import replace

from standfast.cluster.apply import apply_observation
from standfast.cluster.entry import Observation
from standfast.cluster.forecast.failure_forecast import list_quorum_critical_nodes
from standfast.cluster.rollout.rollout_state import (
    RolloutReported,
    apply_rollout_report,
    format_drained_note_suffix,
    list_rollout_warnings,
)
from standfast.cluster.state import ClusterState
from standfast.cluster.store.stored_decisions import record_changes, restore_at_cluster_formation
from standfast.cluster.tests.test_late_entries import state_after
from standfast.wire.control.rollout import (
    LINES_MAX,
    Rollout,
    RolloutChange,
    RolloutOrder,
    RolloutPhase,
    RolloutVerb,
)

ORDER = RolloutOrder(id="a", nodes=("vapp2", "vapp1"), command=("update", "secret"), limit_s=60, settle_s=0)
BEGUN = Rollout(order=ORDER)


def change(rollout: Rollout, verb: RolloutVerb, phase: RolloutPhase | None = None, text: str = "") -> Rollout:
    step = RolloutChange(id=rollout.order.id, step=rollout.step, verb=verb, phase=phase, text=text)
    return apply_rollout_report(rollout, RolloutReported(change=step))


def ordered(state: ClusterState) -> ClusterState:
    member = state.members[0]
    report = Observation(incarnation=member.incarnation, fact=RolloutReported(order=ORDER))
    return apply_observation(state, report, member.nodeid)


def test_second_order_is_dropped_until_the_first_is_over() -> None:
    second = RolloutReported(order=replace(ORDER, id="b"))
    stopped = change(BEGUN, RolloutVerb.STOP, text="no")
    assert apply_rollout_report(BEGUN, second) is BEGUN
    assert apply_rollout_report(stopped, second) is stopped
    assert apply_rollout_report(change(stopped, RolloutVerb.CANCEL), second) == Rollout(order=second.order)


def test_order_that_comes_twice_is_carried_out_once() -> None:
    cancelled = change(BEGUN, RolloutVerb.CANCEL)
    assert apply_rollout_report(cancelled, RolloutReported(order=ORDER)) is cancelled


def test_nodes_take_their_turns_in_order() -> None:
    second = change(BEGUN, RolloutVerb.ADVANCE, RolloutPhase.DONE)
    done = change(second, RolloutVerb.ADVANCE, RolloutPhase.DONE)
    assert (BEGUN.node, second.node, second.phase) == ("vapp2", "vapp1", RolloutPhase.WAITING)
    assert (done.is_over, done.node) == (True, "vapp1")
    assert apply_rollout_report(done, RolloutReported(order=replace(ORDER, id="b"))).follows == "a"


def test_change_that_was_made_for_an_earlier_step_is_dropped() -> None:
    late = RolloutReported(
        change=RolloutChange(id="a", step=0, verb=RolloutVerb.ADVANCE, phase=RolloutPhase.DONE)
    )
    once = apply_rollout_report(BEGUN, late)
    assert apply_rollout_report(once, late) is once


def test_stopped_rollout_moves_only_by_an_operator() -> None:
    stopped = change(BEGUN, RolloutVerb.STOP, text="no")
    assert change(stopped, RolloutVerb.ADVANCE, RolloutPhase.DONE) is stopped
    assert change(stopped, RolloutVerb.RESUME).is_running
    assert change(BEGUN, RolloutVerb.RESUME) is BEGUN


def test_command_is_run_again_only_after_the_node_was_found_empty_and_a_unit_not_at_all() -> None:
    stopped = replace(BEGUN, phase=RolloutPhase.RUNNING, stopped="no")
    of_a_unit = replace(stopped, order=replace(ORDER, command=(), unit="apt-daily-upgrade"))
    assert change(stopped, RolloutVerb.RESUME).phase is RolloutPhase.EMPTYING
    assert change(of_a_unit, RolloutVerb.RESUME).phase is RolloutPhase.RETURNING


def test_output_neither_grows_without_end_nor_gives_the_phase_more_time() -> None:
    output = tuple(str(number) for number in range(3 * LINES_MAX))
    shown = apply_rollout_report(
        BEGUN, RolloutReported(change=RolloutChange(id="a", step=0, verb=RolloutVerb.SHOW, output=output))
    )
    assert (len(shown.lines), shown.told, shown.step) == (LINES_MAX, 3 * LINES_MAX, 0)


def test_only_a_rollout_that_has_stopped_is_a_warning() -> None:
    stopped = change(BEGUN, RolloutVerb.STOP, text="no")
    assert [one.text for one in list_rollout_warnings(stopped)] == [
        "a rollout has stopped at vapp2: no; see: standfast cluster rollout"
    ]
    assert (list_rollout_warnings(BEGUN), list_rollout_warnings(change(stopped, RolloutVerb.CANCEL))) == (
        (),
        (),
    )
    assert format_drained_note_suffix(BEGUN, "vapp2") == "; a rollout is updating it (1 of 2, waiting)"
    assert format_drained_note_suffix(BEGUN, "vapp1") == ""


def test_order_begins_a_rollout() -> None:
    assert ordered(state_after()).rollout == BEGUN


def test_rollout_that_one_daemon_remembers_waits_for_an_operator() -> None:
    before, state = state_after(), ordered(state_after())
    assert (
        restore_at_cluster_formation(before, [record_changes(before, state).store]).rollout.stopped
        == "all daemons restarted at the same time"
    )


def test_of_three_nodes_none_is_vital_until_one_is_gone() -> None:
    assert list_quorum_critical_nodes(state_after(), has_device=True) == ()
    assert len(list_quorum_critical_nodes(state_after("dies 2"), has_device=True)) == 2
