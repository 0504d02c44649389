"""Decides whose definition a new configuration changes, and whether that can interrupt a running instance.

The scheduler and the plan act on this result. The owner of a changed instance then applies the difference between its
resource trees (`resources.delta.compare_trees`), which only it can build, because agents differ between nodes.
"""

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from standfast.conf.instances import is_copy
from standfast.conf.model import Cluster, ResourceElement, Service
from standfast.conf.policy_model import Clone, Constraint, Relation
from standfast.ids import ServiceName
from standfast.resources.builtin import AUXILIARY_TYPES, BUILTIN_AGENTS, NON_OVERRIDABLE_AGENTS
from standfast.resources.delta import is_restart_needed_for_clone
from standfast.services.identity_cache import cache_by_identity
from standfast.services.instance_index import index_instances, resolve_instance_definitions
from standfast.services.state.failed_nodes import clear_failures
from standfast.services.state.record import ServiceRecord
from standfast.services.state.restart_needed import find_redefined_services

_RECONFIGURABLE = {
    kind: {p.name for p in agent.parameters if p.reconfig} for kind, agent in BUILTIN_AGENTS.items()
}
_TIMEOUT_SUFFIXES = ("timeout", "timeouts", "_wait", "deadline")  # of attribute names


class DefinitionChanges(Struct, frozen=True, kw_only=True):
    """The difference between two configurations. `redefined` has the instances that were added, removed or changed."""

    redefined: frozenset[ServiceName]
    before: Mapping[ServiceName, ResourceElement]
    after: Mapping[ServiceName, ResourceElement]
    clones: Mapping[ServiceName, tuple[Clone | None, Clone | None]]  # old and new, by copy, where they differ

    def may_interrupt(self, name: ServiceName) -> bool:
        """Return True if an instance exists in both configurations, and the change may interrupt its clients."""
        if name not in self.before or name not in self.after:
            return False
        if name in self.clones and is_restart_needed_for_clone(*self.clones[name]):
            return True
        old, new = _inline_references(self.before[name]), _inline_references(self.after[name])
        return not _keeps_serving(old, new)

    def changes_only_timeouts(self, name: ServiceName) -> bool:
        """Return True if an instance's definitions differ in nothing but timeouts and the schedule of its checks."""
        if name not in self.before or name not in self.after or name in self.clones:
            return False
        return omit_timeouts(self.before[name]) == omit_timeouts(self.after[name])


def compare_definitions(old: Cluster, new: Cluster) -> DefinitionChanges:
    """Compare the definitions of all instances."""
    before, after = resolve_instance_definitions(old), resolve_instance_definitions(new)
    before, after = _omit_descriptions(before), _omit_descriptions(after)
    previous = index_instances(old)
    clones = {
        name: (previous[name].clone, service.clone)
        for name, service in index_instances(new).items()
        if is_copy(name) and name in previous and previous[name].clone != service.clone
    }
    redefined = find_redefined_services(before, after).union(clones)
    return DefinitionChanges(redefined=redefined, before=before, after=after, clones=clones)


def carry_over_pause(record: ServiceRecord, changes: DefinitionChanges, version: int) -> ServiceRecord:
    """Keep a rolling change paused if configuration `version` changes only <clone> settings that restart nothing."""
    name = record.name
    if name not in changes.clones or record.failed_change != record.definition:
        return record
    is_same = changes.before[name] == changes.after[name] and not changes.may_interrupt(name)
    return replace(record, failed_change=version) if is_same else record


def carry_over_failures(record: ServiceRecord, changes: DefinitionChanges, service: Service) -> ServiceRecord:
    """Return the record of an added or redefined instance, without the failures that the change may have repaired.

    A follower becomes unproven, unless it keeps failures from a definition with which it has run.
    """
    if not changes.changes_only_timeouts(record.name):
        record = replace(clear_failures(record), restarts=0, failures_ms=(), early_exits=0)
    return record if record.failed_on else replace(record, is_unproven=is_follower(service))


def is_follower(service: Service) -> bool:
    """Return True if a constraint ties the instance to the node of another service."""
    return any(
        isinstance(r, Constraint) and (r.relation is Relation.COLOCATE or r.local) for r in service.rules
    )


def omit_timeouts(element: ResourceElement) -> ResourceElement:
    """Return a resource tree without its timeouts and the schedule of its checks."""
    attributes = tuple(pair for pair in element.attributes if not pair[0].endswith(_TIMEOUT_SUFFIXES))
    return replace(
        element, attributes=attributes, actions=(), children=tuple(map(omit_timeouts, element.children))
    )


def omit_description(tree: ResourceElement) -> ResourceElement:
    """Return a service's resource tree without its description."""
    return replace(tree, attributes=tuple(pair for pair in tree.attributes if pair[0] != "description"))


@cache_by_identity
def _omit_descriptions(trees: Mapping[ServiceName, ResourceElement]) -> Mapping[ServiceName, ResourceElement]:
    """Return the trees without descriptions, as the same object if there are none, so that caches recognize it."""
    if not any(name == "description" for tree in trees.values() for name, _ in tree.attributes):
        return trees
    return {name: omit_description(tree) for name, tree in trees.items()}


def _keeps_serving(old: ResourceElement, new: ResourceElement) -> bool:
    """Return True if only auxiliary resources stop. The trees have their references inlined."""
    if old.type != new.type or _list_restarting_values(old) != _list_restarting_values(new):
        return False
    return all(
        _is_auxiliary(child) or any(_keeps_serving(child, other) for other in new.children)
        for child in old.children
    )


def _is_auxiliary(element: ResourceElement) -> bool:
    return element.type.lower() in AUXILIARY_TYPES and all(map(_is_auxiliary, element.children))


def _list_restarting_values(element: ResourceElement) -> dict[str, str | None]:
    """Return the values whose change restarts a resource: for an agent that not every node knows, all of them."""
    kind, values = element.type.lower(), dict(element.attributes)
    if (agent := NON_OVERRIDABLE_AGENTS.get(kind)) is not None and "ref" not in values:
        return {
            p.name: values.get(p.name, None if p.inherit else p.default)
            for p in agent.parameters
            if not p.reconfig
        }
    harmless = _RECONFIGURABLE.get(kind, ())
    return {name: text for name, text in values.items() if name not in harmless and not name.startswith("__")}


def _inline_references(element: ResourceElement) -> ResourceElement:
    """Return a tree of `resolve_definitions` in which each unambiguous reference has its resource's attributes."""
    attributes, children = element.attributes, element.children
    if element.get("ref") is not None and children and len(children[-1].children) == 1:
        attributes, children = children[-1].children[0].attributes, children[:-1]
    return replace(element, attributes=attributes, children=tuple(map(_inline_references, children)))
