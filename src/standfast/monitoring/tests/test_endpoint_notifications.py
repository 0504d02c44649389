"""The event that is sent after an outage that only an endpoint has shown."""

from standfast.ledger.tests.small_ledgers import START_MS, started, told
from standfast.monitoring.node_notifications import list_occurrences

WEB = "service:web"
FAILED = {"node": "vapp1", "text": "endpoint front does not answer"}


def find_occurrence(*events):
    answers = "endpoint.checked", WEB, {"node": "vapp1"}
    (found,) = list_occurrences(
        told(started(0, WEB, "vapp1"), (1, *answers), *events, (60, *answers)), START_MS
    )
    return found


def test_service_that_kept_running_is_not_said_to_have_started():
    found = find_occurrence((20, "endpoint.failed", WEB, FAILED))
    assert found.text == "service:web was down for 40.0 s"


def test_outage_that_began_as_planned_names_the_endpoint():
    found = find_occurrence(
        (20, "endpoint.failed", WEB, FAILED | {"outcome": "planned"}), (30, "service.unfrozen", WEB, {})
    )
    assert found.cause == "after it failed on vapp1: endpoint front does not answer"
