"""Helpers for tests that use `standfast.lab.shared_disk`."""

import os
from pathlib import Path

import pytest

from standfast.lab.isolation import is_real_root

needs_shared_disks = pytest.mark.skipif(
    not (is_real_root() and all(os.access(path, os.W_OK) for path in ("/dev/fuse", "/dev/loop-control"))),
    reason="shared disks require root, FUSE and loop devices",
)


def has_pending_io(number: str) -> bool:
    """Return whether the device `major:minor` has requests in flight."""
    return Path("/sys/dev/block", number, "inflight").read_text().split() != ["0", "0"]
