"""Builds the resource tree of each service from cluster.conf, with all values resolved.

A resource that cannot be loaded is omitted with its descendants; the tree records this, and the service does not
start. Differs from rgmanager, which also silently drops the later siblings of an invalid element.
"""

from collections import Counter
from collections.abc import Collection
from itertools import filterfalse

from msgspec import Struct, structs

from standfast.conf.checks.findings import cite_line
from standfast.conf.model import ResourceElement, ResourceManager, Service
from standfast.conf.policy_model import Clone, Role
from standfast.conf.spelling import suggest_resource_type
from standfast.resources.agent import (
    Action,
    AgentMetadata,
    Agents,
    ChildTypeOrdering,
    apply_resource_defaults,
)
from standfast.resources.ocf_agents import ID_ATTRIBUTE, get_instance_id
from standfast.resources.resource import (
    Finding,
    Independence,
    ResourceKey,
    ResourceNode,
    ServiceTrees,
    Tree,
    iter_subtree,
)
from standfast.resources.resource_type import Ancestor, ResourceType
from standfast.resources.special_attributes import (
    SPECIAL_ATTRIBUTES,
    override_actions,
    read_special_attributes,
)


class Definition(Struct, kw_only=True):
    """A loaded resource that is not yet attached to a tree. `own` holds its configured and default values."""

    agent: AgentMetadata
    name: str
    own: dict[str, str]
    actions: tuple[Action, ...]
    element: ResourceElement
    line: int
    shared: bool
    references: int = 0


def build_trees(rm: ResourceManager, agents: Agents) -> ServiceTrees:
    """Return the trees of all services.

    The trees are built together, because names, unique values and maxinstances are checked across the whole file.
    """
    builder = _Builder(apply_resource_defaults(agents, rm.resource_defaults))
    for element in rm.resources:
        builder.load_shared_resource(element)
    findings = builder.take_findings()
    trees = tuple(builder.build_service_tree(service) for service in rm.services)
    return ServiceTrees(
        trees=_make_shared_resources_critical(trees) if rm.resources else trees, findings=findings
    )


def load_resources(rm: ResourceManager, agents: Agents) -> tuple[Definition, ...]:
    """Return all loadable resources without duplicates, sorted by type and then by load order."""
    builder = _Builder(apply_resource_defaults(agents, rm.resource_defaults))
    for element in rm.resources:
        builder.load_shared_resource(element)
    for service in rm.services:
        builder.build_service_tree(service)
    return builder.loaded


