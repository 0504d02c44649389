"""Random pairs of configurations: a cluster with services, and another version of it."""

from random import Random

from msgspec.structs import replace

from standfast.conf.model import Cluster, DomainMember, FailoverDomain, Recovery, ResourceElement, Service
from standfast.devtools.simulation.config.configs import build_initial_config
from standfast.devtools.simulation.scenario import Scenario
from standfast.ids import ServiceName

NAMES = ("web", "mail", "db", "ftp", "dns")


def pair_of(rng: Random, scenario: Scenario) -> tuple[Cluster, Cluster]:
    """Return a configuration and its next version, with some of its services, resources and domains changed."""
    old = replace(build_initial_config(scenario, 1))
    domains = tuple(_domain(rng, scenario, name) for name in ("some", "few"))
    services = tuple(_service(rng, name) for name in sorted(rng.sample(NAMES, rng.randint(1, 4))))
    old = replace(old, rm=replace(old.rm, domains=domains, services=services))
    changed = [_changed(rng, service) for service in services if rng.random() < 0.8]
    left = [name for name in NAMES if f"service:{name}" not in {s.name for s in services}]
    added = [_service(rng, name) for name in left if rng.random() < 0.3]
    if rng.random() < 0.3:
        domains = tuple(_domain(rng, scenario, name) for name in ("some", "few"))
    rm = replace(old.rm, domains=domains, services=(*changed, *added))
    return old, replace(old, config_version=2, rm=rm)


def _domain(rng: Random, scenario: Scenario, name: str) -> FailoverDomain:
    members = rng.sample(range(1, scenario.nodes + 1), rng.randint(1, scenario.nodes))
    return FailoverDomain(
        name=name,
        ordered=rng.random() < 0.5,
        restricted=rng.random() < 0.5,
        nofailback=rng.random() < 0.3,
        members=tuple(DomainMember(name=f"node{n}", priority=rng.randint(1, 3)) for n in members),
    )


def _service(rng: Random, name: str) -> Service:
    children = tuple(_resource(rng, f"{name}{k}", depth=0) for k in range(rng.randint(0, 3)))
    return _with_policy(rng, ServiceName(f"service:{name}"), name, children, rng.choice(("0", "0", "1")))


def _with_policy(
    rng: Random, service: ServiceName, name: str, children: tuple[ResourceElement, ...], nfslock: str
) -> Service:
    recovery = rng.choice(tuple(Recovery))
    attributes = (("name", name), ("nfslock", nfslock), ("recovery", recovery.value))
    return Service(
        name=service,
        element=ResourceElement(type="service", attributes=attributes, children=children),
        domain=rng.choice((None, "some", "few")),
        autostart=rng.random() < 0.9,
        recovery=recovery,
    )


def _resource(rng: Random, name: str, *, depth: int) -> ResourceElement:
    children = tuple(
        _resource(rng, f"{name}{k}", depth=depth + 1)
        for k in range(rng.choice((0, 0, 1, 2)) if depth < 2 else 0)
    )
    if rng.random() < 0.5:
        attributes: tuple[tuple[str, str], ...] = (
            ("name", name),
            ("file", f"/etc/{name}.{rng.randint(0, 2)}"),
        )
        return ResourceElement(type="script", attributes=attributes, children=children)
    place = abs(hash(tuple(map(ord, name))))
    address = f"10.{place % 250}.{place // 250 % 250}.{len(name)}"
    return ResourceElement(
        type="ip",
        attributes=(("address", address), ("family", rng.choice(("auto", "inet")))),
        children=children,
    )


def _changed(rng: Random, service: Service) -> Service:
    """The service with other policy, other resources, both or neither."""
    element = service.element
    name, nfslock = element.get("name") or "", element.get("nfslock") or "0"
    children = element.children
    if rng.random() < 0.5:
        children = tuple(_changed_resource(rng, child) for child in children if rng.random() < 0.8)
    if rng.random() < 0.2:
        children = (*children, _resource(rng, f"{name}9", depth=0))
    if rng.random() < 0.15:
        nfslock = "1" if nfslock == "0" else "0"
    if rng.random() < 0.4:
        return _with_policy(rng, service.name, name, children, nfslock)
    attributes = tuple((key, nfslock if key == "nfslock" else value) for key, value in element.attributes)
    return replace(service, element=replace(element, attributes=attributes, children=children))


def _changed_resource(rng: Random, element: ResourceElement) -> ResourceElement:
    attributes = element.attributes
    if rng.random() < 0.4:
        key, value = attributes[1]
        attributes = (attributes[0], (key, {"0": "1", "1": "0"}.get(value, f"{value}x")))
    children = tuple(_changed_resource(rng, child) for child in element.children if rng.random() < 0.8)
    return replace(element, attributes=attributes, children=children)
