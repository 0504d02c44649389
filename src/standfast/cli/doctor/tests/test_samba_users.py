"""What the doctor says of the users of a real Samba."""

import os
import subprocess
from pathlib import Path

import pytest

from standfast.cli.doctor.samba_users import find_samba_problems
from standfast.conf.syntax.document import walk
from standfast.conf.syntax.parse import parse

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can add a user to Samba"),
    pytest.mark.system,
]


def configured(folder: Path) -> Path:
    places = ("private dir", "state directory", "lock directory", "cache directory")
    config = folder / "smb.conf"
    config.write_text("[global]\nlog file = /dev/null\n" + "".join(f"{name} = {folder}\n" for name in places))
    return config


def faults(config: Path, point: Path) -> list[str]:
    text = f'<cluster><fs name="a" mountpoint="{point}"/><samba name="a" config_file="{config}"/></cluster>'
    return [what for what, _ in find_samba_problems(list(walk(parse("cluster.conf", text.encode()).root)))]


def test_users_on_the_node_are_told_once_there_is_one(tmp_path: Path) -> None:
    config = configured(tmp_path)
    subprocess.run(("pdbedit", "-s", config, "-L"), check=True, capture_output=True)
    assert faults(config, tmp_path / "disk") == []
    subprocess.run(
        ("pdbedit", "-s", config, "-t", "-a", "nobody"), input=b"a\na\n", check=True, capture_output=True
    )
    assert faults(config, tmp_path / "disk") == [
        f"Samba's users are in {tmp_path}/passdb.tdb, which stays on this node when the service moves"
    ]
    assert faults(config, tmp_path) == []
