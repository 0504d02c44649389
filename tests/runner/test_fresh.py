"""The parts of `./run fresh` that need no bootstrap."""

from pathlib import Path

import pytest
from tests.runner.fresh import FreshError, main, require_no_mounts, select_pip_settings


def test_pip_settings_follow_their_precedence_and_name_no_local_index() -> None:
    listing = (
        ":env:.index-url='https://near.test/simple'\n"
        ":env:.find-links='/opt/wheels'\n"
        "global.index-url='https://far.test/simple'\n"
        "global.extra-index-url='file:///opt/simple\\nhttps://extra.test/simple'\n"
        "global.constraint='/etc/constraints.txt'\n"
    )
    assert select_pip_settings(listing) == {
        "PIP_INDEX_URL": "https://near.test/simple",
        "PIP_EXTRA_INDEX_URL": "https://extra.test/simple",
    }


def test_mount_point_in_a_tree_prevents_its_removal() -> None:
    table = "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n21 20 0:5 / /srv/my\\040tree/dev rw - devtmpfs udev rw\n"
    require_no_mounts(Path("/srv/my"), table)
    with pytest.raises(FreshError, match="/srv/my tree/dev is a mount point"):
        require_no_mounts(Path("/srv/my tree"), table)


def test_unknown_command_is_refused_before_a_system_is_prepared(tmp_path: Path) -> None:
    (tmp_path / "other").touch()  # a directory in which no system can be prepared
    with pytest.raises(SystemExit, match="2"):
        main(["--keep", str(tmp_path), "debian13", "tset"])
