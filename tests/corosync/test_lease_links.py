"""With watchdog leases and the default timers, a faulty link does no harm to a node whose own links all work."""

from collections.abc import Iterator
from threading import Event

import pytest
from tests.corosync.lease_campaign import LinkTrial, open_cluster, run_fault
from tests.corosync.storm_lab import need_corosync

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture
def trial() -> Iterator[LinkTrial]:
    need_corosync()
    with open_cluster(1, Event(), print) as trial:
        yield trial


@pytest.mark.parametrize("fault", ["1-3", "cable"], ids=["broken", "flapping"])
def test_faulty_link_costs_no_healthy_node_its_lease(trial: LinkTrial, fault: str) -> None:
    outcome = run_fault(trial, fault, 1)
    assert set(outcome.reset) <= set(outcome.faulty)
    assert outcome.unrenewed_s < outcome.lease_s
