"""The daemon's side of application locks: connects local processes to the lock state machine and supervises them."""

import asyncio
import math
import os
import signal
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import assert_never, override

from msgspec.structs import replace

from standfast.cluster.locks import manager as locking
from standfast.cluster.locks.conditions import describe_outage
from standfast.cluster.locks.table import Claim, LockMessage
from standfast.cluster.participant_effects import Send
from standfast.cluster.participant_events import LockUseChanged
from standfast.engine.corosync.blocking import call_in_thread_with_timeout, wait_at_most
from standfast.ids import NodeId
from standfast.linux.file_replacement import remove_file
from standfast.linux.lock_processes import kill_marked_processes
from standfast.linux.process_table import describe_process, read_start_time
from standfast.node.control.control_socket import ClientConnection
from standfast.node.control.status_line import is_active_member
from standfast.node.daemon.runtime import DaemonRuntime
from standfast.node.daemon.subsystem import Subsystem
from standfast.node.files.lock_holders import HolderRecord, read_holders, write_holder
from standfast.wire.control import locks as wire
from standfast.wire.control.protocol import Acknowledged, Answer, Failure, Progress

CHECK_S = 1.0  # interval for confirming locks and checking processes, while this node uses locks
STOP_S = 10.0  # time for a holder to release a lost lock, after which it is killed
NO_WAIT_S_MAX = 10.0  # time for the cluster to answer a request that does not wait for holders
KILL_RETRY_S = 0.2


@dataclass
class _LocalClaim:
    """A local holder or waiter. `client` is None while it is not connected, as after a daemon restart."""

    record: HolderRecord
    client: ClientConnection | None = None
    timer: asyncio.TimerHandle | None = None  # a waiter's timeout, or the deadline of a revoked holder
    progress: str | None = None  # what the waiter was last told; None until it has been checked once
    is_ending: bool = False  # its remaining processes are being killed

    def send(self, answer: Answer) -> None:
        if self.client is not None:
            self.client.push(answer)

    def set_timer(self, timer: asyncio.TimerHandle | None) -> None:
        if self.timer is not None:
            self.timer.cancel()
        self.timer = timer

    def has_exited(self) -> bool:
        with suppress(OSError):  # a lack of file descriptors proves nothing
            return read_start_time(self.record.claim.pid) != self.record.start_time
        return False


