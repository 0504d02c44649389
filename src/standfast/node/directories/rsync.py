"""Runs rsync's client and server on the two ends of a channel.

The client's remote shell is a fixed script that connects it to a socket, and first writes the server's command line.
The receiver accepts only known options from that line, and chooses every path itself. Source: rsync(1), rrsync(1).
"""

import asyncio
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from standfast.decoding import collapse_to_line
from standfast.linux.files import read_file
from standfast.linux.kernel_calls import create_memfd, open_pidfd
from standfast.node.directories.channel import BUFFER_BYTES, Channel, Data, End, Transfer
from standfast.node.directories.confinement import CopyError

Spawner = Callable[[Callable[[], subprocess.Popen[bytes]]], Awaitable[subprocess.Popen[bytes]]]
"""Calls a function in the thread whose working directory and mounts the program is to have."""

ATTRIBUTES = ("-lptgoHAXS", "--modify-window=-1")  # devices, sockets and pipes are left out
LOG_BYTES_MAX = 4 * 1024**3  # about 100 bytes for each file
_VANISHED = 24  # rsync's exit status if files were deleted while it ran
_REMOTE_SHELL = """sh -c 'exec 4<&0; { echo "$*"; exec cat <&4; } >&3 & exec cat <&3' sh"""
_SERVER_OPTION = re.compile(
    r"-[lptgoHAXSrRdIc]+e\.[A-Za-z]*|-@-1|--modify-window=-1|--timeout=[0-9]+"
    r"|--(server|delete|force|no-implied-dirs|no-r|no-relative|ignore-missing-args)"
)
# The log has names unescaped, but no name contains "//". That of a directory ends in "/". It also has the deletions.
_LOGGED_FILE = re.compile(rb"(?<!deleting  )//([-0-9/: ]+)_((?:[^/]++|/(?!/))*+)/?//\n")


def require_rsync() -> None:
    """Raise CopyError if rsync is not installed."""
    if shutil.which("rsync") is None:
        raise CopyError("rsync is not installed; install it with: apt install rsync, or: dnf install rsync")


def format_exclusion(path: bytes) -> bytes:
    """Return the pattern that matches exactly one path. A backslash is special only beside a wildcard."""
    return b"/" + (re.sub(rb"([*?[\\])", rb"\\\1", path) if re.search(rb"[*?[]", path) else path)


def list_log_options(log: Path) -> tuple[str, ...]:
    """Return the options with which the server logs each file that it has received, or has found up to date."""
    return f"--log-file={log}", "--log-file-format=%i//%M_%n//", "--log-format=%i%I"


def read_logged_times(log: Path) -> dict[bytes, bytes]:
    """Return the sender's modification time of each file in the server's log. Raises OSError."""
    try:
        return {match[2]: match[1] for match in _LOGGED_FILE.finditer(read_file(log, LOG_BYTES_MAX))}
    except FileNotFoundError:
        return {}


def format_logged_time(status: os.stat_result) -> bytes:
    """Return the modification time of a file as the log would have it."""
    return b"%4d/%02d/%02d-%02d:%02d:%02d" % time.gmtime(status.st_mtime_ns // 10**9)[:6]


async def send_files(
    channel: Channel, spawn: Spawner, options: Sequence[str], source: str, listed: tuple[str, Iterable[bytes]]
) -> str:
    """Run the client, and return the error of either side, or "". `listed` is an option that reads a list, with that."""
    require_rsync()
    with ExitStack() as stack:
        names = stack.enter_context(os.fdopen(create_memfd("names"), "wb"))
        names.writelines(name + b"\0" for name in listed[1])
        names.flush()
        words = (
            "rsync",
            *ATTRIBUTES,
            *options,
            "--force",
            "--timeout=120",
            "--from0",
            "--blocking-io",
            "-e",
            _REMOTE_SHELL,
        )
        words += (f"{listed[0]}=/proc/self/fd/{names.fileno()}", source, "peer:.")
        command = ("sh", "-c", 'exec "$@" 3<&0 </dev/null >/dev/null', "sh", *words)
        return await _relay(channel, spawn, command, names.fileno())


async def receive_files(
    channel: Channel, spawn: Spawner, transfer: Transfer, options: Sequence[str], target: str
) -> str:
    """Run the server, and return the error of either side, or ""."""
    if unknown := [option for option in transfer.options if not _SERVER_OPTION.fullmatch(option)]:
        raise CopyError(f"the other node's rsync uses the unknown option {unknown[0]}")
    command = ("env", "TZ=UTC0", "rsync", "--server", *transfer.options, *options, ".", target)
    return await _relay(channel, spawn, command, None)


async def _relay(channel: Channel, spawn: Spawner, command: Sequence[str], names: int | None) -> str:
    """Pass rsync's protocol on until both sides have ended. No process of it remains afterwards."""
    ours, theirs = socket.socketpair()
    with ours, theirs, os.fdopen(create_memfd("errors"), "w+b") as errors:
        process = await spawn(
            lambda: subprocess.Popen(
                command,
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=errors,
                pass_fds=() if names is None else (names,),
                process_group=0,
            )
        )
        theirs.close()
        ours.setblocking(False)
        loop, pidfd, exited = asyncio.get_running_loop(), open_pidfd(process.pid), asyncio.Event()

        def end_group() -> None:
            loop.remove_reader(pidfd)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            exited.set()

        def describe_exit() -> str:
            errors.seek(0)
            text = collapse_to_line(errors.readline(4096).decode(errors="replace"), 200).replace(";", ",")
            return (
                "" if process.wait() in (0, _VANISHED) else text or f"rsync ended with {process.returncode}"
            )

        async def forward_output() -> str:
            with suppress(ConnectionResetError):  # rsync has left input unread
                while data := await loop.sock_recv(ours, BUFFER_BYTES):
                    await channel.send(Data(data))
            await exited.wait()
            await channel.send(End(error := describe_exit()))
            return error

        loop.add_reader(pidfd, end_group)
        try:
            if names is not None:
                await channel.send(Transfer(await _read_server_options(ours)))
            async with asyncio.TaskGroup() as tasks:
                own, other = (
                    tasks.create_task(forward_output()),
                    tasks.create_task(_forward_input(channel, ours)),
                )
        except* OSError as group:
            raise group.exceptions[0] from None
        finally:
            if process.returncode is None:
                end_group()
                await asyncio.to_thread(process.wait)
            os.close(pidfd)
    return other.result() or own.result()


async def _read_server_options(connection: socket.socket) -> tuple[str, ...]:
    line = b""
    while not line.endswith(b"\n") and (byte := await asyncio.get_running_loop().sock_recv(connection, 1)):
        line += byte
    return tuple(word for word in line.decode().split() if word.startswith("-"))


async def _forward_input(channel: Channel, connection: socket.socket) -> str:
    while isinstance(message := await channel.receive(), Data):
        with suppress(ConnectionError):  # rsync has ended, and its status says why
            await asyncio.get_running_loop().sock_sendall(connection, message.data)
    with suppress(OSError):
        connection.shutdown(socket.SHUT_WR)
    return message.error if isinstance(message, End) else "the other node has sent an unexpected message"
