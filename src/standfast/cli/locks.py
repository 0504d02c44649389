"""standfast lock: runs a command under a cluster-wide lock, and lists the locks."""

import fcntl
import os
import re
import signal
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import pairwise

from msgspec import json

from standfast.client import ClientError, Lock, LockTimeoutError
from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.linux.kernel_calls import create_memfd, set_child_subreaper
from standfast.linux.lock_processes import format_marker
from standfast.linux.process_table import list_process_tree
from standfast.operations.daemon_client import describe_unexpected_response, make_daemon_client
from standfast.quantities import parse_timeout_s
from standfast.wire.control.locks import TIMEOUT_S_MAX, GetLocks, Locks, find_lock_name_error
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

LOST, TIMED_OUT, FAILED, NOT_EXECUTABLE, NOT_FOUND = 123, 124, 125, 126, 127
TERM_S = 5.0  # time between SIGTERM and SIGKILL when the lock is lost
POLL_S = 0.1
ANSWER_S_MAX = 30.0
MARKER_FD_MIN = 100  # above the descriptors that shell scripts redirect
_FORWARDED = frozenset(
    {signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2}
)
_SI_KERNEL = 0x80


def _find_implied_subcommand(words: Sequence[str]) -> str:
    """Return "run" for the released form `lock NAME [--] COMMAND`, in which NAME may also be "run" or "list"."""
    end = words.index("--") if "--" in words else len(words)
    operands = [
        word
        for before, word in pairwise(("", *words[:end]))
        if not word.startswith("-") and not re.fullmatch("-[sq]*t|--timeout", before)
    ]
    has_command = end < len(words)
    if not operands:
        return "run" if has_command else ""
    if operands[0] == "run" and len(operands) == (2 if has_command else 1):
        return ""
    is_listing = operands == ["list"] and not has_command
    return "" if is_listing or list(words) == ["help"] else "run"


Command("standfast lock", find_implied=_find_implied_subcommand)


@Command(
    "standfast lock run",
    Argument("<name>", "The lock's name, up to 255 bytes"),
    Argument("<command>...", "The command and its arguments", key="words"),
    Option("-s, --shared", "Share the lock with other shared holders"),
    Option(
        "-t, --timeout <seconds>",
        "Give up after this time; 0: if the lock is not free",
        convert=lambda text: parse_timeout_s(text, TIMEOUT_S_MAX),
    ),
    Option("-q, --quiet", "Do not report waiting or a timeout"),
    synopsis=("[--shared] [--timeout <seconds>] [--quiet] <name> -- <command>...",),
    description="The lock is held until the command and all processes that it started have exited. The fencing token is "
    f"in STANDFAST_LOCK_TOKEN. If this node loses quorum or leaves, they get SIGTERM, and SIGKILL after {TERM_S:g} seconds.",
    exit_status=f"That of the command; {LOST} if the lock was lost, {TIMED_OUT} after the timeout, {FAILED} if the lock "
    f"cannot be requested, {NOT_EXECUTABLE} or {NOT_FOUND} if the command cannot be run or found, 2 for a usage error.",
    raw_after=2,
)
def run_locked(args: Invocation) -> int:
    """Acquire the lock, run the command and release the lock."""
    if text := find_lock_name_error(args.name):
        raise UsageError(text)
    try:
        lock = Lock(
            paths_under(args.environ.get(PREFIX_VARIABLE, "")).control_socket,
            args.name,
            shared=args.shared,
            timeout=args.timeout,
            descendants=True,
            on_wait=None if args.quiet else lambda why: args.print_error(f'waiting for "{args.name}": {why}'),
        )
    except LockTimeoutError as error:
        if not args.quiet:
            args.print_error(f'timed out waiting for "{args.name}": {error}')
        return TIMED_OUT
    except ClientError as error:
        args.print_error(error)
        return FAILED
    earlier = _list_descendants(())  # a shell starts the reader of `> >(logger)` as a child of this process
    try:
        pid = _spawn_command(args, lock)
    except (OSError, ValueError) as error:
        args.print_error(f'cannot run "{args.words[0]}": {getattr(error, "strerror", "the name is empty")}')
        status = NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_EXECUTABLE
    else:
        status = _supervise_command(pid, lock, earlier)
    lock.release()  # not after an exception: the daemon then kills the remaining processes first
    if lock.lost.is_set():
        args.print_error(f'lost "{args.name}": {lock.lost_reason}; the command was terminated')
        return LOST
    return status


