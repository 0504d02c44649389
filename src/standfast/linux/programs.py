"""Runs an external program to completion. Only the daemon's agent executor and the fork server have their own way."""

import errno
import fcntl
import os
import pwd
import selectors
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from typing import IO, TypedDict, Unpack

SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
FULL_PATH = f"/usr/local/sbin:/usr/local/bin:{SYSTEM_PATH}"
OUTPUT_BYTES_MAX = 64 * 1024 * 1024

WATCH_S = 1.0  # interval of the calls of `watch`

_PIECE_BYTES = 64 * 1024
_KILL_WAIT_S = 1.0  # a killed program that takes longer is blocked in the kernel

Command = Sequence[str | os.PathLike[str]]
ChildHook = Callable[[], None] | None  # runs in a child before its program


class OutputLimitError(OSError):
    """A program has printed more than the limit, and was killed."""


class RunOptions(TypedDict, total=False):
    """The less common settings of a program's run."""

    env: (
        Mapping[str, str] | None
    )  # replaces this process's environment; LC_ALL is C.UTF-8 unless it is given here
    stdin: bytes
    cwd: str | os.PathLike[str] | None
    account: pwd.struct_passwd  # run as this user, in a session of its own
    keeps_descriptors: bool  # the program inherits the inheritable ones, such as a lock
    may_hang: bool  # do not wait for it after a kill, since it may be blocked in the kernel
    kills_group: bool  # its children are killed with it; see `start_process_group`
    bytes_max: int | None  # of its output; OUTPUT_BYTES_MAX by default
    watch: Callable[[], None] | None  # called while the program is silent; an exception ends the run


def build_module_command(module: str, *arguments: str) -> tuple[str, ...]:
    """Return the command that runs a module of Standfast in a child of a command.

    The child imports nothing from the user's working directory. If this process ignores the PYTHON* variables, as the
    package's commands do, so does the child.
    """
    return (sys.executable, "-I" if sys.flags.isolated else "-P", "-m", module, *arguments)


def run_binary_program(
    words: Command, *, timeout_s: float | None, **options: Unpack[RunOptions]
) -> subprocess.CompletedProcess[bytes]:
    """Run a program and return its output, whatever its exit status.

    Raises OSError if it cannot be run or prints too much, and subprocess.TimeoutExpired. It is then killed.
    """
    env, account = options.get("env"), options.get("account")

    def start(command: Command, prepare: ChildHook = None) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={**os.environ, "LC_ALL": "C.UTF-8"} if env is None else {"LC_ALL": "C.UTF-8", **env},
            cwd=options.get("cwd"),
            close_fds=not options.get("keeps_descriptors"),
            user=account and account.pw_uid,
            group=account and account.pw_gid,
            extra_groups=account and os.getgrouplist(account.pw_name, account.pw_gid),
            start_new_session=account is not None or options.get("kills_group", False),
            preexec_fn=prepare,  # noqa: PLW1509 - None if there are other threads
        )

    if options.get("kills_group"):
        with start_process_group(words, start) as process:
            output, errors = _communicate(process, timeout_s, options)
    else:
        process = start(words)
        try:
            output, errors = _communicate(process, timeout_s, options)
        except BaseException:
            process.kill()
            if not options.get("may_hang"):
                process.wait()
            raise
    return subprocess.CompletedProcess(words, process.returncode, output, errors)


def run_program(
    words: Command, *, timeout_s: float | None, **options: Unpack[RunOptions]
) -> subprocess.CompletedProcess[str]:
    """Like `run_binary_program`, but return the output as text."""
    done = run_binary_program(words, timeout_s=timeout_s, **options)
    return subprocess.CompletedProcess(words, done.returncode, _decode(done.stdout), _decode(done.stderr))


def try_program(
    words: Command, *, timeout_s: float | None, **options: Unpack[RunOptions]
) -> subprocess.CompletedProcess[str] | None:
    """Like `run_program`, but return None if the program cannot be run or times out."""
    try:
        return run_program(words, timeout_s=timeout_s, **options)
    except OSError, subprocess.TimeoutExpired:
        return None


def query_program(words: Command, *, timeout_s: float | None, **options: Unpack[RunOptions]) -> str | None:
    """Return a program's output, or None unless it succeeds."""
    done = try_program(words, timeout_s=timeout_s, **options)
    return None if done is None or done.returncode else done.stdout


def run_attached(words: Command, *, env: Mapping[str, str] | None = None, has_input: bool = True) -> int:
    """Run a program on this process's standard streams, and return its exit status. Raises OSError."""
    return subprocess.call(words, env=env, stdin=None if has_input else subprocess.DEVNULL)


