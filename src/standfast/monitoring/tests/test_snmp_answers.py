"""The objects of the suite's MIB, and the talk with snmpd."""

import io

import pytest

from standfast.ids import ServiceName
from standfast.monitoring.daemon_poll import PollResult
from standfast.monitoring.snmp_objects import ROOT, build_mib_objects
from standfast.monitoring.snmp_program import VALUE_BYTES_MAX, MibTree, answer_requests
from standfast.monitoring.tests.looks import DEAD, assess, look, service
from standfast.wire.control.monitoring import ConfiguredService, Monitoring

TOP = ".1.3.6.1.4.1.2312.8"
WEB = Monitoring(links=(), services=(ConfiguredService(ServiceName("service:web"), autostart=False),))


def talk(seen: PollResult, questions: str) -> list[str]:
    return [
        *answer_requests(io.BytesIO(questions.encode()), MibTree(lambda: build_mib_objects(assess(seen))))
    ]


@pytest.mark.parametrize(
    ("seen", "code", "words"),
    [
        (look(service("service:web")), 1, "All services and nodes functional"),
        (look(service("service:web", "failed")), 2, "Some services failed"),
        (look(service("service:web", "disabled")), 4, "Some services not running"),
        (look(joined=(1, None)), 8, "Some nodes unavailable"),
        (look(quorate=False, monitoring=WEB), 20, "Some services not running, Not quorate"),
        (DEAD, 32, "Cluster stopped"),
    ],
)
def test_status_is_the_sum_of_what_is_wrong(seen: PollResult, code: int, words: str) -> None:
    found = build_mib_objects(assess(seen))
    assert (found[*ROOT, 2, 2, 0], found[*ROOT, 2, 3, 0]) == (code, words)


def test_guest_keeps_its_kind_only_where_a_service_has_its_name() -> None:
    seen = look(service("service:a"), service("vm:a"), service("vm:b"))
    assert build_mib_objects(assess(seen))[*ROOT, 2, 14, 0] == "a, b, vm:a"


def test_name_too_long_for_an_index_has_no_row_and_is_counted() -> None:
    found = build_mib_objects(assess(look(service(f"service:{'x' * 116}"))))
    assert (found[*ROOT, 2, 13, 0], [oid for oid in found if oid[8:10] == (3, 2)]) == (1, [])


def test_long_list_is_cut_within_its_line() -> None:
    (answer,) = talk(look(*(service(f"service:ü\n{n}") for n in range(2000))), f"get\n{TOP}.2.14.0\n")
    _, _, text = answer.splitlines()
    assert len(text.encode()) <= VALUE_BYTES_MAX
    assert text.endswith("...")


def test_failed_query_does_not_affect_the_next() -> None:
    questions = f"PING\nset\n{TOP}.2.1.0\nstring x\nget\nno.oid\nwhat\n"
    questions += f"get\n{TOP}.2.1\ngetnext\n{TOP}.9\ngetnext\n{TOP}\n\nPING\n"
    assert talk(DEAD, questions) == [
        "PONG\n",
        "not-writable\n",
        *["NONE\n"] * 4,
        f"{TOP}.1.1.0\ninteger\n1\n",
    ]
