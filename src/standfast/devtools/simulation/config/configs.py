"""The cluster.conf of a simulated cluster, as values."""

from random import Random

from msgspec import json
from msgspec.structs import replace

from standfast.checksums import compute_checksum
from standfast.conf import model
from standfast.conf.fencing.self_fencing import FenceDisk
from standfast.conf.messaging import Messaging, QuorumDevice
from standfast.conf.policy_model import Clone, Constraint, Relation, ReplicationPolicy, Role
from standfast.devtools.simulation.config.policy_configs import draw_policy
from standfast.devtools.simulation.config.structured_services import draw_services
from standfast.devtools.simulation.faults.fault import UpdateFile
from standfast.devtools.simulation.fencing.device_wiring import AGENT, build_fence_methods
from standfast.devtools.simulation.scenario import Scenario
from standfast.devtools.simulation.trees import CHECK_S, STATEFUL
from standfast.ids import InstanceKind, NodeId, ServiceName, get_instance_kind

FIRST_GUEST = 100
FENCE_DISKS = tuple(FenceDisk(f"/dev/shared{n}", f"00000000-0000-0000-0000-{n:012}") for n in range(3))
_LEASE_TOKEN_MS = 2_000  # gives a lease of about 20 s, which many faults outlast


def build_initial_config(scenario: Scenario, version: int) -> model.Cluster:
    """Return the configuration that a run begins with; `version` is its config_version."""
    rng = Random(scenario.seed if scenario.policy is None else scenario.policy)
    unfences = scenario.structural and any(device.storage for device in scenario.devices)
    nodes = tuple(
        model.ClusterNode(
            name=f"node{n}",
            nodeid=NodeId(n),
            votes=scenario.votes[n - 1] if scenario.votes else 1,
            methods=build_fence_methods(scenario.devices, NodeId(n)) or _build_pdu_fence_method(n),
            unfence=build_fence_methods(scenario.devices, NodeId(n))[0].steps if unfences else (),
        )
        for n in range(1, scenario.nodes + 1)
    )
    if not scenario.has_fence_device:
        nodes = tuple(replace(node, methods=()) for node in nodes)
    if scenario.fence_disks is not None:
        nodes = _set_fence_disks(nodes, scenario.fence_disks)
    domain = model.FailoverDomain(
        name="some",
        ordered=rng.random() < 0.5,
        restricted=rng.random() < 0.4,
        nofailback=rng.random() < 0.4,
        members=tuple(
            model.DomainMember(name=n.name, priority=rng.randint(1, 3))
            for n in rng.sample(nodes, max(1, scenario.nodes - 1))
        ),
    )
    first = FIRST_GUEST if scenario.guests else 0
    services = tuple(_generate_service(rng, scenario, k) for k in range(first, first + scenario.services))
    if scenario.wires is not None:  # client outages are checked, so nothing else may keep a service down
        services = tuple(model.Service(name=s.name, element=s.element) for s in services)
    if scenario.replication is not None:
        server = model.ResourceElement(type=STATEFUL, attributes=(("name", "db"), ("file", "/srv/db")))
        clone = Clone(copies=scenario.nodes, primaries=1, replication=scenario.replication)
        services = tuple(
            model.Service(
                name=s.name, element=replace(s.element, children=(server,)), recovery=s.recovery, clone=clone
            )
            for s in services
        )
        if scenario.reader or scenario.writer:
            name, role = service_name(1), Role.SECONDARY if scenario.reader else Role.PRIMARY
            rule = Constraint(relation=Relation.COLOCATE, service=services[0].name, role=role)
            services += (model.Service(name=name, element=_build_service_element(name, 0), rules=(rule,)),)
        services = tuple(
            replace(s, requires_fencing=k >= scenario.quorum_services) for k, s in enumerate(services)
        )
    cluster = model.Cluster(
        name="simulated",
        config_version=version,
        nodes=nodes,
        two_node=scenario.two_node,
        fence_daemon=model.FenceDaemon(
            post_join_delay_s=scenario.post_join_delay_s,
            post_fail_delay_s=scenario.post_fail_delay_s,
            power_probe=scenario.power_probe,
        ),
        messaging=Messaging(
            device=QuorumDevice(host="arbiter")
            if scenario.silent_votes and not scenario.quorum_disk
            else None,
            disk=scenario.quorum_disk,
        ),
        rm=draw_services(rng, scenario.services, scenario.quorum_services)
        if scenario.structural and scenario.policy is None
        else model.ResourceManager(domains=(domain,), services=services, status_poll_interval_s=CHECK_S),
    )
    if scenario.fence_disks is not None:
        cluster = replace(cluster, token_ms=_LEASE_TOKEN_MS)
    return cluster if scenario.policy is None else draw_policy(cluster, rng, scenario.services)


