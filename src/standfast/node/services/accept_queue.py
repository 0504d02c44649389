"""Tells from a listening port's accept queue whether its server hangs. Pure; times are durations in seconds.

The kernel completes a client's handshake and queues the connection until the server accepts it. A queue of which the
server takes nothing for REPORT_S is *stuck*. Its length proves little: a busy server's queue is never empty, and a full
one keeps its length. Progress is therefore that the queue has shrunk, or that a particular connection has left it.

A stuck queue is a hang unless one of these explains it, in this order:

    starting    The server has not been seen to accept any connection, and has not had its startup period yet.
                That is no excuse once all its threads are blocked without a timeout.
    saturated   It exchanges data on other connections of this port.
    saturated   It waits for requests on idle connections of this port, and owes none an answer.
    busy        It computes, reads or writes files, or waits for a long timer or a back end while no thread waits for a lock.

A hang leads to a recovery. So does being busy without I/O for DOUBT_S, which is then an endless loop or wait.
"""

from collections import deque
from collections.abc import Callable, Collection, Sequence
from enum import IntEnum

from msgspec import Struct

from standfast.linux.tcp_sockets import TIME_WAIT_MS, TcpSocket, TcpState
from standfast.linux.thread_waits import ThreadWait, WaitKind
from standfast.resources.declaration import HANG_S
from standfast.resources.endpoint import STARTUP_WAIT_S

REPORT_S = 11  # with the sampling interval, a hang is in the status within 15 s
BUSY_REPORT_S = 60  # a busy server that lets clients wait for less is only noted
DOUBT_S = 240
RETRY_S_MAX = 5  # well below REPORT_S, since the end of a long sleep also counts as a short one
WORK_WINDOW_S = 8  # over which a server's use of the processor and of files is averaged
BUSY_CPU_SHARE = 0.1  # of one core; the background threads of a deadlocked server use less
BUSY_BYTES_PER_S = 16 * 1024

_OPEN = frozenset({TcpState.ESTABLISHED, TcpState.CLOSE_WAIT})
_LOCKS = frozenset({WaitKind.BLOCKED, WaitKind.TIMED_LOCK})


class QueueVerdict(IntEnum):
    """What an accept queue shows about its server, from best to worst."""

    SERVING = 0
    STARTING = 1
    BUSY = 2
    OVERLOADED = 3  # busy for BUSY_REPORT_S
    SATURATED = 4
    HUNG = 5
    FAILED = 6  # hung for long enough to be recovered


class QueueLimits(Struct, frozen=True, kw_only=True):
    """How long a server may take. Each is raised by the matching setting of its monitor or of an endpoint."""

    report_s: float = REPORT_S
    hang_s: float = HANG_S
    startup_s: float = STARTUP_WAIT_S


class Work(Struct, frozen=True):
    """The total that a server's processes have used so far, and what their threads wait for now."""

    cpu_s: float = 0.0
    io_bytes: int = 0
    waits: frozenset[ThreadWait] = frozenset()

    @property
    def kinds(self) -> set[WaitKind]:
        """The kinds of the waits. A sleep that would outlast DOUBT_S counts as blocked."""
        return {WaitKind.BLOCKED if wait.sleep_s > DOUBT_S else wait.kind for wait in self.waits}

    @property
    def is_deadlocked(self) -> bool:
        """Whether the threads only wait for each other, without a timeout."""
        return self.kinds - {WaitKind.PROCESS} == {WaitKind.BLOCKED}

    @property
    def is_delayed(self) -> bool:
        """Whether the threads only wait for timers and other servers. A short sleep may be the retry of a lock."""
        kinds = self.kinds - {WaitKind.PROCESS}
        may_retry = any(wait.kind is WaitKind.TIMER and wait.sleep_s <= RETRY_S_MAX for wait in self.waits)
        return bool(kinds) and kinds <= {WaitKind.TIMER, WaitKind.NETWORK} and not may_retry

    def may_read(self, connections: Sequence[TcpSocket]) -> bool:
        """Return True if a request on one of the connections may wake a thread."""
        inodes = {found.inode for found in connections}
        return any(wait.kind is WaitKind.UNKNOWN or wait.sockets & inodes for wait in self.waits)


