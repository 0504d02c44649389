"""Where Pacemaker's resources run, and where Standfast's scheduler would put them after an import."""

from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct

from standfast.cluster.forecast.placement_forecast import forecast_owners
from standfast.conf.instances import (
    get_configured_name,
    is_primary,
    list_instances,
    make_copy_name,
    make_primary_name,
)
from standfast.conf.load import load
from standfast.ids import NodeId, ServiceName
from standfast.pacemaker.cib import Cib, PacemakerInputError, Role
from standfast.pacemaker.translate import Translation
from standfast.pacemaker.values import parse_boolean
from standfast.wire.attributes import AttributeKind, NodeAttribute


class Subject(Struct, frozen=True, order=True):
    """A primitive, or its promoted role."""

    resource: str
    is_primary: bool = False


Places = Mapping[Subject, frozenset[str]]
"""The nodes of each subject that runs."""

NodeAttributes = Mapping[str, Mapping[str, str]]
"""Values by node and attribute name."""


def read_places(cib: Cib) -> Places:
    """Return where the resources run according to the CIB's status."""
    places: dict[Subject, frozenset[str]] = {}
    for node in cib.status:
        for active in node.active:
            for subject in {Subject(active.resource), Subject(active.resource, active.role is Role.PROMOTED)}:
                places[subject] = places.get(subject, frozenset()) | {node.name}
    return places


class ImportedCluster:
    """The result of an import, with the state that cluster.conf does not hold, as input for the scheduler.

    `subjects` are the resources that belong to a service, in the order of the CIB.
    """

    def __init__(self, cib: Cib, translation: Translation) -> None:
        """Raise PacemakerInputError if the translation is not a valid cluster.conf."""
        cluster = load("cluster.conf", translation.text.encode()).cluster
        if cluster is None:
            raise PacemakerInputError(
                "the imported cluster.conf is not valid; resolve the unsupported constructs first",
                code="pacemaker-input",
            )
        self._cluster, self._translation = cluster, translation
        self.nodeids = {node.name: node.nodeid for node in cluster.nodes}
        self._clones = {one.name: one.clone for one in cluster.rm.services if one.clone}
        self._services = {
            one.id: _add_prefix(translation.services[one.id])
            for top in cib.resources
            for one in top.list_primitives()
            if one.id in translation.services
        }
        promotable = {name for name, clone in self._clones.items() if clone.primaries}
        self.subjects = tuple(
            Subject(resource, is_role)
            for resource, service in self._services.items()
            for is_role in ((False, True) if service in promotable else (False,))
        )

    def predict_places(
        self, start: Places, online: Collection[str], transient: NodeAttributes
    ) -> Places | None:
        """Return the places in which Standfast settles, or None without quorum. The other nodes are fenced first."""
        translation = self._translation
        standby = {node for node, values in transient.items() if parse_boolean(values.get("standby", ""))}
        frozen, unpromoted = (
            set(map(_add_prefix, names)) for names in (translation.frozen, translation.unpromoted)
        )
        instances = [one.name for one in list_instances(self._cluster)]
        owners = forecast_owners(
            self._cluster,
            self._list_nodeids(online),
            dict(self._list_running(start)),
            (
                *_list_attributes(translation.node_attributes, AttributeKind.DURABLE),
                *_list_attributes(transient, AttributeKind.TRANSIENT),
            ),
            drained=self._list_nodeids({*translation.standby, *standby}),
            frozen={name for name in instances if get_configured_name(name) in frozen},
            disabled={
                name for name in instances if is_primary(name) and get_configured_name(name) in unpromoted
            },
        )
        if owners is None:
            return None
        names = {nodeid: name for name, nodeid in self.nodeids.items()}
        found: dict[tuple[ServiceName, bool], set[str]] = {}
        for instance, nodeid in owners.items():
            found.setdefault((get_configured_name(instance), is_primary(instance)), set()).add(names[nodeid])
        return {
            subject: frozenset(nodes)
            for subject in self.subjects
            if (nodes := found.get((self._services[subject.resource], subject.is_primary)))
        }

    def _list_nodeids(self, names: Collection[str]) -> list[NodeId]:
        return [nodeid for name, nodeid in self.nodeids.items() if name in names]

    def _list_running(self, places: Places) -> Iterator[tuple[ServiceName, NodeId]]:
        """Yield the instances that run, with their nodes. A service runs where one of its resources does."""
        for subject in self.subjects:
            service = self._services[subject.resource]
            for number, node in enumerate(sorted(self.nodeids.keys() & places.get(subject, ())), 1):
                if subject.is_primary:
                    if number <= self._clones[service].primaries:
                        yield make_primary_name(service, number), self.nodeids[node]
                else:
                    yield (
                        make_copy_name(service, node) if service in self._clones else service,
                        self.nodeids[node],
                    )


def _add_prefix(name: str) -> ServiceName:
    return ServiceName(f"service:{name}")


def _list_attributes(attributes: NodeAttributes, kind: AttributeKind) -> Iterator[NodeAttribute]:
    for node, values in attributes.items():
        yield from (NodeAttribute(node, name, value, kind) for name, value in values.items())