@contextmanager
def start_process_group(
    words: Command, start: Callable[[Command, ChildHook], subprocess.Popen[bytes]]
) -> Iterator[subprocess.Popen[bytes]]:
    """Start an administrator's command, and kill its process group if the block raises or this process dies in it.

    `start` must create a new session, and use its second argument as `preexec_fn`.
    After a normal end of the block, the command's background processes keep running.
    timeout(1) cannot do this job, because that of uutils, which Ubuntu ships, kills only its direct child.
    """
    with ExitStack() as stack:
        ends = os.pipe()
        for end in ends:
            stack.callback(os.close, end)
        for end in ends:
            stack.callback(fcntl.fcntl, end, fcntl.F_SETFL, 0)
        # This process may die before `start` returns, so the child ties itself first. That is unsafe with other
        # threads. The pointer and hook agents have none, and the daemon starts only checks.
        prepare = (lambda: _tie_group(os.getpid(), ends)) if threading.active_count() == 1 else None
        try:
            process = start(words, prepare)
        except OSError as error:
            if error.errno != errno.ENOEXEC:
                raise
            # Like execvp(3), leave a script without a "#!" line to the shell.
            process = start(("/bin/sh", "-c", 'exec "$@"', "sh", *words), prepare)
        try:
            _tie_group(process.pid, ends)  # with this process's right to signal, which the child may lack
            yield process
        except BaseException:
            with suppress(ProcessLookupError, PermissionError):
                os.killpg(process.pid, signal.SIGKILL)
            with suppress(subprocess.TimeoutExpired):
                process.wait(_KILL_WAIT_S)
            raise


def _tie_group(group: int, ends: tuple[int, int]) -> None:
    """Have the kernel kill a process group when either end of a pipe is closed for the last time."""
    # The kernel signals the owner of the other end. A dying process closes them in no promised order, so the group
    # owns both. Source: fcntl(2), "Managing signals".
    for end in ends:
        fcntl.fcntl(end, fcntl.F_SETOWN, -group)
        fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
        fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)


def build_shell_guard(limit_s: float) -> str:
    """Return the prefix with which a shell script runs a command, and kills its process group after `limit_s`.

    The exit status is the command's, or 137 after the limit. The group's ID is that of the prefix's own process.
    """
    # The command kills the timer when it ends, so the timer succeeds only at the limit. Descriptor 3 keeps the
    # shell's reports of killed jobs out of the command's standard error.
    script = (
        f"exec 3>&2 2>/dev/null; /bin/sleep {limit_s:g} & timer=$!; "
        '{ ("$@" 2>&3 3>&-); status=$?; kill -s KILL $timer; exit $status; } & '
        "wait $timer && kill -s KILL 0; wait $!"
    )
    return f"/usr/bin/setsid /bin/sh -c '{script}' sh"


def _communicate(
    process: subprocess.Popen[bytes], timeout_s: float | None, options: RunOptions
) -> tuple[bytes, bytes]:
    """Like Popen.communicate, but with bounded output."""
    assert process.stdin
    assert process.stdout
    assert process.stderr
    began_s, rest = time.monotonic(), memoryview(options.get("stdin", b""))
    bytes_max, watch = options.get("bytes_max", OUTPUT_BYTES_MAX), options.get("watch")
    output, errors = bytearray(), bytearray()

    def compute_remaining_s() -> float | None:
        return None if timeout_s is None else max(0.0, began_s + timeout_s - time.monotonic())

    with selectors.PollSelector() as selector, process.stdin, process.stdout, process.stderr:
        os.set_blocking(process.stdin.fileno(), False)
        selector.register(process.stdin, selectors.EVENT_WRITE)
        selector.register(process.stdout, selectors.EVENT_READ, output)
        selector.register(process.stderr, selectors.EVENT_READ, errors)
        while selector.get_map():
            if timeout_s is not None and not compute_remaining_s():
                raise subprocess.TimeoutExpired(process.args, timeout_s)
            if watch is not None and not selector.select(min(WATCH_S, compute_remaining_s() or WATCH_S)):
                watch()
                continue
            for key, _ in selector.select(compute_remaining_s()):
                if key.data is None:
                    if not (rest := _write_input(process.stdin, rest)):
                        selector.unregister(process.stdin)
                        process.stdin.close()
                elif piece := os.read(key.fd, _PIECE_BYTES):
                    key.data.extend(piece)
                else:
                    selector.unregister(key.fileobj)
            if bytes_max is not None and len(output) + len(errors) > bytes_max:
                raise OutputLimitError(errno.EFBIG, f"it printed more than {bytes_max // 2**20} MiB")
    process.wait(compute_remaining_s())
    return bytes(output), bytes(errors)


def _write_input(pipe: IO[bytes], rest: memoryview) -> memoryview:
    """Write as much as the pipe takes, and return what is left. A program need not read its input."""
    with suppress(BrokenPipeError):
        return rest[os.write(pipe.fileno(), rest[:_PIECE_BYTES]) :] if rest else rest
    return rest[:0]


def _decode(data: bytes) -> str:
    return data.decode(errors="replace").replace("\r\n", "\n").replace("\r", "\n")
