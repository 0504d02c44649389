"""The part of a restore that concerns the durable store: decisions, maintenance mode and the nodes that a backup omits."""

from collections.abc import Collection, Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.load import load_cluster
from standfast.operations.cluster import preflight, provisioning
from standfast.operations.cluster.context import ClusterContext, describe_action
from standfast.wire.steps.node_steps import NodeFiles, RemoveFiles, compute_key_digest
from standfast.wire.steps.restore_steps import CompareStores, ExportStore, MergeStore, StoreComparison


class StateRestore(Struct, frozen=True, kw_only=True):
    """The changes that a restore makes besides installing files."""

    store: bytes  # the records that every node gets
    plan: tuple[str, ...] = ()
    merge_on: tuple[str, ...] = ()  # the nodes that keep their own store
    stop: tuple[str, ...] = ()  # omitted nodes, on which nothing may be left running
    remove: tuple[str, ...] = ()  # those among them that have this cluster's files


def plan_state_restore(
    context: ClusterContext,
    cluster: str,
    files: NodeFiles,
    facts: preflight.Facts,
    current: Mapping[str, NodeFiles],
) -> StateRestore:
    """Compare a backup with its stopped nodes, and print what stays different. Raises StandfastError."""
    exported = _export_stores(context, facts)
    if not exported:
        return _plan_for_earlier_release(context, cluster, files, facts)
    keys = {"", compute_key_digest(files.key)}
    stores = {n: store for n, store in exported.items() if facts[n].cluster or facts[n].key_digest in keys}
    newest = max(facts, key=lambda node: facts[node].config_version)
    step = CompareStores(
        backup_conf=files.conf,
        backup_store=files.decisions,
        conf=current[newest].conf if facts[newest].cluster else "",
        stores=tuple(sorted(set(stores.values()))),
        in_maintenance=any(found.in_maintenance for node, found in facts.items() if node not in stores),
    )
    comparison = _compare_stores(context, min(exported), step)
    reached = _inspect_omitted_nodes(context, comparison, cluster)
    if reached:
        comparison = _compare_stores(context, min(exported), replace(step, stopped=tuple(reached)))
    _warn_of_differences(context, comparison)

    keys.update(found.key_digest for found in facts.values() if found.cluster)
    stop = [node for node, found in reached.items() if found.cluster in ("", cluster)]
    remove = [node for node in stop if reached[node].has_conf and reached[node].key_digest in keys]
    for node in comparison.omitted:
        if node not in reached or (node in stop and node not in remove and reached[node].has_conf):
            context.reporter.warn(f"{node} keeps its current files; do not start it with them")
    plan = [f"restore the decision that {text}" for text in comparison.restored]
    plan += [
        f"remove {node} from the cluster, with its attributes, bans and standby"
        for node in comparison.unconfirmed
        if node in reached
    ]
    return StateRestore(
        store=comparison.store,
        plan=(*plan, *describe_action("delete the configuration and key on", remove)),
        merge_on=tuple(
            node for node, own in stores.items() if comparison.store and (own or facts[node].has_conf)
        ),
        stop=tuple(stop),
        remove=tuple(remove),
    )


def restore_state(context: ClusterContext, restore: StateRestore) -> None:
    """Update the nodes' stores. This precedes the files, so that a repeated restore still sees what was removed."""
    access = context.access
    provisioning.stop_nodes(context, restore.stop)  # it fails if a daemon has left services behind
    access.map(restore.merge_on, lambda node: access.run_step(node, MergeStore(restore.store)))


def remove_omitted_nodes(context: ClusterContext, restore: StateRestore) -> None:
    """Delete the cluster's files on the omitted nodes, which could otherwise form a cluster of their own."""
    context.access.map(restore.remove, lambda node: context.access.run_step(node, RemoveFiles()))


def _plan_for_earlier_release(
    context: ClusterContext, cluster: str, files: NodeFiles, facts: preflight.Facts
) -> StateRestore:
    """Plan for nodes that cannot compare stores, and that would neither wait for an omitted node nor keep the mode."""
    names = {node.name for node in load_cluster("cluster.conf", files.conf.encode()).nodes}
    omitted = tuple(sorted({node for found in facts.values() for node in found.nodes} - names))
    _inspect_omitted_nodes(context, StoreComparison(omitted=omitted), cluster)
    for node in omitted:
        context.reporter.warn(
            f"{node} keeps its current files; make sure that it is off, and do not start it with them"
        )
    key = compute_key_digest(files.key)
    if any(found.in_maintenance and found.key_digest != key for found in facts.values()):
        context.reporter.warn("maintenance mode ends, because the nodes' release discards it with their key")
    return StateRestore(store=files.decisions)


def _export_stores(context: ClusterContext, nodes: Collection[str]) -> dict[str, bytes]:
    """Return the stores of the nodes, except those whose release cannot export one."""

    def export(node: str) -> bytes | None:
        return context.access.run_step(node, ExportStore()).store

    return {node: store for node, store in context.access.map(nodes, export).items() if store is not None}


def _compare_stores(context: ClusterContext, node: str, step: CompareStores) -> StoreComparison:
    comparison = context.access.run_step(node, step).comparison
    assert comparison is not None
    return comparison


def _warn_of_differences(context: ClusterContext, comparison: StoreComparison) -> None:
    for text in comparison.kept:
        context.reporter.warn(f"the nodes' later decision is kept: {text}")
    if comparison.in_maintenance:
        context.reporter.warn(
            "maintenance mode stays on; after the start, end it with: standfast cluster maintenance off"
        )
    if comparison.in_maintenance and comparison.redefined:
        context.reporter.warn(
            f"the backup changes or removes {', '.join(comparison.redefined)}; stop any instance that was started "
            "manually, because the cluster may not find it"
        )


def _inspect_omitted_nodes(
    context: ClusterContext, comparison: StoreComparison, cluster: str
) -> preflight.Facts:
    """Return the state of the omitted nodes that can be reached. Raises StandfastError if one may be running services."""
    errors = context.access.try_connect(comparison.omitted)
    for name in errors:
        if name in comparison.unconfirmed:
            context.reporter.warn(
                f"{name} is not in the backup and cannot be reached; unless the cluster saw it stop, no service "
                f"starts until you power it off and run: standfast fence confirm {name}"
            )
    facts = preflight.inspect_nodes(context, [name for name in comparison.omitted if name not in errors])
    problems = []
    for name, found in facts.items():
        if found.cluster not in ("", cluster):
            continue
        if found.in_maintenance:
            problems.append(
                f"{name}: it is not in the backup, and may be running services in maintenance mode; power it off, or "
                'run "standfast cluster start", "standfast cluster maintenance off" and "standfast cluster stop" first'
            )
        elif found.is_running or found.has_corosync:
            problems.append(
                f'{name}: it is not in the backup, but is running; run "standfast node stop" there first'
            )
    preflight.refuse_problems(problems)
    return facts
