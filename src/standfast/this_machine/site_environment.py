"""The variables that an administrator gives to this node's OCF and fence agents, such as a proxy or credentials."""

import os
import stat
from pathlib import Path

from standfast.conf.model import Arguments
from standfast.this_machine.process_settings import (
    ENVIRONMENT_BYTES_MAX,
    RESERVED_PREFIXES,
    parse_environment_file,
)

VARIABLES_BYTES_MAX = 64 * 1024  # execve(2) may fail from 128 KiB, for one variable or for all


class UnusableEnvironmentError(ValueError):
    """The agents' environment file cannot be used, for a reason other than its syntax."""

    def __init__(self, cause: str, remedy: str) -> None:
        super().__init__(f"{cause}; {remedy}")
        self.cause = cause
        self.remedy = remedy


def locate_site_environment(prefix: str) -> Path:
    """Return the path of the agents' environment file. `prefix` is the node's root directory."""
    return Path(f"{prefix.rstrip('/')}/etc/cluster/agents.env")


def read_site_environment(path: Path) -> Arguments:
    """Return the file's variables, or none if it does not exist. Raises ValueError with the cause and the remedy."""
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
            status = os.fstat(file.fileno())
            if not stat.S_ISREG(status.st_mode):
                raise UnusableEnvironmentError("it is not a regular file", "replace it with one")
            # A variable such as BASH_ENV runs code with the daemon's privileges.
            if status.st_uid not in (0, os.geteuid()) or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
                raise UnusableEnvironmentError(
                    "other users can change it", "give it the owner root and the mode 600"
                )
            variables = parse_environment_file(file.read(ENVIRONMENT_BYTES_MAX + 1))
    except FileNotFoundError:
        return ()
    except OSError as error:
        raise UnusableEnvironmentError(f"{error.strerror}", "make it a file that root can read") from None
    if sum(len(os.fsencode(f"{name}={value}")) for name, value in variables.items()) > VARIABLES_BYTES_MAX:
        raise UnusableEnvironmentError(
            f"its variables exceed {VARIABLES_BYTES_MAX // 1024} KiB",
            "move long values to files of their own",
        )
    return tuple(pair for pair in variables.items() if not pair[0].startswith(RESERVED_PREFIXES))


def merge_site_environment(own: Arguments, site: Arguments) -> Arguments:
    """Return an agent's environment. The daemon's `own` variables prevail, and the site's PATH is searched last."""
    merged = dict((*site, *own))
    if paths := [value for name, value in (*own, *site) if name == "PATH" and value]:
        merged["PATH"] = os.pathsep.join(paths)
    return tuple(merged.items())
