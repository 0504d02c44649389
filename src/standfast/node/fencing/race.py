"""Collects the inputs that decide a two-node fence race: connectivity to clients, precedence and stored history.

The decision rule is in cluster/fencing/fence_race.py.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from ipaddress import ip_address, ip_interface
from itertools import chain
from pathlib import Path
from threading import Lock

from msgspec import json
from msgspec.structs import replace

from standfast.cluster.fencing.fence_deferral import find_fence_deferral
from standfast.cluster.fencing.fence_race import decide_fence_race
from standfast.cluster.fencing.fence_race_history import (
    FenceRaceHistories,
    clear_attempts,
    find_two_node_peer,
    has_just_started,
    record_clean_shutdown,
    record_responding_router,
    resume_history,
    set_stopping,
    update_fence_race_history,
)
from standfast.cluster.state import ClusterState
from standfast.conf.model import Cluster, ClusterNode, ResourceElement
from standfast.decoding import UnreadableError, from_json
from standfast.engine.corosync.blocking import call_in_thread_with_timeout
from standfast.engine.corosync.corosync_library import CorosyncError
from standfast.errors import StandfastError
from standfast.fencing import two_node_race
from standfast.fencing.domain import Victim
from standfast.ids import NodeId
from standfast.linux.diskless_node import is_diskless, is_race_history_confirmed
from standfast.linux.files import read_typed_json, replace_or_overwrite_file
from standfast.linux.icmp_echo import answers_echo
from standfast.node.agents.executor import AgentCommand, AgentExecutor
from standfast.node.corosync.active_key import read_active_fingerprint
from standfast.node.corosync.partial_split import query_peer_node_lists
from standfast.node.fencing.devices import FenceDeviceController
from standfast.node.fencing.startup_grace import is_node_reachable
from standfast.node.files.node_paths import NodePaths
from standfast.resources.ocf_agents import list_ocf_resources
from standfast.wire.agent_calls import LOOK_AROUND
from standfast.wire.checksum import encode_with_checksum
from standfast.wire.client_reachability import BYTES_MAX, LookAround, NetworkProbe

KEY_QUERY_S_MAX = 3.0
ROUTER_S = 30.0  # interval between router probes while the peer is a member
TOKENS = 2.5  # minimum of that interval in token timeouts; an isolated node may not detect the loss sooner
RESET_AFTER_S = 1800.0  # surviving this long after fencing an unseen peer shows that there is no fence loop
PROBE_MS_MAX = 2_000  # timeout of the network probe, which normally takes 0.1 s
LISTEN_MS = 1_500  # longer than the interval at which a machine repeats an ARP request
SILENT_ROUNDS = 3  # a peer is silent if it answers none of this many rounds of probes
ECHO_S_MAX = 5.0
WRITE_S_MAX = 10.0
_OFF = frozenset(("0", "no", "off", "false"))  # values of monitor_link

logger = logging.getLogger(__name__)


class FenceRaceArbiter:
    """Decides whether this node fences its peer first, second or not at all in a two-node cluster."""

    def __init__(
        self,
        me: NodeId,
        executor: AgentExecutor,
        devices: FenceDeviceController,
        *,
        path: str,
        paths: NodePaths,
        state: Callable[[], ClusterState | None],
        addresses: Callable[[], dict[NodeId, tuple[str, ...]]],
    ) -> None:
        """`path` is the program search path, and `addresses` returns node addresses."""
        self._me = me
        self._executor = executor
        self._devices = devices
        self._path = path
        self._file = paths.race_history
        self._where = str(paths.cluster_conf)
        self._state = state
        self._addresses = addresses
        self._written = read_race_history(self._file)
        self._prefix = paths.prefix
        self._memory = resume_history(self._written, can_store=True)
        self._has_peer_answered = (
            False  # since this node started; one lost probe must not get the peer fenced
        )
        self._write_lock = Lock()
        self._changed = asyncio.Event()
        self._loop = asyncio.get_running_loop()
        self._fenced_at: float | None = None  # when an open race ended with the fencing of the peer
        self._has_met = False
        # The last probes with the peer as a member. The latest may have run after a failure, before its detection.
        self._earlier_probes: deque[NetworkProbe] = deque(maxlen=2)

    def handle_state_change(self, state: ClusterState | None) -> None:
        """Update the race history from the current cluster state."""
        if state is None:
            return
        self._update_history(update_fence_race_history(self._memory, state, self._me))
        if state.config.two_node:
            was_paired, self._has_met = self._has_met, self._is_two_node_peer_member(state)
            if self._has_met and not was_paired:
                self._changed.set()  # probe the router now, before a partition can occur
            if state.fence.victims or not self._memory.now.tries:
                self._fenced_at = None
            elif self._fenced_at is None:
                self._fenced_at = self._loop.time()

    def forget_full_stop(self) -> None:
        """Allow fencing again on a node that went down during a full stop."""
        self._update_history(set_stopping(self._memory, is_stopping=False))

    async def run(self) -> None:
        """Save changes of the race history and probe the router periodically, until cancelled."""
        try:
            await self._monitor_router()
        finally:
            self._update_history(record_clean_shutdown(self._memory, self._state()))
            await self._save_history()

    async def _monitor_router(self) -> None:
        was_silent, due_at = False, 0.0
        while True:
            await self._save_history()
            state = self._state()
            if state is not None and self._is_two_node_peer_member(state) and self._loop.time() >= due_at:
                connectivity = await self._probe_network(state, (), self._loop.create_future())
                if connectivity.networks is not None:
                    self._earlier_probes.append(connectivity)
                if (
                    connectivity.router_answers
                    or was_silent
                    or connectivity.router != self._memory.now.router
                ):
                    self._update_history(
                        record_responding_router(
                            self._memory, connectivity.router if connectivity.router_answers else ""
                        )
                    )
                was_silent = not connectivity.router_answers
                due_at = self._loop.time() + max(ROUTER_S, TOKENS * state.config.token_ms / 1000)
                continue
            if self._fenced_at is not None and self._loop.time() > self._fenced_at + RESET_AFTER_S:
                self._fenced_at = None
                self._update_history(FenceRaceHistories(clear_attempts(self._memory.now)))
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(ROUTER_S):
                    await self._changed.wait()
            self._changed.clear()

    async def decide_race(
        self, node: ClusterNode, number: int, cancel: asyncio.Future[None]
    ) -> two_node_race.RaceDecision | None:
        """Return this node's verdict for attempt `number` on a victim, or None if a majority has decided."""
        state, victim = self._state(), node.nodeid
        record = None if state is None else state.fence.victim(victim)
        if state is None or record is None:
            return None
        self.handle_state_change(state)
        if record.incarnation is None:
            await self._save_history()  # this node must know of the race if it is fenced in return
        verdict = await self._compute_verdict(state, record, cancel, is_off=False)
        # After a loss, the first attempt leaves the device to the peer, since some devices allow only one session.
        if (
            verdict is not None
            and verdict.stance is two_node_race.RaceAction.STAND_BACK
            and (number > 1 or record.incarnation is None)
            and await self._is_reported_off(node, cancel)
        ):
            verdict = await self._compute_verdict(state, record, cancel, is_off=True)
        if verdict is not None:
            logger.info("fence.race", extra={"stance": verdict.stance.value, "reason": verdict.because})
        return verdict

    async def _is_reported_off(self, node: ClusterNode, cancel: asyncio.Future[None]) -> bool:
        """Return True if any method reports the node as off. A BMC that has lost power with it reports nothing."""
        for method in node.methods:
            if await self._devices.is_powered_off(replace(node, methods=(method,)), cancel):
                return True
        return False

    async def _compute_verdict(
        self, state: ClusterState, record: Victim, cancel: asyncio.Future[None], *, is_off: bool
    ) -> two_node_race.RaceDecision | None:
        victim = record.nodeid
        deferral = find_fence_deferral(state, self._me, victim, self._memory.now, is_off=is_off)
        if deferral is not None or find_two_node_peer(state, self._me) != victim:
            return deferral
        if is_off:
            return two_node_race.PEER_IS_OFF
        seen = await self.probe_connectivity(state, (), cancel)
        # The peer's answer matters only to a node that has lost its router, and a silent peer is slow to probe.
        if seen.router is two_node_race.RouterStatus.LOST:
            seen = await self.probe_connectivity(state, self._list_peer_addresses(state, victim), cancel)
        if has_just_started(self._memory, state, self._me, record):
            for _ in range(1 if self._memory.may_have_lost else SILENT_ROUNDS):
                if not self._has_peer_answered:
                    self._has_peer_answered = await self._may_be_serving(state, victim, cancel)
            seen = replace(seen, other_may_serve=self._has_peer_answered)
        return decide_fence_race(state, self._me, record, self._assess_history(), seen)

    def _assess_history(self) -> FenceRaceHistories:
        """Return the history for a decision. A diskless node can store it only while a boot server confirms it."""
        if is_diskless(self._prefix) and not is_race_history_confirmed(self._prefix):
            return replace(self._memory, may_have_lost=True)
        return self._memory

    async def _may_be_serving(self, state: ClusterState, peer: NodeId, cancel: asyncio.Future[None]) -> bool:
        """Return True if a virtual IP answers, or the peer's machine does and could serve without one."""

        async def probe(addresses: tuple[str, ...]) -> NetworkProbe:
            request = LookAround(services=list_virtual_ips(config), others=addresses, on_all_links=True)
            return await probe_network(self._executor, self._path, request, cancel)

        config = state.config
        found = await probe(list_virtual_ips(config))
        if found.other_answers:
            return True
        services = [tuple(_iter_virtual_ips((s.element,), config.rm.resources)) for s in config.rm.services]
        if config.dlm is None and two_node_race.are_all_observable(services, found):
            return False
        # A firewall can drop the cluster's port and ping. It cannot drop ARP, which does not pass a router.
        addresses = self._addresses().get(peer, ())
        return bool((await probe(addresses)).other_answers) or any(
            await asyncio.gather(is_node_reachable(config, peer, self._where), *map(_answers_ping, addresses))
        )

    async def probe_connectivity(
        self, state: ClusterState, others: tuple[str, ...], cancel: asyncio.Future[None]
    ) -> two_node_race.Connectivity:
        """Probe the network and the peer's addresses `others`, and compare the result with that before the loss."""
        router = self._memory.now.router
        probe = await self._probe_network(state, others, cancel)
        is_unconfigured = two_node_race.has_lost_service_network(
            self._earlier_probes, probe, _list_monitored_ips(state)
        )
        return two_node_race.Connectivity(
            has_link=probe.has_link and not is_unconfigured,
            router=_classify_router(probe, router),
            other_answers=probe.other_answers,
        )

    async def is_network_silent(self, state: ClusterState, cancel: asyncio.Future[None]) -> bool:
        """Return True if no other machine is heard on the links of the virtual IPs within LISTEN_MS."""
        request = LookAround(services=_list_monitored_ips(state), listen_ms=LISTEN_MS)
        return (await probe_network(self._executor, self._path, request, cancel)).is_silent

    def _is_two_node_peer_member(self, state: ClusterState) -> bool:
        other = find_two_node_peer(state, self._me)
        return other is not None and state.member(other) is not None

    def _update_history(self, memory: FenceRaceHistories) -> None:
        self._memory = memory
        if memory.now != self._written:
            self._changed.set()

    async def _save_history(self) -> None:
        past = self._memory.now
        if past == self._written:
            return
        self._written = past
        try:
            await call_in_thread_with_timeout(self._write_history, WRITE_S_MAX)
        except (OSError, TimeoutError) as failure:
            logger.warning("race.not-kept", extra={"file": str(self._file), "reason": str(failure)})
            if past.tries:  # the next boot would not know of the race, and the fencings would never end
                self._memory = replace(self._memory, may_have_lost=True)

    def _write_history(self) -> None:
        """Write and fsync the latest history, since the peer may be about to cut the power. Raises OSError."""
        with self._write_lock:  # an earlier write may still be waiting for the disk
            replace_or_overwrite_file(self._file, encode_with_checksum(self._written), durable=True)

    def _list_peer_addresses(self, state: ClusterState, victim: NodeId) -> tuple[str, ...]:
        """Return the addresses at which the peer could respond: its own, and the virtual IPs of its services."""
        owned = {record.name for record in state.services if record.owner == victim}
        services = [s.element for s in state.config.rm.services if s.name in owned]
        return (*self._addresses().get(victim, ()), *_iter_virtual_ips(services, state.config.rm.resources))

    async def _probe_network(
        self, state: ClusterState, others: tuple[str, ...], cancel: asyncio.Future[None]
    ) -> NetworkProbe:
        """Probe the local links, the router and the addresses `others`. Anything that cannot be determined is unknown."""
        request = LookAround(services=_list_monitored_ips(state), others=others)
        probe = await probe_network(self._executor, self._path, request, cancel)
        node_addresses = chain.from_iterable(self._addresses().values())
        return two_node_race.ignore_own_router(probe, (*node_addresses, *list_virtual_ips(state.config)))


