"""What an agent's metadata means for each resource of its type: values, limits, actions, and the order of children.

Pure. Worked out once for a type, since a file may have tens of thousands of its resources.
"""

from collections.abc import Mapping
from operator import itemgetter

from msgspec import Struct

from standfast.conf.model import Arguments, ResourceElement
from standfast.resources.agent import Action, AgentMetadata, ChildType
from standfast.resources.special_attributes import override_actions


class Ancestor(Struct, frozen=True):
    """A resource above another one, which may inherit its values."""

    type: str  # in lower case
    values: dict[str, str]


class ResourceType:
    """An agent's metadata, in the forms in which a tree asks for it."""

    def __init__(self, agent: AgentMetadata) -> None:
        self.agent = agent
        self.kind = agent.type.lower()
        parameters, binds, primary = agent.parameters, not agent.hints, agent.primary
        self.primary = None if primary is None else primary.name
        self.known = frozenset(p.name for p in parameters)
        self.reconfig = tuple(p.name for p in parameters if p.reconfig)
        self.needed = tuple(p.name for p in parameters if (p.required and binds) or p is primary)
        self.keys = tuple(
            p.name for p in parameters if p.unique and p.required
        )  # a ref may name their values
        self._unique = tuple(p.name for p in parameters if (p.unique and binds) or p is primary)
        self._defaults = {
            p.name: p.default for p in parameters if p.inherit is None and p.default is not None
        }
        self._heirs = tuple((p.name, *_source(p.inherit)) for p in parameters if p.inherit is not None)
        self._order = tuple((p.name, p.default) for p in parameters)
        self._names = tuple(p.name for p in parameters)
        self._levels: dict[str, tuple[int, ChildType]] = {}
        for level in agent.children:
            self._levels.setdefault(level.type.lower(), (len(self._levels), level))
        self._actions: dict[tuple[Arguments, ...], tuple[tuple[Action, ...], tuple[str, ...]]] = {}

    def own_values(self, element: ResourceElement) -> dict[str, str]:
        """Return what is written, and the defaults of what is neither written nor inherited."""
        values = self._defaults | dict(element.attributes)
        return {name: values[name] for name in self._names if name in values}

    def inherited_values(self, own: Mapping[str, str], ancestors: tuple[Ancestor, ...]) -> dict[str, str]:
        """Return what a resource with these values of its own takes from those above it."""
        found = {}
        for name, kind, attribute in self._heirs:
            for ancestor in () if name in own else reversed(ancestors):
                if kind is None or ancestor.type == kind:
                    if attribute in ancestor.values:
                        found[name] = ancestor.values[attribute]
                    break
        return found

    def values(self, own: dict[str, str], inherited: dict[str, str]) -> dict[str, str]:
        """Return all that the agent is told, in the order of its metadata."""
        if not self._heirs:
            return own
        given = inherited | own
        return {
            name: value for name, default in self._order if (value := given.get(name, default)) is not None
        }

    def unique_values(self, own: Mapping[str, str]) -> list[tuple[str, str, str]]:
        """Return what no other resource of the type may have, as type, attribute and value."""
        return [(self.kind, name, own[name]) for name in self._unique if name in own]

    def actions(self, element: ResourceElement) -> tuple[tuple[Action, ...], tuple[str, ...]]:
        """Return the actions of an element, and what is wrong with its <action> children."""
        found = self._actions.get(element.actions)
        if found is None:
            found = self._actions[element.actions] = override_actions(self.agent, element.actions)
        return found

    def in_tree_order(self, element: ResourceElement) -> list[tuple[int, ChildType, ResourceElement]]:
        """Return the children with ranks and levels: declared types as the agent lists them, then others as written."""
        placed = []
        for child in element.children:
            rank, level = self._levels.get(child.type.lower()) or (
                len(self._levels),
                ChildType(type=child.type),
            )
            placed.append((rank, level, child))
        return sorted(placed, key=itemgetter(0))


def _source(inherit: str) -> tuple[str | None, str]:
    """Return the type of the nearest resource above that `type%attribute` names, None for the parent, and the attribute."""
    kind, percent, attribute = inherit.rpartition("%")
    return kind.lower() if percent else None, attribute
