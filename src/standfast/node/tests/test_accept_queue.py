"""What a series of samples of an accept queue shows. There is one sample a second."""

import itertools
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from standfast.linux.tcp_sockets import TcpSocket, TcpState
from standfast.linux.thread_waits import ThreadWait, WaitKind
from standfast.node.services.accept_queue import (
    AcceptQueue,
    QueueLimits,
    QueueVerdict,
    Work,
    combine_verdicts,
)

Sample = tuple[int, list[TcpSocket], Work]  # the length of the queue, the connections, and the server's work

REQUEST = TcpSocket(state=TcpState.ESTABLISHED, cookie=-1, inode=1, received_bytes=80)
IDLE_SESSION = TcpSocket(state=TcpState.ESTABLISHED, cookie=-2, inode=2, received_bytes=80, sent_bytes=80)

LOCK, CHILD = ThreadWait(WaitKind.BLOCKED), ThreadWait(WaitKind.PROCESS)
SESSION_READ = ThreadWait(WaitKind.NETWORK, frozenset({IDLE_SESSION.inode}))
BACK_END_READ = ThreadWait(WaitKind.NETWORK, frozenset({99}))
SLEEP = ThreadWait(WaitKind.TIMER, sleep_s=40)


def wait_for(*waits: ThreadWait) -> Work:
    return Work(waits=frozenset(waits))


def list_waiting(count: int, first: int = 0) -> list[TcpSocket]:
    return [TcpSocket(state=TcpState.ESTABLISHED, cookie=first + number) for number in range(count)]


def list_idle_sessions(count: int) -> list[TcpSocket]:
    return [replace(IDLE_SESSION, cookie=-100 - number) for number in range(count)]


def make_download(time_s: int) -> TcpSocket:
    return TcpSocket(state=TcpState.ESTABLISHED, cookie=-3, inode=3, sent_bytes=1 + time_s)


def make_ignored_upload(time_s: int) -> TcpSocket:
    return TcpSocket(state=TcpState.ESTABLISHED, cookie=-4, inode=4, received_bytes=time_s, queued=time_s)


def list_verdicts(take_sample: Callable[[int], Sample], limits: QueueLimits | None = None) -> str:
    """Return each change of the verdict during the first ten minutes of a server, with its time."""
    queue, verdicts, limits = AcceptQueue(), [], limits or QueueLimits()
    for time_s in range(1, 600):
        length, connections, work = take_sample(time_s)
        queue.record_history(connections, time_s)
        if queue.needs_connections(length):
            queue.record_connections(
                length, connections, lambda work=work: work, 1, may_be_starting=time_s < limits.startup_s
            )
        else:
            queue.record_length(length, 1)
        verdicts.append((queue.judge(limits).name.lower(), time_s))
    changes = (next(group) for _, group in itertools.groupby(verdicts, lambda pair: pair[0]))
    return (
        ", ".join(f"{verdict} {time_s}" for verdict, time_s in changes).removeprefix("serving 1").lstrip(", ")
    )


HANG = "hung 12, failed 41"


@pytest.mark.parametrize(
    ("take_sample", "expected"),
    [
        pytest.param(lambda _: (1, [REQUEST, *list_waiting(1)], Work()), HANG, id="one client waits"),
        pytest.param(
            lambda t: (min(t, 6), [REQUEST, *list_waiting(min(t, 6))], Work()), HANG, id="the queue fills up"
        ),
        pytest.param(
            lambda t: (t, [REQUEST, *list_waiting(1, first=t)], Work()),
            HANG,
            id="clients reset their connections",
        ),
        pytest.param(
            lambda t: (1, [make_ignored_upload(t), *list_waiting(1)], Work()),
            HANG,
            id="only the kernel receives",
        ),
        pytest.param(
            lambda t: (1, [REQUEST, IDLE_SESSION, *list_waiting(1)], Work(t / 100, t * 500)),
            HANG,
            id="background threads run",
        ),
        pytest.param(
            lambda t: (1, [REQUEST, *list_waiting(1)], Work(cpu_s=t)),
            "busy 12, overloaded 61, failed 241",
            id="endless loop",
        ),
        pytest.param(
            lambda _: (1, [REQUEST, *list_waiting(1)], wait_for(ThreadWait(WaitKind.RUNNING))),
            "busy 12, overloaded 61, failed 241",
            id="endless loop on an overloaded node",
        ),
        pytest.param(
            lambda t: (1, [REQUEST, *list_waiting(1)], Work(io_bytes=min(t, 30) * 10**6)),
            "busy 12, hung 48, failed 77",
            id="hangs after a backup",
        ),
        pytest.param(
            lambda t: (
                1,
                [IDLE_SESSION, *[REQUEST] * (t < 3), *list_waiting(1)],
                wait_for(LOCK, SESSION_READ),
            ),
            HANG,
            id="it has had more connections",
        ),
        pytest.param(
            lambda _: (1, [IDLE_SESSION, REQUEST, *list_waiting(1)], wait_for(LOCK, SESSION_READ)),
            HANG,
            id="it reads requests, and answers none",
        ),
        pytest.param(
            lambda _: (1, [*list_idle_sessions(20), *list_waiting(1)], wait_for(LOCK, SLEEP, BACK_END_READ)),
            HANG,
            id="no thread reads the idle sessions",
        ),
        pytest.param(
            lambda _: (1, [REQUEST, *list_waiting(1)], wait_for(replace(SLEEP, sleep_s=1e6))),
            HANG,
            id="endless sleep",
        ),
        pytest.param(
            lambda _: (1, [REQUEST, *list_waiting(1)], wait_for(replace(SLEEP, sleep_s=3), BACK_END_READ)),
            HANG,
            id="endless retries, beside an idle master process",
        ),
        pytest.param(
            lambda _: (1, [REQUEST, *list_waiting(1)], wait_for(BACK_END_READ)),
            "busy 12, overloaded 61, failed 241",
            id="its back end never answers",
        ),
        pytest.param(
            lambda _: (1, list_waiting(1), wait_for(LOCK, CHILD)), HANG, id="deadlock before any connection"
        ),
        pytest.param(
            lambda _: (1, list_waiting(1), Work()), "starting 12, hung 250, failed 279", id="never starts"
        ),
    ],
)
def test_hang_is_reported_and_then_fails(take_sample: Callable[[int], Sample], expected: str) -> None:
    assert list_verdicts(take_sample) == expected


