"""How a resource is known again that a new configuration gives to another service."""

import pytest

from standfast.conf.model import ResourceElement
from standfast.ids import NodeId, ServiceName
from standfast.services.legacy import find_handover_sources
from standfast.services.state.record import ServiceRecord, ServiceState

ONE, TWO = ServiceName("service:one"), ServiceName("service:two")


def service(*children: ResourceElement) -> ResourceElement:
    return ResourceElement(type="service", children=children)


@pytest.mark.parametrize(
    ("kind", "attribute", "value"),
    [("fs", "device", "/dev/sdb1"), ("lvm", "vg_name", "vg"), ("ip", "address", "10.0.0.1")],
)
def test_resource_under_another_name_is_given_up_before_it_is_taken(
    kind: str, attribute: str, value: str
) -> None:
    old, new = (
        ResourceElement(type=kind, attributes=(("name", name), (attribute, value))) for name in ("old", "new")
    )
    running = ServiceRecord(name=ONE, state=ServiceState.STARTED, owner=NodeId(1))
    assert find_handover_sources(
        [running], {ONE: service(old), TWO: service()}, {ONE: service(), TWO: service(new)}
    ) == {TWO: (ONE,)}
