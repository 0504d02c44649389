"""The records of a Pacemaker CIB, with the spellings of all schema versions normalized."""

from collections.abc import Iterator
from enum import StrEnum
from itertools import pairwise, product

from msgspec import Struct

from standfast.errors import StandfastError

INFINITY = 1_000_000  # Pacemaker's largest score


class PacemakerInputError(StandfastError):
    """A CIB or corosync.conf cannot be read. The text begins with the file's name and contains no password."""


class Source(Struct, frozen=True):
    """Identifies a construct in the report: its kind, such as "primitive", its id and its line."""

    kind: str
    id: str
    line: int
    file: str = "cib"  # or "corosync.conf"
    name: str = ""  # of an nvpair, or of one XML attribute of the element


class Role(StrEnum):
    """The role of a resource. Master and Slave are read as Promoted and Unpromoted."""

    STARTED = "Started"
    PROMOTED = "Promoted"
    UNPROMOTED = "Unpromoted"
    STOPPED = "Stopped"


class Expression(Struct, frozen=True):
    """A condition of a rule. `kind` is the element's name, such as "expression" or "date_expression"."""

    kind: str
    fields: dict[str, str]


class Rule(Struct, frozen=True, kw_only=True):
    """Conditions of which all, or with `is_or` at least one, must hold."""

    conditions: tuple[Expression | Rule, ...]
    is_or: bool = False
    score: int = 0
    score_attribute: str = ""
    role: Role | None = None


class Setting(Struct, frozen=True):
    """A name and value: an nvpair, or an XML attribute that Pacemaker treats as one."""

    source: Source
    name: str
    value: str


class SettingSet(Struct, frozen=True):
    """A block of settings that applies where its rule holds."""

    source: Source
    settings: tuple[Setting, ...]
    rule: Rule | None = None


Settings = tuple[SettingSet, ...]
"""Blocks in order of precedence: the first one that sets a name wins."""


class Operation(Struct, frozen=True, kw_only=True):
    """An <op>. `meta` begins with its XML attributes, such as timeout and on-fail."""

    source: Source
    name: str
    interval_ms: int
    role: Role | None
    meta: Settings
    parameters: Settings


class Resource(Struct, frozen=True, kw_only=True):
    """A primitive with its template applied, a group, a clone or a bundle, as `source.kind` says.

    A <master> is a clone with promotable=true.
    """

    source: Source
    description: str = ""
    standard: str = ""  # of a primitive: ocf, systemd, lsb, service or stonith
    provider: str = ""
    agent: str = ""
    parameters: Settings = ()
    meta: Settings = ()
    utilization: Settings = ()
    operations: tuple[Operation, ...] = ()
    children: tuple[Resource, ...] = ()

    @property
    def id(self) -> str:
        """The resource's id."""
        return self.source.id

    def walk(self) -> Iterator[Resource]:
        """Yield this resource and all resources inside it, in file order."""
        yield self
        for child in self.children:
            yield from child.walk()

    def list_primitives(self) -> list[Resource]:
        """Return the primitives among this resource and those inside it."""
        return [resource for resource in self.walk() if resource.source.kind == "primitive"]


class Node(Struct, frozen=True, kw_only=True):
    """A configured node. `source.id` is its name, and `attributes` are the permanent ones."""

    source: Source
    name: str
    id: str  # the corosync node ID, or a UUID or name in old clusters
    type: str = "member"
    attributes: Settings = ()
    utilization: Settings = ()


class Location(Struct, frozen=True, kw_only=True):
    """A location constraint. A plain node and score is stored as a rule on #uname."""

    source: Source
    resources: tuple[str, ...]  # tags, templates and sets are expanded
    pattern: str = ""
    rules: tuple[Rule, ...]
    discovery: str = "always"


class Colocation(Struct, frozen=True, kw_only=True):
    """Places `dependent` relative to `primary`. A constraint with sets or tags yields one record for each pair."""

    source: Source
    dependent: str
    primary: str
    score: int
    dependent_role: Role | None = None
    primary_role: Role | None = None
    node_attribute: str = "#uname"
    has_influence: bool = True


