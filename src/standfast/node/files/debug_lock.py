"""The lock that keeps the daemon from stopping a service while `standfast service debug-start` is still starting it."""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path

from standfast.wire.paths import paths_under


@contextmanager
def hold_debug_lock(prefix: str, service: str) -> Iterator[None]:
    """Hold the service's lock, which several commands can share. Raises OSError."""
    descriptor = os.open(_build_path(prefix, service), os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH)
        yield
    finally:
        os.close(descriptor)


def is_debug_lock_held(prefix: str, service: str) -> bool:
    """Return True while a command holds the service's lock."""
    try:
        with _build_path(prefix, service).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def _build_path(prefix: str, service: str) -> Path:
    return Path(paths_under(prefix).run_dir, f"debug-{sha256(service.encode()).hexdigest()[:16]}.lock")
