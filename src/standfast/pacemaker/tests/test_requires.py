"""The import keeps requires=quorum where cluster.conf allows it, and suggests it if fencing was off."""

import pytest

from standfast.conf.load import load_cluster
from standfast.pacemaker.tests.cib_text import (
    assert_findings,
    clone,
    group,
    import_cib,
    list_inexact,
    primitive,
)

QUORUM = "requires=quorum"
OCF = 'class="ocf" provider="heartbeat" type="{}"'
DISK = primitive("disk", QUORUM, "device=/dev/sdb directory=/srv fstype=xfs", agent=OCF.format("Filesystem"))
ORDERS = '<rsc_order id="o" first="disk" then="a"/><rsc_order id="p" first="a" then="b"/>'


def build_address(meta=QUORUM):
    return primitive("vip", meta, "ip=10.0.0.9", agent=OCF.format("IPaddr2"))


def list_kept(translation):
    services = load_cluster("cluster.conf", translation.text.encode()).rm.services
    return [service.name for service in services if not service.requires_fencing]


@pytest.mark.parametrize("properties", ["", "stonith-enabled=false"])
def test_address_without_fence_devices_is_imported_exactly(properties):
    translation = import_cib(build_address(), properties=properties, fencing="")
    assert list_kept(translation) == ["service:vip"]
    assert_findings(translation)


def test_requires_nothing_still_needs_quorum():
    translation = import_cib(build_address("requires=nothing"))
    assert list_kept(translation) == ["service:vip"]
    assert_findings(translation, "different vip-requires: requires=nothing becomes requires=quorum")


@pytest.mark.parametrize(
    ("resources", "constraints", "count"),
    [
        (DISK + primitive("a", QUORUM) + primitive("b", QUORUM), ORDERS, 3),
        (clone("c", primitive("a", QUORUM), "promotable=true"), "", 1),
        (group("g", primitive("a", QUORUM), primitive("b")), "", 1),
    ],
    ids=["storage and its dependents", "primary", "part of a group"],
)
def test_unsafe_service_waits_for_fencing(resources, constraints, count):
    translation = import_cib(build_address() + resources, constraints)
    assert list_kept(translation) == ["service:vip"]
    assert sum("requires is left out" in line for line in list_inexact(translation)) == count


def test_attribute_is_only_suggested_if_fencing_was_off():
    translation = import_cib(build_address("") + DISK, properties="stonith-enabled=false", fencing="")
    assert list_kept(translation) == []
    assert "could fail over without a fence device: vip." in "".join(translation.notes)