async def probe_network(
    executor: AgentExecutor, path: str, request: LookAround, cancel: asyncio.Future[None]
) -> NetworkProbe:
    """Run the network probe with the program search path `path`."""
    order = AgentCommand(
        program=LOOK_AROUND,
        arguments=("status",),  # read-only actions also run on a full disk
        environment=(("PATH", path),),
        stdin=json.encode(request),
        timeout_ms=PROBE_MS_MAX + request.listen_ms,
        record="look-around",
    )
    outcome = await executor.run(order, cancel)
    return parse_network_probe(outcome.output.encode())


async def _answers_ping(address: str) -> bool:
    """Return True if another machine answers an ICMP echo request."""
    try:
        peer = ip_address(address)
        return not peer.is_loopback and bool(
            await call_in_thread_with_timeout(partial(answers_echo, peer), ECHO_S_MAX)
        )
    except OSError, ValueError:
        return False


def parse_network_probe(data: bytes) -> NetworkProbe:
    """Parse the output of the network probe. If it is empty or invalid, every result is unknown."""
    try:
        return from_json(data, NetworkProbe, bytes_max=BYTES_MAX)
    except UnreadableError:
        return NetworkProbe()


def _classify_router(connectivity: NetworkProbe, known: str) -> two_node_race.RouterStatus:
    if not connectivity.router:
        return two_node_race.RouterStatus.NONE
    if connectivity.router_answers:
        return two_node_race.RouterStatus.ANSWERS
    return (
        two_node_race.RouterStatus.LOST if connectivity.router == known else two_node_race.RouterStatus.SILENT
    )