def make_placeholder_document(cluster: model.Cluster) -> str:
    """Return a placeholder for the configuration file that is equal only for equal configurations."""
    return f"version {cluster.config_version} {compute_checksum(json.encode(cluster), size=6)}"


def add_foreign_node(cluster: model.Cluster, name: str, nodeid: NodeId) -> model.Cluster:
    """Return the file of a machine that believes itself to be a node of the cluster."""
    stranger = model.ClusterNode(name=name, nodeid=nodeid)
    return replace(cluster, nodes=(*cluster.nodes, stranger), two_node=False)


def service_name(k: int) -> ServiceName:
    """Return the name of the k-th simulated service; from FIRST_GUEST on they are virtual machines."""
    return ServiceName(f"{'vm' if k >= FIRST_GUEST else 'service'}:s{k}")


def apply_config_update(cluster: model.Cluster, update: UpdateFile) -> model.Cluster:
    """Return the next version of the configuration, changed as the operator wants it."""
    version = cluster.config_version + 1
    services = cluster.rm.services
    name = service_name(update.service)
    if update.kind == "remove" and len(services) > 1:
        services = tuple(s for s in services if s.name != name)
    elif update.kind == "add" and len(services) < 6:
        extra = ServiceName(f"service:x{version}")
        services = (*services, model.Service(name=extra, element=_build_service_element(extra, 0)))
    elif update.kind == "change":
        services = tuple(
            replace(s, element=_build_service_element(s.name, version)) if s.name == name else s
            for s in services
        )
    elif update.kind == "replication":
        services = tuple(_change_replication(s, version) if s.name == name else s for s in services)
    return replace(cluster, config_version=version, rm=replace(cluster.rm, services=services))


def _change_replication(service: model.Service, version: int) -> model.Service:
    clone = service.clone
    assert clone is not None
    assert clone.replication is not None
    settings = replace(
        clone.replication,
        policy=(ReplicationPolicy.STRICT, ReplicationPolicy.DEGRADE)[version % 2],
        sync_standbys=clone.copies - clone.replication.sync_standbys,
    )
    return replace(service, clone=replace(clone, replication=settings))


def change_fence_disks(numbers: tuple[int, ...], cluster: model.Cluster) -> model.Cluster:
    """Return the next version of the configuration, with other fence disks."""
    return replace(
        cluster, config_version=cluster.config_version + 1, nodes=_set_fence_disks(cluster.nodes, numbers)
    )


def _set_fence_disks(
    nodes: tuple[model.ClusterNode, ...], numbers: tuple[int, ...]
) -> tuple[model.ClusterNode, ...]:
    step = model.FenceStep(
        device="self", agent="fence_watchdog", arguments=(("lease", "1"), ("lease_margin", "auto"))
    )
    if disks := [FENCE_DISKS[number] for number in numbers]:
        paths, uuids = ",".join(disk.path for disk in disks), ",".join(disk.uuid for disk in disks)
        step = replace(step, agent="fence_disk", arguments=(("devices", paths), ("uuids", uuids)))
    return tuple(replace(node, methods=(model.FenceMethod(name="self", steps=(step,)),)) for node in nodes)


def _build_pdu_fence_method(n: int) -> tuple[model.FenceMethod, ...]:
    return (
        model.FenceMethod(
            name="power", steps=(model.FenceStep(device=f"pdu{n}", agent=AGENT, arguments=()),)
        ),
    )


def _generate_service(rng: Random, scenario: Scenario, k: int) -> model.Service:
    name = service_name(k)
    depends = k % FIRST_GUEST > 0 and rng.random() < 0.15
    return model.Service(
        name=name,
        element=_build_service_element(name, 0),
        domain=rng.choice((None, None, "some")),
        autostart=rng.random() < 0.9,
        exclusive=scenario.services < scenario.nodes and rng.random() < 0.1,
        recovery=rng.choice((model.Recovery.RESTART, model.Recovery.RESTART, model.Recovery.RELOCATE)),
        max_restarts=rng.choice((0, 0, 2)),
        restart_expire_time_s=rng.choice((0, 30)),
        depend=service_name(k - k % FIRST_GUEST) if depends else None,
    )


def _build_service_element(name: str, edition: int) -> model.ResourceElement:
    if get_instance_kind(name) is InstanceKind.VM:
        return model.ResourceElement(
            type="vm", attributes=(("name", name), ("path", f"/etc/guests/{edition}"))
        )
    script = model.ResourceElement(
        type="script", attributes=(("name", name), ("file", f"/etc/{name}.{edition}"))
    )
    return model.ResourceElement(type="service", attributes=(("name", name),), children=(script,))
