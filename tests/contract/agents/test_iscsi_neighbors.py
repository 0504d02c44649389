"""The iSCSI agents next to targetcli and multipathd. tests/machines/test_storage_procedures.py uses the kernel."""

import io
import json
from hashlib import sha256
from pathlib import Path

import pytest

from standfast.agents.storage.iscsi_export import find_backstore, main
from standfast.agents.storage.iscsi_import import remove_multipath_maps
from standfast.this_machine.saved_targets import SAVED_TARGETS


def test_backstore_that_targetcli_has_restored_is_recognized(tmp_path: Path) -> None:
    (tmp_path / "iblock_0/other").mkdir(parents=True)
    assert find_backstore(tmp_path, "standfast-1") == tmp_path / "iblock_7260/standfast-1"
    (tmp_path / "iblock_1/standfast-1").mkdir(parents=True)
    assert find_backstore(tmp_path, "standfast-1") == tmp_path / "iblock_1/standfast-1"


@pytest.mark.parametrize("operation", ["status", "stop"])
@pytest.mark.parametrize("name", SAVED_TARGETS)
def test_export_is_removed_from_what_targetcli_has_saved(tmp_path: Path, name: str, operation: str) -> None:
    target = "iqn.2005-03.com.example:data"
    backstore = {"name": f"standfast-{sha256(target.encode()).hexdigest()[:32]}", "plugin": "block"}
    others = {
        "fabric_modules": [],
        "storage_objects": [{"name": "own", "plugin": "block", "dev": "/dev/sdc"}],
        "targets": [{"fabric": "iscsi", "wwn": "iqn.2005-03.com.example:own", "tpgs": [{"tag": 1}]}],
    }
    saved = tmp_path / name
    saved.parent.mkdir(parents=True)
    both = {
        "storage_objects": [backstore, *others["storage_objects"]],
        "targets": [*others["targets"], {"fabric": "iscsi", "wwn": target}],
    }
    saved.write_text(json.dumps(others | both))
    given = {"name": "san", "target": target, "portal": "192.0.2.1", "device": "/dev/sdb"}
    env = {f"OCF_RESKEY_{key}": value for key, value in given.items()} | {"STANDFAST_PREFIX": str(tmp_path)}

    main(operation, env, io.StringIO())

    assert (json.loads(saved.read_text()), saved.stat().st_mode & 0o777) == (others, 0o600)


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
