"""Services with servers, addresses, file systems and a shared mount, and the updates that rearrange them."""

from functools import partial
from random import Random

from msgspec.structs import replace

from standfast.conf.model import Cluster, Recovery, ResourceElement, ResourceManager, Service
from standfast.devtools.simulation.config import structural_edits
from standfast.devtools.simulation.trees import CHECK_S, PART, SHARED
from standfast.ids import ServiceName
from standfast.resources.special_attributes import INDEPENDENT

_MOUNT = ResourceElement(
    type=SHARED,
    attributes=(
        ("name", "shared"),
        ("mountpoint", "/shared"),
        ("device", "/dev/shared"),
        ("force_unmount", "1"),
    ),
)
_REFERENCE = ResourceElement(type=SHARED, attributes=(("ref", "shared"),))


def draw_services(rng: Random, count: int, quorum_count: int) -> ResourceManager:
    """Return the <rm> that a structural run begins with. The first `quorum_count` services require no fencing."""
    shares, services = rng.random() < 0.5, []
    for number in range(count):
        children = [_draw_resource(rng, f"r{number}{part}") for part in range(rng.choice((1, 2, 2, 3)))]
        if shares and rng.random() < 0.8:
            children.append(_REFERENCE)
        recovery = rng.choice((Recovery.RESTART, Recovery.RESTART, Recovery.RELOCATE, Recovery.DISABLE))
        attributes = (("name", f"s{number}"), ("recovery", recovery.value))
        element = ResourceElement(type="service", attributes=attributes, children=tuple(children))
        if number < quorum_count or (quorum_count and rng.random() < 0.7):
            parts = (_draw_resource(rng, f"r{number}{part}", (PART, "ip")) for part in range(len(children)))
            element = replace(element, children=tuple(parts))
        services.append(
            make_service(structural_edits.toggle_requires(element) if number < quorum_count else element)
        )
    return ResourceManager(resources=(_MOUNT,), services=tuple(services), status_poll_interval_s=CHECK_S)


def apply_random_config_edits(cluster: Cluster, seed: int) -> Cluster:
    """Return the next version of the configuration, after random structural edits."""
    rng, tag = Random(seed), f"{cluster.config_version + 1}x{seed % 100}"
    return _make_next_version(
        cluster,
        structural_edits.apply_random_service_edits(
            _get_elements(cluster), rng, tag, partial(_draw_resource, rng)
        ).services,
    )


def remove_unknown_resources(cluster: Cluster) -> Cluster:
    """Return the next version of the configuration, without the resources that have no agent."""
    return _make_next_version(cluster, structural_edits.drop_resources_without_agent(_get_elements(cluster)))


def describe_services(cluster: Cluster) -> str:
    """Return the services and their resources in one line."""
    return " ".join(map(structural_edits.format_service_tree, _get_elements(cluster)))


def _get_elements(cluster: Cluster) -> structural_edits.Services:
    return tuple(service.element for service in cluster.rm.services)


def _make_next_version(cluster: Cluster, elements: structural_edits.Services) -> Cluster:
    known = {service.name: service for service in cluster.rm.services}
    services = (
        replace(new, domain=known.get(new.name, new).domain, on_fail=known.get(new.name, new).on_fail)
        for new in map(make_service, elements)
    )
    rm = replace(cluster.rm, services=tuple(services))
    return replace(cluster, config_version=cluster.config_version + 1, rm=rm)


def make_service(element: ResourceElement) -> Service:
    """Return the service of an element. With storage it loses requires="quorum", which validation would refuse."""
    if element.get("requires") and any(child.type in ("fs", SHARED) for child in element.children):
        element = structural_edits.toggle_requires(element)
    recovery = Recovery(element.get("recovery") or Recovery.RESTART)
    return Service(
        name=ServiceName(f"service:{element.get('name')}"),
        element=element,
        recovery=recovery,
        requires_fencing=not element.get("requires"),
    )


def _draw_resource(
    rng: Random, name: str, kinds: tuple[str, ...] = (PART, PART, "ip", "fs")
) -> ResourceElement:
    kind = rng.choice(kinds)
    attributes = {
        PART: (("name", name), ("file", f"/etc/{name}")),
        "ip": (("address", f"10.{rng.randrange(256)}.{rng.randrange(256)}.{rng.randint(1, 254)}"),),
        "fs": (("name", name), ("mountpoint", f"/srv/{name}"), ("device", f"/dev/{name}")),
    }[kind]
    independent = ((INDEPENDENT, "1"),) if rng.random() < 0.3 else ()
    return ResourceElement(type=kind, attributes=(*attributes, *independent))
