"""What is true of the fence domain whatever happens: random lives of a domain, and a brute-force look at each."""

from collections.abc import Callable, Iterator
from itertools import pairwise

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from standfast.conf.model import ClusterNode, FenceMethod, FenceStep
from standfast.fencing import domain as fencing
from standfast.fencing import results
from standfast.fencing.device_checks import (
    PATHS_MAX,
    SLOT_S,
    compute_next_check_delay_s,
    truncate_check_results,
)
from standfast.fencing.domain import AttemptId, BeginFencing, CancelAttempt, FenceDomain, StartAttempt
from standfast.ids import BootId, Incarnation, NodeId
from standfast.wire.control.fencing import AgentRun, FencePath, Proof, Result
from standfast.wire.reason_encoding import decode_reason_hook, encode_reason
from standfast.wire.reasons import ReasonCode

DEVICES = {1: ("a",), 2: ("a",), 3: ("a", "b"), 4: ("b",), 5: ()}
NODES = tuple(
    ClusterNode(
        name=f"node{n}",
        nodeid=NodeId(n),
        methods=tuple(
            FenceMethod(name=f"by {d}", steps=(FenceStep(device=d, agent="fence_x", arguments=()),))
            for d in devices
        ),
    )
    for n, devices in DEVICES.items()
)

nodeids = st.integers(1, 5).map(NodeId)
delays = st.sampled_from((None, 0, 0, 2))
Event = Callable[[FenceDomain, int], FenceDomain]


def decided(domain: FenceDomain, now_ms: int, by: NodeId) -> FenceDomain:
    proposals = fencing.propose_fencing(domain, NODES, (by,), now_ms)
    domain = fencing.start_retry_delays(domain, now_ms)
    for proposal in proposals:
        domain = fencing.begin_attempt(domain, proposal, now_ms)
    return domain


def ended(
    domain: FenceDomain, nodeid: NodeId, now_ms: int, *, fenced: bool, giving_back: bool = False
) -> FenceDomain:
    victim = domain.victim(nodeid)
    if victim is None or victim.attempt is None:
        return domain
    attempt = victim.attempt
    key = (nodeid, victim.generation, attempt.number)
    return results.end_attempt(
        domain, key, by=attempt.by, fenced=fenced, text="", now_ms=now_ms, giving_back=giving_back
    )


def lost(nodeid: NodeId, delay_s: int | None) -> Event:
    return lambda domain, now_ms: fencing.add_victim(
        domain,
        nodeid,
        reason=ReasonCode.UNRESPONSIVE(),
        now_ms=now_ms,
        hold_until_ms=fencing.compute_fence_delay_end_ms(delay_s, now_ms),
        incarnation=Incarnation("life"),
        boot_id=BootId("boot"),
    )


def spared(nodeid: NodeId, ms: int, evicted: bool) -> Event:
    return lambda domain, now_ms: fencing.grant_restart_grace(
        domain, nodeid, until_ms=now_ms + ms, evicted=evicted
    )


def back(nodeid: NodeId) -> Event:
    return lambda domain, now_ms: results.move_victim_to_history(domain, nodeid, how="member", now_ms=now_ms)


def ends(nodeid: NodeId, fenced: bool) -> Event:
    return lambda domain, now_ms: ended(domain, nodeid, now_ms, fenced=fenced)


def is_off(nodeid: NodeId) -> Event:
    return lambda domain, now_ms: ended(domain, nodeid, now_ms, fenced=True, giving_back=True)


def switched_on(domain: FenceDomain, _: int) -> FenceDomain:
    done = next((done for done in domain.history if done.giving_back), None)
    if done is None or done.by is None:
        return domain
    key = (done.nodeid, done.generation, 1)
    return results.end_attempt(domain, key, by=done.by, fenced=True, text="", now_ms=0)


def gone(nodeid: NodeId) -> Event:
    return lambda domain, _: fencing.drop_attempts_run_by(domain, nodeid)


def decides(by: NodeId) -> Event:
    return lambda domain, now_ms: decided(domain, now_ms, by)


events: st.SearchStrategy[Event] = st.one_of(
    st.builds(lost, nodeids, delays),
    st.builds(spared, nodeids, st.sampled_from((0, 3_000)), st.booleans()),
    st.builds(back, nodeids),
    st.builds(ends, nodeids, st.booleans()),
    st.builds(is_off, nodeids),
    st.just(switched_on),
    st.builds(gone, nodeids),
    st.builds(decides, nodeids),
)
lives = st.lists(st.tuples(st.sampled_from((0, 500, 3_000)), events), max_size=30)


def states(life: list[tuple[int, Event]]) -> Iterator[tuple[FenceDomain, int]]:
    domain, now_ms = FenceDomain(), 0
    yield domain, now_ms
    for passed_ms, event in life:
        now_ms += passed_ms
        domain = event(domain, now_ms)
        yield domain, now_ms


