"""Why a service is not on the other nodes now, in clusters that stories have brought there."""

import pytest
from msgspec.structs import replace

from standfast.cluster.explanation.why_not_elsewhere import explain_other_nodes
from standfast.cluster.replication.initial_state import create_service_records
from standfast.cluster.tests.test_request_forecast import known_after
from standfast.ids import NodeId, ServiceName
from standfast.services.state.record import ServiceState
from standfast.services.state.sorted_records import upsert_record

WEB = ServiceName("web")
AS_GOOD = "it is as suitable as node2, and a running service stays where it is"
BETTER = "it is better than node2, but "
TWO = ("service db", "service web", "begin")
FRONT = ("domain front 1:1 2:2", "service web domain=front", "begin")
MOVED = (*FRONT, "ask -r web by=1 on=2")
OUTSIDER = 'the node is not in failover domain "front", which has an online member'


@pytest.mark.parametrize(
    ("story", "said"),
    [
        (TWO, {"node1": AS_GOOD, "node3": AS_GOOD}),
        ((*TWO, "daemon 3 dies"), {"node1": AS_GOOD, "node3": "its daemon is not running"}),
        ((*TWO, "drain 3 by=1"), {"node1": AS_GOOD, "node3": "it is in standby"}),
        (
            (*TWO, "ask -d web by=1"),
            dict.fromkeys(("node1", "node2", "node3"), "it could run there, but is disabled"),
        ),
        (
            FRONT,
            {
                "node2": 'a member of failover domain "front" with a better priority is online',
                "node3": OUTSIDER,
            },
        ),
        (
            MOVED,
            {
                "node1": f"{BETTER}failback is evaluated only when a node joins or leaves",
                "node3": OUTSIDER,
            },
        ),
        (
            (*MOVED, "ask -Z web by=1"),
            {"node1": f"{BETTER}the service is frozen", "node3": OUTSIDER},
        ),
        (
            (*TWO, "dies 3"),
            {
                "node1": AS_GOOD,
                "node3": "it was fenced, and it has not rejoined yet; see: standfast why --node node3",
            },
        ),
        (
            (*TWO, "ask -Z web by=1", "dies 2"),
            {
                **dict.fromkeys(
                    ("node1", "node3"),
                    "it could run there, but is frozen; unfreeze it with: standfast service unfreeze web",
                ),
                "node2": "it was fenced, and it has not rejoined yet; see: standfast why --node node2",
            },
        ),
        (
            (*TWO, "fencing by hand", "dies 2"),
            {
                "node1": "it may still run on node2, which has to be fenced first",
                "node3": "it may still run on node2, which has to be fenced first",
            },
        ),
    ],
)
def test_each_other_node_has_its_reason(story: tuple[str, ...], said: dict[str, str]) -> None:
    state = known_after(*story)
    assert {place.node: place.because for place in explain_other_nodes(state, WEB, state.now_ms)} == said


def test_unknown_service_has_no_location_and_no_reason() -> None:
    state = known_after(*TWO)
    assert explain_other_nodes(state, ServiceName("ftp"), state.now_ms) == ()


def test_no_stop_is_advised_while_a_new_service_is_being_probed() -> None:
    state = known_after(*TWO)
    (new,) = (one for one in create_service_records(state.config, may_run_on=(NodeId(3),)) if one.name == WEB)
    state = replace(state, services=upsert_record(state.services, replace(new, state=ServiceState.DISABLED)))
    said = {place.because for place in explain_other_nodes(state, WEB, state.now_ms)}
    assert said == {"node3 has not yet reported whether it is running there"}


def test_starting_service_is_not_called_running() -> None:
    state = known_after(*TWO)
    (web,) = (one for one in state.services if one.name == WEB)
    state = replace(state, services=upsert_record(state.services, replace(web, state=ServiceState.STARTING)))
    said = {place.because for place in explain_other_nodes(state, WEB, state.now_ms)}
    assert said == {"it is as suitable as node2, where the service is already starting"}
