"""The production engine: totally ordered messaging between daemons on several machines, using corosync 3.

corosync provides membership, ordering, encryption and quorum. This module adds agreed view ids
(engine/corosync/formation.py), messages of up to 16 MiB, flow control, and detection of a hung daemon or corosync.
"""

import asyncio
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from standfast.decoding import UnreadableError
from standfast.engine import contract
from standfast.engine.corosync import failure_text
from standfast.engine.corosync.blocking import call_in_background, call_in_thread_with_timeout, wait_at_most
from standfast.engine.corosync.corosync_library import (
    ERR_TRY_AGAIN,
    CorosyncError,
    CpgAddress,
    CpgConnection,
    CpgReason,
)
from standfast.engine.corosync.corosync_liveness import BEATS_PER_TOKEN, CorosyncLiveness
from standfast.engine.corosync.corosync_settings import (
    TOKEN_MS,
    list_joined_nodes,
    read_cmap,
    read_token_ms,
    shut_down,
)
from standfast.engine.corosync.corosync_uptime import compute_startup_wait_s, peer_pid, read_process_uptime_s
from standfast.engine.corosync.formation import DepartedMember, GroupMember, ViewFormation
from standfast.engine.corosync.group_frames import VERSION, InboxFull, decode, read_protocol_version
from standfast.engine.corosync.group_sender import RETRY_S, GroupSender
from standfast.engine.corosync.quorum_watch import QuorumWatch, ViewQuorum
from standfast.engine.flow import OWED_BYTES_MAX, SEND_BYTES_MAX, compute_message_cost
from standfast.engine.inbox import Inbox
from standfast.engine.topology import describe_nodeid_conflict
from standfast.engine.votequorum_info import VoteCount
from standfast.errors import EngineError, RefusedError, StandfastError
from standfast.ids import NodeId
from standfast.membership.view import DepartureReason, View
from standfast.membership.votes import VoteTable

REASONS = {
    CpgReason.LEAVE: DepartureReason.LEAVE,
    CpgReason.PROCESS_DOWN: DepartureReason.PROCESS_DOWN,
    CpgReason.NODE_DOWN: DepartureReason.NODE_DOWN,
}
GROUP = "standfast"
CALL_S_MAX = 10.0  # longest wait for corosync to answer while a daemon joins
LEAVE_S_MAX = 5.0  # timeout for a clean leave


