"""There is one tour at most, it changes only as it stands, and no node of an earlier release ever sees one."""

from msgspec.structs import replace

from standfast.cluster.apply import apply_observation
from standfast.cluster.entry import Joiner, Observation
from standfast.cluster.failure_forecast import vital_nodes
from standfast.cluster.membership import admit
from standfast.cluster.operator_decisions import are_kept, decisions_in, with_decisions
from standfast.cluster.rollout_state import Toured, tour_note, tour_warning, toured
from standfast.cluster.state import ClusterState
from standfast.cluster.tests.test_late_entries import state_after
from standfast.wire.rollout import LINES_MAX, Tour, TourChange, TourOrder, TourPhase, TourVerb

ORDER = TourOrder(id="a", nodes=("vapp2", "vapp1"), command=("update", "secret"), limit_s=60, settle_s=0)
BEGUN = Tour(order=ORDER)


def change(tour: Tour, verb: TourVerb, phase: TourPhase | None = None, text: str = "") -> Tour:
    step = TourChange(id=tour.order.id, step=tour.step, verb=verb, phase=phase, text=text)
    return toured(tour, Toured(change=step))


def ordered(state: ClusterState) -> ClusterState:
    member = state.members[0]
    report = Observation(incarnation=member.incarnation, fact=Toured(order=ORDER))
    return apply_observation(state, report, member.nodeid)


def test_second_order_is_dropped_until_the_first_is_over() -> None:
    second = Toured(order=replace(ORDER, id="b"))
    stopped = change(BEGUN, TourVerb.STOP, text="no")
    assert toured(BEGUN, second) is BEGUN
    assert toured(stopped, second) is stopped
    assert toured(change(stopped, TourVerb.CANCEL), second) == Tour(order=second.order)


def test_order_that_comes_twice_is_carried_out_once() -> None:
    cancelled = change(BEGUN, TourVerb.CANCEL)
    assert toured(cancelled, Toured(order=ORDER)) is cancelled


def test_nodes_take_their_turns_in_order() -> None:
    second = change(BEGUN, TourVerb.ADVANCE, TourPhase.DONE)
    done = change(second, TourVerb.ADVANCE, TourPhase.DONE)
    assert (BEGUN.node, second.node, second.phase) == ("vapp2", "vapp1", TourPhase.WAITING)
    assert (done.is_over, done.node) == (True, "vapp1")
    assert toured(done, Toured(order=replace(ORDER, id="b"))).follows == "a"


def test_change_that_was_made_for_an_earlier_step_is_dropped() -> None:
    late = Toured(change=TourChange(id="a", step=0, verb=TourVerb.ADVANCE, phase=TourPhase.DONE))
    once = toured(BEGUN, late)
    assert toured(once, late) is once


def test_stopped_tour_moves_only_by_an_operator() -> None:
    stopped = change(BEGUN, TourVerb.STOP, text="no")
    assert change(stopped, TourVerb.ADVANCE, TourPhase.DONE) is stopped
    assert change(stopped, TourVerb.RESUME).goes_on
    assert change(BEGUN, TourVerb.RESUME) is BEGUN


def test_command_is_run_again_only_after_the_node_was_found_empty_and_a_unit_not_at_all() -> None:
    stopped = replace(BEGUN, phase=TourPhase.RUNNING, stopped="no")
    of_a_unit = replace(stopped, order=replace(ORDER, command=(), unit="apt-daily-upgrade"))
    assert change(stopped, TourVerb.RESUME).phase is TourPhase.EMPTYING
    assert change(of_a_unit, TourVerb.RESUME).phase is TourPhase.RETURNING


def test_output_neither_grows_without_end_nor_gives_the_phase_more_time() -> None:
    output = tuple(str(number) for number in range(3 * LINES_MAX))
    shown = toured(BEGUN, Toured(change=TourChange(id="a", step=0, verb=TourVerb.SHOW, output=output)))
    assert (len(shown.lines), shown.told, shown.step) == (LINES_MAX, 3 * LINES_MAX, 0)


def test_only_a_tour_that_has_stopped_is_a_warning() -> None:
    stopped = change(BEGUN, TourVerb.STOP, text="no")
    assert tour_warning(stopped) == ("a rollout has stopped at vapp2: no; see: standfast rollout",)
    assert (tour_warning(BEGUN), tour_warning(change(stopped, TourVerb.CANCEL))) == ((), ())
    assert tour_note(BEGUN, "vapp2") == "; it has its turn in a rollout (1 of 2, waiting)"
    assert tour_note(BEGUN, "vapp1") == ""


def test_no_tour_begins_beside_a_node_of_an_earlier_release() -> None:
    assert ordered(state_after()).tour == BEGUN
    assert ordered(replace(state_after(), protocol=1)).tour is None


def test_tour_ends_when_a_node_comes_back_with_an_earlier_release() -> None:
    state = ordered(state_after())
    last = state.members[-1]
    old = Joiner(nodeid=last.nodeid, incarnation="old", boot_id=last.boot_id, protocol=1)
    assert admit(state, old, state.now_ms).tour is None


def test_tour_that_one_daemon_remembers_waits_for_an_operator() -> None:
    before, state = state_after(), ordered(state_after())
    assert not are_kept(before, replace(before, tour=BEGUN))
    assert with_decisions(before, decisions_in(state)).tour.stopped == "all daemons began anew at once"


def test_of_three_nodes_none_is_vital_until_one_is_gone() -> None:
    assert vital_nodes(state_after(), has_device=True) == ()
    assert len(vital_nodes(state_after("dies 2"), has_device=True)) == 2
