"""Finds out why the local server does not let the agent in.

It sends the startup message itself, because libpq does not reveal the SQLSTATE of a refused login, and the text of the
error depends on lc_messages. Source: the PostgreSQL documentation, "Message Formats" and "PostgreSQL Error Codes".
"""

import os
import socket
import struct
import time
from contextlib import suppress
from enum import Enum, auto

from msgspec import Struct

from standfast.agents.postgresql.instance import Instance, Postmaster
from standfast.agents.postgresql.processes import list_children, terminate_child
from standfast.agents.postgresql.sql import AGENT_ROLE, QUERY_S_MAX, ROLE
from standfast.agents.servers.resource_processes import is_suspended
from standfast.linux.process_table import read_start_time
from standfast.linux.waiting import pause, poll

REPLY_BYTES_MAX = 65536
POLL_S = 0.5
SUSPENDED = "PostgreSQL's main process is suspended"

_PARAMETERS = f"user\0{AGENT_ROLE}\0database\0postgres\0application_name\0standfast\0\0".encode()
_STARTUP = struct.pack("!IHH", len(_PARAMETERS) + 8, 3, 0) + _PARAMETERS
_HEADER = struct.Struct("!cI")
_TIMEVAL = struct.Struct("ll")
_CANNOT_CONNECT_NOW = "57P03"
_BROKEN_CLASSES = ("58", "XX")  # system and internal errors
_WAITING_TITLE = rf"(walsender )?({AGENT_ROLE}|{ROLE}) .* (authentication|startup) waiting"


class LoginOutcome(Enum):
    """What a login says about the server."""

    ANSWERED = auto()  # accepted, or refused for a reason that no restart removes, such as too many clients
    LOCKED = auto()  # it waits for a lock on a catalog
    REJECTED = auto()  # the server is starting, recovering or shutting down
    BROKEN = auto()  # a system or internal error
    SILENT = auto()


class Login(Struct, frozen=True):
    """The outcome of a login, and its cause if that lasts until a restart."""

    outcome: LoginOutcome
    error: str = ""


def attempt_login(instance: Instance, limit_s: float) -> Login:
    """Log in to the local server as the agent, and disconnect. A running server is SILENT only after `limit_s`."""
    deadline = time.monotonic() + limit_s
    while server := instance.find_postmaster():
        if login := _connect_once(server, deadline):
            return login
        if time.monotonic() + POLL_S >= deadline:
            return Login(LoginOutcome.SILENT, SUSPENDED if is_suspended(server.pid) else "")
        pause(POLL_S)
    return Login(LoginOutcome.SILENT)


def _connect_once(server: Postmaster, deadline: float) -> Login | None:
    began_s, reply = time.clock_gettime(time.CLOCK_BOOTTIME), b""
    with socket.socket(socket.AF_UNIX) as peer, suppress(OSError):
        # Only a blocking socket waits its turn when the server's queue is full.
        seconds, fraction = divmod(max(POLL_S, deadline - time.monotonic()), 1)
        peer.setsockopt(
            socket.SOL_SOCKET, socket.SO_SNDTIMEO, _TIMEVAL.pack(int(seconds), int(fraction * 1e6))
        )
        peer.connect(f"{server.socket_directory}/.s.PGSQL.{server.port}")
        peer.settimeout(POLL_S)
        with suppress(BrokenPipeError):  # a server that cannot fork answers without reading
            peer.sendall(_STARTUP, socket.MSG_NOSIGNAL)
        for _ in poll(deadline - time.monotonic(), 0):
            try:
                piece = peer.recv(REPLY_BYTES_MAX - len(reply))
            except TimeoutError:
                # Only a new process proves that the postmaster still works.
                if any(at_s >= began_s - POLL_S for at_s in map_waiting_logins(server).values()):
                    return Login(LoginOutcome.LOCKED)
                continue
            reply += piece
            if login := parse_login_reply(reply):
                return login
            if not piece:
                break
    return None


def parse_login_reply(reply: bytes) -> Login | None:
    """Return the outcome in the server's reply to a startup message, or None if the reply is incomplete."""
    offset = 0
    while offset + _HEADER.size <= len(reply):
        kind, length = _HEADER.unpack_from(reply, offset)
        if kind == b"E" and length > REPLY_BYTES_MAX:  # a failed fork is reported as plain text
            return Login(LoginOutcome.BROKEN, reply[offset + 1 :].strip(b"\0\n").decode(errors="replace"))
        body, offset = reply[offset + _HEADER.size : offset + 1 + length], offset + 1 + length
        if offset > len(reply):
            break
        if kind == b"E":
            fields = {field[:1]: field[1:] for field in body.decode(errors="replace").split("\0")}
            if (code := fields.get("C", "")).startswith(_BROKEN_CLASSES):
                return Login(LoginOutcome.BROKEN, fields.get("M") or code)
            return Login(LoginOutcome.REJECTED if code == _CANNOT_CONNECT_NOW else LoginOutcome.ANSWERED)
        if kind == b"Z" or (kind == b"R" and any(body)):  # it is ready, or asks for a password
            return Login(LoginOutcome.ANSWERED)
    return None


def end_abandoned_logins(instance: Instance) -> None:
    """Terminate the agents' logins that still wait for a lock after their timeout. They would use up the connections."""
    server, now_s = instance.find_postmaster(), time.clock_gettime(time.CLOCK_BOOTTIME)
    for pid, at_s in map_waiting_logins(server).items() if server else ():
        if now_s - at_s > QUERY_S_MAX + 1:
            terminate_child(instance, pid)


def map_waiting_logins(server: Postmaster) -> dict[int, float]:
    """Return the start of each agent's login that waits for a lock, by PID, in seconds since the boot."""
    ticks = {pid: read_start_time(pid) for pid in list_children(server.pid, _WAITING_TITLE)}
    return {pid: int(start) / os.sysconf("SC_CLK_TCK") for pid, start in ticks.items() if start}
