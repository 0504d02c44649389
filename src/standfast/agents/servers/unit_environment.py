"""The variables and resource limits that systemd gives a service, for programs that an agent starts directly.

Source: systemd.exec(5), "Environment variables in spawned processes"; locale.conf(5).
"""

import os
import pwd
import resource
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import PROGRAM_PATH, Exit, OperationError
from standfast.agents.programs import run_checked
from standfast.this_machine.process_settings import (
    ENVIRONMENT_BYTES_MAX,
    RESERVED_PREFIXES,
    Limit,
    get_limit_sort_key,
    parse_environment_file,
)

Variables = tuple[tuple[str, str], ...]

ENVIRONMENT_FILES = {
    "named": ("/etc/default/named", "/etc/sysconfig/named"),
    "openldap": ("/etc/sysconfig/slapd",),
    "samba": ("/etc/default/samba", "/etc/sysconfig/samba"),
}
"""The EnvironmentFile= of the distributions' units, by resource type."""

_LOCALE_FILES = ("/etc/locale.conf", "/etc/default/locale")
_LOCAL_PATH = ("/usr/local/sbin", "/usr/local/bin")
_SET_BY_SHELL = frozenset({"PWD", "OLDPWD", "SHLVL", "_"})


def build_environment(env: Mapping[str, str], user: str, variables: Variables) -> dict[str, str]:
    """Return a program's environment: the agent's, the system locale, the user's login variables, then `variables`."""
    path = (env.get("PATH") or PROGRAM_PATH).split(":")
    return {
        **env,
        "PATH": ":".join((*(directory for directory in _LOCAL_PATH if directory not in path), *path)),
        **_read_locale(),
        **dict(list_login_variables(user)),
        **{name: value for name, value in variables if not name.startswith(RESERVED_PREFIXES)},
    }


def list_login_variables(user: str) -> Variables:
    """Return the variables that User= sets in a unit; none for an empty or unknown user."""
    try:
        account = pwd.getpwnam(user)
    except KeyError:
        return ()
    return ("HOME", account.pw_dir), ("USER", user), ("LOGNAME", user), ("SHELL", account.pw_shell)


def read_environment_file(path: str) -> Variables:
    """Return the variables of a file in systemd's format. Raises OperationError."""
    try:
        if not Path(path).is_file():
            raise OperationError(Exit.NOT_INSTALLED, f"{path} is not a file on this node; create it")
        with Path(path).open("rb") as file:
            return tuple(parse_environment_file(file.read(ENVIRONMENT_BYTES_MAX + 1)).items())
    except OSError as error:
        raise OperationError(Exit.GENERIC, f"cannot read {path}: {error.strerror}") from None
    except ValueError as error:
        raise OperationError(Exit.NOT_CONFIGURED, f"cannot read {path}: {error}") from None


def read_optional_env_files(paths: Iterable[str]) -> Variables:
    """Return the variables of those files that can be read, as `EnvironmentFile=-PATH` does."""
    variables: Variables = ()
    for path in paths:
        with suppress(OperationError):
            variables += read_environment_file(path)
    return variables


def read_shell_exports(path: Path, epilogue: str = ":") -> Variables:
    """Return what a shell script exports, if it exists; the shell runs `epilogue` after it. Raises OperationError."""
    if not path.is_file():
        return ()
    search_path = build_environment(os.environ, "", ())["PATH"]
    script = f'unset LC_ALL; {{ . "$0"; {epilogue}; }} >&2; /usr/bin/env -0'
    text = run_checked(
        ("/bin/sh", "-c", script, str(path)),
        package="dash",
        environment={"PATH": search_path},
        shown=f". {path}",
    )
    return tuple(pair for pair in parse_nul_separated_env(text) if pair[0] not in _SET_BY_SHELL)


def parse_nul_separated_env(text: str) -> Variables:
    """Split NAME=VALUE entries that end with NUL."""
    entries = (entry.partition("=") for entry in text.split("\0"))
    return tuple((name, value) for name, equals, value in entries if equals)


def build_rlimit_at_least(kind: int, minimum: int) -> Limit:
    """Return a limit of at least `minimum`. A higher inherited one is kept: servers raise their own up to the hard limit."""
    soft, hard = resource.getrlimit(kind)
    return kind, max(soft, minimum, key=get_limit_sort_key), max(hard, minimum, key=get_limit_sort_key)


def apply_limits(limits: Iterable[Limit]) -> None:
    """Set the limits of this process. Like systemd, settle for the present hard limit if it cannot be raised."""
    for kind, soft, hard in limits:
        try:
            resource.setrlimit(kind, (soft, hard))
        except OSError, ValueError:
            _, highest = resource.getrlimit(kind)
            resource.setrlimit(kind, (min(soft, highest, key=get_limit_sort_key), highest))


def _read_locale() -> dict[str, str]:
    for path in _LOCALE_FILES:
        variables = read_optional_env_files((path,))
        if found := {n: v for n, v in variables if v and n.startswith(("LANG", "LC_")) and n != "LC_ALL"}:
            return found
    return {"LANG": "C.UTF-8"}
