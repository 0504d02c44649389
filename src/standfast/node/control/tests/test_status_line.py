"""How a node stands, in words: from its start to the end of its services, each state reached by the real state machine."""

from collections.abc import Callable

from standfast.cluster import participant as core
from standfast.cluster.participant import Participant
from standfast.cluster.participant_effects import Effect, PersistEpoch, Send, TakeInventory
from standfast.cluster.participant_events import (
    EntryDelivered,
    EpochStored,
    Event,
    InventoryCompleted,
    QuorumReported,
    StallEnded,
    ViewChanged,
    WorkEnded,
)
from standfast.cluster.replication.replica import Identity
from standfast.conf.load import load
from standfast.ids import BootId, Incarnation, NodeId, ServiceName
from standfast.membership.view import View
from standfast.node.control.status_line import (
    find_view_change_start_ms,
    format_status_line,
    is_active_member,
    may_have_running_services,
)
from standfast.services.work.tasks import StartService

ME = NodeId(1)
CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
<rm><service name="web"><script name="http" file="/etc/init.d/http"/></service></rm></cluster>"""
WEB = ServiceName("service:web")


class Life:
    """One node that is a quorate cluster by itself, in a time that stands still; what it sends comes back at once."""

    def __init__(self, conf: str = CONF) -> None:
        config = load("cluster.conf", conf.encode()).cluster
        assert config is not None
        me = Identity(cluster="c", nodeid=ME, name="a", incarnation=Incarnation("i"), boot_id=BootId("boot"))
        self.node: Participant = core.create(me, config, conf)
        self.waiting: list[Effect] = []

    def take(self, event: Event, until: Callable[[Effect], bool] = lambda _: False) -> None:
        """Take an event in and all that follows from it; effects that `until` picks are kept and not done."""
        events = [event]
        while events:
            self.node, effects = core.step(self.node, events.pop(0), 0, 0)
            for effect in effects:
                if until(effect):
                    self.waiting.append(effect)
                elif isinstance(effect, Send):
                    events.append(EntryDelivered(ME, effect.entry))
                elif isinstance(effect, PersistEpoch):
                    events.append(EpochStored(epoch=effect.epoch, ok=True))
                elif isinstance(effect, TakeInventory):
                    events.append(InventoryCompleted())
                elif isinstance(effect, StartService):
                    events.append(WorkEnded(service=effect.service, ok=True))

    def enter(self, *, quorate: bool, until: Callable[[Effect], bool] = lambda _: False) -> None:
        """Enter a first view."""
        self.take(ViewChanged(View(view_id=1, members=(ME,), joined=(ME,), left=(), hosts=(ME,))))
        self.take(QuorumReported(1, quorate), until)


def test_daemon_that_has_no_engine_yet_reports_it() -> None:
    assert format_status_line(Life().node) == "waiting for the cluster engine"


def test_daemon_without_quorum_waits_for_it() -> None:
    life = Life()
    life.enter(quorate=False)
    assert format_status_line(life.node) == "waiting for quorum"
    assert not is_active_member(life.node)


def test_daemon_that_waits_for_the_state_reports_it() -> None:
    life = Life()
    life.enter(quorate=True, until=lambda effect: isinstance(effect, Send))
    assert format_status_line(life.node) == "waiting for the state of the cluster"


def test_probing_daemon_reports_that_its_services_are_unknown() -> None:
    life = Life()
    life.enter(quorate=True, until=lambda effect: isinstance(effect, TakeInventory))
    assert format_status_line(life.node) == "probing local services"
    assert [may_have_running_services(life.node, found) for found in (True, False)] == [True, False]


def test_synced_node_counts_its_services() -> None:
    life = Life()
    life.enter(quorate=True)
    assert format_status_line(life.node) == "synced, 1 service here"
    assert (is_active_member(life.node), may_have_running_services(life.node, False)) == (True, True)


def test_node_that_loses_its_quorum_says_that_it_stops() -> None:
    life = Life()
    life.enter(quorate=True)
    life.take(QuorumReported(1, False))
    assert format_status_line(life.node) == "waiting for quorum; stopping 1 service"
    assert (is_active_member(life.node), may_have_running_services(life.node, False)) == (False, True)


def test_node_that_has_stopped_everything_is_safe() -> None:
    life = Life()
    life.enter(quorate=True)
    life.take(QuorumReported(1, False))
    life.take(WorkEnded(service=WEB, ok=True))
    assert (format_status_line(life.node), may_have_running_services(life.node, True)) == (
        "waiting for quorum",
        False,
    )


def test_service_that_could_not_be_stopped_may_still_run() -> None:
    life = Life()
    life.enter(quorate=True)
    life.take(QuorumReported(1, False))
    life.take(WorkEnded(service=WEB, ok=False, text="stuck"))
    assert may_have_running_services(life.node, False)


def test_node_that_stood_still_waits_for_what_it_missed() -> None:
    life = Life()
    life.enter(quorate=True)
    life.take(StallEnded(5000), until=lambda effect: isinstance(effect, Send))
    assert format_status_line(life.node) == "catching up after a stall"
    assert not is_active_member(life.node)


def test_node_that_waits_for_fencing_names_the_victims() -> None:
    life = Life(
        CONF.replace("</clusternodes>", '<clusternode name="b" nodeid="2" votes="0"/></clusternodes>')
    )
    life.enter(quorate=True)
    assert format_status_line(life.node) == "synced, no services here; waiting for the fencing of b"


def test_view_change_lasts_from_a_new_view_until_its_epoch_begins() -> None:
    life = Life()
    assert find_view_change_start_ms(life.node) is None
    life.enter(quorate=True)
    assert find_view_change_start_ms(life.node) is None
    life.take(ViewChanged(View(view_id=2, members=(ME,), joined=(), left=(), hosts=(ME,))))
    assert find_view_change_start_ms(life.node) == 0
    life.take(QuorumReported(2, True), until=lambda effect: isinstance(effect, Send))
    assert find_view_change_start_ms(life.node) == 0
    for effect in life.waiting:
        assert isinstance(effect, Send)
        life.take(EntryDelivered(ME, effect.entry))
    assert find_view_change_start_ms(life.node) is None


def test_view_change_ends_with_the_loss_of_quorum() -> None:
    life = Life()
    life.enter(quorate=True)
    life.take(ViewChanged(View(view_id=2, members=(ME,), joined=(), left=(), hosts=(ME,))))
    life.take(QuorumReported(2, False))
    assert find_view_change_start_ms(life.node) is None
