"""When a changed cluster.conf means that a service must be restarted, and when it does not."""

import pytest
from msgspec.structs import replace

from standfast.conf.model import ResourceElement, ResourceManager, Service
from standfast.ids import ServiceName
from standfast.services.state.restart_needed import (
    POLICY_ATTRIBUTES,
    VM_POLICY_ATTRIBUTES,
    resolve_definitions,
)

SCRIPT = ResourceElement(type="script", attributes=(("ref", "http"),))
SHARED = ResourceElement(
    type="script",
    attributes=(("name", "http"), ("file", "/etc/init.d/http")),
    actions=((("name", "status"),),),
)
SERVICE = Service(
    name=ServiceName("service:web"),
    element=ResourceElement(
        type="service", attributes=(("name", "web"), ("domain", "a")), children=(SCRIPT,), line=12
    ),
)


def definition(
    service: Service, resources: tuple[ResourceElement, ...], *defaults: ResourceElement
) -> ResourceElement:
    rm = ResourceManager(resources=resources, resource_defaults=defaults, services=(service,))
    return resolve_definitions(rm)[service.name]


def with_attributes(*attributes: tuple[str, str]) -> Service:
    return replace(SERVICE, element=replace(SERVICE.element, attributes=attributes))


@pytest.mark.parametrize("name", sorted(POLICY_ATTRIBUTES))
def test_change_of_a_policy_attribute_restarts_nothing(name: str) -> None:
    changed = with_attributes(("name", "web"), (name, "another"))
    assert definition(changed, (SHARED,)) == definition(SERVICE, (SHARED,))


@pytest.mark.parametrize("name", ["max_restarts", "depend", "nfslock"])
def test_change_of_another_attribute_restarts_it(name: str) -> None:
    changed = with_attributes(("name", "web"), ("domain", "a"), (name, "1"))
    assert definition(changed, (SHARED,)) != definition(SERVICE, (SHARED,))


@pytest.mark.parametrize("name", sorted(VM_POLICY_ATTRIBUTES))
def test_change_of_a_guests_policy_restarts_nothing(name: str) -> None:
    before = ResourceElement(type="vm", attributes=(("name", "guest1"),))
    guest = Service(name=ServiceName("vm:guest1"), element=before)
    after = replace(before, attributes=(("name", "guest1"), (name, "1")))
    assert definition(replace(guest, element=after), ()) == definition(guest, ())


def test_order_of_attributes_and_place_in_the_file_mean_nothing() -> None:
    moved = with_attributes(("domain", "a"), ("name", "web"))
    assert definition(replace(moved, element=replace(moved.element, line=99)), (SHARED,)) == definition(
        SERVICE, (SHARED,)
    )


def test_order_of_resources_matters() -> None:
    ip = ResourceElement(type="ip", attributes=(("address", "10.1.4.150"),))
    one = replace(SERVICE, element=replace(SERVICE.element, children=(ip, SCRIPT)))
    other = replace(SERVICE, element=replace(SERVICE.element, children=(SCRIPT, ip)))
    assert definition(one, (SHARED,)) != definition(other, (SHARED,))


def test_change_of_a_resource_that_it_refers_to_restarts_it() -> None:
    changed = replace(SHARED, attributes=(("name", "http"), ("file", "/etc/init.d/httpd")))
    assert definition(SERVICE, (changed,)) != definition(SERVICE, (SHARED,))
    timed = replace(SHARED, actions=((("name", "status"), ("interval", "5")),))
    assert definition(SERVICE, (timed,)) != definition(SERVICE, (SHARED,))


def test_change_of_a_resource_of_another_name_or_type_restarts_nothing() -> None:
    others = (
        ResourceElement(type="ip", attributes=(("name", "http"),)),
        ResourceElement(type="script", attributes=(("name", "ftp"),)),
    )
    assert definition(SERVICE, (*others, SHARED)) == definition(SERVICE, (SHARED,))


def test_reference_to_nothing_is_a_definition_of_its_own() -> None:
    assert definition(SERVICE, ()) != definition(SERVICE, (SHARED,))