class _Builder:
    """Accumulates the definitions and findings of all services during one pass over the configuration."""

    def __init__(self, agents: Agents) -> None:
        self._agents = agents
        self._types: dict[str, ResourceType] = {}
        self._loaded: dict[str, list[Definition]] = {}
        # Keyed by type and a value that a ref may match; the first definition wins.
        self._by_name: dict[tuple[str, str], Definition] = {}
        self._by_key: dict[tuple[str, str], Definition] = {}
        self._taken: dict[tuple[str, str, str], Definition] = {}  # by type, attribute and its unique value
        # The first line that uses each value which an OCF agent recommends to be unique.
        self._unique_hint_lines: dict[tuple[str, str, str], int] = {}
        self._findings: list[Finding] = []
        self._missing: list[Finding] = []  # the findings that leave a service incomplete
        # Why definitions could not be loaded, by type and name.
        self._load_errors: dict[tuple[str, str], Finding] = {}
        self._keys: set[ResourceKey] = set()
        self._clone: Clone | None = None  # of the service that is being built

    @property
    def loaded(self) -> tuple[Definition, ...]:
        """All definitions loaded so far, sorted by type."""
        return tuple(definition for _, found in sorted(self._loaded.items()) for definition in found)

    def take_findings(self) -> tuple[Finding, ...]:
        findings = tuple(sorted(self._findings))
        self._findings.clear()
        self._missing.clear()
        return findings

    def load_shared_resource(self, element: ResourceElement) -> None:
        """Load one element of <resources>."""
        of_type = self._find_type(element)
        if of_type is None or self._load_definition(element, of_type, shared=True) is None:
            for _, name in element.attributes:
                self._load_errors.setdefault((element.type.lower(), name), self._missing[-1])

    def build_service_tree(self, service: Service) -> Tree:
        """Build the tree of one service."""
        of_type = self._find_type(service.element)
        if of_type is None:
            missing = tuple(self._missing)
            return Tree(service=service.name, root=None, findings=self.take_findings(), missing=missing)
        agent, self._clone = of_type.agent, service.clone
        root = self._build_node(
            service.element, of_type, ChildTypeOrdering(type=agent.type), parent=None, ancestors=()
        )
        missing = tuple(sorted(self._missing))
        return Tree(
            service=service.name,
            root=root,
            findings=self.take_findings(),
            missing=missing,
            init_on_add=agent.init_on_add,
            destroy_on_delete=agent.destroy_on_delete,
        )

    def _build_node(
        self,
        element: ResourceElement,
        of_type: ResourceType,
        level: ChildTypeOrdering,
        parent: ResourceKey | None,
        ancestors: tuple[Ancestor, ...],
    ) -> ResourceNode | None:
        agent, ref = of_type.agent, element.get("ref")
        if self._clone is None and self._refuse_outside_clone(element, agent):
            return None
        if ref is None:
            definition = self._load_definition(element, of_type, shared=False)
        else:
            definition = self._resolve_reference(element, of_type, ref)
        if definition is None:
            return None
        place, problems = read_special_attributes(element, top_level=parent is None)
        for problem in problems:
            self._add_warning(element, problem)
        inherited = of_type.resolve_inherited_values(definition.own, ancestors)
        values = of_type.merge_values(definition.own, inherited)
        key = self._allocate_key(parent, f"{agent.type}:{definition.name}")
        children = (
            self._attach_children(element, of_type, key, (*ancestors, Ancestor(of_type.kind, values)))
            if element.children
            else ()
        )
        node = ResourceNode(
            key=key,
            type=agent.type,
            name=definition.name,
            parameters=tuple(values.items()),
            inherited=tuple(inherited),
            reconfig=of_type.reconfig,
            actions=definition.actions,
            children=children,
            start_level=level.start,
            stop_level=level.stop,
            status_word=agent.status_word,
            shared=definition.shared,
            place=place,
            instance=self._choose_instance_id(definition) if agent.hints else "",
            line=element.line,
        )
        return node if self._clone is None else _adapt_to_clone(node, definition, self._clone)

    def _refuse_outside_clone(self, element: ResourceElement, agent: AgentMetadata) -> bool:
        if agent.refusal:
            self._add_load_error(element, f"{agent.type} cannot run here: {agent.refusal}")
            return True
        return False

    def _choose_instance_id(self, definition: Definition) -> str:
        element = structs.replace(definition.element, type=definition.agent.type)
        return get_instance_id(element, in_clone=self._clone is not None)

    def _attach_children(
        self,
        element: ResourceElement,
        of_type: ResourceType,
        key: ResourceKey,
        ancestors: tuple[Ancestor, ...],
    ) -> tuple[ResourceNode, ...]:
        nodes = []
        for _, level, child in of_type.sort_children(element):
            if level.forbid:
                self._add_load_error(
                    child, f'"{child.type}" is not allowed below "{of_type.agent.type}"; move it'
                )
                continue
            child_type = self._find_type(child)
            if child_type is not None:
                nodes.append(self._build_node(child, child_type, level, key, ancestors))
        return tuple(filter(None, nodes))

    def _load_definition(
        self, element: ResourceElement, of_type: ResourceType, *, shared: bool
    ) -> Definition | None:
        agent, own = of_type.agent, of_type.resolve_own_values(element)
        name = None if of_type.primary is None else own.get(of_type.primary)
        missing = next(filterfalse(own.__contains__, of_type.needed), None)
        if agent.hints and not name and element.get(ID_ATTRIBUTE):
            name, missing = element.get(ID_ATTRIBUTE), None
        if missing or not name:
            wanted = f'no "{missing}"' if missing else "no name"
            self._add_load_error(element, f'"{element.type}" has {wanted}; add it')
            return None
        if agent.hints:
            self._warn_missing_or_duplicate(element, agent, own)
        self._warn_ignored_attributes(element, of_type.known, f"is not a parameter of {agent.type}")
        unique = of_type.list_unique_values(own)
        if not self._taken.keys().isdisjoint(unique):
            hits = ((key[1], self._taken[key]) for key in unique if key in self._taken)
            attribute, other = min(hits, key=lambda hit: hit[1].line)
            self._add_load_error(
                element,
                f'"{agent.type}" with {attribute}="{own[attribute]}" is already in {cite_line(other.line)}; '
                "change one of them, or define it once in <resources> and use ref",
            )
            return None
        actions, problems = of_type.resolve_actions(element)
        for problem in problems:
            self._add_warning(element, problem)
        definition = Definition(
            agent=agent,
            name=name,
            own=own,
            actions=actions,
            element=element,
            line=element.line,
            shared=shared,
        )
        self._loaded.setdefault(of_type.kind, []).append(definition)
        for value in unique:
            self._taken[value] = definition
        self._by_name.setdefault((of_type.kind, name), definition)
        for key in of_type.keys:
            if key in own:
                self._by_key.setdefault((of_type.kind, own[key]), definition)
        return definition

    def _resolve_reference(
        self, element: ResourceElement, of_type: ResourceType, ref: str
    ) -> Definition | None:
        agent = of_type.agent
        definition = self._by_name.get((of_type.kind, ref)) or self._by_key.get((of_type.kind, ref))
        if definition is None:
            fault = self._load_errors.get((element.type.lower(), ref))
            why = "which is not in <resources>; define it there"
            if fault is not None:
                why = f"which cannot be loaded: {cite_line(fault.line)}: {fault.text}"
            self._add_load_error(
                element,
                f'"{agent.type}" refers to "{ref}", {why}',
                lacks_agent=bool(fault and fault.lacks_agent),
            )
            return None
        if not definition.shared:
            self._add_load_error(
                element,
                f'"{agent.type}" refers to "{ref}", which {cite_line(definition.line)} defines inside a service; move that '
                "definition to <resources>",
            )
            return None
        if agent.maxinstances and definition.references >= agent.maxinstances:
            self._add_load_error(
                element,
                f'"{agent.type}" refers to "{ref}" more often than its agent allows ({agent.maxinstances}); remove one '
                "reference",
            )
            return None
        definition.references += 1
        self._warn_ignored_attributes(element, (), "has no effect together with ref")
        if element.actions:
            self._add_warning(
                element, f'<action> has no effect together with ref; move it to "{ref}" in <resources>'
            )
        return definition

    def _find_type(self, element: ResourceElement) -> ResourceType | None:
        kind = element.type.lower()
        if kind in self._types:
            return self._types[kind]
        agent = self._agents.get(kind)
        if agent is None:
            meant = suggest_resource_type(element.type, self._agents)
            self._add_load_error(
                element,
                f'there is no agent for "{element.type}"; install one, or remove it{meant}',
                lacks_agent=True,
            )
            return None
        self._types[kind] = ResourceType(agent)
        return self._types[kind]

    def _warn_missing_or_duplicate(
        self, element: ResourceElement, agent: AgentMetadata, own: dict[str, str]
    ) -> None:
        for parameter in agent.parameters[1:]:
            name, value = parameter.name, own.get(parameter.name)
            if parameter.required and value is None:
                self._add_warning(
                    element, f'{agent.type} has no "{name}", which its agent requires; it may fail'
                )
            if parameter.unique and value is not None:
                first = self._unique_hint_lines.setdefault((agent.type.lower(), name, value), element.line)
                if first != element.line:
                    text = f'{name}="{value}" is also used in {cite_line(first)}, but should be unique'
                    self._add_warning(element, f"{agent.type}: {text}")

    def _warn_ignored_attributes(self, element: ResourceElement, known: Collection[str], reason: str) -> None:
        for name, _ in element.attributes:
            if name not in known and name not in SPECIAL_ATTRIBUTES and name != "ref":
                self._add_warning(element, f'"{name}" {reason} and is ignored; remove it')

    def _add_warning(self, element: ResourceElement, text: str) -> None:
        self._findings.append(Finding(element.line, text))

    def _add_load_error(self, element: ResourceElement, text: str, *, lacks_agent: bool = False) -> None:
        finding = Finding(element.line, text, lacks_agent)
        self._findings.append(finding)
        self._missing.append(finding)

    def _allocate_key(self, parent: ResourceKey | None, label: str) -> ResourceKey:
        path = label if parent is None else f"{parent}/{label}"
        key, count = ResourceKey(path), 1
        while key in self._keys:
            count += 1
            key = ResourceKey(f"{path}#{count}")
        self._keys.add(key)
        return key


