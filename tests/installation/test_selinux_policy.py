"""The SELinux policy module covers the files that DRBD's fence-peer handler uses."""

import re
from pathlib import Path

import pytest

from standfast.wire.paths import paths_under

POLICY = (Path(__file__).resolve().parents[2] / "packages/files/standfast.cil").read_text()
PATHS = paths_under("")


def list_handler_permissions(target: str, kind: str) -> set[str]:
    """Return what drbd_t may do. Only the optional block counts: without DRBD's policy, other rules would not load."""
    required, optional = POLICY.split("(optional standfast_drbd")
    assert "(allow drbd_t" not in required
    return set(" ".join(re.findall(rf"\(allow drbd_t {target} \({kind} \(([^)]*)", optional)).split())


@pytest.mark.parametrize(
    ("path", "kind", "needed"),
    [
        (PATHS.run_dir, "dir", {"search", "open", "read"}),
        (f"{PATHS.run_dir}/drbd-replica/r0", "file", {"getattr", "open", "read"}),
        (PATHS.control_socket, "sock_file", {"write"}),
    ],
)
def test_handler_can_use_its_files(path: str, kind: str, needed: set[str]) -> None:
    contexts = re.findall(r'\(filecon "(.*)" any \(system_u object_r (\w+)', POLICY)
    (label,) = (label for pattern, label in contexts if re.fullmatch(pattern, path))
    assert needed <= list_handler_permissions(label, kind)


def test_handler_can_connect_to_the_daemon() -> None:
    assert "connectto" in list_handler_permissions("unconfined_service_t", "unix_stream_socket")
