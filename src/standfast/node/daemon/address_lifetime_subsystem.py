"""Decides which virtual IPs expire unless this daemon renews them, and renews them.

A service with requires=quorum fails over without fencing, but its start waits while the old node's kernel answers for
the address. A lifetime makes that kernel remove the address once the daemon hangs or is dead.

An address has a lifetime only while both of these hold:

- Another node would take it over (`forecast_takeovers`). Otherwise its expiry would turn a hung daemon into an outage.
- This daemon intends to keep renewing it. The next one may start late, or belong to a release that does not renew.

Renewals run in the event loop, like the heartbeats by which the other nodes judge this daemon. They start no program
and use no disk. See docs/dev/decisions/address-lifetimes.md.
"""

import asyncio
import math
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import override

from standfast.cluster.explanation.takeover_forecast import forecast_takeovers
from standfast.cluster.state import ClusterState
from standfast.conf.corosync.timers import compute_stall_tolerance_ms
from standfast.conf.model import Cluster
from standfast.ids import ServiceName
from standfast.node.agents.executor import AgentCommand, AgentExecutorProtocol, AgentOutcome
from standfast.node.agreed_timers import get_effective_config
from standfast.node.daemon.exit_reason import Detached, ExitReason, Restarting
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.startup_inputs import StartupInputs
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.services.address_lifetimes import (
    AddressLifetimes,
    VirtualIp,
    normalize_address,
    read_virtual_ip,
)
from standfast.node.services.trees import TreeStore
from standfast.node.services.walker import ListRunningTrees
from standfast.resources.agent_call import AgentOperation
from standfast.resources.resource import iter_subtree
from standfast.services.defects import DefectBoundary
from standfast.services.identity_cache import cache_by_identity
from standfast.wire.agent_calls import ADDRESSES_VARIABLE

RENEWAL_S = 2.0
LIFETIME_S_MIN = 15  # longer than RENEWAL_S plus the cluster's grace period for a daemon restart
STALL_MARGIN_S = 5  # by which the lifetime exceeds the stall tolerance
PAUSE_S = 0.05  # minimum interval between updates, even while many addresses start
PAUSE_FACTOR = (
    20  # the interval also lasts this many times as long as the last check, which bounds their CPU time
)


def compute_lifetime_s(config: Cluster) -> int:
    """Return the lifetime of an address. It outlasts every stall of the daemon or the machine that the cluster tolerates."""
    return max(LIFETIME_S_MIN, math.ceil(compute_stall_tolerance_ms(config) / 1000) + STALL_MARGIN_S)


def keep_inherited_addresses(setup: StartupInputs) -> None:
    """Make the addresses of a crashed daemon permanent until this one has joined and adopted them. Raises OSError."""
    if not setup.found_running:
        return
    roots = (root for _, root in TreeStore(setup.paths.running_trees, setup.me.boot_id).load())
    if inherited := {
        address for root in roots for address in map(read_virtual_ip, iter_subtree(root)) if address
    }:
        with closing(AddressLifetimes(setup.paths.prefix)) as lifetimes:
            lifetimes.make_inherited_permanent(inherited)


