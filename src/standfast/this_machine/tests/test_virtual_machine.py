"""Telling a guest from a physical server."""

import pytest

from standfast.this_machine.virtual_machine import DETECT_VIRT, is_virtual_machine
from standfast.wire.paths import PREFIX_VARIABLE


@pytest.mark.parametrize(
    ("systemd", "flags", "expected"),
    [
        ("/bin/true", "asimd", True),
        ("/bin/false", "sse2", False),
        ("/missing", "sse2 hypervisor lahf_lm", True),
        ("/missing", "sse2 lahf_lm", False),
    ],
)
def test_systemd_decides_and_otherwise_the_cpu_flag(tmp_path, systemd, flags, expected):
    (tmp_path / DETECT_VIRT).parent.mkdir(parents=True)
    (tmp_path / DETECT_VIRT).symlink_to(systemd)
    (tmp_path / "proc").mkdir()
    (tmp_path / "proc/cpuinfo").write_text(f"flags\t\t: {flags}\n")
    assert is_virtual_machine({PREFIX_VARIABLE: str(tmp_path)}) is expected
