"""The iSCSI agents next to targetcli and multipathd. tests/machines/test_storage_procedures.py uses the kernel."""

from pathlib import Path

import pytest

from standfast.agents.storage.iscsi_export import find_backstore
from standfast.agents.storage.iscsi_import import remove_multipath_maps


def test_backstore_that_targetcli_has_restored_is_recognized(tmp_path: Path) -> None:
    (tmp_path / "iblock_0/other").mkdir(parents=True)
    assert find_backstore(tmp_path, "standfast-1") == tmp_path / "iblock_7260/standfast-1"
    (tmp_path / "iblock_1/standfast-1").mkdir(parents=True)
    assert find_backstore(tmp_path, "standfast-1") == tmp_path / "iblock_1/standfast-1"


@pytest.mark.parametrize(
    ("uuid", "paths", "calls"),
    [("mpath-36", ["sdb"], "-f mpatha\n"), ("mpath-36", ["sdb", "sdc"], ""), ("LVM-36", ["sdb"], "")],
)
def test_stop_removes_only_a_multipath_map_of_its_own_session(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, uuid: str, paths: list[str], calls: str
) -> None:
    holder = tmp_path / "sdb/holders/dm-0"
    for directory in ("dm", *(f"slaves/{path}" for path in paths)):
        (holder / directory).mkdir(parents=True)
    (holder / "dm/uuid").write_text(uuid)
    (holder / "dm/name").write_text("mpatha")
    (tmp_path / "calls").touch()
    (tmp_path / "multipath").write_text(f'#!/bin/sh\necho "$@" >>{tmp_path}/calls\n')
    (tmp_path / "multipath").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    remove_multipath_maps(["/dev/sdb"], tmp_path)
    assert (tmp_path / "calls").read_text() == calls