class AddressLifetimeSubsystem(Subsystem):
    """Updates the lifetimes periodically, and soon after anything that can change which addresses need one."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self.list_running_trees: ListRunningTrees = tuple  # set once the service manager exists
        self._get_participant = runtime.get_participant
        self._lifetimes = AddressLifetimes(runtime.setup.paths.prefix)
        self._loop = asyncio.get_running_loop()
        self._wanted: set[VirtualIp] = set()
        self._stopping = Counter[str]()
        self._renewal: asyncio.TimerHandle | None = None
        self._check: asyncio.TimerHandle | None = None
        self._next_check_s = 0.0
        self._takeovers: frozenset[ServiceName] = frozenset()
        self._forecast_state: ClusterState | None = None  # that `_takeovers` was computed from
        self._has_new_address = False
        self._is_closed = False
        self._lifetime_s = LIFETIME_S_MIN
        self._lifetime_config: Cluster | None = None  # that `_lifetime_s` was computed from

    @override
    def handle_state_change(self) -> None:
        """Check soon whether other addresses need a lifetime now."""
        state = self._get_participant().session.state
        is_relevant = self._wanted or (state is not None and _has_floating_services(state.config))
        if is_relevant and self._check is None and not self._is_closed:
            self._check = self._loop.call_at(self._next_check_s, self._update_if_changed)

    @contextmanager
    def observe_agent(self, command: AgentCommand) -> Iterator[None]:
        """Leave a service's addresses alone while an agent removes any, and give a lifetime to those that one has added."""
        if command.program != "ip" or command.arguments[0] == AgentOperation.STATUS:
            yield
        elif command.arguments[0] == AgentOperation.STOP:
            listed = dict(command.environment).get(ADDRESSES_VARIABLE, "").split()
            addresses = Counter(map(normalize_address, listed))
            self._stopping += addresses
            try:
                yield
            finally:
                self._stopping -= addresses
        else:
            yield
            self._has_new_address = True
            self.handle_state_change()

    @override
    async def close(self, exit_reason: ExitReason) -> None:
        """Make the addresses permanent if the services are meant to outlive this daemon. Otherwise they expire."""
        self._is_closed = True
        for timer in filter(None, (self._renewal, self._check)):
            timer.cancel()
        if isinstance(exit_reason, Restarting | Detached):
            self._lifetimes.update((), self._lifetime_s)
        self._lifetimes.close()

    def _update_if_changed(self) -> None:
        self._check, began_s = None, time.thread_time()
        is_changed = self._list_wanted() != self._wanted
        pause_s = min(RENEWAL_S, max(PAUSE_S, PAUSE_FACTOR * (time.thread_time() - began_s)))
        self._next_check_s = self._loop.time() + pause_s
        if is_changed or self._has_new_address:
            self._update()

    def _update(self) -> None:
        self._wanted, self._has_new_address = self._list_wanted(), False
        if self._wanted and (state := self._get_participant().session.state) is not None:
            self._follow_timers(state)
        self._lifetimes.update(self._wanted, self._lifetime_s, self._stopping)
        if self._renewal is not None:
            self._renewal.cancel()
        if self._wanted or self._lifetimes.has_expiring:
            self._renewal = self._loop.call_later(RENEWAL_S, self._update)

    def _follow_timers(self, state: ClusterState) -> None:
        if state.config is not self._lifetime_config:
            self._lifetime_config = state.config
            self._lifetime_s = compute_lifetime_s(get_effective_config(state))

    def _list_wanted(self) -> set[VirtualIp]:
        """Return the addresses that this node runs, or is starting, for the services that another would take over."""
        wanted = set[VirtualIp]()
        for root, started in self.list_running_trees():
            if f"{root.type}:{root.name}" in self._forecast_takeovers():
                keys = set(started)
                nodes = (node for node in iter_subtree(root) if node.key in keys)
                wanted.update(filter(None, map(read_virtual_ip, nodes)))
        return wanted

    def _forecast_takeovers(self) -> frozenset[ServiceName]:
        """Return the forecast for the current state. A node without a state knows of no successor."""
        session = self._get_participant().session
        if session.state is None:
            return frozenset()
        if session.state is not self._forecast_state:
            self._forecast_state = session.state
            with DefectBoundary("forecasting a takeover"):
                self._takeovers = forecast_takeovers(session.state, session.me.nodeid)
        return self._takeovers


class ObservedExecutor:
    """Runs the agents of services, and tells the lifetime subsystem about each call."""

    def __init__(self, executor: AgentExecutorProtocol, lifetimes: AddressLifetimeSubsystem) -> None:
        self.hung, self.slots = executor.hung, executor.slots
        self._executor = executor
        self._lifetimes = lifetimes

    async def run(self, command: AgentCommand, cancel: asyncio.Future[None]) -> AgentOutcome:
        """Run one agent until it exits, times out or is cancelled."""
        with self._lifetimes.observe_agent(command):
            return await self._executor.run(command, cancel)

    async def terminate_orphans(self) -> None:
        """Terminate the agents that an earlier daemon left running."""
        await self._executor.terminate_orphans()


@cache_by_identity
def _has_floating_services(config: Cluster) -> bool:
    """Return True if a service with requires=quorum can move. The copies of a clone cannot."""
    return any(not service.requires_fencing and service.clone is None for service in config.rm.services)
