"""Filters and sorts a cluster's services. A clone is one entry, together with its instances.

Pure.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct
from msgspec.structs import asdict

from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages import badges
from standfast.console.pages.config_outline import ConfigOutline, ServiceOutline
from standfast.console.pages.problem_groups import group_problems
from standfast.wire.control import CloneStatus, ServiceStatus

PAGE_SIZE = 50
WORDS_MAX = 20  # of a search; further ones are ignored
NEEDS_ATTENTION = "attention"  # as a state filter: every state that is neither healthy nor intentional


class ServiceEntry(Struct, frozen=True, kw_only=True):
    """An ordinary service or a clone. `tone` is the worst among it and its `instances`."""

    service: ServiceStatus
    badge: badges.Badge
    tone: str
    nodes: tuple[str, ...]
    config: ServiceOutline
    instances: tuple[ServiceStatus, ...] = ()


class ServiceFilter(Struct, frozen=True, kw_only=True):
    """The query parameters that select services. `cause` is the ID of a group of problems."""

    q: str = ""
    state: str = ""
    node: str = ""
    cause: str = ""

    @property
    def parameters(self) -> dict[str, str]:
        """The parameters that are set."""
        return {name: value for name, value in asdict(self).items() if value}


_SORT_KEYS: Mapping[str, Callable[[ServiceEntry], str]] = {
    "name": lambda entry: badges.shorten_service_name(entry.service.name),
    "state": lambda entry: f"{badges.TONES.index(entry.tone)} {entry.badge.word}",
    "node": lambda entry: " ".join(entry.nodes),
    "address": lambda entry: " ".join(entry.config.addresses),
    "domain": lambda entry: entry.config.domain,
}
DEFAULT_SORT = "state"


def read_service_filter(fields: Mapping[str, str]) -> ServiceFilter:
    """Read a filter from query parameters or form fields."""
    return ServiceFilter(**{name: fields.get(name, "") for name in ServiceFilter.__struct_fields__})


def read_sort_order(text: str) -> str:
    """Return a column name, preceded by "-" for descending order. An unknown one selects the default."""
    return text if text.removeprefix("-") in _SORT_KEYS else DEFAULT_SORT


def list_service_entries(cluster: ClusterPicture, outline: ConfigOutline) -> list[ServiceEntry]:
    """Return an entry for each ordinary service and each clone."""
    lost, instances = cluster.lost_nodes, dict[str, list[ServiceStatus]]()
    for row in cluster.services:
        if row.service:
            instances.setdefault(row.service, []).append(row)
    entries = []
    for service in cluster.configured_services:
        own = sorted(instances.get(service.name, ()), key=lambda row: (row.is_copy, row.name))
        badge = badges.get_service_badge(service, lost)
        tones = [badge.tone, *(badges.get_service_badge(row, lost).tone for row in own)]
        nodes = service.copies if isinstance(service, CloneStatus) else (service.owner,)
        entries.append(
            ServiceEntry(
                service=service,
                badge=badge,
                tone=min(tones, key=badges.TONES.index),
                nodes=tuple(filter(None, nodes)),
                config=outline.get_service(service.name),
                instances=tuple(own),
            )
        )
    return entries


def filter_services(
    cluster: ClusterPicture, entries: list[ServiceEntry], wanted: ServiceFilter
) -> list[ServiceEntry]:
    """Return the entries that match. Each search word must occur in the name, an address or the failover domain."""
    words = wanted.q.casefold().split()[:WORDS_MAX]
    groups = group_problems([cluster]) if wanted.cause else ()
    affected = {
        name
        for group in groups
        if group.id == wanted.cause
        for one in group.problems
        for name in one.subjects
    }

    def matches(entry: ServiceEntry) -> bool:
        name, config = entry.service.name, entry.config
        text = " ".join((badges.shorten_service_name(name), *config.addresses, config.domain)).casefold()
        is_in_state = (
            entry.tone not in ("good", "off")
            if wanted.state == NEEDS_ATTENTION
            else wanted.state in ("", entry.badge.word)
        )
        return (
            is_in_state
            and all(word.removeprefix("service:") in text for word in words)
            and (not wanted.node or wanted.node in entry.nodes)
            and (not wanted.cause or any(row.name in affected for row in (entry.service, *entry.instances)))
        )

    return [entry for entry in entries if matches(entry)]


def sort_services(entries: list[ServiceEntry], order: str = DEFAULT_SORT) -> list[ServiceEntry]:
    """Sort by a result of `read_sort_order`, then by name. Entries without a value come last."""
    read_value = _SORT_KEYS[order.removeprefix("-")]
    by_name = sorted(entries, key=lambda entry: badges.make_natural_key(_SORT_KEYS["name"](entry)))
    ordered = sorted(
        by_name, key=lambda entry: badges.make_natural_key(read_value(entry)), reverse=order.startswith("-")
    )
    return sorted(ordered, key=lambda entry: not read_value(entry))
