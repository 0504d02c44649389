"""Keeps work out of the moment of a planned switchover in which clients cannot write."""

import asyncio
from collections.abc import Callable

from msgspec import Struct

from standfast.cluster.participant import Participant
from standfast.cluster.replicas.clone_view import CloneView
from standfast.cluster.replicas.primary_followers import may_take_claimed_address
from standfast.cluster.replicas.switchover import is_switchover_planned, list_primary_addresses
from standfast.ids import ServiceName
from standfast.services.state.record import ServiceState
from standfast.wire.replica_agent import ReplicaOrder

OUTAGE_S_MAX = 2.0  # a switchover that takes longer gets no shortcuts
POLL_S = 0.1


class _Demotion(Struct, frozen=True):
    node: str | None
    seen_s: float  # when it was last seen pending
    addresses: frozenset[ServiceName]  # that have run beside the primary


class SwitchoverOutages:
    """Remembers the last planned demotion of each replicated clone, on any node."""

    def __init__(self, get_participant: Callable[[], Participant]) -> None:
        self._get_participant = get_participant
        self._loop = asyncio.get_running_loop()
        self._demotions: dict[ServiceName, _Demotion] = {}

    def observe_state(self) -> None:
        """Record the demotions that are pending now."""
        if (state := self._get_participant().session.state) is None:
            return
        for clone in state.replicas:
            if is_switchover_planned(state, view := CloneView(state, clone)):
                held = frozenset(
                    record.name for record in list_primary_addresses(state, view) if record.owner
                )
                earlier = self._demotions[clone].addresses if clone in self._demotions else held
                self._demotions[clone] = _Demotion(view.owner, self._loop.time(), held | earlier)
            elif not self._find_recent(clone):
                self._demotions.pop(clone, None)

    def is_address_released(self, service: ServiceName) -> bool:
        """Return True for a starting virtual IP that needs no probe, because the former primary has given it up.

        That node has just removed the address in a switchover, or was replaced without its stop.
        """
        if (state := self._get_participant().session.state) is None:
            return False
        if may_take_claimed_address(state, service):
            return True
        if state.fence.victims:
            return False
        return any(service in found.addresses for found in map(self._find_recent, self._demotions) if found)

    async def wait_for_clients(self, clone: ServiceName, order: ReplicaOrder) -> None:
        """Wait until clients can write again, unless their commits need this order.

        That postpones the new primary's first report, and the former primary's start if another standby can confirm.
        """
        if (demotion := self._find_recent(clone)) is None or order.is_switchover:
            return
        is_waiting = order.is_replaceable if demotion.node == order.node else order.is_primary
        is_waiting = is_waiting and self._is_successor_starting(clone)
        while is_waiting:  # the last round lets the clients reconnect
            is_waiting = self._is_successor_starting(clone)
            await asyncio.wait([self._loop.create_future()], timeout=POLL_S)

    def _find_recent(self, clone: ServiceName) -> _Demotion | None:
        demotion = self._demotions.get(clone)
        return demotion if demotion and self._loop.time() - demotion.seen_s < OUTAGE_S_MAX else None

    def _is_successor_starting(self, clone: ServiceName) -> bool:
        state, demotion = self._get_participant().session.state, self._find_recent(clone)
        if state is None or demotion is None or clone not in state.replicas:
            return False
        view, addresses = CloneView(state, clone), filter(None, map(state.service, demotion.addresses))
        is_unreachable = any(record.state is not ServiceState.STARTED for record in addresses)
        return view.is_promoting or (view.is_promoted and is_unreachable)
