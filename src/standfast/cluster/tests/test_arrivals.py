"""A guest that may have arrived on a node that has no quorum: it is looked for once, by the inventory or after it."""

from msgspec.structs import replace

from standfast.cluster.node_work import NodeWork, mark_services_probed, record_inventory
from standfast.cluster.participant_effects import Task
from standfast.cluster.participant_events import InventoryCompleted
from standfast.cluster.reconcile import reconcile
from standfast.cluster.reconciliation import Permission
from standfast.cluster.tests.cluster_story import ClusterStory
from standfast.ids import NodeId, ServiceName
from standfast.services.state import transitions
from standfast.services.state.proposal import Migrate
from standfast.services.state.record import Goal, Intent
from standfast.services.work.tasks import ProbeService

GUEST = ServiceName("vm:g")
ALONE = Permission(begun=True, may_act=False, must_stop="no quorum", evicted=False)


def tasks_of_target(own_work: NodeWork) -> tuple[Task, ...]:
    """What node 2 does without quorum, while the guest is on its way there."""
    story = ClusterStory()
    for line in ("nodes 1 2 3", f"service {GUEST}", "begin"):
        story.narrator(line)
    daemon = story.world.machines[NodeId(2)].daemon
    assert daemon is not None
    state = daemon.session.state
    assert state is not None
    record = state.service(GUEST)
    assert record is not None
    intent = Intent(goal=Goal.MIGRATE, origin=NodeId(1))
    leaving = Migrate(
        service=GUEST, generation=record.generation, target=NodeId(2), intent=intent, because="a test"
    )
    moving = replace(state, services=(transitions.apply_service_proposal(record, leaving, 0),))
    return reconcile(moving, daemon.session.me, own_work, ALONE).tasks


def test_inventory_under_way_looks_for_it_alone() -> None:
    assert tasks_of_target(mark_services_probed(NodeWork(inventory_asked=True), [GUEST])) == ()


def test_it_is_looked_for_after_the_inventory() -> None:
    done = record_inventory(
        mark_services_probed(NodeWork(inventory_asked=True), [GUEST]), InventoryCompleted()
    )
    (task,) = tasks_of_target(done)
    assert isinstance(task, ProbeService)
    assert (task.service, task.is_expected) == (GUEST, True)
