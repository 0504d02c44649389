"""Builds the overview's diagram: partitions of connected nodes, each node with its links and services.

With a forecast, the diagram also shows where the services would go. Pure; `drawing.html` renders it.
"""

from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.alerting.problem_builder import shorten_service_name
from standfast.console.cluster_picture import ClusterPicture, NodePicture
from standfast.console.pages import badges
from standfast.text import format_bytes
from standfast.wire.control.forecast import FailureForecast, ServiceForecast
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.control.replicas import CopyStatus
from standfast.wire.health import ServiceCondition, decode_fields
from standfast.wire.replica_agent import ReplicaState

SERVICES_MAX = 7  # in each list of a card; the rest are counted
SERVICES_MAX_OF_MANY = 3
NODES_MANY = 8


class CardService(Struct, frozen=True, kw_only=True):
    """A service on a card. `note` is its state, replication lag or forecast; `name` is that of its page."""

    name: str
    label: str
    badge: badges.Badge
    role: str = ""
    note: str = ""
    is_leaving: bool = False


class ServiceList(Struct, frozen=True):
    """The most urgent services of a list, and the length of the whole list."""

    shown: tuple[CardService, ...] = ()
    total: int = 0


class CardLink(Struct, frozen=True):
    """One network link of a node, and the nodes that it does not reach."""

    number: int
    unreachable: tuple[str, ...]


class NodeCard(Struct, frozen=True, kw_only=True):
    """One node. `arriving` are the services that the forecast moves to it."""

    node: NodePicture
    badge: badges.Badge
    links: tuple[CardLink, ...]
    services: ServiceList
    arriving: ServiceList


class Partition(Struct, frozen=True, kw_only=True):
    """A partition of connected nodes or, if `is_heard` is false, the unreachable nodes. A whole cluster has no label."""

    label: str
    tone: str
    is_heard: bool
    cards: tuple[NodeCard, ...]


class Diagram(Struct, frozen=True, kw_only=True):
    """The whole diagram. `unplaced` run on no node, and `stranded` would stop according to the forecast."""

    partitions: tuple[Partition, ...]
    unplaced: ServiceList
    stranded: ServiceList
    forecast_summary: str


def build_diagram(
    cluster: ClusterPicture,
    link_count: int,
    forecast: FailureForecast | None = None,
    *,
    is_stale: bool = False,
) -> Diagram:
    """Build the diagram of a cluster whose nodes have `link_count` links. A stale status has no partitions."""
    limit = SERVICES_MAX if len(cluster.nodes) <= NODES_MANY else SERVICES_MAX_OF_MANY
    by_node = _place_services(cluster, forecast.fates if forecast else ())
    fates = [fate for fate in (forecast.fates if forecast else ()) if fate.target or not fate.is_redundant]
    by_target = _place_arrivals(cluster, fates)
    warnings = [
        (warning.node, decode_fields(warning.text, warning.fields))
        for warning in (cluster.status.health if cluster.status else ())
    ]
    down = [(name, fields.link, peer) for name, fields in warnings for peer in fields.peers]
    link_count = max([link_count, *(number + 1 for _, number, _ in down)])

    def build_card(node: NodePicture, *, is_heard: bool) -> NodeCard:
        links = (
            CardLink(number, tuple(peer for name, link, peer in down if (name, link) == (node.name, number)))
            for number in range(link_count if is_heard and len(cluster.nodes) > 1 else 0)
        )
        return NodeCard(
            node=node,
            badge=badges.get_node_badge(node, badges.find_node_status(cluster, node.name)),
            links=tuple(links),
            services=_shorten_list(by_node.get(node.name, ()), limit),
            arriving=_shorten_list(by_target.get(node.name, ()), limit),
        )

    online = {node.name for node in cluster.status.nodes if node.online} if cluster.status else set()
    partitions = []
    groups = (
        [tuple(node.name for node in cluster.nodes)] if is_stale else _group_into_partitions(cluster, online)
    )
    for names in groups:
        nodes = sorted((node for node in cluster.nodes if node.name in names), key=lambda node: node.nodeid)
        is_heard = any(node.hears and node.daemon for node in nodes) or not online.isdisjoint(names)
        label, tone = _label_partition(cluster, names, is_heard=is_heard)
        if len(groups) == 1 and tone == "good":
            label = ""
        if is_stale:
            label, tone, is_heard = "Last known state", "unknown", False
        cards = tuple(build_card(node, is_heard=is_heard) for node in nodes)
        partitions.append(Partition(label=label, tone=tone, is_heard=is_heard, cards=cards))
    return Diagram(
        partitions=tuple(partitions),
        unplaced=_shorten_list(by_node.get(None, ()), limit),
        stranded=_shorten_list(by_target.get(None, ()), limit),
        forecast_summary=_summarize_forecast(fates),
    )


