"""Identifies the user, remote host and command behind a call, for the audit trail in the event log."""

import os
import pwd
import re
import shlex
from collections.abc import Callable
from contextvars import ContextVar
from itertools import groupby, pairwise
from pathlib import Path

from msgspec.structs import replace

from standfast.command_line.table import get_module_name
from standfast.conf.redact_output import make_redactor
from standfast.decoding import collapse_to_line
from standfast.ledger.frozen_texts import parse_requester
from standfast.linux.process_table import read_process_stat
from standfast.node.control.peer_credentials import PeerCredentials
from standfast.wire.control.rollout import PROGRAM as ROLLOUT_WORKER
from standfast.wire.ledger import Requester
from standfast.wire.paths import ASKED_BY_VARIABLE

COMMAND_CHARS_MAX = 200
BYTES_MAX = 128 * 1024  # read limit for a process's command line and environment
ANCESTORS_MAX = 16  # processes searched for the login, to cover nested shells
NAME_CHARS_MAX = 64  # limit on a user or host name
# The user on whose behalf a root program, such as ricci, acts.
ASKED_BY_CHARS_MAX = 200
UNSET_LOGIN_UID = 2**32 - 1  # the loginuid of a process outside any login session

_SUBCOMMANDS = {  # they are also run with -m
    get_module_name(f"standfast node {verb}"): ("node", verb) for verb in ("start", "stop")
}
_EMPTY_SETTING = re.compile(r"[\w.]+=")  # as in: standfast config set token=
# Only those who may read the configuration see a command line, and they may not see its passwords.
_redact = make_redactor(())  # redacts by pattern only, because the actual secrets are unknown here

current_caller: ContextVar[Callable[[], Requester]] = ContextVar("asking", default=Requester)
"""Holds a function that identifies the caller of the current call. The daemon's own requests have an empty one."""


reserved_request_ids: ContextVar[list[str] | None] = ContextVar("reserved", default=None)
"""Holds the request IDs under which the current call is recorded in the event log, and that no request has yet."""


watch_caller: ContextVar[Callable[[Callable[[], None]], None] | None] = ContextVar("watch", default=None)
"""Holds a function that registers a callback for the case that the current caller disconnects before its answer."""


def identify_caller(peer: PeerCredentials) -> Requester:
    """Return the user, the remote host and the command of a peer, as far as they are known."""
    process = Path("/proc") / str(peer.pid)
    command = _read_command_line(process)
    if delegator := _read_delegating_user(peer, process):
        return replace(parse_requester(delegator), command=command)  # the variable has the released layout
    user = _get_user_name(peer.uid)
    login, host = _find_login_user_and_host(process)
    if login and login != user:
        user = f"{login} as {user}"
    return Requester(user, host and f"from {host}", command)


def _read_delegating_user(peer: PeerCredentials, process: Path) -> str:
    """Return the user on whose behalf the peer acts, or "". Only root and the daemon's own user are trusted to name one."""
    if peer.uid not in (0, os.getuid()):
        return ""
    found = _read_environment(process)
    delegator = (
        "" if "SUDO_USER" in found else collapse_to_line(found.get(ASKED_BY_VARIABLE, ""), ASKED_BY_CHARS_MAX)
    )
    return re.sub(r":+ ", " ", delegator)  # the first ": " separates the caller from the command


def _read_command_line(process: Path) -> str:
    argv = _read_proc_text(process / "cmdline").rstrip("\0").split("\0")
    if Path(argv[0]).name.startswith("python"):
        argv = argv[next((n for n, word in enumerate(argv) if n and not word.startswith("-")), 0) :]
    if argv[0] == ROLLOUT_WORKER:  # its arguments are internal
        return "standfast cluster rollout"
    if argv[0] in _SUBCOMMANDS:
        argv = ["standfast", *_SUBCOMMANDS[argv[0]], *argv[1:]]
    hidden = [Path(argv[0]).name, *(_quote_argument(_redact_argument(a, b)) for a, b in pairwise(argv))]
    # The word after a setting without a value is not its value.
    runs = groupby(hidden, key=lambda word: bool(_EMPTY_SETTING.fullmatch(word)))
    parts = (" ".join(words) if is_empty else _redact(" ".join(words)) for is_empty, words in runs)
    return collapse_to_line(" ".join(parts), COMMAND_CHARS_MAX)


def _quote_argument(argument: str) -> str:
    """Quote an argument for a shell. Its key or short option stays outside the quotes, where the redactor looks for it."""
    key = found[0] if (found := re.match(r"-\w|[\w.-]+=", argument)) else ""
    value = argument.removeprefix(key)
    if value in ("***", shlex.quote(value)) or (key and not value):
        return argument
    value = _redact(value)  # the quoting could split a secret
    return key + (f'"{value}"' if "'" in value and not re.search(r'["$`\\!]', value) else shlex.quote(value))


def _redact_argument(before: str, argument: str) -> str:
    """Redact an argument that may be a password: the value of a password option, or the text after `passwd=`."""
    key, _, value = argument.partition("=")
    if value and "passw" in key.lower():
        return f"{key}=***"
    return (
        "***"
        if before == "-p" or (before.startswith("--") and before.lower().endswith(("passwd", "password")))
        else argument
    )


def _find_login_user_and_host(process: Path) -> tuple[str, str]:
    """Return the login user and the remote host of a process; each is "" if unknown."""
    login = host = ""
    number = _read_proc_text(process / "loginuid")
    if number.isdecimal() and int(number) != UNSET_LOGIN_UID:
        login = _get_user_name(int(number))
    for _ in range(ANCESTORS_MAX):
        found = _read_environment(process)
        login = login or found.get("SUDO_USER", "")
        host = host or found.get("SSH_CONNECTION", "").partition(" ")[0]
        parent = _find_parent(process)
        if (login and host) or parent is None:
            break
        process = parent
    return collapse_to_line(login, NAME_CHARS_MAX), collapse_to_line(host, NAME_CHARS_MAX)


def _read_environment(process: Path) -> dict[str, str]:
    return dict(
        pair.split("=", 1) for pair in _read_proc_text(process / "environ").split("\0") if "=" in pair
    )


def _find_parent(process: Path) -> Path | None:
    stat = read_process_stat(int(process.name))
    number = 0 if stat is None else stat.parent
    return None if number <= 1 or number == os.getpid() else process.with_name(str(number))


def _read_proc_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return file.read(BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""


def _get_user_name(uid: int) -> str:
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"user {uid}"