domains = lives.map(lambda life: tuple(states(life))[-1][0])


def busy_devices(domain: FenceDomain) -> list[str]:
    fenced = [v.nodeid for v in domain.victims if v.attempt is not None]
    return [d for n in (*fenced, *(f.nodeid for f in domain.history if f.giving_back)) for d in DEVICES[n]]


def wanted_by(domain: FenceDomain, me: NodeId) -> frozenset[AttemptId]:
    return frozenset(
        (v.nodeid, v.generation, v.attempt.number)
        for v in domain.victims
        if v.attempt is not None and v.attempt.by == me
    )


def begun(domain: FenceDomain, me: NodeId, running: frozenset[AttemptId]) -> frozenset[AttemptId]:
    """What runs after the tasks were carried out."""
    tasks = fencing.reconcile_attempts(domain, me, running)
    started = {(t.nodeid, t.generation, t.number) for t in tasks if isinstance(t, StartAttempt)}
    cancelled = {(t.nodeid, t.generation, t.number) for t in tasks if isinstance(t, CancelAttempt)}
    return (running - cancelled) | started


@given(lives)
def test_no_device_is_ever_used_by_two_attempts_at_once(life: list[tuple[int, Event]]) -> None:
    used = [busy_devices(domain) for domain, _ in states(life)]
    assert used == [sorted(set(devices), key=devices.index) for devices in used]


@given(lives)
def test_victims_are_listed_once_by_node_id_and_no_generation_comes_twice(
    life: list[tuple[int, Event]],
) -> None:
    seen = [domain.victims for domain, _ in states(life)]
    assert all([v.nodeid for v in victims] == sorted({v.nodeid for v in victims}) for victims in seen)
    known = {(v.generation, v.nodeid) for victims in seen for v in victims}
    assert len({generation for generation, _ in known}) == len(known)


@given(lives, nodeids)
def test_nobody_is_fenced_while_held_or_while_a_pause_waits(
    life: list[tuple[int, Event]], by: NodeId
) -> None:
    looks = [
        (domain, now, fencing.propose_fencing(domain, NODES, (by,), now)) for domain, now in states(life)
    ]
    chosen = [(domain.victim(p.nodeid), now) for domain, now, proposals in looks for p in proposals]
    assert all(
        v is not None and v.attempt is None and not v.pause_ms and v.hold_until_ms is not None
        for v, _ in chosen
    )
    assert all(v is not None and (v.hold_until_ms or 0) <= now for v, now in chosen)


@given(domains, nodeids, st.integers(0, 10**6))
def test_deciding_again_after_folding_has_nothing_new(domain: FenceDomain, by: NodeId, now_ms: int) -> None:
    once = decided(domain, now_ms, by)
    assert fencing.propose_fencing(replace(once, generations=0), NODES, (by,), now_ms) == ()


@given(domains, nodeids, nodeids, st.integers(0, 9), st.integers(0, 9))
def test_proposal_of_another_generation_or_number_changes_nothing(
    domain: FenceDomain, nodeid: NodeId, by: NodeId, generation: int, number: int
) -> None:
    victim = domain.victim(nodeid)
    right = (victim.generation, victim.attempts + 1) if victim is not None else (0, 0)
    stale = BeginFencing(nodeid=nodeid, generation=generation, number=number, by=by, because="")
    changed = fencing.begin_attempt(domain, stale, 10**7)
    assert changed == domain or (generation, number) == right


attempt_ids: st.SearchStrategy[AttemptId] = st.tuples(nodeids, st.integers(0, 9), st.integers(0, 9))


@given(domains, attempt_ids, nodeids, st.booleans())
def test_result_of_an_attempt_that_nobody_waits_for_changes_nothing(
    domain: FenceDomain, attempt: AttemptId, by: NodeId, fenced: bool
) -> None:
    changed = results.end_attempt(domain, attempt, by=by, fenced=fenced, text="", now_ms=0)
    is_wanted = attempt in wanted_by(domain, by) or results.is_late_result_expected(domain, attempt, by)
    assert changed == domain or is_wanted


@given(domains, nodeids, domains, st.data())
def test_reconcile_reaches_what_the_state_wants_in_one_step_and_then_rests(
    domain: FenceDomain, me: NodeId, earlier: FenceDomain, data: st.DataObject
) -> None:
    running = frozenset(
        data.draw(st.sets(st.sampled_from(sorted(wanted_by(earlier, me)) or [(NodeId(9), 9, 9)])))
    )
    assert fencing.reconcile_attempts(domain, me, running) == fencing.reconcile_attempts(domain, me, running)
    after = begun(domain, me, running)
    assert after == wanted_by(domain, me)
    assert fencing.reconcile_attempts(domain, me, after) == ()


