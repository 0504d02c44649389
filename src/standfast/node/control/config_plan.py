"""`standfast config plan`: predicts the effect of a new cluster.conf on the running cluster."""

from collections.abc import Callable, Iterator, Mapping

from msgspec.structs import replace

from standfast.cluster.forecast.config_plan import build_config_plan
from standfast.cluster.forecast.planned_actions import Trees
from standfast.cluster.forecast.redundancy import find_nodes_with_warning
from standfast.cluster.forecast.request_forecast import forecast_request
from standfast.cluster.state import ClusterState, ConfigRequest
from standfast.conf.agent_traits import Trait, select_builtin_types
from standfast.conf.checks.quorum_services import list_required_services
from standfast.conf.corosync.reload import describe_reloadable_changes
from standfast.conf.edit.diff import diff_configurations
from standfast.conf.instances import get_configured_name, get_upstream, is_primary, list_instances
from standfast.conf.model import Cluster, walk_resources
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.parse import parse_or_report
from standfast.fencing.failover_time import describe_failover_time
from standfast.ids import NodeId, ServiceName
from standfast.node.agreed_timers import get_effective_config
from standfast.node.control.failover_warnings import list_missing_failovers
from standfast.node.services.address_lifetimes import normalize_address
from standfast.resources.endpoint import list_endpoints
from standfast.resources.order import stop_order
from standfast.resources.resource import Finding, ServiceTrees, describe_missing_resources
from standfast.resources.stop_rule_text import describe_stop_timeouts
from standfast.services.state.on_fail import is_fenced_on_failed_stop
from standfast.wire.accepted_loss import Loss
from standfast.wire.control.check_trial import CheckResult
from standfast.wire.control.config_plan import Plan, ServicePlan
from standfast.wire.gfs2_journals import list_journal_warnings
from standfast.wire.health import Check
from standfast.wire.steps.postgresql_losses import describe_unfenced_failover

_PASSIVE_TYPES = select_builtin_types(Trait.PASSIVE) | {"action"}


def plan_config_update(
    state: ClusterState,
    document: str,
    cluster: Cluster,
    build_forest: Callable[[Cluster], ServiceTrees],
    *,
    nodeid: NodeId,
    on_corosync: bool,
    restores: int = 0,
    checks: tuple[CheckResult, ...] = (),
) -> Plan:
    """Return the plan for `document`, parsed as `cluster`. May be slow.

    `build_forest` builds the resource trees. `checks` are the results of the new and changed health checks.
    """
    request = ConfigRequest(id="plan", asked_by=nodeid, document=document, cluster=cluster, restores=restores)
    old, new = (_expand_clones(build_forest(config), config) for config in (state.config, cluster))
    unloadable = {tree.service: describe_missing_resources(tree) for tree in new.trees if tree.missing}
    forecast = forecast_request(
        state,
        request,
        _index_trees(old),
        _index_trees(new),
        unloadable,
        checks=checks,
    )
    plan = build_config_plan(state, forecast, version=cluster.config_version)
    before, after = parse_or_report(state.document.encode()), parse_or_report(document.encode())
    lines = (
        diff_configurations(before, after)
        if isinstance(before, Document) and isinstance(after, Document)
        else ()
    )
    messaging = _describe_corosync_changes(get_effective_config(state), cluster) if on_corosync else ()
    databases = sorted(_collect_unfenced_databases(cluster) - _collect_unfenced_databases(state.config))
    plan = replace(plan, refusals=(*plan.refusals, *_describe_drifted_primaries(state, databases)))
    needs = (
        *plan.needs,
        *dict.fromkeys(_list_new_findings(old, new)),
        *list_missing_journals(state, cluster),
        *list_missing_failovers(state.config, cluster),
        *_describe_overlap_risks(state.config, cluster),
        *_describe_unfenced_databases(cluster, databases),
    )
    if messaging and find_nodes_with_warning(state, Check.KEY):
        needs += (
            "corosync's changes are postponed while a key file differs from the key in use; see: standfast status",
        )
    fenced = {instance.name for instance in list_instances(cluster) if is_fenced_on_failed_stop(instance)}
    running = _index_trees(old)
    services = tuple(
        replace(
            each,
            because=_explain_step(each, unloadable),
            endings=_describe_stops(each, running, old.overridden_types, fences=each.service in fenced),
        )
        for each in plan.services
    )
    overtaken = bool(forecast.obstacle) and forecast.after.config.config_version >= cluster.config_version
    return replace(
        plan,
        changes=lines,
        messaging=messaging,
        needs=needs,
        services=services,
        overtaken=overtaken,
        checks=checks,
        losses=(
            *plan.losses,
            *_iter_orphaned_endpoints(state.config, cluster),
            *_iter_site_changes(state.config, cluster),
        ),
    )


def list_missing_journals(state: ClusterState | None, new: Cluster) -> list[str]:
    """Return a line for each GFS2 file system that has no journal for the nodes that `new` adds."""
    if state is None or len(new.nodes) <= len(state.config.nodes):
        return []
    return list_journal_warnings(
        (item for member in state.members for item in member.storage), len(new.nodes)
    )


