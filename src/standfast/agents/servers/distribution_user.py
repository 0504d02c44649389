"""Chooses the user of a server that drops root privileges itself, if its options name none.

That is the distribution's user. A server that has run as root has left files which that user cannot write. Those in
the user's own directories are given to it, which grants no right to anything else. If it still lacked a file that the
configuration names, the server would fail or silently lose a function, so it runs as root, with a warning.
"""

import os
import pwd
import stat
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.agents.contract import Exit, OperationError, get_instance_name, log_line, warn
from standfast.linux.file_replacement import open_descriptor


class FileUse(Struct, frozen=True, kw_only=True):
    """The files and directories that a server reads and writes. They need not exist."""

    read: tuple[Path, ...] = ()
    written: tuple[Path, ...] = ()


class UserChoice(Struct, frozen=True, kw_only=True):
    """The user of a server, the files of root that it must be given, and any obstacle that prevents its use."""

    user: str = ""
    transfers: tuple[Path, ...] = ()
    obstacle: str = ""

    @property
    def options(self) -> tuple[str, ...]:
        """The server's options that select the user."""
        return ("-u", self.user) if self.user and not self.obstacle else ()

    def apply(self, env: Mapping[str, str], out: TextIO) -> None:
        """Transfer the files before a start, or warn of the obstacle. Raises OperationError."""
        if self.obstacle:
            warn(
                out,
                f"{get_instance_name(env)} runs as root, because {self.obstacle}; grant that access, and restart it",
            )
            return
        for path in self.transfers:
            account = pwd.getpwnam(self.user)
            try:
                with open_descriptor(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK) as descriptor:
                    os.fchown(descriptor, account.pw_uid, account.pw_gid)
            except OSError as error:
                raise OperationError(
                    Exit.GENERIC, f'cannot give {path} to the user "{self.user}": {error.strerror}'
                ) from None
            log_line(out, f'gave {path} to the user "{self.user}"')


class Permissions:
    """What a user may do, according to the permission bits. Raises LookupError if there is no such user."""

    def __init__(self, user: str) -> None:
        account = pwd.getpwnam(user)
        self._uid, self._gids = account.pw_uid, os.getgrouplist(user, account.pw_gid)
        self.transfers: list[Path] = []  # these count as the user's own

    def allows(self, path: Path, bit: int) -> bool:
        """Return whether the user has the access `bit`, such as os.R_OK, to an existing path. Raises OSError."""
        parents = path.resolve().parents
        return self._has_bit(path, bit) and all(self._has_bit(parent, os.X_OK) for parent in parents)

    def may_transfer(self, path: Path) -> bool:
        """Return whether the path is root's, and in a directory in which the user could replace it. Raises OSError."""
        found = path.lstat()
        is_plain = stat.S_ISDIR(found.st_mode) or (stat.S_ISREG(found.st_mode) and found.st_nlink == 1)
        is_shared = bool(path.parent.stat().st_mode & stat.S_IWOTH)
        return found.st_uid == 0 and is_plain and not is_shared and self.allows(path.parent, os.W_OK)

    def _has_bit(self, path: Path, bit: int) -> bool:
        found = path.stat()
        if found.st_uid == self._uid or path in self.transfers:
            return bool(found.st_mode >> 6 & bit)
        return bool(found.st_mode >> (3 if found.st_gid in self._gids else 0) & bit)


def find_user_option(options: Sequence[str]) -> str:
    """Return the user that the last -u names, or ""."""
    users = [
        word[2:] or "".join(options[at : at + 1]) for at, word in enumerate(options, 1) if word[:2] == "-u"
    ]
    return users[-1] if users else ""


def find_distribution_user(names: Iterable[str]) -> str:
    """Return the first of these users that exists; "" if there is none, or if the agent is not root."""
    for name in names if os.geteuid() == 0 else ():
        with suppress(LookupError):
            return pwd.getpwnam(name).pw_name
    return ""


def choose_user(user: str, files: FileUse) -> UserChoice:
    """Return whether and how `user` can run a server with these files. An empty `user` changes nothing."""
    if not user:
        return UserChoice()
    permissions = Permissions(user)
    for path in sorted(set(files.written)):  # a directory precedes its files
        with suppress(OSError):  # the server creates a missing file, or reports it
            needed = path if path.exists() else path.parent
            if permissions.allows(needed, os.W_OK) and permissions.allows(needed, os.R_OK):
                continue
            if needed != path or not permissions.may_transfer(path):
                return UserChoice(user=user, obstacle=f'the user "{user}" cannot write to {needed}')
            permissions.transfers.append(path)
    for path in files.read:
        with suppress(OSError):
            if not permissions.allows(path, os.X_OK if path.is_dir() else os.R_OK):
                return UserChoice(user=user, obstacle=f'the user "{user}" cannot read {path}')
    return UserChoice(user=user, transfers=tuple(permissions.transfers))