def _summarize_forecast(fates: Sequence[ServiceForecast]) -> str:
    """Count the services that change nodes, restart on the same node, or stay down."""
    restarted = sum(fate.target == fate.source for fate in fates if fate.target)
    clauses = [
        f"{count} {'service ' + singular if count == 1 else 'services ' + plural}"
        for count, singular, plural in (
            (sum(bool(fate.target) for fate in fates) - restarted, "fails over", "fail over"),
            (restarted, "restarts", "restart"),
            (sum(not fate.target for fate in fates), "stays down", "stay down"),
        )
        if count
    ]
    return ", ".join(clauses) or "no service is interrupted"


def _place_arrivals(
    cluster: ClusterPicture, fates: Sequence[ServiceForecast]
) -> dict[str | None, list[CardService]]:
    """Return the services that a forecast moves to each node, and under None those that it leaves stopped."""
    by_target: dict[str | None, list[CardService]] = {}
    rows = {row.name: row for row in cluster.services}
    for fate in fates:
        if fate.target is None or fate.target != fate.source:
            by_target.setdefault(fate.target, []).append(_describe_outcome(fate, rows.get(fate.service)))
    return by_target


def _place_services(
    cluster: ClusterPicture, fates: Sequence[ServiceForecast]
) -> dict[str | None, list[CardService]]:
    """Return the services of each node. A clone appears once on a node, and under None if it has no copy."""
    leaving = {fate.service: fate for fate in fates}
    replicas = cluster.status.replicas if cluster.status else ()
    copies = {(replica.service, copy.node): copy for replica in replicas for copy in replica.copies}
    promoted = {(row.service, row.owner) for row in cluster.services if row.service and not row.is_copy}
    running = {row.service for row in cluster.services if _find_host(row)}
    placed: dict[str | None, list[CardService]] = {}
    for row in cluster.rows:
        host = _find_host(row)
        if (
            row.name in running
            or (row.service and host is None)
            or (row.is_copy and (row.service, host) in promoted)
        ):
            continue
        badge = badges.get_service_badge(row)
        item = _describe_service(row, badge, "" if badge.tone == "good" else badge.word)
        if badge.tone == "good" and (copy := copies.get((row.service, row.owner or ""))):
            item = _add_replication_state(item, copy)
        if fate := leaving.get(row.name):
            outcome = _describe_outcome(fate, row).badge
            item = replace(item, badge=outcome, note=outcome.word, is_leaving=True)
        placed.setdefault(host, []).append(item)
    return placed


def _find_host(row: ServiceStatus) -> str | None:
    """Return the node of a service. One that has failed to stop may still be running on its last node."""
    return row.owner or (row.last_owner if row.condition == ServiceCondition.FAILED else None)


def _describe_service(row: ServiceStatus, badge: badges.Badge, note: str) -> CardService:
    name = row.service or row.name
    return CardService(name=name, label=shorten_service_name(name), badge=badge, role=row.role, note=note)


