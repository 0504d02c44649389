"""What operators decided about services, kept beside the state: a lone daemon that begins anew must not undo it.

Pure. Where a member of the cluster is left, its state has all of this; only where every daemon ended at once does a new
state begin with what its founder remembers of this boot.
"""

from msgspec import Struct, field
from msgspec.structs import replace

from standfast.cluster.state import ClusterState, Drained
from standfast.ids import ServiceName
from standfast.services.record import Flag, ServiceRecord, ServiceState
from standfast.services.sorted_records import changed
from standfast.wire.rollout import Rollout


class Decisions(Struct, frozen=True, kw_only=True):
    """The services that were disabled or frozen, and what holds for all."""

    disabled: tuple[ServiceName, ...] = ()
    enabled: tuple[ServiceName, ...] = ()  # though autostart is off
    frozen: tuple[ServiceName, ...] = ()
    locked: bool = False
    drained: tuple[Drained, ...] = ()
    rollout: Rollout | None = field(default=None, name="tour")


def decisions_in(state: ClusterState) -> Decisions:
    """Return what the state knows of operators' decisions."""
    autostart = {service.name: service.autostart for service in state.config.rm.services}
    is_off = {record.name: record.state is ServiceState.DISABLED for record in state.services}
    return Decisions(
        disabled=tuple(name for name, off in is_off.items() if off and autostart.get(name, True)),
        enabled=tuple(name for name, off in is_off.items() if not off and not autostart.get(name, True)),
        frozen=tuple(record.name for record in state.services if record.frozen),
        locked=state.locked,
        drained=state.drained,
        rollout=state.rollout,
    )


def are_kept(before: ClusterState, after: ClusterState) -> bool:
    """Whether what was decided in one state surely stands in a later one, without a look at every service."""
    is_same = (
        before.config is after.config and before.locked is after.locked and before.drained is after.drained
    )
    return (
        is_same
        and before.rollout is after.rollout
        and len(before.services) == len(after.services)
        and all(
            (old := before.service(record.name)) is not None
            and (old.state is ServiceState.DISABLED) is (record.state is ServiceState.DISABLED)
            and old.frozen is record.frozen
            for record in changed(before.services, after.services)
        )
    )


def with_decisions(state: ClusterState, decided: Decisions) -> ClusterState:
    """Return a new cluster's state with what was decided before it began."""
    services = tuple(_decided(record, decided) for record in state.services)
    rollout = decided.rollout
    if rollout is not None and rollout.goes_on:  # others may have taken it further since
        rollout = replace(rollout, step=rollout.step + 1, stopped="all daemons began anew at once")
    return replace(state, services=services, locked=decided.locked, drained=decided.drained, rollout=rollout)


def _decided(record: ServiceRecord, decided: Decisions) -> ServiceRecord:
    if record.name in decided.frozen:
        record = replace(record, flags=record.flags | int(Flag.FROZEN))
    if record.name in decided.disabled:
        because = "it was disabled before the daemon began anew"
        return replace(record, state=ServiceState.DISABLED, because=because)
    if record.name in decided.enabled:
        because = "it was enabled before the daemon began anew"
        return replace(record, state=ServiceState.STOPPED, because=because)
    return record