def _spawn_command(args: Invocation, lock: Lock) -> int:
    """Start the command with the claim's markers, and return its PID."""
    marker = format_marker(lock.id)
    fcntl.fcntl(create_memfd(marker), fcntl.F_DUPFD, MARKER_FD_MIN)
    set_child_subreaper()
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, exit statuses are discarded
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {*_FORWARDED, signal.SIGCHLD})
    environ = {
        **args.environ,
        marker: "1",
        "STANDFAST_LOCK_NAME": lock.name,
        "STANDFAST_LOCK_TOKEN": str(lock.token),
    }
    return os.posix_spawnp(
        args.words[0], args.words, environ, setsigmask=mask, setsigdef=(signal.SIGPIPE, signal.SIGXFSZ)
    )


def _supervise_command(command_pid: int, lock: Lock, earlier: Collection[int]) -> int:
    """Forward signals and enforce the loss of the lock until no descendant is left. Return the command's exit status."""
    status, kill_at_s = None, None
    forwarded = {number for number in _FORWARDED if signal.getsignal(number) is not signal.SIG_IGN}
    while True:
        try:
            pid, wait_status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            break
        if pid == command_pid and status is None:
            status = os.waitstatus_to_exitcode(wait_status)
        if earlier and status is not None and not _list_descendants(earlier):
            break
        if kill_at_s is None and lock.lost.is_set():
            kill_at_s = time.monotonic() + TERM_S
            _signal_descendants(signal.SIGTERM, earlier)
        elif kill_at_s is not None and time.monotonic() > kill_at_s:
            _signal_descendants(signal.SIGKILL, earlier)
        received = signal.sigtimedwait({*_FORWARDED, signal.SIGCHLD}, 0 if pid else POLL_S)
        if received is None or received.si_signo not in forwarded:
            continue
        if status is not None or received.si_signo == signal.SIGTERM:
            _signal_descendants(signal.SIGTERM, earlier)
        elif received.si_code != _SI_KERNEL or received.si_signo == signal.SIGHUP:
            with suppress(PermissionError):  # a terminal's Ctrl-C reaches the command directly
                os.kill(command_pid, received.si_signo)
    assert status is not None
    return status if status >= 0 else 128 - status


def _list_descendants(excluded: Collection[int]) -> list[int]:
    """Return this process's descendants, except for the `excluded` processes and theirs."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return []
    found, others = list_process_tree(os.getpid())[1:], list_process_tree(*excluded)
    return [pid for pid in found if pid not in others]


def _signal_descendants(number: int, excluded: Collection[int]) -> None:
    for pid in _list_descendants(excluded):
        with suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


@Command("standfast lock list", JSON)
def list_locks(args: Invocation) -> int:
    """Print the holders and waiters of all nodes."""
    answer = make_daemon_client(args.environ)(GetLocks(), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Locks):
        args.print_error(describe_unexpected_response(answer))
        return 1
    if args.json:
        args.print_line(json.encode(answer).decode())
        return 0
    rows = [("Lock", "Mode", "State", "Node", "PID", "Token")]
    for lock in answer.locks:
        mode, state = "shared" if lock.shared else "exclusive", "held" if lock.token else "waiting"
        rows.append((lock.name, mode, state, lock.node, str(lock.pid), str(lock.token or "")))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows]
    args.print_line("\n".join(lines) if answer.locks else "No locks are held or requested.")
    if answer.blocked:
        args.print_line(f"No lock can be granted: {answer.blocked}.")
    return 0
