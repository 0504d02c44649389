"""Checks that this node's Redis or MariaDB secondary keeps up with its primary, which their OCF agents do not.

A check reads the primary's position, and passes once the secondary has reached it. It takes its settings from the
parameters of the OCF resource, and its passwords from the server's own files.

Source: Redis's INFO command; MariaDB's SHOW SLAVE STATUS, global transaction IDs and master.info.
"""

import os
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from standfast.linux.files import read_file
from standfast.linux.programs import FULL_PATH, run_program
from standfast.linux.waiting import wait_until

QUERY_S_MAX = 3.0
LAG_S_MAX = 5.0

_PAUSE_S = 0.25
_MASTER_INFO_LOGIN = slice(3, 7)  # the lines with the primary's host, the user, the password and the port


class ReplicationError(Exception):
    """The secondary does not keep up with its primary. The message contains no secret."""


def check_replication(agent: str, parameters: Mapping[str, str]) -> None:
    """Check the local server of an OCF resource. Raises ReplicationError, or OSError if the check cannot run."""
    (_check_redis if agent.endswith(".redis") else _check_mariadb)(parameters)


def _check_redis(parameters: Mapping[str, str]) -> None:
    usual = "/etc/redis.conf" if Path("/etc/redis.conf").exists() else "/etc/redis/redis.conf"
    config = os.fsdecode(read_file(Path(parameters.get("config") or usual)))
    passwords = re.findall(r"(?m)^[ \t]*requirepass[ \t]+(.+)", config)
    variables = {"REDISCLI_AUTH": passwords[-1].strip().strip('"')} if passwords else {}
    client = parameters.get("client_bin") or "redis-cli"

    def read_info(*address: str) -> dict[str, str]:
        output = _query((client, *address, "info", "replication"), variables)
        return dict(re.findall(r"(?m)^(\w+):(\S*)", output))

    def read_own_info() -> dict[str, str]:
        # During a rolling change of the socket or the port, the server still has the old one.
        socket = Path(parameters.get("rundir") or "/run/redis", parameters.get("socket_name") or "redis.sock")
        return read_info("-s", str(socket)) or read_info("-p", parameters.get("port") or "6379")

    own = read_own_info()
    if own.get("master_link_status") != "up":
        raise ReplicationError("the link to the primary is down" if own else "the secondary does not answer")
    primary = read_info("-h", own.get("master_host", ""), "-p", own.get("master_port", ""))
    if not (offset := primary.get("master_repl_offset")):
        raise ReplicationError("the primary does not answer")
    _await_position(lambda: int(read_own_info().get("slave_repl_offset") or -1) >= int(offset))


def _check_mariadb(parameters: Mapping[str, str]) -> None:
    socket = (f"--socket={parameters['socket']}",) if parameters.get("socket") else ()

    def read_position(*login: str, password: str = "") -> dict[str, int]:
        """Return the last sequence number of each replication domain."""
        words = ("mariadb", *login, "-Ne", "SELECT @@gtid_current_pos")
        output = _query(words, {"MYSQL_PWD": password} if password else {})
        return {domain: int(number) for domain, number in re.findall(r"(\d+)-\d+-(\d+)", output)}

    status = _query(("mariadb", *socket, "-Ee", "SHOW SLAVE STATUS; SELECT @@datadir AS directory"), {})
    if not (directory := re.search(r"(?m)^directory: (.+)", status)):
        raise ReplicationError("the secondary does not answer")
    if not re.search(r"Seconds_Behind_Master: \d", status):
        raise ReplicationError("replication has stopped")
    lines = os.fsdecode(read_file(Path(directory[1], "master.info"))).split("\n")
    if len(login := lines[_MASTER_INFO_LOGIN]) < 4:
        raise ReplicationError("master.info does not name the primary")
    host, user, password, port = login
    primary = ("--protocol=tcp", f"--host={host}", f"--port={port}", f"--user={user}")
    if not (target := read_position(*primary, password=password)):
        raise ReplicationError("the primary does not answer")

    def has_reached_target() -> bool:
        position = read_position(*socket)
        return all(position.get(domain, 0) >= number for domain, number in target.items())

    _await_position(has_reached_target)


def _await_position(has_reached_it: Callable[[], bool]) -> None:
    if not wait_until(has_reached_it, LAG_S_MAX, _PAUSE_S):
        raise ReplicationError(f"it is over {LAG_S_MAX:g} s behind the primary")


def _query(words: Sequence[str], variables: Mapping[str, str]) -> str:
    """Return a client's output, or "" if it fails or times out. Raises OSError."""
    try:
        done = run_program(words, timeout_s=QUERY_S_MAX, env={"PATH": FULL_PATH, **variables})
    except subprocess.TimeoutExpired:
        return ""
    return "" if done.returncode else done.stdout