def list_virtual_ips(config: Cluster) -> tuple[str, ...]:
    """Return the addresses of all ip resources, and of third-party agents such as IPaddr2."""
    services = config.rm.services
    third_party = (
        element.get("ip")
        for service in services
        for element in list_ocf_resources(service, config.rm).values()
    )
    built_in = _iter_virtual_ips((service.element for service in services), config.rm.resources)
    return (*built_in, *filter(None, third_party))


def _list_monitored_ips(state: ClusterState) -> tuple[str, ...]:
    services = [service.element for service in state.config.rm.services]
    return tuple(_iter_virtual_ips(services, state.config.rm.resources, only_monitored=True))


def _iter_virtual_ips(
    elements: Iterable[ResourceElement], shared: tuple[ResourceElement, ...], *, only_monitored: bool = False
) -> Iterator[str]:
    """Yield the addresses of the ip resources in these trees, resolving references to shared resources."""
    for element in elements:
        yield from _iter_virtual_ips(element.children, shared, only_monitored=only_monitored)
        if element.type != "ip":
            continue
        ref = element.get("ref")
        meant = next((s for s in shared if s.type == "ip" and s.get("address") == ref), element)
        if only_monitored and (meant.get("monitor_link") or "").lower() in _OFF:
            continue
        with suppress(ValueError):
            yield str(ip_interface(meant.get("address") or "").ip)


