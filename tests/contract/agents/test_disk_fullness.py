"""A service's disk that fills up is told before it is full, with how full it was earlier."""

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount")

TELL = """
import os, sys
from standfast.agents.storage.disk_fullness import warn_if_nearly_full
warn_if_nearly_full(os.environ, sys.stdout, sys.argv[1], has_refused=False)
"""


def told(folder: Path, percent: int, *, later_s: int = 0) -> str:
    """What a check says of a disk that is so full, with the machine's clock so much further on."""
    point = folder / "disk"
    point.mkdir(exist_ok=True)
    fill = (
        f'mount -t tmpfs -o size=400k none {point}; head -c {4 * percent}k /dev/zero >{point}/data; exec "$@"'
    )
    apart = ("unshare", "--mount", "--time", "--fork", f"--monotonic={later_s}", "sh", "-ec", fill, "sh")
    env = {"PATH": os.environ["PATH"], "STANDFAST_PREFIX": str(folder), "OCF_RESOURCE_INSTANCE": "fs:data"}
    words = (*apart, sys.executable, "-c", TELL, str(point))
    return subprocess.run(words, env=env, capture_output=True, check=True, text=True).stdout


def test_disk_is_reported_from_95_percent_on_with_how_full_it_was_an_hour_ago(tmp_path: Path) -> None:
    assert told(tmp_path, 10) == ""  # too long ago to be told
    began_s = time.monotonic()
    assert told(tmp_path, 40, later_s=3600) == ""
    assert told(tmp_path, 94, later_s=5400) == ""
    said = told(tmp_path, 95, later_s=7200)
    minutes = range(60, 61 + int(time.monotonic() - began_s + 1) // 60)
    assert any(
        f"fs:data: {tmp_path}/disk is 95 % full (40 % {n} min ago); free space" in said for n in minutes
    )


def test_disk_without_room_is_called_full_also_by_a_check_that_does_not_write(tmp_path: Path) -> None:
    assert f"{tmp_path}/disk is full; free space" in told(tmp_path, 100)