def _add_replication_state(item: CardService, copy: CopyStatus) -> CardService:
    if copy.is_primary:
        return item
    note = _describe_replication(copy)
    is_streaming = copy.report is not None and copy.report.state is ReplicaState.STREAMING
    return replace(item, note=note, badge=item.badge if is_streaming else badges.Badge("warn", note))


def _describe_replication(copy: CopyStatus) -> str:
    """Describe the replication to a secondary, such as "sync, lag 0 B" or "seeding, 40%"."""
    report = copy.report
    if report is None:
        return "not replicating"
    if report.state is not ReplicaState.STREAMING:
        state = "not replicating" if report.state is ReplicaState.STANDBY else report.state.value
        return state if report.progress is None else f"{state}, {report.progress}%"
    lag = "unknown" if copy.lag is None else format_bytes(copy.lag)
    return f"{'sync' if copy.is_synchronous else 'async'}, lag {lag}"


def _describe_outcome(fate: ServiceForecast, row: ServiceStatus | None) -> CardService:
    """Describe a service at its destination in the forecast. The badge's word describes it at its source."""
    if fate.target is None:
        badge = badges.Badge("warn", "stops") if fate.is_redundant else badges.Badge("bad", "stays down")
        note = fate.because
    else:
        seconds = max(1, -(-fate.after_ms // 1000))
        badge = badges.Badge("busy", "restarts" if fate.target == fate.source else f"→ {fate.target}")
        note = f"after at least {seconds} s" if fate.is_bound else f"after about {seconds} s"
    if row is None:
        label = shorten_service_name(fate.service)
        return CardService(name="", label=label, badge=badge, note=note)
    return _describe_service(row, badge, note)


def _shorten_list(services: Sequence[CardService], limit: int) -> ServiceList:
    """Keep the services that need attention, then those with a role, in the order of their names."""
    ordered = sorted(
        services,
        key=lambda service: (
            badges.TONES.index(service.badge.tone),
            not service.role,
            badges.make_natural_key(service.label),
        ),
    )
    return ServiceList(tuple(ordered if len(ordered) <= limit + 1 else ordered[:limit]), len(ordered))


def _group_into_partitions(cluster: ClusterPicture, online: set[str]) -> list[tuple[str, ...]]:
    """Group the nodes into partitions, with that of the status source first and unreachable nodes last."""
    ears = {node.name: frozenset(node.hears if node.daemon else ()) for node in cluster.nodes}
    groups: list[list[str]] = []
    for node in sorted(cluster.nodes, key=lambda node: (node.name != cluster.spokesman, node.nodeid)):
        for group in groups:
            if all(_are_connected(node.name, other, ears, online) for other in group):
                group.append(node.name)
                break
        else:
            groups.append([node.name])
    lost = [name for group in groups for name in group if len(group) == 1 and not ears[name]]
    lost = [name for name in lost if name not in online]
    together = [tuple(group) for group in groups if group[0] not in lost]
    return [*together, tuple(lost)] if lost else together


def _are_connected(first: str, other: str, ears: dict[str, frozenset[str]], online: set[str]) -> bool:
    """Whether two nodes are connected, by their own reports or, for a node without one, by the cluster status."""
    if ears[first] and ears[other]:
        return other in ears[first] and first in ears[other]
    if not ears[first] and not ears[other]:
        return first in online and other in online
    silent, speaker = (first, other) if ears[other] else (other, first)
    return silent in ears[speaker] and silent in online


def _label_partition(cluster: ClusterPicture, names: Sequence[str], *, is_heard: bool) -> tuple[str, str]:
    if cluster.status is None and any(node.daemon is not None for node in cluster.nodes):
        return "No node has joined the cluster", "bad"
    if not is_heard:
        return "Unreachable", "off"
    if cluster.status is not None and cluster.spokesman in names:
        return ("Partition with quorum", "good") if cluster.quorate else ("Partition without quorum", "bad")
    return "Separate partition", "bad"


def truncate_text(text: str, letters: int) -> str:
    """Return the text, or as much of its beginning as fits."""
    return text if len(text) <= letters else f"{text[: letters - 1]}…"