def read_race_history(file: Path) -> two_node_race.RaceHistory:
    """Return the stored race history, or an empty one if the file is missing or unreadable."""
    try:
        return read_typed_json(file, two_node_race.RaceHistory)
    except FileNotFoundError:
        return two_node_race.RaceHistory()
    except (OSError, UnreadableError) as failure:
        logger.warning("race.unreadable", extra={"file": str(file), "reason": str(failure)})
        return two_node_race.RaceHistory()


async def veto_fencing_on_key_mismatch(
    state: ClusterState | None, nodeid: NodeId, where: str
) -> two_node_race.RaceDecision | None:
    """Return a verdict against fencing if the victim has never been a member and reports another key.

    That peer has quorum and may be running the services. In a larger cluster a minority runs none, and is fenced as usual.
    A member that was lost is not asked, so a failover is not delayed. `where` names cluster.conf in messages.
    """
    victim = None if state is None else state.fence.victim(nodeid)
    if state is None or victim is None or victim.incarnation is not None or not state.config.two_node:
        return None

    def ask_peer() -> bool:
        fingerprint = read_active_fingerprint()
        return bool(
            fingerprint and query_peer_node_lists(state.config, where, {nodeid}, fingerprint).other_key
        )

    try:
        differs = await call_in_thread_with_timeout(ask_peer, KEY_QUERY_S_MAX)
    except OSError, StandfastError, CorosyncError:
        return None
    because = (
        "uses a different key from its peer (give both the same key file, then run on each: "
        "corosync-cfgtool -R)"
    )
    return two_node_race.RaceDecision(two_node_race.RaceAction.STAND_BACK, because) if differs else None
