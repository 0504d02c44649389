"""Random structural edits of services, for the simulator and for the torture test.

Pure, given the random generator. An edit changes names and membership only: the attributes that say what a resource
really is (file, command, address, device) stay, so an observer can follow it through any sequence of edits.
"""

from collections.abc import Callable, Sequence
from enum import StrEnum
from typing import Protocol, assert_never

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.model import ResourceElement
from standfast.resources.special_attributes import INDEPENDENT

SERVICES_MAX = 5
MISSING_TYPE = "notinstalled"  # a resource type for which no node has an agent
REQUIRES_QUORUM = ("requires", "quorum")

Services = tuple[ResourceElement, ...]


class RandomSource(Protocol):
    """The methods of random.Random that are used here."""

    def choice[T](self, items: Sequence[T], /) -> T:
        """Return one of the items."""

    def sample[T](self, items: Sequence[T], count: int, /) -> list[T]:
        """Return `count` of the items in random order."""


class EditKind(StrEnum):
    """The kinds of edits."""

    RENAME_SERVICE = "rename service"
    RENAME_RESOURCE = "rename resource"
    RENAME_ALL = "rename service and resources"
    MOVE = "move resource"
    MOVE_AND_RENAME = "move and rename resource"
    SPLIT = "split service"
    MERGE = "merge services"
    REMOVE_SERVICE = "remove service"
    REMOVE_RESOURCE = "remove resource"
    ADD_SERVICE = "add service"
    ADD_RESOURCE = "add resource"
    TOGGLE_INDEPENDENT = "toggle independent subtree"
    TOGGLE_MISSING_AGENT = "toggle missing agent"


class EditedServices(Struct, frozen=True):
    """The <service> elements after an update, and a description of each edit in it."""

    services: Services
    edits: tuple[str, ...]


def apply_random_service_edits(
    services: Services, rng: RandomSource, tag: str, new_resource: Callable[[str], ResourceElement]
) -> EditedServices:
    """Apply one to three random edits to at least one <service> element, as a single update would.

    New names contain `tag`, which must differ between calls: the new config_version will do. `new_resource` returns a
    resource with the given name. References to shared resources stay with their service.
    """
    count = rng.choice((1, 1, 2, 3))
    edits: list[str] = []
    while len(edits) < count:
        kind = rng.choice((*EditKind, EditKind.MOVE, EditKind.MOVE, EditKind.MOVE_AND_RENAME))
        chosen, *others = rng.sample(services, len(services))
        result = _apply_edit(kind, (chosen, *others), rng, f"{tag}{'abc'[len(edits)]}", new_resource)
        if result is not None and 0 < len(result) <= max(SERVICES_MAX, len(services)):
            before = " ".join(format_service_tree(service) for service in services if service not in result)
            after = " ".join(format_service_tree(element) for element in result if element not in services)
            edits.append(f"{kind}: {before or 'nothing'} -> {after or 'nothing'}")
            services = tuple(sorted(result, key=_get_name))
    return EditedServices(services, tuple(edits))


def drop_resources_without_agent(services: Services) -> Services:
    """Return the services without the resources that have no agent, so that all of them can start."""
    return tuple(
        _remove_resources(service, *(c for c in service.children if c.type == MISSING_TYPE))
        for service in services
    )


def toggle_requires(service: ResourceElement) -> ResourceElement:
    """Add requires="quorum" to a service, or remove it."""
    plain = tuple(pair for pair in service.attributes if pair != REQUIRES_QUORUM)
    return replace(service, attributes=(*plain, REQUIRES_QUORUM) if plain == service.attributes else plain)


def format_service_tree(service: ResourceElement) -> str:
    """Return `name(resource, ...)`; an asterisk marks an independent subtree, and a tilde requires="quorum"."""
    parts = (f"{c.type}:{_get_name(c)}{'*' if c.get(INDEPENDENT) else ''}" for c in service.children)
    return f"{_get_name(service)}{'~' * (REQUIRES_QUORUM in service.attributes)}({', '.join(parts)})"


def _apply_edit(
    kind: EditKind,
    services: Services,
    rng: RandomSource,
    tag: str,
    new_resource: Callable[[str], ResourceElement],
) -> Services | None:
    """Edit the first service, with the second as the receiver; return None if the edit does not apply."""
    service, others = services[0], services[1:]
    renamed = _rename_element(service, f"s{tag}")
    own = [child for child in service.children if child.get("ref") is None and child.type != MISSING_TYPE]
    part = rng.choice(own)
    rest = _remove_resources(service, part)
    can_give = len(own) > 1  # every service keeps a resource of its own
    match kind:
        case EditKind.RENAME_SERVICE:
            return renamed, *others
        case EditKind.RENAME_RESOURCE:
            return (
                (_replace_resource(service, part, _rename_element(part, f"r{tag}")), *others)
                if part.get("name")
                else None
            )
        case EditKind.RENAME_ALL:
            children = tuple(_rename_element(child, f"r{tag}{n}") for n, child in enumerate(service.children))
            return replace(renamed, children=children), *others
        case EditKind.MOVE | EditKind.MOVE_AND_RENAME:
            moved = part if kind is EditKind.MOVE else _rename_element(part, f"r{tag}")
            return (rest, _add_resources(others[0], moved), *others[1:]) if can_give and others else None
        case EditKind.SPLIT:
            return (rest, replace(renamed, children=(part,)), *others) if can_give else None
        case EditKind.MERGE:
            return (_add_resources(others[0], *service.children), *others[1:]) if others else None
        case EditKind.REMOVE_SERVICE:
            return others
        case EditKind.REMOVE_RESOURCE:
            return (rest, *others) if can_give else None
        case EditKind.ADD_SERVICE:
            return *services, replace(renamed, children=(new_resource(f"r{tag}"),))
        case EditKind.ADD_RESOURCE:
            return _add_resources(service, new_resource(f"r{tag}")), *others
        case EditKind.TOGGLE_INDEPENDENT:
            plain = tuple(pair for pair in part.attributes if pair[0] != INDEPENDENT)
            attributes = plain if part.get(INDEPENDENT) else (*plain, (INDEPENDENT, "1"))
            return _replace_resource(service, part, replace(part, attributes=attributes)), *others
        case EditKind.TOGGLE_MISSING_AGENT:
            complete = drop_resources_without_agent(services)
            missing = ResourceElement(type=MISSING_TYPE, attributes=(("name", f"r{tag}"),))
            return complete if complete != services else (_add_resources(service, missing), *others)
        case _:
            assert_never(kind)


def _get_name(element: ResourceElement) -> str:
    return element.get("name") or element.get("ref") or element.get("address") or ""


def _rename_element(element: ResourceElement, name: str) -> ResourceElement:
    return replace(element, attributes=tuple((k, name if k == "name" else v) for k, v in element.attributes))


def _add_resources(service: ResourceElement, *parts: ResourceElement) -> ResourceElement:
    return replace(service, children=tuple(dict.fromkeys((*service.children, *parts))))


def _remove_resources(service: ResourceElement, *parts: ResourceElement) -> ResourceElement:
    return replace(service, children=tuple(child for child in service.children if child not in parts))


def _replace_resource(
    service: ResourceElement, old: ResourceElement, new: ResourceElement
) -> ResourceElement:
    return replace(service, children=tuple(new if child is old else child for child in service.children))
