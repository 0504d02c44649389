"""Checks that Samba's user database fails over with its service. Samba's settings are only read.

Source: smb.conf(5), testparm(1).
"""

import subprocess
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from standfast.conf.syntax.document import Element
from standfast.linux.programs import run_program

DEFAULT_CONFIG = "/etc/samba/smb.conf"
ANSWER_S_MAX = 10.0
USERS_BYTES_MAX = 4 * 1024 * 1024  # how much of the file with the users is searched for one


def find_samba_problems(resources: Sequence[Element]) -> Iterator[tuple[str, str]]:
    """Yield each problem and its remedy for the Samba resources whose configuration is on this node."""
    points = [point for element in resources if (point := element.get("mountpoint"))]
    sambas = (element for element in resources if element.name == "samba" and element.get("ref") is None)
    for config in sorted({element.get("config_file") or DEFAULT_CONFIG for element in sambas}):
        if points and Path(config).is_file():
            yield from _check_user_database(config, points)


def _check_user_database(config: str, points: Collection[str]) -> Iterator[tuple[str, str]]:
    settings = _read_samba_settings(config)
    backend, _, named = settings.get("passdb backend", "").partition(":")
    if backend != "tdbsam":
        return
    users = Path(named or f"{settings.get('private dir')}/passdb.tdb").resolve()
    if not any(users.is_relative_to(point) for point in points) and _has_users(users):
        remedy = f"copy {users.parent} to the service's disk, and name it as the private dir in {config}"
        yield f"Samba's users are in {users}, which stays on this node when the service moves", remedy


def _read_samba_settings(config: str) -> dict[str, str]:
    """Return Samba's settings. The result is empty if Samba does not report them."""
    words = ("testparm", "--suppress-prompt", "--section-name=global", "--verbose", "--", config)
    try:
        told = run_program(words, timeout_s=ANSWER_S_MAX)
    except OSError, subprocess.TimeoutExpired:
        return {}
    pairs = (line.partition("=") for line in told.stdout.splitlines())
    return {name.strip(): value.strip() for name, _, value in pairs}


def _has_users(file: Path) -> bool:
    """Detect users by their key prefix in the database. pdbedit is more exact, but creates missing files."""
    try:
        with file.open("rb") as stream:
            return b"USER_" in stream.read(USERS_BYTES_MAX)
    except OSError:
        return False
