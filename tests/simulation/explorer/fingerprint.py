"""Decides which worlds count as the same state. Counters, times and texts never repeat, so they are left out."""

from hashlib import sha256

from msgspec import msgpack
from msgspec.structs import replace
from tests.simulation.explorer.clusters import read_edits
from tests.simulation.explorer.machine import ExploredMachine
from tests.simulation.explorer.world import ExploredWorld

from standfast.cluster.attributes.values import list_attributes
from standfast.cluster.state import ClusterState
from standfast.cluster.store import durable_store
from standfast.cluster.store.durable_store import Store
from standfast.services.state.record import ServiceRecord
from standfast.wire.bans import list_bans

_KINDS_WITH_PLAIN_VALUES = {
    durable_store.SERVICE,
    durable_store.DRAIN,
    durable_store.CONFIG,
    durable_store.WAIVER,
}


def compute_fingerprint(world: ExploredWorld) -> bytes:
    machines = world.machines.values()
    newest = set(durable_store.merge_stores(machine.disk_store for machine in machines))
    epochs = sorted({machine.epoch_kept.number for machine in machines})
    parts = [
        sorted(world.network.sides.items()),
        world.network.hosts,
        world.failed_devices,
        world.vote_holder,
        world.disturbed,
        world.acknowledged.documents,
        world.acknowledged.decisions,
    ]
    for machine in machines:
        outdated = [record.kind for record in machine.disk_store if record not in newest]
        parts += [_summarize_machine(machine), set(outdated), epochs.index(machine.epoch_kept.number)]
        if world.database:
            contained = [set(machine.log) <= set(other.log) for other in machines]
            parts += [world.database.acknowledged in machine.log, contained, machine.order.wait_for]
            parts.append(machine.stalled_source)
    if world.copies:
        parts.append(world.copies.summarize())
    return sha256(msgpack.encode(parts, order="deterministic")).digest()


def _summarize_machine(machine: ExploredMachine) -> list:
    daemon = machine.daemon
    return [
        (
            machine.is_powered,
            machine.is_armed,
            machine.fault,
            machine.is_initialized,
            replace(machine.race, now=replace(machine.race.now, settled_boot="")),
            machine.race.now.settled_boot.endswith(f"-{machine.boots}"),
            machine.disk.config_version,
            read_edits(machine.disk),
            read_edits(machine.known_disk),
        ),
        (machine.active, machine.truth, machine.trees, machine.overdue),
        [(type(task).__name__, getattr(task, "service", "")) for task in machine.blocked],
        (_summarize_store(machine.disk_store), _summarize_store(machine.boot_store)),
        daemon and (daemon.session.quorate, bool(daemon.session.evicted), len(daemon.own_work.asked)),
        machine.state and _summarize_state(machine.state),
    ]


def _summarize_store(store: Store) -> list:
    return [
        (
            record.kind,
            record.name,
            bool(record.permanent),
            record.kind in _KINDS_WITH_PLAIN_VALUES and record.value,
        )
        for record in store
        if record.value
    ]


def _summarize_state(state: ClusterState) -> list:
    return [
        [
            (member.nodeid, member.status, member.leaving, bool(member.store_error))
            for member in state.members
        ],
        [(victim.nodeid, victim.incarnation is None, victim.evicted) for victim in state.fence.victims],
        [_summarize_service(record) for record in state.services],
        [
            (
                type(request).__name__,
                [getattr(request, name, None) for name in ("operation", "service", "nodeid")],
            )
            for request in state.requests
        ],
        [
            (
                replicas.is_verified,
                replicas.is_durable,
                record.primary.node,
                record.deposed,
                [copy.node for copy in record.standbys],
            )
            for replicas in state.replicas.values()
            if (record := replicas.record)
        ],
        [(count.service, count.times > 1) for count in state.fail_counts],
        state.halt and (state.halt.begun, state.halt.keeps_members, bool(state.halt.failure)),
        (
            state.ballot,
            state.kept,
            state.drained,
            list_bans(list_attributes(state)),
            state.locked,
            bool(state.maintenance),
            state.awaited_configs,
        ),
    ]


def _summarize_service(record: ServiceRecord) -> tuple:
    return (
        (record.state, record.owner or record.last_owner, record.flags, record.may_run_on, record.parked),
        (record.home, record.failed_on, record.retry_at_ms is None, record.debug_node),
        (record.definition, record.running_definition, record.takes_from, record.leftovers),
        record.intent and (record.intent.goal, record.intent.target, record.intent.tried),
    )