class CorosyncEngine:
    """One daemon's membership of the process group; made by `attach`. Implements contract.Engine."""

    def __init__(self, nodeid: NodeId, name: str, votes: VoteTable) -> None:
        """See `attach`."""
        self._loop = asyncio.get_running_loop()
        self._nodeid = nodeid
        self._name = name
        self._votes = votes
        self._token_ms = TOKEN_MS
        self._group: CpgConnection | None = None
        self._descriptor = -1
        self._watch: QuorumWatch | None = None
        self._inbox = Inbox(self._record_consumed)
        self._sender = GroupSender(
            went=self._send_queued_fragments,
            failed=lambda failure: self._shut_down_with_error(
                failure_text.make_connection_lost_error(name, failure)
            ),
        )
        self._formation = ViewFormation(
            GroupMember(nodeid, os.getpid()),
            name,
            cast=self._sender.put,
            tell=self._deliver_event,
            refused=self._shut_down_with_error,
            wall_ms=lambda: time.time_ns() // 1_000_000,
        )
        self._pulse: asyncio.TimerHandle | None = None
        self._liveness = CorosyncLiveness(name, self._loop.time())
        self._answered_at = self._forwarded_at = self._loop.time()  # set by the thread; last value forwarded
        self._quorum = ViewQuorum(self._formation, look=self._request_vote_count, tell=self._inbox.put)
        self._owed_cost = 0  # delivered but not yet consumed
        self._unordered_cost = 0
        self._sending = asyncio.Lock()
        self._room = asyncio.Event()
        self._is_leaving = False
        self._joined: asyncio.Future[None] = self._loop.create_future()
        self._met = asyncio.Event()  # corosync reaches another machine
        self._end: StandfastError | None = None

    @property
    def nodeid(self) -> NodeId:
        """This node's ID."""
        return self._nodeid

    @property
    def token_ms(self) -> int:
        """corosync's token timeout."""
        return self._token_ms

    @property
    def vote_count(self) -> VoteCount | None:
        """corosync's latest vote count; None before the first."""
        return self._quorum.vote_count

    @property
    def _heartbeat_interval_s(self) -> float:
        return self._token_ms / 1000 / BEATS_PER_TOKEN

    def events(self) -> Inbox:
        """Return the event iterator, which supports a single consumer."""
        return self._inbox

    async def open(self, cluster: str) -> None:
        """Connect to corosync and join the group; called by `attach`, once."""
        try:
            settings = await call_in_thread_with_timeout(lambda: read_cmap("totem.cluster_name"), CALL_S_MAX)
            self._token_ms = await call_in_thread_with_timeout(read_token_ms, CALL_S_MAX)
            found = str(settings.get("totem.cluster_name", ""))
            if found != cluster:
                raise failure_text.make_cluster_mismatch_error(self._name, found, cluster)
            group = self._group = await call_in_thread_with_timeout(
                lambda: CpgConnection(
                    deliver=self._handle_frame,
                    regroup=self._handle_group_change,
                    ring=self._handle_ring_change,
                ),
                CALL_S_MAX,
            )
            self._sender.open(group)
            nodeid = await call_in_thread_with_timeout(group.nodeid, CALL_S_MAX)
            if nodeid != self._nodeid:
                raise failure_text.make_nodeid_mismatch_error(self._name, nodeid, self._nodeid)
            await self._join(group)
            if self._end is not None:
                raise self._end
        except CorosyncError as failure:
            await self.close()
            raise failure_text.make_connect_error(self._name, failure) from failure
        except TimeoutError as failure:
            await self.close()
            raise failure_text.make_hang_error(self._name, CALL_S_MAX) from failure
        except StandfastError:
            await self.close()
            raise
        self._watch = QuorumWatch(
            self._nodeid,
            self._votes,
            beat_s=self._heartbeat_interval_s,
            counted=lambda counted: self._call_in_event_loop(lambda: self._quorum.handle_vote_count(counted)),
            alive=self._record_corosync_response,
            refused=lambda text: self._call_in_event_loop(lambda: self._deliver_event(contract.Notice(text))),
            lost=lambda failure: self._call_in_event_loop(
                lambda: self._shut_down_with_error(
                    failure_text.make_connection_lost_error(self._name, failure)
                )
            ),
        )
        self._watch.start()
        self._liveness = CorosyncLiveness(self._name, self._loop.time())
        self._pulse = self._loop.call_later(self._heartbeat_interval_s, self._run_heartbeat)
        await asyncio.wait([self._joined], timeout=CALL_S_MAX)
        if not self._joined.done():
            await self._abandon_join()
        if self._end is not None:
            raise self._end

    async def send(self, payload: bytes) -> None:
        """Queue a message, waiting while the engine is congested. The event consumer would deadlock here."""
        if len(payload) > contract.MESSAGE_BYTES_MAX:
            raise contract.make_message_too_large_error(self._name, len(payload))
        cost = compute_message_cost(payload)
        async with self._sending:
            while self._end is None and not self._is_leaving and not self._has_send_capacity(cost):
                self._room.clear()
                await self._room.wait()
            if self._end is not None:
                raise self._end
            if self._is_leaving:
                raise contract.make_use_after_leave_error(self._name)
            self._unordered_cost += cost
            self._formation.outbox.put(payload)
            self._send_queued_fragments()

    def configure(self, votes: VoteTable) -> None:
        """Apply this vote table to corosync, as far as corosync accepts it."""
        self._votes = votes
        if self._watch is not None:
            self._watch.set_vote_table(votes)

    async def reload_settings(self) -> None:
        """Pick up corosync's reloaded token timeout and votes, which may differ from the active vote table.

        Raises CorosyncError, TimeoutError.
        """
        self._token_ms = await call_in_thread_with_timeout(read_token_ms, CALL_S_MAX)
        if self._watch is not None:
            self._watch.handle_reload(self._heartbeat_interval_s)

    async def leave(self) -> None:
        """Flush pending messages, leave the group cleanly, and disconnect."""
        if self._end is None and not self._is_leaving:
            self._is_leaving = True
            self._room.set()
            group = self._group
            if group is not None:
                try:
                    async with asyncio.timeout(LEAVE_S_MAX):
                        while not self._formation.outbox.is_empty and self._end is None:
                            self._room.clear()
                            await self._room.wait()
                        self._sender.close()  # corosync logs an error for a message after the leave
                        await call_in_thread_with_timeout(lambda: group.leave(GROUP), LEAVE_S_MAX)
                except TimeoutError, CorosyncError:
                    pass  # disconnect anyway; peers see a process exit
        await self.close()

    async def close(self) -> None:
        """Disconnect. The event iterator ends after the queued events."""
        self._disconnect()
        self._inbox.finish()
        self._shut_down_with_error(contract.make_use_after_leave_error(self._name))

    # Receiving

    def _handle_frame(self, nodeid: int, pid: int, data: bytes) -> None:
        seat = GroupMember(NodeId(nodeid), pid)
        if read_protocol_version(data) != VERSION:
            self._formation.handle_version_mismatch(seat, read_protocol_version(data))
            return
        try:
            frame = decode(data)
        except UnreadableError as failure:
            self._deliver_event(
                contract.Notice(f"node id {nodeid}, process {pid}: malformed message ({failure})")
            )
            return
        self._formation.receive(seat, frame)

    def _handle_group_change(
        self, members: tuple[CpgAddress, ...], left: tuple[CpgAddress, ...], joined: tuple[CpgAddress, ...]
    ) -> None:
        gone = [
            DepartedMember(to_group_member(a), REASONS.get(CpgReason(a.reason), DepartureReason.PROCESS_DOWN))
            for a in left
        ]
        self._formation.handle_group_change(map(to_group_member, members), gone, map(to_group_member, joined))
        if not self._formation.is_duplicate_daemon:
            self._signal_join_finished()

    def _handle_ring_change(self, seq: int, nodes: tuple[int, ...]) -> None:
        self._formation.handle_ring_change(seq, (NodeId(n) for n in nodes))
        if len(nodes) > 1:
            self._met.set()
        self._quorum.evaluate_quorum()

    def _dispatch_events(self) -> None:
        assert self._group is not None
        try:
            self._group.dispatch()
        except CorosyncError as failure:
            self._shut_down_with_error(failure_text.make_connection_lost_error(self._name, failure))
            return
        if self._formation.send_due_frames() and self._pulse is not None and self._check_liveness():
            self._pulse.cancel()
            self._pulse = self._loop.call_later(self._heartbeat_interval_s, self._run_heartbeat)
        self._send_queued_fragments()
        self._room.set()

    def _deliver_event(self, event: contract.EngineEvent) -> None:
        if isinstance(event, contract.Message):
            self._owed_cost += compute_message_cost(event.payload)
            if event.sender == self._nodeid:
                self._unordered_cost = max(0, self._unordered_cost - compute_message_cost(event.payload))
        self._inbox.put(event)
        if isinstance(event, View):
            self._signal_join_finished()
            self._quorum.begin_view()
            if self._liveness.is_inbox_full:
                self._sender.put(InboxFull(is_full=True))  # peers reset this state at each view
        if self._owed_cost > OWED_BYTES_MAX and not self._liveness.is_inbox_full and not self._is_leaving:
            self._liveness.record_inbox_progress(self._loop.time(), is_full=True)
            self._sender.put(InboxFull(is_full=True))

    def _record_consumed(self, event: contract.EngineEvent) -> None:
        if isinstance(event, contract.Message):
            self._owed_cost -= compute_message_cost(event.payload)
            if self._liveness.is_inbox_full:
                self._liveness.record_inbox_progress(
                    self._loop.time(), is_full=self._owed_cost > OWED_BYTES_MAX // 2
                )
                if not self._liveness.is_inbox_full:
                    self._sender.put(InboxFull(is_full=False))

    def _request_vote_count(self) -> int:
        """Request a vote count, and return the request's sequence number."""
        return 0 if self._watch is None else self._watch.request_recount()

    # Sending

    def _send_queued_fragments(self) -> None:
        view = self._formation.view
        if (
            view is None
            or self._formation.is_sending_blocked
            or self._sender.has_backlog
            or self._end is not None
        ):
            return
        for part in self._formation.outbox.take_sendable_fragments(view.view_id):
            self._sender.put(part)
            if self._sender.has_backlog:
                break

    def _has_send_capacity(self, cost: int) -> bool:
        return self._unordered_cost == 0 or self._unordered_cost + cost <= SEND_BYTES_MAX

    # Heartbeats

    def _record_corosync_response(self) -> None:
        """Record corosync's response time. Runs in the monitoring thread, without waking the event loop."""
        self._answered_at = self._loop.time()

    def _run_heartbeat(self) -> None:
        """Send a heartbeat if one is due, and check the liveness of corosync and of this daemon."""
        if self._check_liveness():
            self._formation.send_heartbeat_if_due()
            self._pulse = self._loop.call_later(self._heartbeat_interval_s, self._run_heartbeat)

    def _check_liveness(self) -> bool:
        """Return whether corosync and this daemon are still responsive; if not, shut the engine down."""
        answered_at = self._answered_at
        if answered_at != self._forwarded_at:
            self._forwarded_at = answered_at
            self._liveness.record_response(answered_at)
        found = self._liveness.check_timeouts(
            self._loop.time(), self._token_ms, beats=self._formation.beats.is_in_flight
        )
        if isinstance(found, EngineError):
            self._shut_down_with_error(found)
            return False
        if found is not None:
            self._deliver_event(found)
        return True

    # Shutdown

    def _shut_down_with_error(self, end: StandfastError) -> None:
        if self._end is None:
            self._end = end
            self._disconnect()
            self._inbox.fail(end)
            self._room.set()
            self._signal_join_finished()

    def _signal_join_finished(self) -> None:
        """Signal that the join has finished, successfully or not."""
        if not self._joined.done():
            self._joined.set_result(None)

    def _disconnect(self) -> None:
        if self._pulse is not None:
            self._pulse.cancel()
        self._quorum.close()
        self._sender.close()
        watch, self._watch = self._watch, None
        if watch is not None:
            watch.close()
        group, self._group = self._group, None
        if group is not None:
            if self._descriptor >= 0:
                self._loop.remove_reader(self._descriptor)
            call_in_background(group.close)  # it waits for an answer, and corosync may hang

    async def _abandon_join(self) -> None:
        """End the engine after its join has timed out, and stop corosync if no later daemon could join through it either.

        corosync can go on listing a daemon that exited during a membership change. Every node would take that process
        for this node's daemon until this corosync ends.
        """
        pids = self._formation.list_earlier_local_pids()
        if not pids:
            self._shut_down_with_error(failure_text.make_slow_join_error(self._name, CALL_S_MAX))
        elif any(Path(f"/proc/{pid}").exists() for pid in pids):
            text = describe_nodeid_conflict(self._name, self._nodeid, "another process")
            self._shut_down_with_error(RefusedError(text, code="nodeid-in-use"))
        else:
            self._shut_down_with_error(failure_text.make_stale_member_error(self._name, pids[0]))
            with suppress(CorosyncError, TimeoutError):  # the next daemon tries again
                await call_in_thread_with_timeout(shut_down, CALL_S_MAX)

    async def _join(self, group: CpgConnection) -> None:
        self._descriptor = group.descriptor()
        os.set_inheritable(self._descriptor, False)
        self._loop.add_reader(self._descriptor, self._dispatch_events)
        others = [n for n, _ in self._votes.votes if n != self._nodeid]
        # Only later ring changes are reported, so read the current ring from cmap.
        if others and not await call_in_thread_with_timeout(lambda: list_joined_nodes(others), CALL_S_MAX):
            # A newly started corosync is alone at first. Joining now would form a second cluster, and one of
            # the two would have to yield when they merge.
            age_s = read_process_uptime_s(peer_pid(self._descriptor))
            await wait_at_most(compute_startup_wait_s(age_s, self._token_ms / 1000), self._met.wait())
        async with asyncio.timeout(CALL_S_MAX):
            wait_s = RETRY_S[0]
            while True:
                try:
                    await call_in_thread_with_timeout(lambda: group.join(GROUP), CALL_S_MAX)
                    break
                except CorosyncError as failure:
                    if failure.number != ERR_TRY_AGAIN:
                        raise
                await asyncio.sleep(wait_s)  # the ring is changing, and corosync has no event for its end
                wait_s = min(2 * wait_s, RETRY_S[1])

    def _call_in_event_loop(self, act: Callable[[], None]) -> None:
        """Schedule a callback from another thread, unless the engine or the event loop has stopped."""
        try:
            self._loop.call_soon_threadsafe(lambda: None if self._end is not None else act())
        except RuntimeError:
            return


async def attach(nodeid: NodeId, name: str, cluster: str, votes: VoteTable) -> CorosyncEngine:
    """Join the daemons of the cluster through this node's corosync; `votes` are those that it was started with.

    Raises RefusedError when corosync belongs to another cluster or has another node id, or the node has a daemon;
    EngineError when corosync is missing, does not run, or hangs.
    """
    engine = CorosyncEngine(nodeid, name, votes)
    await engine.open(cluster)
    return engine


def to_group_member(address: CpgAddress) -> GroupMember:
    """Return the group member for a CPG address."""
    return GroupMember(NodeId(address.nodeid), address.pid)