@pytest.mark.parametrize(
    ("take_sample", "expected"),
    [
        pytest.param(lambda _: (0, [REQUEST], Work()), "", id="slow request without other clients"),
        pytest.param(
            lambda t: (int(t < 11), [REQUEST, *list_waiting(int(t < 11))], Work()), "", id="request of 10 s"
        ),
        pytest.param(
            lambda t: (128, list_waiting(128, first=t // 9), Work()), "", id="full queue that moves"
        ),
        pytest.param(lambda t: (t, list_waiting(t, first=t // 9), Work()), "", id="growing queue that moves"),
        pytest.param(
            lambda t: (1, [REQUEST, make_download(t), *list_waiting(1)], Work()),
            "saturated 12",
            id="serves another client",
        ),
        pytest.param(
            lambda _: (1, [IDLE_SESSION, *list_waiting(1)], wait_for(LOCK, SESSION_READ)),
            "saturated 12",
            id="idle session",
        ),
        pytest.param(
            lambda t: (1, [IDLE_SESSION, *[REQUEST] * (t < 3), *list_waiting(1)], wait_for(SESSION_READ)),
            "saturated 12",
            id="event loop with a limit for all its ports",
        ),
        pytest.param(
            lambda _: (1, [IDLE_SESSION, *list_waiting(1)], wait_for(ThreadWait(WaitKind.UNKNOWN))),
            "saturated 12",
            id="its threads cannot be inspected",
        ),
        pytest.param(
            lambda t: (int(t < 55), [REQUEST, *list_waiting(int(t < 55))], wait_for(SLEEP, CHILD)),
            "busy 12, serving 55",
            id="slow request with other clients",
        ),
        pytest.param(
            lambda t: (1, [REQUEST, *list_waiting(1)], Work(io_bytes=t * 10**6)),
            "busy 12, overloaded 61",
            id="long backup",
        ),
        pytest.param(
            lambda t: (int(t < 200), list_waiting(int(t < 200)), wait_for(LOCK, SLEEP)),
            "starting 12, serving 200",
            id="waits for another server as it starts",
        ),
        pytest.param(
            lambda t: (int(t < 200), list_waiting(int(t < 200)), Work()),
            "starting 12, serving 200",
            id="slow start",
        ),
    ],
)
def test_working_server_never_hangs(take_sample: Callable[[int], Sample], expected: str) -> None:
    assert list_verdicts(take_sample) == expected


@pytest.mark.parametrize(("moves_until_s", "expected"), [(0, []), (20, list(range(11, 31)))])
def test_server_is_backlogged_only_while_its_queue_moves(moves_until_s: int, expected: list[int]) -> None:
    queue = AcceptQueue()

    def is_backlogged(time_s: int) -> bool:
        waiting = list_waiting(6, first=min(time_s, moves_until_s))
        queue.record_connections(6, waiting, Work, 1, may_be_starting=False)
        return queue.is_backlogged

    assert list(filter(is_backlogged, range(1, 60))) == expected


def test_port_that_waits_for_the_limit_of_another_does_not_hang() -> None:
    assert combine_verdicts([QueueVerdict.FAILED, QueueVerdict.SATURATED]) is QueueVerdict.SATURATED
    assert combine_verdicts([QueueVerdict.FAILED, QueueVerdict.SERVING]) is QueueVerdict.FAILED


def test_explicit_limits_apply() -> None:
    limits = QueueLimits(report_s=300, hang_s=300)
    assert list_verdicts(lambda _: (1, [REQUEST, *list_waiting(1)], Work()), limits) == "failed 301"


@pytest.mark.parametrize(("closed_ago_s", "has_accepted"), [(1, True), (3, False)])
def test_only_a_connection_of_this_server_ends_its_startup(closed_ago_s: int, has_accepted: bool) -> None:
    queue = AcceptQueue()
    closed = TcpSocket(state=TcpState.TIME_WAIT, timer_ms=60_000 - closed_ago_s * 1000)
    queue.record_history([closed], running_s=2)
    assert queue.has_accepted is has_accepted