class Order(Struct, frozen=True, kw_only=True):
    """Orders two actions. A constraint with sets or tags yields one record for each pair."""

    source: Source
    first: str
    then: str
    first_action: str = "start"
    then_action: str = "start"
    kind: str = "Mandatory"  # or Optional, Serialize
    is_symmetrical: bool = True
    requires_all_copies: bool = True  # False: one copy of the clone `first` is enough
    is_alternative: bool = False  # `first` is in a set of which one member is enough


class Ticket(Struct, frozen=True):
    """A dependency of resources on a ticket."""

    source: Source
    resources: tuple[str, ...]


class FencingLevel(Struct, frozen=True, kw_only=True):
    """A fencing level for the nodes that `target`, `pattern` or `attribute` and `value` select."""

    source: Source
    index: int
    devices: tuple[str, ...]
    target: str = ""
    pattern: str = ""
    attribute: str = ""
    value: str = ""


class Alert(Struct, frozen=True):
    """An alert agent. Its recipients and parameters are not kept, because they often contain secrets."""

    source: Source
    path: str


class ActiveResource(Struct, frozen=True):
    """A primitive that runs on a node. `role` is Promoted, or else Started, also for an unpromoted copy."""

    resource: str  # without the instance number of a clone
    role: Role


class RecordedAction(Struct, frozen=True, kw_only=True):
    """A failed or pending action in a node's resource history."""

    resource: str
    action: str
    interval_ms: int
    exit_code: int


class NodeStatus(Struct, frozen=True, kw_only=True):
    """The state of a node. Only an online node has active resources."""

    name: str
    is_online: bool
    attributes: dict[str, str] = {}  # transient
    active: tuple[ActiveResource, ...] = ()
    failed: tuple[RecordedAction, ...] = ()
    pending: tuple[RecordedAction, ...] = ()


class Cib(Struct, frozen=True, kw_only=True):
    """A whole CIB. `status` is empty for a configuration without a status section."""

    schema: str = ""  # validate-with
    has_quorum: bool = False
    properties: Settings = ()
    resource_defaults: Settings = ()
    operation_defaults: Settings = ()
    nodes: tuple[Node, ...] = ()
    resources: tuple[Resource, ...] = ()
    locations: tuple[Location, ...] = ()
    colocations: tuple[Colocation, ...] = ()
    orders: tuple[Order, ...] = ()
    tickets: tuple[Ticket, ...] = ()
    fencing_levels: tuple[FencingLevel, ...] = ()
    alerts: tuple[Alert, ...] = ()
    acls: tuple[Source, ...] = ()
    expanded: tuple[Source, ...] = ()  # templates and tags, which the parser has applied
    constraints: tuple[Source, ...] = ()  # all of them, including those that yield no pair
    unread: tuple[Source, ...] = ()  # elements and attributes that the parser does not know
    status: tuple[NodeStatus, ...] = ()

    def walk_resources(self) -> Iterator[Resource]:
        """Yield every resource, parents first."""
        for resource in self.resources:
            yield from resource.walk()

    def list_dependencies(self, *, is_required: bool = False) -> list[tuple[str, str]]:
        """Return each primitive with one that depends on it by a group, a colocation or a mandatory order.

        With `is_required`, only those pairs in which the second cannot start without the first.
        """
        primitives = {
            resource.id: [part.id for part in resource.list_primitives()]
            for resource in self.walk_resources()
        }
        pairs = [pair for top in self.resources for pair in pairwise(primitives[top.id])]
        colocations = (
            colocation
            for colocation in self.colocations
            if (colocation.score == INFINITY if is_required else colocation.score)
        )
        orders = (
            order
            for order in self.orders
            if order.kind == "Mandatory"
            and (not is_required or order.first_action == order.then_action == "start")
        )
        for first, then in (
            *((colocation.primary, colocation.dependent) for colocation in colocations),
            *((order.first, order.then) for order in orders),
        ):
            pairs += product(primitives.get(first, ())[-1:], primitives.get(then, ())[:1])
        return pairs


def flatten_settings(blocks: Settings) -> dict[str, str]:
    """Return the effective values of the blocks that have no rule."""
    values: dict[str, str] = {}
    for block in blocks:
        for setting in () if block.rule else block.settings:
            values.setdefault(setting.name, setting.value)
    return values
