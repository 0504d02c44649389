"""Per-type rules derived from agent metadata: values, constraints, actions and the order of children.

The rules are computed once per type, because a file may have tens of thousands of resources.
"""

from collections.abc import Mapping
from operator import itemgetter

from msgspec import Struct

from standfast.conf.model import Arguments, ResourceElement
from standfast.resources.agent import Action, AgentMetadata, ChildTypeOrdering
from standfast.resources.ocf_agents import ID_ATTRIBUTE
from standfast.resources.special_attributes import override_actions


class Ancestor(Struct, frozen=True):
    """An enclosing resource from which values can be inherited."""

    type: str  # in lower case
    values: dict[str, str]


class ResourceType:
    """An agent's metadata, indexed for building resource trees."""

    def __init__(self, agent: AgentMetadata) -> None:
        self.agent = agent
        self.kind = agent.type.lower()
        parameters, is_strict, primary = agent.parameters, not agent.hints, agent.primary
        self.primary = None if primary is None else primary.name
        self.known = frozenset(p.name for p in parameters).union((ID_ATTRIBUTE,) if agent.hints else ())
        self.reconfig = tuple(p.name for p in parameters if p.reconfig)
        self.needed = tuple(p.name for p in parameters if (p.required and is_strict) or p is primary)
        # A ref may also match the value of one of these parameters.
        self.keys = tuple(p.name for p in parameters if p.unique and p.required)
        self._unique = tuple(p.name for p in parameters if (p.unique and is_strict) or p is primary)
        self._defaults = {
            p.name: p.default for p in parameters if p.inherit is None and p.default is not None
        }
        self._inheriting = tuple(
            (p.name, *_parse_inherit(p.inherit)) for p in parameters if p.inherit is not None
        )
        self._order = tuple((p.name, p.default) for p in parameters)
        self._names = tuple(p.name for p in parameters)
        self._levels: dict[str, tuple[int, ChildTypeOrdering]] = {}
        for level in agent.children:
            self._levels.setdefault(level.type.lower(), (len(self._levels), level))
        self._actions: dict[tuple[Arguments, ...], tuple[tuple[Action, ...], tuple[str, ...]]] = {}

    def resolve_own_values(self, element: ResourceElement) -> dict[str, str]:
        """Return the element's configured values, plus defaults for unset parameters that do not inherit."""
        values = self._defaults | dict(element.attributes)
        return {name: values[name] for name in self._names if name in values}

    def resolve_inherited_values(
        self, own: Mapping[str, str], ancestors: tuple[Ancestor, ...]
    ) -> dict[str, str]:
        """Return the values inherited from ancestors for the parameters that `own` does not set."""
        found = {}
        for name, kind, attribute in self._inheriting:
            for ancestor in () if name in own else reversed(ancestors):
                if kind is None or ancestor.type == kind:
                    if attribute in ancestor.values:
                        found[name] = ancestor.values[attribute]
                    break
        return found

    def merge_values(self, own: dict[str, str], inherited: dict[str, str]) -> dict[str, str]:
        """Return all parameter values passed to the agent, in metadata order."""
        if not self._inheriting:
            return own
        given = inherited | own
        return {
            name: value for name, default in self._order if (value := given.get(name, default)) is not None
        }

    def list_unique_values(self, own: Mapping[str, str]) -> list[tuple[str, str, str]]:
        """Return the (type, attribute, value) triples that no other resource may have."""
        return [(self.kind, name, own[name]) for name in self._unique if name in own]

    def resolve_actions(self, element: ResourceElement) -> tuple[tuple[Action, ...], tuple[str, ...]]:
        """Return an element's effective actions and the warnings about its <action> children."""
        found = self._actions.get(element.actions)
        if found is None:
            found = self._actions[element.actions] = override_actions(self.agent, element.actions)
        return found

    def sort_children(self, element: ResourceElement) -> list[tuple[int, ChildTypeOrdering, ResourceElement]]:
        """Return the children with rank and level: declared types in metadata order, then the rest in file order."""
        placed = []
        for child in element.children:
            rank, level = self._levels.get(child.type.lower()) or (
                len(self._levels),
                ChildTypeOrdering(type=child.type),
            )
            placed.append((rank, level, child))
        return sorted(placed, key=itemgetter(0))


def _parse_inherit(inherit: str) -> tuple[str | None, str]:
    """Split `type%attribute` into the ancestor type and the attribute. The type is None for the direct parent."""
    kind, percent, attribute = inherit.rpartition("%")
    return kind.lower() if percent else None, attribute
