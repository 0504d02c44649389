"""The cluster.conf under construction, which the steps of the translation fill in."""

import re
from collections.abc import Iterable, Mapping

from msgspec import Struct, field

from standfast.conf.syntax.document import Comment, Element
from standfast.pacemaker.cib import Cib, Resource, Source
from standfast.pacemaker.findings import FindingLog
from standfast.pacemaker.settings import SettingResolver, SettingView

NODE_NAME_ATTRIBUTE = "#uname"
ATTRIBUTE_NAME = re.compile(
    r"(?!xmlns|__)[A-Za-z_][A-Za-z0-9_.-]*"
)  # what an element of cluster.conf can carry

Attributes = Mapping[str, str | int | None]
"""XML attributes. Those with the value None are omitted."""


class NodeDraft(Struct, kw_only=True):
    """A <clusternode>. `attributes` are its permanent attributes in the CIB."""

    source: Source
    name: str
    cib_id: str = ""
    attributes: dict[str, str] = {}
    xml: dict[str, str | int | None] = {}
    children: list[Element] = []


class Member(Struct, frozen=True):
    """A primitive with its meta attributes, including those that it inherits."""

    resource: Resource
    meta: SettingView


class ServiceDraft(Struct, kw_only=True, eq=False):
    """A <service>, and the <clone> around it."""

    name: str
    top: Resource  # the top-level resource that it comes from
    members: list[Member]
    copies: int | None = None  # None outside a clone
    primaries: int = 0
    is_interleaved: bool = False
    stickiness: int = 0
    clone_xml: dict[str, str | int | None] = {}
    xml: dict[str, str | int | None] = {}
    rules: list[Element] = []
    resources: list[Element] = []
    leaders: list[tuple[ServiceDraft, bool]] = []  # required colocations; True: with the primary role
    preference_scores: list[int] = []  # of its preferred colocations
    has_dependents: bool = False

    @property
    def is_clone(self) -> bool:
        """Whether the service is in a <clone>."""
        return self.copies is not None

    @property
    def ids(self) -> list[str]:
        """The ids of its primitives."""
        return [member.resource.id for member in self.members]


class ClusterState(Struct, kw_only=True):
    """What the CIB configures, but Standfast keeps outside cluster.conf."""

    standby: list[str] = []
    frozen: list[str] = []
    unpromoted: list[str] = []
    is_in_maintenance: bool = False
    node_attributes: dict[str, dict[str, str]] = {}
    cluster_attributes: dict[str, str] = {}


class Draft(Struct, kw_only=True):
    """The whole file, with the input and the findings so far."""

    cib: Cib
    log: FindingLog
    resolver: SettingResolver
    properties: SettingView
    resources: dict[str, Resource]  # all of them, by id
    has_fencing: bool = True
    has_capacity: bool = False
    has_quorum_device: bool = False
    xml: dict[str, str | int | None] = {}
    nodes: list[NodeDraft] = []
    sections: list[Element] = []  # the elements before <clusternodes>
    fence_devices: list[Element] = []
    domains: list[Element] = []
    services: list[ServiceDraft] = []
    services_by_id: dict[
        str, list[ServiceDraft]
    ] = {}  # in start order; several only for a group that was split
    replaced: dict[
        str, bool
    ] = {}  # by id: True for fence devices, False for daemons that Standfast runs itself
    stopped_daemons: list[str] = []  # the ids of replaced daemons that Pacemaker keeps stopped
    check_intervals_s: set[int] = set()
    state: ClusterState = field(default_factory=ClusterState)
    notes: list[str] = []
    origins: dict[int, tuple[Element, Source]] = {}  # by the element's identity

    def build_element(
        self,
        name: str,
        attributes: Attributes,
        children: Iterable[Element | Comment] = (),
        origin: Source | None = None,
    ) -> Element:
        """Return an element. A validation error in it is reported for `origin`, or for that of an ancestor."""
        pairs = tuple((key, str(value)) for key, value in attributes.items() if value is not None)
        element = Element(name=name, attributes=pairs, children=tuple(children))
        if origin:
            self.origins[id(element)] = element, origin
        return element

    def list_primitive_ids(self, *ids: str) -> list[str]:
        """Return the primitives that these resources consist of."""
        return [resource.id for name in ids for resource in self.resources[name].list_primitives()]

    def list_service_primitive_ids(self) -> list[str]:
        """Return the primitives of all services."""
        return [resource_id for service in self.services for resource_id in service.ids]


def build_comment(text: str) -> Comment:
    """Return a one-line XML comment with any text."""
    return Comment(f" {re.sub('-(?=-)', '- ', ' '.join(text.split()))} ")
