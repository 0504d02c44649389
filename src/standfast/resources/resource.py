"""The resolved resource tree of a service, and the problems found while building it.

Trees are built by resources/tree.py and stored as JSON while the service runs.
"""

from collections.abc import Iterator
from enum import StrEnum
from typing import NewType

from msgspec import Struct

from standfast.conf.policy_model import Clone, Role
from standfast.ids import ServiceName
from standfast.resources.agent import Action

ResourceKey = NewType("ResourceKey", str)
"""The unique path of a resource in its service's tree, such as `service:web/fs:data/ip:10.1.4.150`."""


class Finding(Struct, frozen=True, order=True, omit_defaults=True):
    """An omitted or ignored part of cluster.conf. `text` gives the problem and the fix; lines count from 1."""

    line: int
    text: str
    lacks_agent: bool = False  # installing an agent would resolve it


class Independence(StrEnum):
    """The effect that a failure of a resource or its descendants has on the service."""

    NONE = "none"  # the whole service has failed
    INDEPENDENT = "independent"  # this subtree is restarted in place
    NON_CRITICAL = "non-critical"  # this subtree is stopped and the service keeps running


class SpecialAttributes(Struct, frozen=True, kw_only=True, gc=False):
    """The `__` attributes, which apply to a position in the tree rather than to the resource definition.

    Each count and its expiry time are either both positive or both 0, which means not set.
    """

    independence: Independence = Independence.NONE
    enforce_timeouts: bool = False
    max_failures: int = 0
    failure_expire_s: int = 0
    max_restarts: int = 0
    restart_expire_s: int = 0


class ResourceNode(Struct, frozen=True, kw_only=True, gc=False):
    """A resource at one position in a service's tree. `children` are in tree order.

    `parameters` holds all parameters that have a value, in metadata order. `inherited` names those taken from an
    ancestor, and `reconfig` those that can change without a restart. `actions` has only the actions that the daemon
    runs. `start_level` and `stop_level` are 1..100 as declared by the parent's agent, or 0 for the default level.
    `instance` is the name under which the agent stores the resource's state; "" means `TYPE:NAME`.
    """

    key: ResourceKey
    type: str
    name: str
    parameters: tuple[tuple[str, str], ...] = ()
    inherited: tuple[str, ...] = ()
    reconfig: tuple[str, ...] = ()
    actions: tuple[Action, ...] = ()
    children: tuple[ResourceNode, ...] = ()
    start_level: int = 0
    stop_level: int = 0
    status_word: str = "status"
    shared: bool = False  # defined in <resources>, so it may be referenced more than once
    place: SpecialAttributes = SpecialAttributes()
    instance: str = ""
    line: int = 0
    clone: Clone | None = None  # the clone that the service belongs to
    primary_actions: tuple[Action, ...] = ()  # replace `actions` while a promotable resource is promoted
    role: Role = Role.ANY  # the role that a status check must report

    def get(self, parameter: str) -> str | None:
        """Return the value of a parameter, or None if it is not set."""
        return next((value for name, value in self.parameters if name == parameter), None)


class Tree(Struct, frozen=True, kw_only=True, gc=False):
    """The resources of one service. `root` is None if the service element cannot be loaded; `findings` say why.

    `missing` holds the findings that leave the service incomplete and therefore prevent it from starting.
    """

    service: ServiceName
    root: ResourceNode | None
    findings: tuple[Finding, ...] = ()
    missing: tuple[Finding, ...] = ()
    init_on_add: bool = True  # stop the service once on every node when it is added
    destroy_on_delete: bool = True  # stop the service when it is removed


class ServiceTrees(Struct, frozen=True, kw_only=True):
    """The trees of all services, in file order. `findings` covers only the <resources> section.

    `overridden_types` lists the types for which a custom agent overrides the built-in one.
    """

    trees: tuple[Tree, ...]
    findings: tuple[Finding, ...] = ()
    overridden_types: tuple[str, ...] = ()


def get_startable_root(tree: Tree | None) -> tuple[ResourceNode | None, str]:
    """Return the tree's root and "", or None and the reason why the service cannot start completely.

    Differs from rgmanager, which skips resources that it cannot load and may run a service without its disk or
    address.
    """
    if tree is None:
        return None, "it is not in cluster.conf"
    return (None, describe_missing_resources(tree)) if tree.root is None or tree.missing else (tree.root, "")


def describe_missing_resources(tree: Tree) -> str:
    """Return a message listing the resources that cannot be loaded, or "" if the tree is complete."""
    return "; ".join(f"line {finding.line}: {finding.text}" for finding in tree.missing)


def iter_subtree(node: ResourceNode) -> Iterator[ResourceNode]:
    """Yield the resource and all its descendants in tree order, parents first."""
    yield node
    for child in node.children:
        yield from iter_subtree(child)


def find_resource(root: ResourceNode, key: ResourceKey) -> ResourceNode | None:
    """Return the resource with this key, or None if the tree has none."""
    return next((node for node in iter_subtree(root) if node.key == key), None)
