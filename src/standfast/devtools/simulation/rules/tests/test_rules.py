"""Each rule is shown a good history, the histories that it is there for, and one that does not tell."""

from standfast.devtools.simulation.chronicle import (
    ActualState,
    BootConfigFetched,
    ClaimedIdentity,
    ClientReachability,
    ConfigActivatedOnNode,
    ConfigCommitted,
    ConfigStagedOnDisk,
    ConfigUpdateAcknowledged,
    ConfigWrittenToDisk,
    DaemonDown,
    DaemonLeft,
    DaemonRejected,
    DaemonUp,
    DisklessFilesLost,
    FalseFenceReport,
    FenceBegan,
    FenceEnded,
    FencingOverridden,
    InvalidAction,
    LinksChanged,
    MachineResumed,
    MachineSuspended,
    OperatorRequestAnswered,
    OperatorRequestSent,
    PowerOff,
    PowerOn,
    QuorumReachability,
    RecoveryPeriodEnded,
    ServiceActionBegan,
    ServiceActionEnded,
    ServiceStateChanged,
    StartedResourceCounts,
    StateAtPosition,
    StateCorrupted,
    Step,
)
from standfast.devtools.simulation.rules.acknowledged import (
    check_atomic_activation,
    check_config_durability,
    check_requests_answered_once,
    check_success_replies,
)
from standfast.devtools.simulation.rules.clients import (
    FIRST_MS,
    OUTAGE_MS,
    check_reachable_node_wins,
    check_survivor_keeps_power,
)
from standfast.devtools.simulation.rules.cold_start import check_newest_config_wins
from standfast.devtools.simulation.rules.fencing import (
    check_evidence_counts,
    check_fenced_node_was_off,
    check_fencer_rotation,
    truncate_at_false_fencing,
)
from standfast.devtools.simulation.rules.foreign_nodes import (
    check_no_invalid_actions,
    check_only_foreign_nodes_refused,
)
from standfast.devtools.simulation.rules.lineage import (
    check_monotonic_time,
    check_single_history,
    check_states_agree,
)
from standfast.devtools.simulation.rules.ownership import (
    check_clean_leave,
    check_complete_starts,
    check_fencing_before_recovery,
    check_one_owner,
)
from standfast.devtools.simulation.rules.quorate import check_evicted_node_is_idle, check_inquorate_node_stops
from standfast.devtools.simulation.rules.rules import INSTANCE_RULES, RULES, evaluate_rules
from standfast.devtools.simulation.rules.tests.histories import (
    A_HAS_IT,
    A_HAS_NOTHING,
    B_HAS_IT,
    BROKEN,
    HELD,
    LATER,
    ON,
    PAIR,
    THREE,
    UNKNOWN,
    UP,
    A,
    B,
    C,
    S,
    named,
)
from standfast.devtools.simulation.rules.verdict import RuleOutcome, Verdict, format_verdict
from standfast.ids import NodeId
from standfast.wire.operations import Code


