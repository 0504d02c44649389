"""What led to something, from small ledgers."""

import pytest

from standfast.ledger.causes import trace_causes
from standfast.ledger.service_location import describe_state_cause, locate_service
from standfast.ledger.tests.small_ledgers import UNANSWERED, started, told
from standfast.wire.ledger import Cause, CauseKind

WEB = "service:web"
ASKED = Cause(CauseKind.REQUEST, "r1")
OF_VAPP1 = Cause(CauseKind.NODE, "vapp1")
REQUEST = (1, "operator.asked", WEB, {"request": "r1", "text": "relocate service:web", "operator": "root: x"})


@pytest.mark.parametrize(
    ("lines", "events"),
    [
        (  # a start that failed on the way stands between the request and where it runs now
            (
                started(0, WEB, "vapp1"),
                REQUEST,
                (2, "service.stopping", WEB, {"node": "vapp1", "cause": ASKED}),
                (3, "service.starting", WEB, {"node": "vapp2", "cause": ASKED}),
                (4, "service.recoverable", WEB, {"node": "vapp2", "cause": ASKED}),
                (5, "service.starting", WEB, {"node": "vapp3", "cause": ASKED}),
                started(6, WEB, "vapp3"),
            ),
            ["operator.asked", "service.stopping", "service.starting", "service.recoverable", "service.starting"],
        ),
        (  # what failed by itself began it, whatever was before
            (
                REQUEST,
                (2, "service.starting", WEB, {"node": "vapp1", "cause": ASKED}),
                started(3, WEB, "vapp1"),
                (9, "service.recoverable", WEB, {"node": "vapp1"}),
                (10, "service.starting", WEB, {"node": "vapp1"}),
                started(11, WEB, "vapp1"),
            ),
            ["service.recoverable", "service.starting"],
        ),
        (  # who says that a node is off has not lost it
            (
                started(0, WEB, "vapp1"),
                (1, "member.lost", "vapp1", {"text": UNANSWERED}),
                (2, "operator.asked", "vapp1", {"request": "r1", "text": "believe that vapp1 is powered off"}),
                (3, "fence.done", "vapp1", {"text": "override", "cause": ASKED}),
                (3, "service.stopped", WEB, {"node": "vapp1", "cause": OF_VAPP1}),
                started(4, WEB, "vapp2"),
            ),
            ["member.lost", "operator.asked", "fence.done", "service.stopped"],
        ),
        (  # a new service came with its cluster.conf
            (
                (0, "operator.asked", "c", {"request": "r1", "text": "use version 2 of cluster.conf"}),
                (1, "config.activated", "c", {"text": "version 1 to 2", "cause": ASKED}),
                (2, "service.stopped", WEB, {"text": "it was never started"}),
                started(3, WEB, "vapp1"),
            ),
            ["operator.asked", "config.activated", "service.stopped"],
        ),
        (  # a node without quorum stops its services, and can tell nobody
            (
                started(0, WEB, "vapp1"),
                (1, "quorum.lost", "vapp1", {}),
                (9, "service.stopped", WEB, {"text": "it does not run"}),
                started(10, WEB, "vapp1"),
            ),
            ["quorum.lost", "service.stopped"],
        ),
    ],
)  # fmt: skip
def test_chain_goes_back_to_what_began_it(lines: tuple[object, ...], events: list[str]) -> None:
    made = told(*lines)
    assert [line.event for line in trace_causes(made[-1], made)] == [*events, "service.started"]


@pytest.mark.parametrize(("event", "root_index"), [("member.online", 2), ("fence.failed", 0)])
def test_absence_at_a_cold_start_is_explained_only_by_a_loss_that_lasts(event: str, root_index: int) -> None:
    lines = told(
        (0, "member.lost", "vapp1", {"text": UNANSWERED}),
        (60, event, "vapp1", {}),
        (86_400, "fence.awaited", "vapp1", {}),
        (86_410, "fence.done", "vapp1", {"cause": OF_VAPP1}),
    )
    assert trace_causes(lines[-1], lines)[0] is lines[root_index]


def test_first_start_of_a_service_is_not_explained_by_its_being_the_first() -> None:
    new = (0, "service.stopped", WEB, {"text": "it was never started"})
    chosen = "on vapp1: it is to run, and this is the best node"
    up = (1, "service.started", WEB, {"node": "vapp1", "text": chosen})
    is_new, runs = locate_service(told(new), WEB), locate_service(told(new, up), WEB)
    assert is_new is not None
    assert runs is not None
    assert describe_state_cause(is_new) == "it has not run since the cluster started"
    assert describe_state_cause(runs) == "it was enabled, and vapp1 was the best node for it"


def test_failed_start_is_reported_beside_the_request() -> None:
    found = locate_service(
        told(
            REQUEST,
            (3, "service.starting", WEB, {"node": "vapp2", "cause": ASKED}),
            (4, "service.recoverable", WEB, {"node": "vapp2", "cause": ASKED}),
            (5, "service.starting", WEB, {"node": "vapp3", "cause": ASKED}),
            started(6, WEB, "vapp3"),
        ),
        WEB,
    )
    assert found is not None
    assert describe_state_cause(found) == "root asked for it with: x, and it failed on vapp2"


@pytest.mark.parametrize("cause", [None, Cause(CauseKind.CONFIG, "3")], ids=["added", "changed"])
def test_service_change_is_attributed_to_the_update_logged_with_it(cause: Cause | None) -> None:
    lines = told(
        (0, "config.activated", "c", {"text": "version 1 to 2"}),
        (19, "operator.asked", "c", {"request": "r1", "text": "use version 3 of cluster.conf"}),
        (20, "service.stopped", WEB, {"cause": cause}),
        (20, "config.activated", "c", {"text": "version 2 to 3", "cause": ASKED}),
        (21, "config.activated", "c", {"text": "version 3 to 4"}),
    )
    assert trace_causes(lines[2], lines) == (lines[1], lines[3], lines[2])


def test_dependent_that_is_logged_first_is_traced_to_the_request() -> None:
    lines = told(
        started(0, WEB, "vapp1"),
        started(0, "service:proxy", "vapp1"),
        REQUEST,
        (2, "service.stopping", "service:proxy", {"node": "vapp1", "cause": Cause(CauseKind.SERVICE, WEB)}),
        (2, "service.stopping", WEB, {"node": "vapp1", "cause": ASKED}),
    )
    assert trace_causes(lines[3], lines) == (lines[2], lines[4], lines[3])


@pytest.mark.parametrize(
    ("root", "cause", "started_s"),
    [
        (REQUEST, ASKED, 100),
        ((1, "config.activated", "c", {"text": "version 1 to 2"}), Cause(CauseKind.CONFIG, "2"), 100),
        ((1, "operator.asked", "vapp1", {"request": "r1", "text": "let vapp1 leave"}), OF_VAPP1, 2),
        ((1, "service.recoverable", "service:db", {"node": "vapp1"}), Cause(CauseKind.SERVICE, "service:db"), 2),
    ],
    ids=["request", "configuration", "leave", "dependency"],
)  # fmt: skip
def test_stop_is_traced_to_a_cause_that_arrived_during_the_start(root, cause, started_s) -> None:
    lines = told(
        (0, "service.starting", WEB, {"node": "vapp1"}),
        root,
        started(started_s, WEB, "vapp1"),
        (started_s + 0.1, "service.stopping", WEB, {"node": "vapp1", "cause": cause}),
    )
    assert trace_causes(lines[3], lines) == (lines[1], lines[3])