class LockSubsystem(Subsystem):
    """Serves lock calls. A lock is released only when its holder releases it, disconnects or has exited."""

    def __init__(self, runtime: DaemonRuntime) -> None:
        self._runtime = runtime
        self._me = runtime.setup.me
        self._directory = runtime.setup.paths.lock_holders
        self._loop = asyncio.get_running_loop()
        records = read_holders(self._directory, self._me.boot_id)
        self._claims = {record.claim.id: _LocalClaim(record) for record in records}
        self._manager = locking.LockManager(record.claim for record in records)
        self._releasing: dict[str, ClientConnection] = {}
        self._check_timer: asyncio.TimerHandle | None = None
        self._wake_ms: int | None = None
        self._scanning = asyncio.Lock()
        self._is_closed = False
        self._removed = asyncio.Event()
        for record in records:
            if record.lost:
                self._revoke(self._claims[record.claim.id], record.lost)

    def count_holders(self) -> int:
        """Return the number of locks that local processes hold."""
        return sum(bool(local.record.claim.token) for local in self._claims.values())

    def summarize(self) -> wire.LockSummary | None:
        """Return the numbers for the cluster status, or None if no lock is held or requested."""
        if not (tokens := [claim.token for claim in self._manager.table]):
            return None
        blocked, waiting = describe_outage(self._runtime.get_participant()), tokens.count(0)
        return wire.LockSummary(held=len(tokens) - waiting, waiting=waiting, blocked=blocked)

    def list_locks(self) -> wire.Locks:
        """Return the holders and waiters of all nodes."""
        node, table = self._runtime.get_participant(), self._manager.table
        names = {cluster_node.nodeid: cluster_node.name for cluster_node in node.session.config.nodes}
        locks = tuple(
            wire.LockStatus(
                name=name,
                shared=c.shared,
                node=names.get(c.nodeid, f"node {c.nodeid}"),
                pid=c.pid,
                token=c.token,
            )
            for name in sorted(table.locks)
            for c in table.list_queue(name)
        )
        return wire.Locks(locks=locks, blocked=describe_outage(node))

    def handle_call(self, call: wire.LockCall, client: ClientConnection) -> None:
        """Handle a call of an authorized client."""
        local = self._claims.get(call.id)
        if local is not None and (local.record.claim.pid != client.peer.pid or local.is_ending):
            client.reply(Failure(code="permission-denied", text="this claim belongs to another process"))
        elif isinstance(call, wire.ReleaseLock):
            if local is not None:
                self._remove(local)
            if local is None or self._is_closed:
                client.reply(Acknowledged())
            else:
                self._releasing[call.id] = client
        elif local is not None:
            self._attach(local, client)
            self._confirm(local)
        elif isinstance(call, wire.ResumeLock):
            client.reply(wire.LockLost("the daemon has no record of it"))
        elif failure := self._acquire(call, client):
            client.reply(failure)
        self.advance()

    def deliver(self, sender: NodeId, message: LockMessage) -> None:
        """Process a lock message from the ordered log."""
        self._manager.deliver(sender, message)
        self.advance()

    @override
    def handle_state_change(self) -> None:
        """Grant and revoke locks as the new state requires."""
        self.advance()

    def advance(self) -> None:
        """Run the lock state machine and carry out its effects."""
        if self._is_closed:
            return
        for effect in self._manager.advance(self._runtime.get_participant(), int(self._loop.time() * 1000)):
            self._perform(effect)
        if (wake_ms := self._manager.wake_ms) is not None and wake_ms != self._wake_ms:
            self._wake_ms = wake_ms
            self._loop.call_at((wake_ms + 1) / 1000, self.advance)
        self._schedule_check()

    def stop_granting(self) -> None:
        """Stop granting locks, because the daemon exits. Holders and waiters continue with the next daemon."""
        self._is_closed = True

    def revoke_all(self, reason: str) -> None:
        """Refuse all waiters and stop all holders, because the daemon exits and no other will follow."""
        for local in list(self._claims.values()):
            if not local.record.claim.token:
                self._refuse(local, Failure(code="lock-unavailable", text=reason))
            elif not local.record.lost:
                self._revoke(local, reason)

    async def wait_for_holders(self) -> None:
        """Wait until the holders have stopped after `revoke_all`, or have survived SIGKILL for some time."""
        await wait_at_most(2 * STOP_S, self._wait_until_released())

    async def stop_earlier_holders(self) -> None:
        """Stop the holders that outlived a fencing or a forced stop, before this node regains access to its storage."""
        for local in self._claims.values():
            if local.record.claim.token and not local.record.lost:
                self._revoke(local, "this node was fenced or stopped")
        await self._wait_until_released()

    async def _wait_until_released(self) -> None:
        while self.count_holders():
            self._removed.clear()
            await self._removed.wait()

    def _acquire(self, call: wire.AcquireLock, client: ClientConnection) -> Failure | None:
        if text := wire.find_lock_name_error(call.name):
            return Failure(code="lock-name", text=text)
        if self._is_closed:
            return Failure(code="daemon-busy", text="the daemon is exiting; try again later")
        pid, start_time = client.peer.pid, None
        with suppress(OSError):
            start_time = read_start_time(pid)
        if start_time is None:
            text = "the daemon cannot see the calling process; run it within the daemon's PID namespace"
            return Failure(code="lock-unavailable", text=text)
        claim = Claim(nodeid=self._me.nodeid, id=call.id, name=call.name, shared=call.shared, pid=pid)
        if failure := self._manager.acquire(claim, wait=call.timeout_s != 0):
            return failure
        self._claims[call.id] = local = _LocalClaim(
            HolderRecord(
                claim=claim, boot_id=self._me.boot_id, start_time=start_time, descendants=call.descendants
            )
        )
        self._attach(local, client)
        if call.timeout_s is not None:
            local.set_timer(self._loop.call_later(call.timeout_s or NO_WAIT_S_MAX, self._time_out, local))
        return None

    def _attach(self, local: _LocalClaim, client: ClientConnection) -> None:
        if local.client is not None:
            local.client.end_stream()
        local.client = client
        client.begin_stream(partial(self._handle_disconnect, local))

    def _perform(self, effect: locking.LockEffect) -> None:
        match effect:
            case Send():
                self._runtime.send(effect.entry)
            case LockUseChanged():
                self._runtime.dispatcher.dispatch(effect)
            case locking.Granted():
                self._grant(self._claims[effect.claim.id], effect.claim)
            case locking.Refused():
                self._refuse(self._claims[effect.id], effect.failure)
            case locking.Revoked():
                if (local := self._claims.get(effect.id)) and not local.record.lost:
                    self._revoke(local, effect.reason)
            case locking.Released():
                if client := self._releasing.pop(effect.id, None):
                    client.reply(Acknowledged())
            case _:
                assert_never(effect)

    def _grant(self, local: _LocalClaim, claim: Claim) -> None:
        local.record = replace(local.record, claim=claim)
        local.set_timer(None)
        try:
            write_holder(self._directory, local.record)
        except OSError as failure:
            text = f"{self._directory}: cannot record the holder: {failure.strerror}"
            self._refuse(local, Failure(code="lock-unavailable", text=text))
            self._loop.call_soon(self.advance)
        else:
            local.send(wire.LockHeld(claim.token))

    def _confirm(self, local: _LocalClaim) -> None:
        if local.record.lost:
            local.send(wire.LockLost(local.record.lost))
        elif local.record.claim.token and is_active_member(self._runtime.get_participant()):
            local.send(wire.LockHeld(local.record.claim.token))

    def _describe_wait(self, local: _LocalClaim) -> str:
        return self._manager.describe_wait(self._runtime.get_participant(), local.record.claim.name)

    def _time_out(self, local: _LocalClaim) -> None:
        self._refuse(local, Failure(code="lock-timeout", text=self._describe_wait(local)))
        self.advance()

    def _refuse(self, local: _LocalClaim, failure: Failure) -> None:
        local.send(failure)
        self._remove(local)

    def _revoke(self, local: _LocalClaim, reason: str) -> None:
        local.record = record = replace(local.record, lost=reason)
        with suppress(OSError):  # the next daemon then still treats the process as a holder, which is safe
            write_holder(self._directory, record)
        local.send(wire.LockLost(reason))
        local.set_timer(self._loop.call_later(STOP_S, self._kill_holder, local))
        text = f"{describe_process(record.claim.pid)} must stop: {reason}"
        self._runtime.history.add("lock.lost", record.claim.name, text)

    def _kill_holder(self, local: _LocalClaim) -> None:
        claim = local.record.claim
        if not local.has_exited():
            text = f"{describe_process(claim.pid)} did not release the lost lock within {STOP_S:g} s"
            self._runtime.history.add("lock.killed", claim.name, text)
            with suppress(OSError):
                os.kill(claim.pid, signal.SIGKILL)

    def _handle_disconnect(self, local: _LocalClaim, by_client: bool) -> None:
        local.client = None
        if by_client or not local.record.claim.token:
            self._end_claim(local)
            self.advance()

    def _end_claim(self, local: _LocalClaim) -> None:
        if not (local.record.descendants and local.record.claim.token):
            self._remove(local)
        elif not local.is_ending:
            local.is_ending = True
            self._runtime.tasks.create_task(self._kill_descendants(local))

    async def _kill_descendants(self, local: _LocalClaim) -> None:
        """Kill the processes that a holder has left behind, and release its lock once all have exited."""
        claim = local.record.claim
        killed: dict[int, str] = {}
        while True:
            with suppress(OSError, RuntimeError):  # no descriptor or thread is available
                async with self._scanning:
                    if await call_in_thread_with_timeout(
                        partial(kill_marked_processes, claim.id, killed), math.inf
                    ):
                        break
            await asyncio.sleep(KILL_RETRY_S)
        if killed:
            text = (
                f"process {claim.pid} died while holding the lock; remaining processes killed: {len(killed)}"
            )
            self._runtime.history.add("lock.killed", claim.name, text)
        self._remove(local)
        self.advance()

    def _remove(self, local: _LocalClaim) -> None:
        claim = local.record.claim
        del self._claims[claim.id]
        local.set_timer(None)
        if local.client is not None:
            local.client.end_stream()
        if claim.token:
            remove_file(self._directory / claim.id)
        self._manager.release(claim.id)
        self._removed.set()

    def _schedule_check(self) -> None:
        if self._check_timer is None and self._manager.in_use:
            self._check_timer = self._loop.call_later(CHECK_S, self._check_claims)

    def _check_claims(self) -> None:
        for local in list(self._claims.values()):
            if local.has_exited():
                self._end_claim(local)
            elif local.client is None or local.client.has_unsent:
                continue
            elif local.record.claim.token:
                self._confirm(local)
            elif local.progress is None:
                local.progress = ""
            elif (text := self._describe_wait(local)) != local.progress:
                local.progress = text
                local.send(Progress(text))
        self._check_timer = None
        self._schedule_check()
        self.advance()
