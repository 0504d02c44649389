"""What users without a permission and alert receivers get of the status and the event log."""

import pytest
from msgspec import Struct, json
from msgspec.structs import replace

from standfast.alerting.problem_builder import build_warning
from standfast.alerting.status_problems import complete_status
from standfast.disclosure.public_answers import make_answer_public
from standfast.disclosure.public_events import make_event_public, shorten_command
from standfast.disclosure.public_fields import PUBLIC_FIELDS, withhold_private_fields
from standfast.disclosure.public_status import make_problem_public
from standfast.ids import NodeId
from standfast.wire.control.locks import ClusterEvent
from standfast.wire.control.protocol import Status
from standfast.wire.health import Check, HealthWarning, ProblemKind, WarningFields
from standfast.wire.ledger import LedgerLine, RejectedNode, Requester
from standfast.wire.reason_encoding import encode_reason
from standfast.wire.reasons import ReasonCode
from standfast.wire.withheld import WITHHELD

CANARY = "c4n4ry"
LINE = LedgerLine(id="1", at_ms=1, event="", subject="service:web", node="vapp1", has_fields=True)


class NewRecord(Struct, frozen=True):
    count: int
    text: str
    texts: tuple[str, ...]
    index: dict[str, int]
    empty: str = ""


def test_undeclared_texts_are_private() -> None:
    record = NewRecord(3, CANARY, (CANARY,), {CANARY: 1})
    assert withhold_private_fields(record) == NewRecord(3, WITHHELD, (WITHHELD,), {})


def test_every_declared_field_exists() -> None:
    assert [kind for kind, names in PUBLIC_FIELDS.items() if not names <= set(kind.__struct_fields__)] == []


@pytest.mark.parametrize("kind", [ProblemKind.WARNING, ProblemKind.STORAGE, ProblemKind.RESOURCE_DEGRADED])
def test_undeclared_warning_keeps_only_its_identity(kind: ProblemKind) -> None:
    problem = build_warning(
        "service:web", WarningFields(CANARY, CANARY), topic="new", page="services", kind=kind
    )
    public = make_problem_public(problem)
    assert (public.key, public.severity, CANARY in str(public)) == (problem.key, problem.severity, False)
    assert public.text == "web: a problem is reported; for the details, run as root: standfast status"


@pytest.mark.parametrize(
    "event", ["service.failed", "part.down", "fence.failed", "attribute.changed", "new.event"]
)
def test_event_loses_every_text_that_may_quote_a_program(event: str) -> None:
    reason = ReasonCode.RECOVERY(reason=ReasonCode.CHECK_FAILED(text=CANARY))
    line = replace(
        LINE,
        event=event,
        text=f"on vapp1: {reason}",
        reason=encode_reason(reason),
        words=CANARY,
        detail=CANARY,
        previous=CANARY,
        passed=(RejectedNode("vapp2", CANARY),),
        requester=Requester("root", command=f"tool {CANARY}"),
    )
    public = make_event_public(line)
    assert CANARY.encode() not in json.encode(public)
    assert make_event_public(public) == public


def test_failure_keeps_its_place_its_reason_and_its_result() -> None:
    reason = ReasonCode.START_FAILED(text=CANARY)
    line = replace(LINE, event="service.failed", text=f"on vapp1: {reason}", reason=encode_reason(reason))
    assert make_event_public(replace(line, result="exit 3")).text == "on vapp1: start failed: exit 3"


@pytest.mark.parametrize("nodes", [("vapp1",), ("vapp1", "vapp2")], ids=["one node", "merged"])
@pytest.mark.parametrize(
    ("check", "is_public"), [(Check.HEALTHCHECK, False), (Check.CLOCK, True), (Check.QUORUM_DEVICE, True)]
)
def test_health_warning_is_public_only_if_its_check_is(
    nodes: tuple[str, ...], check: Check, is_public: bool
) -> None:
    health = tuple(
        HealthWarning(node=node, check=check, text=CANARY, fields=WarningFields(CANARY)) for node in nodes
    )
    status = Status(
        cluster="shop",
        cluster_id=1,
        config_version=1,
        view_id=1,
        quorate=True,
        synced=True,
        local=NodeId(1),
        nodes=(),
        services=(),
        health=health,
    )
    public = make_answer_public(complete_status(status, (), None))
    assert (CANARY.encode() in json.encode(public.problems)) is is_public


def test_subscribers_get_no_output() -> None:
    event = ClusterEvent(at_ms=1, event="service.failed", subject="service:web", text=f"on vapp1: {CANARY}")
    assert make_answer_public(event) == replace(event, text=WITHHELD)


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("standfast service create shop --resource process command=x", "standfast service create shop …"),
        ("standfast service move shop", "standfast service move shop"),
        ("standfast config set token=3000", "standfast config set …"),
        ("standfast service create --resource process", "standfast service create …"),
        ("standfast fence device set bmc flavor=x", "standfast fence device set …"),
        ("deploy.py hunter2", "deploy.py …"),
        ("", ""),
    ],
)
def test_command_keeps_its_verb_and_service(command: str, expected: str) -> None:
    assert shorten_command(command) == expected