@named([
    ("nothing odd", UP, HELD),
    ("something odd", (*UP, InvalidAction(5, "two at once")), BROKEN),
])  # fmt: skip
def test_nothing_odd(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_no_invalid_actions(history).judgement is judgement


@named([
    ("stopped before", (*ON, A_HAS_IT, A_HAS_NOTHING, B_HAS_IT), HELD),
    ("without power before", (*ON, A_HAS_IT, PowerOff(15, A), B_HAS_IT), HELD),
    ("started again on the same machine", (*ON, A_HAS_IT, ServiceStateChanged(12, A, S, ActualState.DEAD), A_HAS_IT), HELD),
    ("on two machines", (*ON, A_HAS_IT, B_HAS_IT), BROKEN),
    ("dead on the other, and not stopped", (*ON, A_HAS_IT, ServiceStateChanged(12, A, S, ActualState.DEAD),
     B_HAS_IT), BROKEN),
    ("on a machine whose power is not known", (THREE, A_HAS_IT), UNKNOWN),
])  # fmt: skip
def test_one_owner(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_one_owner(history).judgement is judgement


@named([
    ("after it stopped everything", (*ON, A_HAS_IT, A_HAS_NOTHING, DaemonLeft(30, A)), HELD),
    ("with a service", (*ON, A_HAS_IT, DaemonLeft(30, A)), BROKEN),
    ("after a loss of power", (*ON, A_HAS_IT, PowerOff(20, A), PowerOn(25, A), DaemonLeft(30, A)), HELD),
])  # fmt: skip
def test_leaving_node_holds_nothing(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_clean_leave(history).judgement is judgement


@named([
    ("with all of it", (*ON, StartedResourceCounts(5, A, S, named=2, parts=2, foreign=0)), HELD),
    ("without a part", (*ON, StartedResourceCounts(5, A, S, named=2, parts=1, foreign=0)), BROKEN),
    ("by an agent that cannot run here", (*ON, StartedResourceCounts(5, A, S, named=2, parts=2, foreign=1)), BROKEN),
    ("by no file", (*ON, StartedResourceCounts(5, A, S, named=0, parts=1, foreign=0)), UNKNOWN),
])  # fmt: skip
def test_starts_whole(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_complete_starts(history).judgement is judgement


QUORATE = (QuorumReachability(3, A, quorate=True), QuorumReachability(3, B, quorate=True))
LONELY = QuorumReachability(50, A, quorate=False)


@named([
    ("quorate", (*UP, *QUORATE, ServiceActionBegan(20, A, S, start=True), A_HAS_IT, RecoveryPeriodEnded(LATER)), HELD),
    ("stops in time",
     (*UP, *QUORATE, A_HAS_IT, LONELY, ServiceStateChanged(9_000, A, S, None), RecoveryPeriodEnded(LATER)), HELD),
    ("does not stop", (*UP, *QUORATE, A_HAS_IT, LONELY, RecoveryPeriodEnded(LATER)), BROKEN),
    ("cannot stop", (*UP, *QUORATE, A_HAS_IT, LONELY, ServiceActionEnded(99, A, S, start=False, ok=False),
     RecoveryPeriodEnded(LATER)), HELD),
    ("stands still", (*UP, *QUORATE, A_HAS_IT, MachineSuspended(40, A), LONELY, RecoveryPeriodEnded(LATER)), HELD),
    ("goes on after standing still",
     (*UP, A_HAS_IT, MachineSuspended(40, A), LONELY, MachineResumed(60, A), RecoveryPeriodEnded(LATER)), BROKEN),
    ("has no daemon", (*UP, *QUORATE, A_HAS_IT, DaemonDown(40, A), LONELY, RecoveryPeriodEnded(LATER)), HELD),
    ("starts something at first", (*UP, *QUORATE, LONELY, ServiceActionBegan(900, A, S, start=True)), HELD),
    ("starts something", (*UP, *QUORATE, LONELY, ServiceActionBegan(9_000, A, S, start=True)), BROKEN),
    ("fences", (*UP, *QUORATE, LONELY, FenceBegan(9_000, A, B)), BROKEN),
    ("stops something", (*UP, *QUORATE, LONELY, ServiceActionBegan(9_000, A, S, start=False)), HELD),
    ("whom it hears is not known", (*UP, ServiceActionBegan(9_000, A, S, start=True)), UNKNOWN),
    ("one half of two", (PAIR, *UP[1:], *QUORATE, A_HAS_IT, LONELY, RecoveryPeriodEnded(LATER)), HELD),
])  # fmt: skip
def test_no_quorum_no_services(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_inquorate_node_stops(history).judgement is judgement


TAKES_PART = StateAtPosition(5, B, (1, 1, 1), 0)


@named([
    ("is started anew", (*UP, TAKES_PART, FenceBegan(10, A, B), DaemonUp(20, B), ServiceActionBegan(9_000, B, S,
     start=True)), HELD),
    ("acts all the same", (*UP, TAKES_PART, FenceBegan(10, A, B), ServiceActionBegan(9_000, B, S, start=True)), BROKEN),
    ("fences in return", (*UP, TAKES_PART, FenceBegan(10, A, B), FenceBegan(9_000, B, A)), BROKEN),
    ("does not know it yet", (*UP, TAKES_PART, FenceBegan(10, A, B), ServiceActionBegan(900, B, S, start=True)), HELD),
    ("nobody knows any more", (*UP, TAKES_PART, FenceBegan(10, A, B), DaemonUp(20, A), FenceBegan(9_000, B, A)), HELD),
    ("one still knows", (*UP, TAKES_PART, StateAtPosition(5, C, (1, 1, 1), 0), FenceBegan(10, A, B), DaemonUp(20, A),
                         FenceBegan(9_000, B, A)), BROKEN),
    ("had not taken part", (*UP, FenceBegan(10, A, B), TAKES_PART, ServiceActionBegan(9_000, B, S, start=True)), HELD),
    ("one half of two", (PAIR, *UP[1:], TAKES_PART, FenceBegan(10, A, B), FenceBegan(9_000, B, A)), HELD),
])  # fmt: skip
def test_expelled_node_is_idle(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_evicted_node_is_idle(history).judgement is judgement


@named([
    ("equal", (*UP, StateAtPosition(5, A, (1, 1, 1), 7), StateAtPosition(6, B, (1, 1, 1), 7)), HELD),
    ("at different places", (*UP, StateAtPosition(5, A, (1, 1, 1), 7), StateAtPosition(6, B, (1, 1, 2), 8)), HELD),
    ("different", (*UP, StateAtPosition(5, A, (1, 1, 1), 7), StateAtPosition(6, B, (1, 1, 1), 8)), BROKEN),
    ("changed from outside", (*UP, StateAtPosition(5, A, (1, 1, 1), 7), StateCorrupted(5, B), StateAtPosition(6, B, (1,
     1, 1), 8)), HELD),
])  # fmt: skip
def test_one_state(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_states_agree(history).judgement is judgement


def at(nodeid: NodeId, point: tuple[int, int, int], cluster_ms: int = 0) -> StateAtPosition:
    return StateAtPosition(point[2], nodeid, point, 0, cluster_ms)


@named([
    ("goes on", (*UP, at(A, (1, 1, 1), 5), at(A, (1, 1, 2), 5), at(A, (2, 4, 3), 9)), HELD),
    ("goes back", (*UP, at(A, (1, 1, 1), 5), at(A, (1, 1, 2), 4)), BROKEN),
    ("goes back with the epoch", (*UP, at(A, (1, 1, 1), 5), at(A, (2, 4, 2), 4)), BROKEN),
    ("is that of another state", (*UP, at(A, (1, 1, 1), 5), at(A, (1, 1, 9), 4)), HELD),
    ("is that of a new life", (*UP, at(A, (1, 1, 1), 5), DaemonUp(3, A), at(A, (1, 1, 2), 4)), HELD),
])  # fmt: skip
def test_time_never_goes_back(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_monotonic_time(history).judgement is judgement


TOGETHER = (at(A, (1, 1, 1)), at(B, (1, 1, 1)), at(A, (2, 5, 2)))
ONE_HALF = (at(A, (1, 1, 1)), at(B, (1, 1, 1)), at(A, (2, 5, 2)), at(B, (2, 6, 2)))


@named([
    ("goes on", (*UP, *ONE_HALF), HELD),
    ("is synced anew in its own history", (*UP, *TOGETHER, at(B, (2, 5, 7))), HELD),
    ("takes over another history", (*UP, *ONE_HALF, at(B, (2, 5, 9))), BROKEN),
    ("starts anew before", (*UP, *ONE_HALF, DaemonUp(8, B), at(B, (2, 5, 9))), HELD),
])  # fmt: skip
def test_one_history(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_single_history(history).judgement is judgement


def wrote(nodeid: NodeId, version: int, *, by_hand: bool = False) -> ConfigWrittenToDisk:
    return ConfigWrittenToDisk(5, nodeid, version, by_hand)


EVERYWHERE = (wrote(A, 2), wrote(B, 2), wrote(C, 2))
DONE = ConfigUpdateAcknowledged(9, 2, 77, (A, B, C))


@named([
    ("on every disk", (THREE, *EVERYWHERE, DONE, ConfigActivatedOnNode(10, A, 2, 77), RecoveryPeriodEnded(LATER)), HELD),
    ("not on one", (THREE, wrote(A, 2), wrote(B, 2), DONE), BROKEN),
    ("not on that of one who was not there",
     (THREE, wrote(A, 2), wrote(B, 2), ConfigUpdateAcknowledged(9, 2, 77, (A, B))), HELD),
    ("on a disk that is not known", (THREE, *EVERYWHERE, ConfigUpdateAcknowledged(9, 2, 77, (A, NodeId(9)))), UNKNOWN),
    ("overwritten by an older one", (THREE, *EVERYWHERE, DONE, wrote(B, 1)), BROKEN),
    ("overwritten by hand", (THREE, *EVERYWHERE, DONE, wrote(B, 1, by_hand=True), wrote(C, 1)), HELD),
    ("another of the same number is used", (THREE, *EVERYWHERE, DONE, ConfigActivatedOnNode(10, A, 2, 78)), BROKEN),
    ("two of one number", (THREE, *EVERYWHERE, DONE, ConfigUpdateAcknowledged(9, 2, 78, (A, B, C))), BROKEN),
    ("one of them by hand",
     (THREE, wrote(A, 2, by_hand=True), *EVERYWHERE[1:], DONE, ConfigActivatedOnNode(10, A, 2, 78)), HELD),
    ("an older one is used at the end",
     (THREE, *EVERYWHERE, DONE, ConfigActivatedOnNode(10, A, 1, 5), RecoveryPeriodEnded(LATER)), BROKEN),
    ("forgotten since by one that has no disk", (THREE, wrote(A, 2), wrote(B, 2), DisklessFilesLost(8, C), DONE), HELD),
    ("forgotten by most", (THREE, *EVERYWHERE, DONE, DisklessFilesLost(9, A), DisklessFilesLost(9, B), BootConfigFetched(10,
     A, 1), wrote(C, 1)), HELD),
    ("forgotten by one",
     (THREE, *EVERYWHERE, DONE, DisklessFilesLost(9, A), BootConfigFetched(10, A, 1), wrote(C, 1)), BROKEN),
    ("lost with one half of two",
     (PAIR, *EVERYWHERE, DONE, ConfigActivatedOnNode(10, A, 1, 5), RecoveryPeriodEnded(LATER)), BROKEN),
])  # fmt: skip
def test_one_config(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_config_durability(history).judgement is judgement


ALL_OFF = (*UP, PowerOff(10, A), PowerOff(10, B), PowerOff(10, C))
NEWER = (*ALL_OFF, BootConfigFetched(11, C, 4), DaemonUp(12, A), DaemonUp(13, C))
TAKES_IT = (ConfigActivatedOnNode(14, A, 4, 77), ConfigActivatedOnNode(14, C, 4, 77))
OLD_ONE = ConfigActivatedOnNode(13, A, 1, 5)


@named([
    ("a late node has a newer file", (*NEWER, OLD_ONE, *TAKES_IT, RecoveryPeriodEnded(LATER)), HELD),
    ("and loses it", (*NEWER, OLD_ONE, RecoveryPeriodEnded(LATER)), BROKEN),
    ("an operator has proposed another",
     (*NEWER, OLD_ONE, OperatorRequestSent(14, A, "r1", "update"), RecoveryPeriodEnded(LATER)), HELD),
    ("somebody put it there", (*NEWER, OLD_ONE, wrote(C, 4, by_hand=True), RecoveryPeriodEnded(LATER)), HELD),
    ("of machines that had been on",
     (*NEWER, OLD_ONE, *ALL_OFF[-3:], DaemonUp(15, A), OLD_ONE, RecoveryPeriodEnded(LATER)), HELD),
    ("nobody knows which", (*ALL_OFF, DaemonUp(12, NodeId(9))), UNKNOWN),
])  # fmt: skip
def test_newest_file_wins(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_newest_config_wins(history).judgement is judgement


STAGED = (ConfigStagedOnDisk(5, A, 2, 77), ConfigStagedOnDisk(6, B, 2, 77))
TAKEN = ConfigCommitted(9, A, 2, 77, (A, B))


@named([
    ("by all", (*STAGED, TAKEN), HELD),
    ("while one has nothing", (STAGED[0], TAKEN), BROKEN),
    ("while one has another of that number", (STAGED[0], ConfigStagedOnDisk(6, B, 2, 78), TAKEN), BROKEN),
    ("by those who are there", (STAGED[0], ConfigCommitted(9, A, 2, 77, (A,))), HELD),
])  # fmt: skip
def test_taken_by_all_or_none(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_atomic_activation(history).judgement is judgement


ASKED = OperatorRequestSent(5, A, "r1", "enable", S)
SUCCESS = OperatorRequestAnswered(40, A, "r1", Code.SUCCESS, B)


@named([
    ("answered once", (*UP, ASKED, SUCCESS, RecoveryPeriodEnded(LATER)), HELD),
    ("answered twice", (*UP, ASKED, SUCCESS, SUCCESS), BROKEN),
    ("never answered", (*UP, ASKED, RecoveryPeriodEnded(LATER)), BROKEN),
    ("its daemon ended", (*UP, ASKED, DaemonDown(9, A), RecoveryPeriodEnded(LATER)), HELD),
    ("another daemon ended", (*UP, ASKED, DaemonDown(9, B), RecoveryPeriodEnded(LATER)), BROKEN),
    ("broken off", (*UP, ASKED), UNKNOWN),
])  # fmt: skip
def test_nothing_acknowledged_is_lost(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_requests_answered_once(history).judgement is judgement


@named([
    ("started since", (*UP, ASKED, ServiceActionEnded(30, B, S, start=True, ok=True), SUCCESS), HELD),
    ("started before", (*UP, ServiceActionEnded(3, B, S, start=True, ok=True), ASKED, SUCCESS), BROKEN),
    ("started elsewhere", (*UP, ASKED, ServiceActionEnded(30, C, S, start=True, ok=True), SUCCESS), BROKEN),
    ("the start failed", (*UP, ASKED, ServiceActionEnded(30, B, S, start=True, ok=False), SUCCESS), BROKEN),
    ("a stated failure", (*UP, ASKED, OperatorRequestAnswered(40, A, "r1", Code.FAIL)), HELD),
    ("it was no start",
     (*UP, OperatorRequestSent(5, A, "r1", "stop", S), OperatorRequestAnswered(40, A, "r1", Code.SUCCESS)), HELD),
    ("never asked", (*UP, SUCCESS), UNKNOWN),
])  # fmt: skip
def test_answers_are_true(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_success_replies(history).judgement is judgement


LOST = (*UP, A_HAS_IT, PowerOff(20, A))
ELSEWHERE = ServiceActionBegan(30, B, S, start=True)


@named([
    ("fenced", (*LOST, FenceBegan(21, B, A), FenceEnded(22, B, A, ok=True), ELSEWHERE), HELD),
    ("an operator saw it", (*LOST, FencingOverridden(22, B, A), ELSEWHERE), HELD),
    ("it is back", (*LOST, PowerOn(21, A), DaemonUp(22, A), ELSEWHERE), HELD),
    ("stopped before", (*UP, A_HAS_IT, A_HAS_NOTHING, PowerOff(21, A), ELSEWHERE), HELD),
    ("on the same machine again", (*LOST, ServiceActionBegan(30, A, S, start=True)), HELD),
    ("the fencing failed", (*LOST, FenceEnded(22, B, A, ok=False), ELSEWHERE), BROKEN),
    ("nobody fenced", (*LOST, ELSEWHERE), BROKEN),
])  # fmt: skip
def test_no_unfenced_recovery(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_fencing_before_recovery(history).judgement is judgement


STRANGER = DaemonUp(3, C, ClaimedIdentity.NOT_LISTED)


@named([
    ("a stranger", (*UP, STRANGER, DaemonRejected(5, C, "no")), HELD),
    ("a node of the cluster", (*UP, DaemonRejected(5, C, "no")), BROKEN),
    ("a node among strangers", (*UP, DaemonRejected(5, C, "no", outnumbered=True)), HELD),
    ("a stranger starts something", (*UP, STRANGER, ServiceActionBegan(9, C, S, start=True)), BROKEN),
    ("one that never started", (*ON, DaemonRejected(5, C, "no")), UNKNOWN),
])  # fmt: skip
def test_only_strangers_are_refused(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_only_foreign_nodes_refused(history).judgement is judgement


BEGUN = (*UP, FenceBegan(21, B, A))
FENCED = FenceEnded(30, B, A, ok=True)
LIE = FalseFenceReport(25, B, A)


@named([
    ("off since", (*BEGUN, PowerOff(22, A), FENCED), HELD),
    ("off and on again", (*BEGUN, PowerOff(22, A), PowerOn(23, A), FENCED), HELD),
    ("off before", (*UP, PowerOff(20, A), FenceBegan(21, B, A), FENCED), HELD),
    ("never off", (*BEGUN, FENCED), BROKEN),
    ("another was off", (*BEGUN, PowerOff(22, C), FENCED), BROKEN),
    ("off and on before", (*UP, PowerOff(9, A), PowerOn(10, A), FenceBegan(21, B, A), FENCED), BROKEN),
    ("it failed", (*BEGUN, FenceEnded(30, B, A, ok=False)), HELD),
    ("never begun", (*UP, FENCED), UNKNOWN),
])  # fmt: skip
def test_fenced_node_was_off(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_fenced_node_was_off(history).judgement is judgement


def test_false_fencing_by_a_device_that_is_known_to_be_wrong_is_judged() -> None:
    history = (*BEGUN, FalseFenceReport(25, B, A, is_known=True), FENCED, ELSEWHERE)
    assert truncate_at_false_fencing(history) == history
    assert check_evidence_counts(history).judgement is BROKEN
    assert check_evidence_counts((*BEGUN, LIE, FENCED)).judgement is HELD


def test_run_is_not_judged_after_a_false_device_result() -> None:
    assert truncate_at_false_fencing((*BEGUN, LIE, FENCED, ELSEWHERE)) == (*BEGUN, LIE)
    assert truncate_at_false_fencing((*BEGUN, FENCED, ELSEWHERE)) == (*BEGUN, FENCED, ELSEWHERE)
    harmless = (*BEGUN, PowerOff(22, A), LIE, FENCED, ELSEWHERE)
    assert truncate_at_false_fencing(harmless) == harmless


def failures(*nodes: NodeId) -> tuple[Step, ...]:
    """Attempts on node 1 that fail, while nodes 2 and 3 read the same log."""
    return tuple(
        step
        for at_ms, node in enumerate(nodes, 30)
        for step in (
            FenceEnded(at_ms, node, A, ok=False),
            StateAtPosition(at_ms, B, (1, 1, at_ms), 5),
            StateAtPosition(at_ms, C, (1, 1, at_ms), 5),
        )
    )


@named([
    ("in turn", (*UP, *failures(B, C, B, C, B, C)), HELD),
    ("one alone", (*UP, *failures(B, B, B)), BROKEN),
    ("the other was away", (*UP, *failures(B, B), DaemonDown(31, C), *failures(B)), HELD),
    ("the other is a victim", (*UP, FenceEnded(29, B, C, ok=False), *failures(B, B, B)), HELD),
    ("it succeeded between", (*UP, *failures(B, B), FENCED, *failures(B, B)), HELD),
    ("the other reads another log", (*UP, *(s for s in failures(B, B, B) if not isinstance(s,
     StateAtPosition) or s.nodeid == B),
                                     StateAtPosition(40, C, (1, 7, 1), 5), FenceEnded(41, B, A, ok=False)), HELD),
])  # fmt: skip
def test_another_node_tries(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_fencer_rotation(history).judgement is judgement


def test_every_rule_is_asked() -> None:
    assert [v.rule for v in evaluate_rules((THREE, RecoveryPeriodEnded(LATER)))] == [
        rule((THREE,)).rule for rule in RULES
    ] + list(dict.fromkeys(rule.name for rule in INSTANCE_RULES))


def test_unknown_verdict_is_reported_like_a_violation() -> None:
    told = format_verdict(Verdict("S1", RuleOutcome.UNKNOWN, "at 7 ms: nobody knows"))
    assert told == "S1 unknown: at 7 ms: nobody knows"


REACHED, ONLY_B = ClientReachability(0, (A, B)), ClientReachability(FIRST_MS + 1, (B,))
SERVED = (REACHED, PAIR, PowerOn(1, A), PowerOn(1, B), A_HAS_IT)
SOON, TOO_LATE = FIRST_MS + 900, FIRST_MS + OUTAGE_MS + 900


@named([
    ("nobody knows whom clients reach", (*ON, A_HAS_IT), HELD),
    ("taken over", (*SERVED, ONLY_B, PowerOff(SOON, A), ServiceStateChanged(SOON, B, S, ActualState.WHOLE),
     RecoveryPeriodEnded(TOO_LATE)), HELD),
    ("nobody took it over", (*SERVED, ONLY_B, RecoveryPeriodEnded(TOO_LATE + 10_000)), BROKEN),
    ("the head start is running", (*SERVED, ONLY_B, RecoveryPeriodEnded(TOO_LATE)), HELD),
    ("a node that is off has no head start", (*SERVED, PowerOff(FIRST_MS + 1, A), RecoveryPeriodEnded(TOO_LATE)), BROKEN),
    ("the one that served is off",
     (*SERVED, ClientReachability(SOON, (A,)), PowerOff(SOON, A), RecoveryPeriodEnded(TOO_LATE)), HELD),
    ("both are off", (*SERVED, PowerOff(SOON, A), PowerOff(SOON + 9, B)), BROKEN),
])  # fmt: skip
def test_node_that_can_serve_wins(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_reachable_node_wins(history).judgement is judgement


SPLIT, B_FENCES_A = LinksChanged(SOON, ((A, B),)), FenceBegan(SOON + 2, B, A)


@named([
    ("a member fences", (*SERVED, DaemonUp(SOON - 1, B), SPLIT, B_FENCES_A), HELD),
    ("a node that has just started fences", (*SERVED, SPLIT, DaemonUp(SOON, B), B_FENCES_A), BROKEN),
    ("its peer is off", (*SERVED, SPLIT, DaemonUp(SOON, B), PowerOff(SOON, A), B_FENCES_A), HELD),
    ("they have met since", (*SERVED, SPLIT, DaemonUp(SOON, B), LinksChanged(SOON), SPLIT, B_FENCES_A), HELD),
])  # fmt: skip
def test_survivor_keeps_its_power(history: tuple[Step, ...], judgement: RuleOutcome) -> None:
    assert check_survivor_keeps_power(history).judgement is judgement