def test_reference_deep_in_the_tree_is_resolved() -> None:
    fs = ResourceElement(type="fs", attributes=(("name", "disk"),), children=(SCRIPT,))
    deep = replace(SERVICE, element=replace(SERVICE.element, children=(fs,)))
    assert definition(deep, ()) != definition(deep, (SHARED,))


def nfsclient(**attributes: str) -> ResourceElement:
    return ResourceElement(type="nfsclient", attributes=tuple(attributes.items()))


def test_reference_means_the_resource_of_that_name_although_another_one_has_the_same_text_elsewhere() -> None:
    service = replace(SERVICE, element=replace(SERVICE.element, children=(nfsclient(ref="pc7"),)))
    other, meant = nfsclient(name="rw-for-pc7", target="pc7"), nfsclient(name="pc7", target="*", options="ro")
    before = definition(service, (other, meant))
    assert definition(service, (other, nfsclient(name="pc7", target="*", options="rw"))) != before
    assert definition(service, (nfsclient(name="rw-for-pc7", target="pc7", options="rw"), meant)) == before


def test_reference_may_mean_another_attribute_than_the_name() -> None:
    ref = ResourceElement(type="IP", attributes=(("ref", "10.1.4.150"),))
    service = replace(SERVICE, element=replace(SERVICE.element, children=(ref,)))
    plain = ResourceElement(type="ip", attributes=(("address", "10.1.4.150"),))
    watched = replace(plain, attributes=(*plain.attributes, ("monitor_link", "1")))
    assert definition(service, (plain,)) != definition(service, (watched,))


def test_defaults_of_a_type_count_where_nothing_else_is_written() -> None:
    defaults = ResourceElement(type="script", attributes=(("file", "/etc/init.d/other"),))
    assert definition(SERVICE, (SHARED,), defaults) == definition(SERVICE, (SHARED,))
    unwritten = replace(SHARED, attributes=(("name", "http"),))
    assert definition(SERVICE, (unwritten,), defaults) != definition(SERVICE, (unwritten,))
    inline = replace(SERVICE, element=replace(SERVICE.element, children=(unwritten,)))
    assert definition(inline, (), defaults) != definition(inline, ())


def test_defaults_of_another_type_restart_nothing() -> None:
    defaults = ResourceElement(type="ip", attributes=(("monitor_link", "0"),))
    assert definition(SERVICE, (SHARED,), defaults) == definition(SERVICE, (SHARED,))


ADDRESS = ResourceElement(type="ip", attributes=(("address", "10.1.4.150"),))
BY_REF = ResourceElement(type="ip", attributes=(("ref", "10.1.4.150"),))


def named(name: str, *children: ResourceElement) -> Service:
    element = ResourceElement(type="service", attributes=(("name", name),), children=children)
    return Service(name=ServiceName(f"service:{name}"), element=element)


@pytest.mark.parametrize(
    ("resource", "shared", "is_changed"),
    [
        (ADDRESS, (), True),
        (BY_REF, (ADDRESS,), True),
        (SCRIPT, (SHARED,), False),  # several services may refer to one script
        (SHARED, (), True),  # but not each define it
        (ResourceElement(type="lamp", attributes=(("ref", "red"),)), (), True),
        (ResourceElement(type="lamp", attributes=(("name", "red"),)), (), True),
        # As a node of the first release reckons, which has no nginx: an administrator's agent may share its unit.
        (ResourceElement(type="nginx", attributes=(("unit", "nginx"),)), (), False),
        (ResourceElement(type="lamp", attributes=(("colour", "red"),)), (), False),
    ],
)
def test_service_changes_when_an_earlier_one_takes_its_resource(
    resource: ResourceElement, shared: tuple[ResourceElement, ...], is_changed: bool
) -> None:
    web, copy = named("web", resource), named("copy", resource)
    alone = resolve_definitions(ResourceManager(resources=shared, services=(web,)))
    after = resolve_definitions(ResourceManager(resources=shared, services=(copy, web)))
    before = resolve_definitions(ResourceManager(resources=shared, services=(web, copy)))
    assert (after[web.name] != alone[web.name]) is is_changed
    assert before[web.name] == alone[web.name]
