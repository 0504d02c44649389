"""The node attributes that a forecast assumes for health checks and agents that have not run yet."""

from collections.abc import Iterable, Iterator

from standfast.cluster.attributes.facts import write_attribute
from standfast.cluster.attributes.values import list_attributes, list_lasting_attributes
from standfast.cluster.config.renames import find_renames
from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster
from standfast.ids import NodeId
from standfast.services.clones.promotion_score import index_score_attributes
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.control.check_trial import CheckResult


def list_assumed_attributes(config: Cluster, known: Iterable[NodeAttribute]) -> Iterator[NodeAttribute]:
    """Yield a passing result for each health check, and equal scores for each clone that has none in `known`."""
    names = {attribute.name for attribute in (*known, *list_lasting_attributes(config, ()))}
    values = {c.attribute: len(c.target.split()) if c.kind == "ping" else 1 for c in config.rm.checks}
    values |= {
        scores[0]: 1 for scores in index_score_attributes(config.rm).values() if names.isdisjoint(scores)
    }
    for name, value in values.items():
        yield from (NodeAttribute(node.name, name, str(value)) for node in config.nodes)


def assume_new_attributes(state: ClusterState, new: Cluster, trial: Iterable[CheckResult]) -> ClusterState:
    """Return the state with values for the health checks and primaries that a configuration adds.

    A check has the result of its `trial`, and is assumed to pass on a node without one.
    """
    existing = {attribute.name for attribute in list_assumed_attributes(state.config, ())}
    unassumed = existing.union(_list_scores_without_candidate(state, new))
    for attribute in list_assumed_attributes(new, list_attributes(state)):
        if attribute.name not in unassumed:
            state = write_attribute(state, attribute)
    return _write_results(state, (result for result in trial if result.attribute not in existing))


def update_check_results(state: ClusterState, old: Cluster, trial: Iterable[CheckResult]) -> ClusterState:
    """Return the state once the checks have followed a change from `old`. Return the same object if no value changes.

    A changed check has the result of its `trial`, and a removed one has none.
    """
    removed = {check.attribute for check in old.rm.checks} - {
        check.attribute for check in state.config.rm.checks
    }
    for attribute in state.attributes if removed else ():
        if attribute.name in removed:
            state = write_attribute(state, NodeAttribute(attribute.node, attribute.name, None))
    return _write_results(state, trial)


def _write_results(state: ClusterState, results: Iterable[CheckResult]) -> ClusterState:
    for result in results:
        if result.value is not None:
            state = write_attribute(state, NodeAttribute(result.node, result.attribute, str(result.value)))
    return state


def _list_scores_without_candidate(state: ClusterState, new: Cluster) -> Iterator[str]:
    """Yield the score attributes of the renamed clones that have no promotable copy. A rename does not give them one."""
    waiting = {
        name for name, replicas in state.replicas.items() if replicas.is_electing and not replicas.scores
    }
    if waiting:
        for old_name, new_name in find_renames(state.config, new).items():
            if old_name in waiting:
                yield from index_score_attributes(new.rm).get(new_name, ())


def assume_scores(state: ClusterState, names: Iterable[str], nodeid: NodeId) -> ClusterState:
    """Return the state with the lowest eligible value for each score that agents set elsewhere and the node lacks."""
    node = state.name_of(nodeid)
    for name in names:
        known = [attribute for attribute in list_attributes(state) if attribute.name == name]
        if any(attribute.kind is AttributeKind.TRANSIENT for attribute in known) and all(
            attribute.node != node for attribute in known
        ):
            state = write_attribute(state, NodeAttribute(node, name, "0"))
    return state
