"""`standfast storage create --lvm` learns from each node whether its LVM devices file hides the disk."""

from pathlib import Path

import pytest

from standfast.this_machine.storage_inspection import inspect_storage
from standfast.wire.storage_inspection import InspectStorage

ENTRY = "echo '  Device {} IDTYPE=sys_wwid IDNAME=naa.5000c500a1b2c3d4 DEVNAME=/dev/sdx PVID=none'"


@pytest.mark.parametrize(
    ("script", "is_refused"),
    [
        ("true", True),
        (ENTRY.format("/dev/zero"), True),
        (ENTRY.format("/dev/null"), False),
        ("echo '  Devices file not enabled.' >&2; exit 5", False),
    ],
)
def test_disk_must_be_in_an_existing_devices_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, script: str, *, is_refused: bool
) -> None:
    (tmp_path / "lvm").write_text(f"#!/bin/sh\n{script}\n")
    (tmp_path / "lvm").chmod(0o755)
    (disk := tmp_path / "wwn-1").symlink_to("/dev/null")
    monkeypatch.setenv("PATH", str(tmp_path))
    problems = inspect_storage(InspectStorage(software=("lvm",), device=str(disk))).problems
    assert any(text.endswith(f": lvm lvmdevices --adddev {disk}") for text in problems) is is_refused
