"""The real fence_scsi and fence_mpath with scripted tools. tests/machines/test_fence_scsi.py uses real reservations."""

import shutil
from pathlib import Path

import pytest
from tests.fencing.test_real_agents import fence, victim
from tests.support.shared_disks import needs_shared_disks

from standfast.lab.shared_disk import SharedDisk

pytestmark = [
    needs_shared_disks,
    pytest.mark.skipif(shutil.which("fence_scsi") is None, reason="needs the package fence-agents"),
]


@pytest.mark.parametrize(
    ("reply", "problem"),
    [
        ("echo '    Key=0xa1'", ""),
        ("echo '   Key = 0xa1'", ""),  # as mpathpersist prints it
        ("echo 'there is NO reservation held'", "has no reservation"),
        ("exit 1", "cannot read the reservation"),
    ],
)
@pytest.mark.parametrize(
    "device",
    [
        'agent="fence_scsi" devices="{disk}" sg_persist_path="{persist}" sg_turs_path="/bin/true"',
        'agent="fence_scsi" vgs_path="{vgs}" sg_persist_path="{persist}" sg_turs_path="/bin/true"',
        'agent="fence_mpath" devices="{disk}" mpathpersist_path="{persist}"',
    ],
    ids=["scsi", "volume-groups", "mpath"],
)
def test_absent_key_counts_only_on_a_reserved_disk(
    tmp_path: Path, device: str, reply: str, problem: str
) -> None:
    persist, vgs = tmp_path / "persist", tmp_path / "vgs"
    with SharedDisk(tmp_path, ["a"]) as disk:
        path = disk.devices["a"]
        persist.write_text(f'#!/bin/sh\ncase "$*" in *--read-reservation*) {reply};; esac\n')
        vgs.write_text(
            '#!/bin/sh\ncase "$*" in *--separator*) s=: ;; *) s=" " ;; esac\n'
            f'printf "  wz--n-$s/dev/local\\n  wz--nc$s{path}\\n"\n'
        )
        for program in (persist, vgs):
            program.chmod(0o755)
        done = fence(tmp_path, victim(device.format(disk=path, persist=persist, vgs=vgs), 'key="a2"'))
    assert (done.ok, problem in done.text) == (not problem, True), done
