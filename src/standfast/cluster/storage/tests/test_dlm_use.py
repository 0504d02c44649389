"""A node's kernel locks are recovered only after it was fenced or has reported that it holds none."""

import pytest
from msgspec.structs import replace

from standfast.cluster import membership
from standfast.cluster.proposal import BeginEpoch
from standfast.cluster.state import ClusterState, Member, MemberStatus
from standfast.cluster.storage.dlm_use import (
    describe_recovery_obstacle,
    is_rejoining_after_fencing,
    list_unfinished_withdrawals,
)
from standfast.cluster.tests.test_late_entries import state_after
from standfast.conf.storage.dlm_model import Dlm
from standfast.fencing.requested_fencing import Cut
from standfast.wire.reasons import NO_REASON, ReasonCode
from standfast.wire.storage import StorageItem


def build_state(**changes: object) -> tuple[ClusterState, Member]:
    state = state_after()
    member = replace(state.members[-1], **changes)
    state = replace(state, services=(), config=replace(state.config, dlm=Dlm()))
    return membership.replace_member(state, member), member


@pytest.mark.parametrize(("uses_dlm", "is_victim"), [(True, True), (None, True), (False, False)])
def test_node_that_disappears_while_unmounting_is_fenced(uses_dlm: bool | None, is_victim: bool) -> None:
    state, member = build_state(leaving=True, uses_dlm=uses_dlm)
    others = tuple(one.nodeid for one in state.members[:-1])
    state = membership.begin_epoch(
        state, BeginEpoch(synced=others, hosts=others, because=NO_REASON), others[0], state.begun_view + 1
    )
    assert (state.fence.victim(member.nodeid) is not None) == is_victim
    assert bool(describe_recovery_obstacle(state, member.nodeid)) == is_victim


@pytest.mark.parametrize("status", MemberStatus)
@pytest.mark.parametrize("uses_dlm", [True, None, False])
def test_member_must_have_reported_that_it_holds_no_locks(
    status: MemberStatus, uses_dlm: bool | None
) -> None:
    state, member = build_state(status=status, uses_dlm=uses_dlm)
    assert (not describe_recovery_obstacle(state, member.nodeid)) == (
        (status, uses_dlm) == (MemberStatus.ONLINE, False)
    )


def test_fenced_node_has_stale_locks_until_it_reboots() -> None:
    state, member = build_state(has_been_online=False)
    state = membership.mark_member_lost(state, member, NO_REASON)
    assert not is_rejoining_after_fencing(state, member)
    state = membership.remove_departed_node(state, member.nodeid, NO_REASON, how="agent")
    assert is_rejoining_after_fencing(state, member)
    assert not is_rejoining_after_fencing(state, replace(member, boot_id="next"))
    assert not is_rejoining_after_fencing(state, replace(member, has_been_online=True))


@pytest.mark.parametrize(
    ("mounts", "fencers"),
    [
        ("ok:web ok:web failed:web", [1]),
        ("blocked:web degraded:web failed:web", [2]),
        ("ok:web ok:web failed:", []),  # the withdrawal has finished
        ("blocked:web failed:web failed:web", []),  # the array is down
        ("ok:mail inactive: failed:web", []),
        ("ok:web ok:web blocked:web", []),
    ],
)
def test_one_working_node_fences_for_an_unfinished_withdrawal(mounts: str, fencers: list[int]) -> None:
    state, member = build_state(status=MemberStatus.ONLINE)
    members = []
    for nodeid, mount in enumerate(mounts.split(), 1):
        condition, lockspace = mount.split(":")
        item = StorageItem(kind="gfs2", name="/srv/web", condition=condition, lockspace=lockspace)
        members.append(replace(member, nodeid=nodeid, storage=(item,)))
    state = replace(state, members=tuple(members))
    for me in (1, 2, 3):
        assert list_unfinished_withdrawals(state, me) == ({(3, "/srv/web")} if me in fencers else set())


@pytest.mark.parametrize(("code", "how"), [("STALE_DLM_LOCKS", "agent"), ("FENCED_MANUALLY", "external")])
def test_fencing_for_locks_is_not_attributed_to_an_operator(code: str, how: str) -> None:
    state, member = build_state()
    state = membership.mark_member_lost(state, member, NO_REASON)
    cut = Cut(
        nodeid=member.nodeid, incarnation=member.incarnation, by=1, because=ReasonCode[code](node="vapp1")
    )
    assert membership.remove_node_fenced_on_request(state, cut).fence.history[-1].how == how