@given(lives)
def test_history_is_bounded_and_the_deadline_is_the_earliest_hold(life: list[tuple[int, Event]]) -> None:
    domain = tuple(states(life))[-1][0]
    waiting = [v.hold_until_ms for v in domain.victims if v.attempt is None and v.hold_until_ms is not None]
    for now_ms in (-1, *waiting):
        assert fencing.next_deadline_ms(domain, now_ms) == min(
            (ms for ms in waiting if ms > now_ms), default=None
        )
    assert len(domain.history) <= results.HISTORY_MAX


def test_only_the_last_fencings_are_reported_in_full() -> None:
    run = AgentRun(method=0, step=0, device="pdu", result=Result.SUCCESS)
    domain = FenceDomain()
    for now_ms in range(results.DETAILED_HISTORY_MAX + 2):
        domain = fencing.add_victim(
            domain,
            NodeId(1),
            reason="",
            now_ms=now_ms,
            hold_until_ms=now_ms,
            incarnation=None,
            boot_id=None,
        )
        domain = results.move_victim_to_history(domain, NodeId(1), how="agent", now_ms=now_ms, runs=(run,))
    assert [len(done.runs) for done in domain.history] == [0, 0, *[1] * results.DETAILED_HISTORY_MAX]


@given(
    st.lists(
        st.builds(
            FencePath,
            victim=nodeids,
            method=st.just("power"),
            device=st.sampled_from("abc"),
            agent=st.just("fence_apc"),
            proof=st.sampled_from(Proof),
        )
    ),
    st.integers(1, 400),
)
def test_reports_of_all_nodes_are_bounded_and_leave_out_the_best(paths: list[FencePath], nodes: int) -> None:
    kept = truncate_check_results(paths, nodes)
    assert len(kept) * nodes <= PATHS_MAX
    left_out = set(paths) - set(kept)
    if left_out:
        assert len(kept) == PATHS_MAX // nodes
    if any(path.proof is Proof.FAILED for path in left_out):
        assert all(path.proof is Proof.FAILED for path in kept)


@given(domains)
def test_domain_is_saved_and_read_back_equal(domain: FenceDomain) -> None:
    assert (
        msgspec.json.decode(
            msgspec.json.encode(domain, enc_hook=encode_reason), type=FenceDomain, dec_hook=decode_reason_hook
        )
        == domain
    )


@given(domains, st.integers(0, 10**6))
def test_stamp_begins_every_pause_and_nothing_else(domain: FenceDomain, now_ms: int) -> None:
    stamped = fencing.start_retry_delays(domain, now_ms)
    assert not fencing.has_unstarted_retry_delay(stamped)
    assert fencing.start_retry_delays(stamped, now_ms + 1) == stamped
    untouched = [v for v in domain.victims if not v.pause_ms]
    assert [v for v in stamped.victims if v in untouched] == untouched


def test_pause_of_a_victim_that_is_spared_for_ever_stays_without_effect() -> None:
    domain = lost(NodeId(1), None)(FenceDomain(), 0)
    begin = BeginFencing(nodeid=NodeId(1), generation=1, number=1, by=NodeId(2), because="")
    failed = ended(fencing.begin_attempt(domain, begin, 0), NodeId(1), 0, fenced=False)
    victim = fencing.start_retry_delays(failed, 5_000).victim(NodeId(1))
    assert victim is not None
    assert (victim.hold_until_ms, victim.pause_ms) == (None, 0)


@given(st.sets(st.integers(1, 20), min_size=1), st.integers(0, 10**9))
def test_each_node_has_its_own_slot_in_which_it_checks_its_devices(ids: set[int], now_s: int) -> None:
    nodes = tuple(NodeId(n) for n in ids)
    slots = sorted(now_s + compute_next_check_delay_s(nodeid, nodes, now_s) for nodeid in nodes)
    assert slots[0] > now_s
    assert [later - slot for slot, later in pairwise(slots)] == [SLOT_S] * (len(nodes) - 1)


def test_victim_that_came_back_and_is_gone_again_is_spared_no_longer() -> None:
    nodeid = NodeId(1)
    domain = fencing.grant_restart_grace(
        lost(nodeid, 0)(FenceDomain(), 500), nodeid, until_ms=30_000, evicted=False
    )

    def held_until_ms(spared: FenceDomain, *hosts: NodeId) -> int | None:
        victim = fencing.revoke_restart_grace(spared, hosts).victim(nodeid)
        assert victim is not None
        return victim.hold_until_ms

    assert (held_until_ms(domain, nodeid), held_until_ms(domain)) == (30_000, 500)
    (victim,) = domain.victims
    assert held_until_ms(fencing.update_victim(domain, replace(victim, hold_until_ms=None))) is None
