"""A resource does not start on the empty mount point of a cluster file system."""

import io
from pathlib import Path

import pytest
from msgspec import json

from standfast.agents.servers import script
from standfast.conf.storage.dlm_model import Dlm, SharedMount
from standfast.this_machine.dlm_state import DlmFiles, DlmPlan
from standfast.wire.paths import PREFIX_VARIABLE


def declare_mounts(prefix: Path, *points: str) -> DlmFiles:
    files = DlmFiles(str(prefix))
    files.directory.mkdir(parents=True)
    mounts = tuple(SharedMount("/dev/shared/web", point) for point in points)
    files.plan.write_bytes(json.encode(DlmPlan(dlm=Dlm(mounts=mounts))))
    return files


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("httpd -h /srv/web", "/srv/web"),
        ("--root=/srv/web/pages", "/srv/web"),
        ("/srv/website /old/srv/web", ""),
        ("/proc/1", ""),
    ],
)
def test_only_a_path_on_an_unmounted_file_system_is_found(tmp_path, text, found):
    assert declare_mounts(tmp_path, "/srv/web", "/proc").find_missing_mount([text]) == found


def test_start_fails_before_the_program_runs(tmp_path):
    (point := tmp_path / "web").mkdir()
    (point / "run").write_text(f"#!/bin/sh\ntouch {point}/started\n")
    (point / "run").chmod(0o755)
    declare_mounts(tmp_path, str(point))
    env, out = {PREFIX_VARIABLE: str(tmp_path), "OCF_RESKEY_file": f"{point}/run"}, io.StringIO()
    assert script.main("start", env, out) == 1
    assert f"{point} is not mounted" in out.getvalue()
    assert not (point / "started").exists()
