"""cluster.conf on this node's disk: whole or not at all, and the file before it is kept."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from standfast.node.files.cluster_conf import remove_staged_config, stage_config, write_config
from standfast.node.tests.full_disk import longest_file

NEW = '<?xml version="1.0"?>\n<cluster name="c" config_version="5"/>\n'
OLD = '<?xml version="1.0"?>\n<cluster name="c" config_version="4"/>\n'


def names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir())


def test_file_is_replaced_and_the_old_one_kept(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert (path.read_text(), (tmp_path / "cluster.conf.old").read_text()) == (NEW, OLD)
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old"]


def test_first_file_has_a_mode_that_keeps_passwords(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert (path.stat().st_mode & 0o777, names(tmp_path)) == (0o640, ["cluster.conf"])


@pytest.mark.parametrize(("before", "after"), [(0o600, 0o600), (0o640, 0o640), (0o666, 0o640)])
def test_mode_is_that_of_the_old_file_and_never_wider_than_0640(
    tmp_path: Path, before: int, after: int
) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    path.chmod(before)
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert path.stat().st_mode & 0o777 == after


def test_file_that_is_equal_already_is_left_alone(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(NEW)
    inode = path.stat().st_ino
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert (path.stat().st_ino, names(tmp_path)) == (inode, ["cluster.conf"])


def test_file_that_claims_a_higher_version_is_kept_by_that_name(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    assert write_config(path, NEW.replace("5", "3"), 3, "vapp1") == ""
    assert (tmp_path / "cluster.conf.rejected-4").read_text() == OLD
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old", "cluster.conf.rejected-4"]


def test_file_that_is_no_cluster_conf_is_replaced(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_bytes(b"\xff\0rubbish")
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert path.read_text() == NEW


def test_full_disk_is_reported_and_changes_nothing(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    with longest_file(10):
        text = write_config(path, NEW, 5, "vapp1")
    assert text == f"{path}: cannot be written: File too large; nothing was changed, free disk space first"
    assert (path.read_text(), names(tmp_path)) == (OLD, ["cluster.conf"])


def test_directory_that_is_not_there_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "etc" / "cluster.conf"
    assert write_config(path, NEW, 5, "vapp1") == f"{path}: cannot be written: No such file or directory"


def test_path_that_is_not_a_directory_is_reported(tmp_path: Path) -> None:
    (tmp_path / "etc").write_text("a file in the way")
    path = tmp_path / "etc" / "cluster.conf"
    assert write_config(path, NEW, 5, "vapp1") == f"{path}: cannot be written: Not a directory"


def test_nodes_that_share_a_directory_do_not_use_each_others_temporary_files(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    (tmp_path / f".cluster.conf.new.vapp2.{os.getpid()}").write_text("another node's")
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert (tmp_path / f".cluster.conf.new.vapp2.{os.getpid()}").read_text() == "another node's"


def test_proposed_document_lies_beside_the_file_and_takes_its_place_without_room(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    assert stage_config(path, NEW, "vapp1") == ""
    assert path.read_text() == OLD
    with longest_file(0):
        assert write_config(path, NEW, 5, "vapp1") == ""
    assert path.read_text() == NEW
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old"]


def test_another_document_than_the_proposed_one_can_be_taken(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    assert stage_config(path, OLD, "vapp1") == ""
    assert write_config(path, NEW, 5, "vapp1") == ""
    assert path.read_text() == NEW
    remove_staged_config(path, "vapp1")
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old"]


def test_nodes_that_share_the_directory_all_take_what_was_proposed(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    for node in ("vapp1", "vapp2"):
        assert stage_config(path, NEW, node) == ""
    for node in ("vapp1", "vapp2"):
        assert write_config(path, NEW, 5, node) == ""
    assert (path.read_text(), (tmp_path / "cluster.conf.old").read_text()) == (NEW, OLD)
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old"]


def test_document_that_cannot_be_put_beside_the_file_leaves_nothing(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    with longest_file(10):
        text = stage_config(path, NEW, "vapp1")
    assert text == f"{path}: cannot be written: File too large; free disk space, and try again"
    assert names(tmp_path) == ["cluster.conf"]


def test_node_that_is_second_in_a_shared_directory_does_not_keep_the_new_file_as_the_old_one(
    tmp_path: Path,
) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(OLD)
    texts = [f'<cluster name="c" config_version="{version}"/>\n' for version in range(5, 25)]
    for version, text in enumerate(texts, 5):
        before = path.read_text()
        with ThreadPoolExecutor() as nodes:
            told = [nodes.submit(write_config, path, text, version, f"vapp{n}") for n in range(4)]
        assert [future.result() for future in told] == [""] * 4
        assert (path.read_text(), (tmp_path / "cluster.conf.old").read_text()) == (text, before)
    assert names(tmp_path) == ["cluster.conf", "cluster.conf.old"]
