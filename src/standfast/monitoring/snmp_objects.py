"""Maps the cluster status to REDHAT-CLUSTER-MIB objects, with the codes and strings of the RHCS snmpd module.

Pure. The MIB is monitoring/REDHAT-CLUSTER-MIB.txt.
"""

from collections.abc import Iterator, Sequence

from msgspec import Struct

from standfast.alerting.conditions import is_started
from standfast.conf.instances import get_configured_name
from standfast.monitoring.daemon_poll import PollResult
from standfast.wire.control.protocol import NodeStatus, ServiceStatus, Status
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.health import ServiceCondition

Oid = tuple[int, ...]
Value = int | str

ROOT: Oid = (1, 3, 6, 1, 4, 1, 2312, 8)
NUMBERS_MAX = 128  # maximum OID length (RFC 2578); rows with longer names are omitted
MIB_VERSION = 1

_HEALTHY = (1, "All services and nodes functional")
_STOPPED = (32, "Cluster stopped")
_NODE_STATES = ("Participating in cluster", "Running, but not participating in cluster", "Not running")
_SERVICE_STATES = ("running", "stopped", "failed")


class _Service(Struct, frozen=True):
    name: str
    code: int  # index into _SERVICE_STATES
    mode: str
    node: str


def build_mib_objects(look: PollResult) -> dict[Oid, Value]:
    """Return all objects. Without a daemon there are the scalars alone, which say that the cluster is stopped."""
    status = look.status
    nodes = () if status is None else sorted(status.nodes, key=lambda node: node.name)
    services = _list_services(look)
    found: dict[Oid, Value] = {(*ROOT, 1, 1, 0): MIB_VERSION}
    for number, value in enumerate(_build_scalars(status, nodes, services), 1):
        found[*ROOT, 2, number, 0] = value
    for node in nodes:
        code = _get_node_status_code(node, quorate=status is not None and status.quorate)
        own = [service.name for service in services if service.node == node.name]
        found.update(_build_row(1, node.name, code, _NODE_STATES[code], len(own), ", ".join(own)))
    for listed in services:
        found.update(
            _build_row(2, listed.name, listed.code, _SERVICE_STATES[listed.code], listed.mode, listed.node)
        )
    return found


def _build_scalars(
    status: Status | None, nodes: Sequence[NodeStatus], services: Sequence[_Service]
) -> Iterator[Value]:
    quorate = status is not None and status.quorate
    present = [node.name for node in nodes if _get_node_status_code(node, quorate=quorate) == 0]
    absent = [node.name for node in nodes if node.name not in present]
    running, stopped, failed = (
        [service.name for service in services if service.code == code] for code in range(3)
    )
    conditions = (
        (2, "Some services failed", failed),
        (4, "Some services not running", stopped),
        (8, "Some nodes unavailable", absent),
        (16, "Not quorate", not quorate),
    )
    holding = [(code, words) for code, words, holds in conditions if holds] or [_HEALTHY]
    if status is None:
        holding = [_STOPPED]
    election = None if status is None else status.election
    yield "" if status is None else status.cluster
    yield sum(code for code, _ in holding)
    yield ", ".join(words for _, words in holding)
    yield 0 if election is None else election.quorum
    yield 0 if election is None else election.total_votes
    yield int(quorate)
    everything = ([node.name for node in nodes], present, absent, [service.name for service in services])
    for names in (*everything, running, stopped, failed):
        yield len(names)
        yield ", ".join(names)
    yield 0 if status is None else status.config_version


def _get_node_status_code(node: NodeStatus, *, quorate: bool) -> int:
    """Return a node's status code. Without quorum no daemon is active, but reachable nodes still count as members."""
    if not node.online:
        return 2
    return 0 if node.manager or not quorate else 1


def _list_services(look: PollResult) -> list[_Service]:
    """List the configured services. Without quorum none of them is running."""
    known = (
        {} if look.status is None else {row.name: row for row in list_all_rows(look.status) if not row.idle}
    )
    configured = () if look.monitoring is None else look.monitoring.services
    modes = {service.name: "automatic" if service.autostart else "manual" for service in configured}
    names = known.keys() | modes.keys()
    found = []
    for name in names:
        kind, _, short = name.partition(":")
        is_taken = kind != "service" and f"service:{short}" in names
        service = known.get(name)
        code, node = 1, ""
        if service is not None and _is_running(service):
            code, node = 0, service.owner or ""
        elif service is not None and service.condition == ServiceCondition.FAILED:
            code = 2
        found.append(
            _Service(name if is_taken else short, code, modes.get(get_configured_name(name), ""), node)
        )
    return sorted(found, key=lambda service: service.name)


def _is_running(service: ServiceStatus) -> bool:
    """Return True if a service runs. As in RHCS, one that is starting on a node counts."""
    return is_started(service) or (
        service.condition == ServiceCondition.STARTING and service.state == "starting"
    )


def _build_row(table: int, name: str, *values: Value) -> dict[Oid, Value]:
    index = (len(name.encode()), *name.encode())
    row = {(*ROOT, 3, table, 1, column, *index): value for column, value in enumerate((name, *values), 1)}
    return {oid: value for oid, value in row.items() if len(oid) <= NUMBERS_MAX}
