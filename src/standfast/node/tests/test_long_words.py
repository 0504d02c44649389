"""Agents may say as much as they like: what is kept of it has room everywhere."""

from pathlib import Path

from msgspec import json
from msgspec.structs import replace

from standfast.cluster import node_work
from standfast.cluster.entry import Snapshot
from standfast.cluster.node_work import NodeWork
from standfast.cluster.replication.packed_entries import pack_entry
from standfast.cluster.state import OUTCOMES_MAX, ConfigRequest, Outcome
from standfast.cluster.tests.test_late_entries import state_after
from standfast.conf.load import load
from standfast.ids import NodeId, ServiceName
from standfast.node.control.config_handler import check_config_size
from standfast.node.files.event_history import LINES_MAX, NodeHistory
from standfast.services.state.record import ServiceRecord, ServiceState
from standfast.services.work.reconcile import Phase, ServiceWork
from standfast.wire.control.protocol import LINE_BYTES_MAX, History, HistoryLine, decode_answer, encode_answer
from standfast.wire.operations import Code
from standfast.wire.reasons import ReasonCode

PAGE = "<td>refused</td>" * 4000  # what an agent prints that was answered with a page
ONE = NodeId(1)


def many_services(count: int) -> ConfigRequest:
    """A configuration with so many services."""
    services = "".join(f'<service name="s{number}"/>' for number in range(count))
    nodes = '<clusternodes><clusternode name="vapp1" nodeid="1"/></clusternodes>'
    document = f'<cluster name="c" config_version="1">{nodes}<rm>{services}</rm></cluster>'
    found = load("cluster.conf", document.encode()).cluster
    assert found is not None
    return ConfigRequest(id="", asked_by=ONE, document=document, cluster=found)


def reason_after(text: str) -> str:
    """What the cluster hears of a start that ended with these words."""
    service = ServiceName("service:web")
    own_work = NodeWork(services=(ServiceWork(name=service, phase=Phase.STARTING),))
    return node_work.record_work_result(own_work, service, ok=False, text=text).get_service(service).text


def test_node_can_join_when_all_services_of_a_large_configuration_have_failed() -> None:
    request = many_services(8000)
    assert check_config_size(request) is None
    because = ReasonCode.TEXT(text=reason_after(PAGE))
    record = ServiceRecord(
        name=ServiceName(""),
        state=ServiceState.FAILED,
        generation=100,
        last_owner=ONE,
        restarts=10,
        transition_s=1_700_000_000,
        may_run_on=(ONE,),
        definition=1,
        running_definition=1,
        start_ms=10_000,
        stop_ms=10_000,
        because=because,
    )
    outcome = Outcome(request="0123456789abcdef-1000", asked_by=ONE, code=Code.FAIL, text=because)
    state = replace(
        state_after(),
        document=request.document,
        config=request.cluster,
        services=tuple(replace(record, name=service.name) for service in request.cluster.rm.services),
        outcomes=(outcome,) * OUTCOMES_MAX,
    )
    snapshot = Snapshot(
        view_id=1, as_of=1, joiners=(), synced=(ONE,), state=state, now_ms=1, wall_s=1_700_000_000
    )
    assert pack_entry(snapshot) is not None


def test_history_of_long_lines_fits_into_one_answer(tmp_path: Path) -> None:
    path = tmp_path / "history.log"
    old = HistoryLine(at_ms=1, event="check.failed", subject="service:web", text=PAGE)
    path.write_bytes((json.encode(old) + b"\n") * 20)  # as an earlier release wrote it
    history = NodeHistory(path)
    for _ in range(LINES_MAX - 10):
        history.add("check.failed", "service:web", PAGE)
    line = encode_answer(History(history.list_last(LINES_MAX)))
    assert len(line) <= LINE_BYTES_MAX
    answer = decode_answer(line)
    assert isinstance(answer, History)
    assert len(answer.lines) == LINES_MAX
    assert {line.text[-1] for line in answer.lines} == {"…"}