def _iter_orphaned_endpoints(old: Cluster, new: Cluster) -> Iterator[Loss]:
    """Yield a loss for each endpoint that still names a virtual IP which the change removes. It could never answer."""
    removed = _collect_virtual_ips(old) - _collect_virtual_ips(new)
    for service, endpoints in list_endpoints(new.rm).items() if removed else ():
        for endpoint in endpoints:
            if endpoint.address is not None and endpoint.address.host in removed:
                text = f"would count as down, because its endpoint {endpoint.name} still checks {endpoint.address.host}"
                yield Loss(service, f"{service.removeprefix('service:')} {text}")


def _iter_site_changes(old: Cluster, new: Cluster) -> Iterator[Loss]:
    """Yield a loss for each clone that gets or loses its upstream, because a plain edit does not ask the other site."""
    before = {service.name: get_upstream(service) for service in old.rm.services}
    for service in (service for service in new.rm.services if service.name in before):
        name = service.name.removeprefix("service:")
        if before[service.name] and not get_upstream(service):
            text = f"{name} could become a second primary, which standfast replica promote --site rules out"
            yield Loss(service.name, text)
        elif get_upstream(service) and not before[service.name]:
            text = (
                f"{name} would lose the writes that its upstream lacks, which standfast replica follow checks"
            )
            yield Loss(service.name, text)


def _collect_virtual_ips(cluster: Cluster) -> set[str]:
    elements = walk_resources(service.element for service in cluster.rm.services)
    addresses = (ip.get("address") or ip.get("ref") or "" for ip in elements if ip.type.lower() == "ip")
    return {normalize_address(address) for address in addresses}


def _describe_overlap_risks(old: Cluster, new: Cluster) -> list[str]:
    """Return a line for each service in which a program begins to fail over without fencing."""
    names = {name for name, _ in _collect_unfenced_programs(new) - _collect_unfenced_programs(old)}
    return [
        f"{name} can run twice while its node is unreachable; if that is unsafe, use requires=fencing"
        for name in sorted(names)
    ]


def _collect_unfenced_databases(cluster: Cluster) -> set[ServiceName]:
    return {
        service.name
        for service in cluster.rm.services
        if not service.requires_fencing and service.clone and service.clone.replication
    }


def _describe_unfenced_databases(cluster: Cluster, databases: list[ServiceName]) -> Iterator[str]:
    """Yield what the old primary of each database can still do, and which services do not follow its failover."""
    for database in databases:
        yield describe_unfenced_failover(database)
        for service in cluster.rm.services:
            if service.requires_fencing and database in list_required_services(service):
                yield (
                    f"{service.name} still waits for fencing; if it can safely run twice, run: "
                    f"standfast service set {service.name.removeprefix('service:')} requires=quorum"
                )


def _describe_drifted_primaries(state: ClusterState, databases: list[ServiceName]) -> list[str]:
    """Return a refusal for each of these databases whose primary can acknowledge commits without its secondaries."""
    return [
        f"{database} cannot fail over without fencing: {reported.report.problem}"
        for database in databases
        if database in state.replicas
        for reported in state.replicas[database].reports.values()
        if reported.report.has_drifted
    ]


def _collect_unfenced_programs(cluster: Cluster) -> set[tuple[ServiceName, str]]:
    return {
        (service.name, f"{element.type}:{element.get('name') or element.get('ref')}")
        for service in cluster.rm.services
        if not service.requires_fencing and not service.clone
        for element in walk_resources(service.element.children)
        if element.type.lower() not in _PASSIVE_TYPES
    }


def _describe_corosync_changes(old: Cluster, new: Cluster) -> tuple[str, ...]:
    return (*describe_failover_time(old, new), *describe_reloadable_changes(old, new))


def _explain_step(planned: ServicePlan, unloadable: Mapping[ServiceName, str]) -> str:
    if planned.after:
        return planned.because
    return unloadable.get(ServiceName(planned.service), planned.because)


def _describe_stops(
    planned: ServicePlan, running: Trees, theirs: tuple[str, ...], *, fences: bool
) -> tuple[str, ...]:
    """Describe how the affected resources will be stopped, according to the tree that they were started with."""
    root = running.get(ServiceName(planned.service))
    if root is None:
        return ()
    is_whole = planned.what in {"stop", "restart", "relocate"}
    parts = frozenset(planned.stops)
    stopped = (node for node in stop_order(root) if is_whole or f"{node.type}:{node.name}" in parts)
    return tuple(describe_stop_timeouts(stopped, theirs, fences=fences))


def _expand_clones(forest: ServiceTrees, config: Cluster) -> ServiceTrees:
    """Return the forest with a tree for each copy in place of its clone's."""
    trees = {tree.service: tree for tree in forest.trees}
    names = (instance.name for instance in list_instances(config) if not is_primary(instance.name))
    return replace(
        forest, trees=tuple(replace(trees[get_configured_name(name)], service=name) for name in names)
    )


def _index_trees(forest: ServiceTrees) -> Trees:
    """Return the resource tree of each service whose tree can be loaded."""
    return {tree.service: tree.root for tree in forest.trees if tree.root is not None}


def _list_new_findings(old: ServiceTrees, new: ServiceTrees) -> Iterator[str]:
    """Yield the resource tree findings that the new configuration introduces."""
    known = {finding.text for finding in _list_findings(old)}
    for finding in _list_findings(new):
        if finding.text not in known:
            yield f"fix line {finding.line}: {finding.text}"


def _list_findings(forest: ServiceTrees) -> tuple[Finding, ...]:
    return (*forest.findings, *(finding for tree in forest.trees for finding in tree.findings))
