"""An export that GFS2 may be mounted from starts before shared storage and stops after it."""

import pytest
from msgspec.structs import replace

from standfast.cluster.full_stop import advance_halt
from standfast.cluster.participant import Participant
from standfast.cluster.participant_events import DlmPhase
from standfast.cluster.reconcile import reconcile
from standfast.cluster.reconciliation import Permission
from standfast.cluster.services.start_permission import may_start_resources
from standfast.cluster.state import Halt
from standfast.cluster.storage.export_order import may_stop_shared_storage
from standfast.cluster.tests.test_participant import MAY, WEB, synced
from standfast.conf.model import ResourceElement
from standfast.conf.storage.dlm_model import Dlm
from standfast.services.state.record import ServiceState
from standfast.services.work.tasks import StopService

LEAVING_MOUNTED = {"leaving": True, "uses_dlm": True}
LEAVING_UNMOUNTED = {"leaving": True, "uses_dlm": False}
STAYING = {"leaving": False, "uses_dlm": True}


def build_owner(types: str = "ip iscsi-export", imports: tuple[str, ...] = ("data",)) -> Participant:
    node = synced()
    state = node.session.state
    element = ResourceElement(
        type="service", children=tuple(ResourceElement(type=one) for one in types.split())
    )
    rm = replace(state.config.rm, services=(replace(state.config.rm.services[0], element=element),))
    state = replace(state, config=replace(state.config, rm=rm, dlm=Dlm(lvm=True), iscsi_imports=imports))
    return replace(
        node,
        session=replace(node.session, state=state),
        own_work=replace(node.own_work, dlm=DlmPhase.STARTING),
    )


def is_stop_due(node: Participant, owner: dict, other: dict, allowed: Permission = MAY) -> bool:
    state = node.session.state
    state = replace(
        state,
        members=(replace(state.members[0], **owner), replace(state.members[0], nodeid=2, **other)),
        services=(replace(state.services[0], state=ServiceState.STOPPING),),
    )
    tasks = reconcile(state, node.session.me, node.own_work, allowed).tasks
    return any(isinstance(task, StopService) for task in tasks)


@pytest.mark.parametrize(
    ("owner", "other", "stops"),
    [
        (LEAVING_MOUNTED, LEAVING_UNMOUNTED, False),
        (LEAVING_UNMOUNTED, LEAVING_MOUNTED, False),
        (LEAVING_UNMOUNTED, LEAVING_UNMOUNTED, True),
        (LEAVING_UNMOUNTED, STAYING, True),
        (STAYING, LEAVING_MOUNTED, True),
    ],
)
def test_export_stops_after_all_leaving_nodes_have_unmounted(owner: dict, other: dict, stops: bool) -> None:
    assert is_stop_due(build_owner(), owner, other) == stops


def test_full_stop_keeps_the_export_and_lets_the_members_leave_to_unmount() -> None:
    node = build_owner()
    state = node.session.state
    halt = Halt(version=1, document=state.document, asked_by=1, begun=True, keeps_members=True)
    state = replace(state, halt=halt, members=(replace(state.members[0], **STAYING),))
    assert not is_stop_due(replace(node, session=replace(node.session, state=state)), STAYING, STAYING)
    assert state.services[0].may_run_on
    assert advance_halt(state).members[0].leaving


def test_loss_of_quorum_stops_the_export_at_once() -> None:
    assert is_stop_due(build_owner(), LEAVING_MOUNTED, STAYING, replace(MAY, must_stop="no quorum"))


@pytest.mark.parametrize(
    ("types", "imports", "is_reordered"),
    [
        ("ip iscsi-export", ("data",), True),
        ("ip iscsi-export", (), False),
        ("ip", ("data",), False),
        ("lvm iscsi-export", ("data",), False),
        ("clusterfs iscsi-export", ("data",), False),
    ],
)
def test_only_exports_without_locks_are_reordered(
    types: str, imports: tuple[str, ...], is_reordered: bool
) -> None:
    node = build_owner(types, imports)
    assert may_start_resources(node, WEB) == is_reordered
    assert may_stop_shared_storage(node.session.state.config, node.own_work) == is_reordered
    assert is_stop_due(node, LEAVING_MOUNTED, STAYING) != is_reordered
