"""Tells whether a package manager is changing this machine. dpkg and rpm hold a POSIX lock while they do."""

import os
from pathlib import Path

from standfast.linux.file_replacement import open_descriptor

_LOCK_FILES = ("/var/lib/dpkg/lock-frontend", "/var/lib/dpkg/lock", "/var/lib/rpm/.rpm.lock")


def is_package_manager_running() -> bool:
    """Return whether dpkg, apt or rpm holds its lock. The test takes no lock itself."""
    return any(_is_locked(Path(file)) for file in _LOCK_FILES)


def _is_locked(file: Path) -> bool:
    try:
        with open_descriptor(file, os.O_RDONLY) as descriptor:
            try:
                os.lockf(descriptor, os.F_TEST, 0)
            except PermissionError, BlockingIOError:
                return True
    except OSError:  # the machine has another package manager
        return False
    return False
