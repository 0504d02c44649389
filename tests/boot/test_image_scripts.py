"""The scripts of /etc/cluster/image.d, in a root that has only a shell."""

from pathlib import Path

import pytest
from tests.boot.own_image import copy_programs
from tests.boot.test_boot_server import pytestmark  # noqa: F401 - these tests need root too

from standfast.boot.image.build import _run_image_scripts
from standfast.errors import StandfastError


def test_first_failing_command_ends_the_build(tmp_path: Path) -> None:
    root = tmp_path / "root"
    for name in ("proc", "sys", "dev", "run", "tmp", "etc", "usr/sbin"):
        (root / name).mkdir(parents=True)
    copy_programs(("bash",), root, to="bin")
    scripts = {"1 a.sh": "echo one >>log", "2.sh": "false; echo two >>log", "3.sh": "echo three >>log"}
    for name, text in scripts.items():
        (tmp_path / name).write_text(text)
    with pytest.raises(StandfastError, match=r"2\.sh failed with exit status 1, so no image was built"):
        _run_image_scripts(root, [tmp_path / name for name in scripts], print)
    assert (root / "log").read_text() == "one\n"