def _adapt_to_clone(node: ResourceNode, definition: Definition, clone: Clone) -> ResourceNode:
    """Return the resource with the actions that it has in this clone."""
    agent, overrides = definition.agent, definition.element.actions
    if not (clone.primaries and agent.is_promotable):
        return structs.replace(node, clone=clone, actions=override_actions(agent, overrides, Role.ANY)[0])
    return structs.replace(
        node,
        clone=clone,
        actions=override_actions(agent, overrides, Role.SECONDARY)[0],
        primary_actions=override_actions(agent, overrides, Role.PRIMARY)[0],
    )


def _make_shared_resources_critical(trees: tuple[Tree, ...]) -> tuple[Tree, ...]:
    """Return the trees with non-critical changed to independent for resources that are referenced more than once."""
    places = Counter(
        (node.type, node.name)
        for tree in trees
        if tree.root is not None
        for node in iter_subtree(tree.root)
        if node.shared
    )
    return tuple(
        tree
        if tree.root is None or not places
        else structs.replace(tree, root=_make_shared_nodes_critical(tree.root, places))
        for tree in trees
    )


def _make_shared_nodes_critical(node: ResourceNode, places: Counter[tuple[str, str]]) -> ResourceNode:
    place = node.place
    if place.independence is Independence.NON_CRITICAL and places[node.type, node.name] > 1:
        place = structs.replace(place, independence=Independence.INDEPENDENT)
    children = tuple(_make_shared_nodes_critical(child, places) for child in node.children)
    return structs.replace(node, place=place, children=children)
