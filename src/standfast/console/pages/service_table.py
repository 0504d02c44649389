"""Filters and sorts a cluster's services. A clone is one entry.

Pure.
"""

from collections.abc import Callable, Mapping

from msgspec import Struct
from msgspec.structs import asdict

from standfast.alerting.service_summary import ServiceSummary, summarize_services
from standfast.console.cluster_picture import ClusterPicture
from standfast.console.pages import badges
from standfast.console.pages.config_outline import ConfigOutline, ServiceOutline
from standfast.wire.control.protocol import ServiceStatus

PAGE_SIZE = 50
WORDS_MAX = 20  # of a search; further ones are ignored
NEEDS_ATTENTION = "attention"  # as a state filter: every state that is neither healthy nor intentional
_RELEASED_STATES = {"started": "running", "node lost": "waiting", "degraded": "running, degraded"}


class ServiceEntry(Struct, frozen=True, kw_only=True):
    """An ordinary service or a clone. It has no `row` while the cluster has no quorum."""

    service: ServiceSummary
    row: ServiceStatus | None
    badge: badges.Badge
    config: ServiceOutline

    @property
    def nodes(self) -> tuple[str, ...]:
        """The nodes on which the service runs or has failed, those with a primary first."""
        return tuple(sorted(self.service.nodes, key=lambda node: node not in self.service.primaries))


class ServiceFilter(Struct, frozen=True, kw_only=True):
    """The query parameters that select services. `cause` is the key of a problem."""

    q: str = ""
    state: str = ""
    node: str = ""
    cause: str = ""

    @property
    def parameters(self) -> dict[str, str]:
        """The parameters that are set."""
        return {name: value for name, value in asdict(self).items() if value}


_SORT_KEYS: Mapping[str, Callable[[ServiceEntry], str]] = {
    "name": lambda entry: entry.service.label,
    "state": lambda entry: f"{badges.TONES.index(entry.badge.tone)} {entry.badge.word}",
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
    rows = {str(row.name): row for row in cluster.configured_services}
    return [
        ServiceEntry(
            service=service,
            row=rows.get(service.name),
            badge=badges.get_service_badge(service),
            config=outline.get_service(service.name),
        )
        for service in (summarize_services(cluster.status) if cluster.status else ())
    ]


def find_copy(cluster: ClusterPicture, service: ServiceSummary, node: str) -> ServiceStatus | None:
    """Return the row of a clone's copy on a node, or None if there is none."""
    name = next((copy.name for copy in service.copies if copy.node == node), None)
    return next((row for row in cluster.services if row.name == name), None) if name else None


def filter_services(
    cluster: ClusterPicture, entries: list[ServiceEntry], wanted: ServiceFilter
) -> list[ServiceEntry]:
    """Return the entries that match. Each search word must occur in the name, an address or the failover domain."""
    words, state = wanted.q.casefold().split()[:WORDS_MAX], _RELEASED_STATES.get(wanted.state, wanted.state)
    affected = {
        name
        for problem in cluster.problems
        if problem.key == wanted.cause
        for name in (*problem.subjects, *problem.affected)
    }

    def matches(entry: ServiceEntry) -> bool:
        text = " ".join((entry.service.label, *entry.config.addresses, entry.config.domain)).casefold()
        is_in_state = (
            entry.badge.tone not in ("good", "off")
            if state == NEEDS_ATTENTION
            else state in ("", entry.badge.word)
        )
        return (
            is_in_state
            and all(word.removeprefix("service:") in text for word in words)
            and (not wanted.node or wanted.node in entry.service.nodes)
            and (not wanted.cause or entry.service.name in affected)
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