class AcceptQueue:
    """The history of one port during one run of its server."""

    def __init__(self) -> None:
        self.has_accepted = False  # any connection, as far as the samples show
        self.length = 0
        self._queued_s = 0.0  # since the queue was last empty
        self._stuck_s = 0.0  # since a connection last left the queue
        self._silent_s = 0.0  # the part of that since any connection has made progress
        self._no_io_s = 0.0  # the part of that without significant I/O
        self._idle_s = 0.0  # the part of that without significant computing, or a wait that may end
        self._owed_s = 0.0  # the part of the silence since it last waited for its clients
        self._runnable_s = 0.0  # since a sample last found no thread that was ready to run
        self._accepted_max = 0  # the most connections that the server has had in one sample
        self._is_starting = False
        self._waiting: set[int] | None = None  # by cookie; None unless the last sample had the connections
        self._accepted: dict[int, tuple[int, int]] = {}  # the bytes that the server has read and sent
        self._inherited: set[int] | None = None  # closed connections of an earlier server on this port
        self._work: deque[tuple[float, float, int]] = deque()  # when, processor time and bytes

    @property
    def is_backlogged(self) -> bool:
        """Whether the server accepts connections, but has long been unable to empty its queue.

        That is no problem by itself, but it explains a check that times out.
        """
        return self._stuck_s < REPORT_S <= self._queued_s - self._stuck_s

    def needs_connections(self, length: int) -> bool:
        """Return True if the queue's new length alone does not show progress."""
        return length >= max(1, self.length)

    def record_length(self, length: int, elapsed_s: float) -> None:
        """Record a sample for which `needs_connections` is False."""
        self.has_accepted |= length < self.length
        self.length, self._waiting = length, None
        self._queued_s = self._queued_s + elapsed_s if length else 0.0
        self._restart_timers()

    def record_history(self, connections: Sequence[TcpSocket], running_s: float) -> None:
        """Look for a connection that the server has accepted, and may since have closed."""
        closed = [found for found in connections if not found.inode and found.state not in _OPEN]
        if self._inherited is None:
            self._inherited = {
                found.cookie
                for found in closed
                if found.state != TcpState.TIME_WAIT or TIME_WAIT_MS - found.timer_ms >= running_s * 1000
            }
        self._accepted_max = max(self._accepted_max, sum(bool(found.inode) for found in connections))
        self.has_accepted |= self._accepted_max > 0
        self.has_accepted |= any(found.cookie not in self._inherited for found in closed)

    def record_connections(
        self,
        length: int,
        connections: Sequence[TcpSocket],
        measure_work: Callable[[], Work],
        elapsed_s: float,
        *,
        may_be_starting: bool,
    ) -> None:
        """Record a sample with waiting clients, taken `elapsed_s` after the previous one."""
        waiting = {found.cookie for found in connections if not found.inode and found.state in _OPEN}
        served = [found for found in connections if found.inode]
        accepted = {found.cookie: (found.received_bytes - found.queued, found.sent_bytes) for found in served}
        has_exchanged = any(self._accepted.get(cookie, now) != now for cookie, now in accepted.items())
        work = Work()
        self._queued_s += elapsed_s
        if self._waiting is None:
            self._restart_timers()
        elif self._has_accepted_since(length, waiting, accepted):
            self.has_accepted = True
            self._restart_timers()
        else:
            self._stuck_s += elapsed_s
            if not has_exchanged:
                work = measure_work()
                self._record_work(work, elapsed_s)
        self._accepted_max = max(self._accepted_max, len(served))
        self._is_starting = may_be_starting and not self.has_accepted and not work.is_deadlocked
        if self._is_starting or has_exchanged:
            self._silent_s = self._no_io_s = self._idle_s = self._owed_s = 0.0
        elif self._is_waiting_for_clients(served, work):
            self._no_io_s = self._owed_s = 0.0
        self.length, self._waiting, self._accepted = length, waiting, accepted

    def judge(self, limits: QueueLimits) -> QueueVerdict:
        """Return what the samples so far show."""
        if self._stuck_s < limits.report_s:
            return QueueVerdict.SERVING
        if self._is_starting or (not self.has_accepted and self._silent_s < limits.report_s):
            return QueueVerdict.STARTING
        if self._owed_s < limits.report_s:
            return QueueVerdict.SATURATED
        if self._no_io_s >= max(DOUBT_S, limits.hang_s):
            return QueueVerdict.FAILED
        if self._idle_s < limits.report_s:
            return QueueVerdict.BUSY if self._stuck_s < BUSY_REPORT_S else QueueVerdict.OVERLOADED
        return QueueVerdict.FAILED if min(self._idle_s, self._owed_s) >= limits.hang_s else QueueVerdict.HUNG

    def _is_waiting_for_clients(self, served: Sequence[TcpSocket], work: Work) -> bool:
        """Return True if idle connections use up the server's limit.

        With fewer connections than it once had, it is not at a fixed limit, so a lock is then the likelier cause.
        """
        is_limited = len(served) == self._accepted_max or work.kinds.isdisjoint(_LOCKS)
        return bool(served) and is_limited and work.may_read(served) and not any(map(_awaits_server, served))

    def _has_accepted_since(
        self, length: int, waiting: set[int], accepted: dict[int, tuple[int, int]]
    ) -> bool:
        """Return True if a connection has left the queue since the last sample.

        One that its client resets vanishes from the kernel's table, but keeps its place in the queue.
        """
        assert self._waiting is not None
        newly_reset = max(0, length - len(waiting)) - max(0, self.length - len(self._waiting))
        return (
            len(self._waiting - waiting) > max(0, newly_reset) or not accepted.keys() <= self._accepted.keys()
        )

    def _record_work(self, work: Work, elapsed_s: float) -> None:
        self._silent_s += elapsed_s
        self._no_io_s += elapsed_s
        self._idle_s += elapsed_s
        self._owed_s += elapsed_s
        # On an overloaded node, a server that computes all the time may get less than BUSY_CPU_SHARE.
        self._runnable_s = self._runnable_s + elapsed_s if WaitKind.RUNNING in work.kinds else 0.0
        if work.is_delayed or self._runnable_s >= WORK_WINDOW_S:
            self._idle_s = 0.0
        self._work.append((self._stuck_s, work.cpu_s, work.io_bytes))
        began_s, cpu_s, io_bytes = self._work[0]
        if (span_s := self._stuck_s - began_s) < WORK_WINDOW_S:
            return
        self._work.popleft()
        if work.io_bytes - io_bytes >= BUSY_BYTES_PER_S * span_s:
            self._no_io_s = self._idle_s = 0.0
        elif work.cpu_s - cpu_s >= BUSY_CPU_SHARE * span_s:
            self._idle_s = 0.0

    def _restart_timers(self) -> None:
        self._stuck_s = self._silent_s = self._no_io_s = self._idle_s = self._owed_s = 0.0
        self._runnable_s = 0.0
        self._work.clear()


def combine_verdicts(verdicts: Collection[QueueVerdict]) -> QueueVerdict:
    """Return the verdict on a server from those on its ports. Its connection limit may apply to all ports together."""
    if QueueVerdict.SATURATED in verdicts:
        return QueueVerdict.SATURATED
    return max(verdicts, default=QueueVerdict.SERVING)


def _awaits_server(connection: TcpSocket) -> bool:
    """Return True if the client has spoken last on an accepted connection, or has closed its end."""
    if connection.queued or connection.state == TcpState.CLOSE_WAIT:
        return True
    is_unanswered = not connection.sent_bytes or connection.received_ago_ms < connection.sent_ago_ms
    return connection.received_bytes > 0 and is_unanswered
