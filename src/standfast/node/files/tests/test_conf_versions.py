"""The kept versions of cluster.conf: each once, readable by nobody else, and not for ever."""

import os
from pathlib import Path

import pytest

from standfast.node.files.cluster_conf import write_config
from standfast.node.files.conf_versions import (
    VERSIONS_MAX,
    append_restore_hint,
    archive_version,
    is_edited_without_version_bump,
    read_archived_config,
    record_intact_config,
    repair_config,
    restrict_backup_permissions,
)


def conf(version: int, name: str = "c") -> str:
    return f'<cluster name="{name}" config_version="{version}"/>\n'


def test_version_is_kept_for_the_daemons_user_alone(tmp_path: Path) -> None:
    folder = tmp_path / "versions"
    archive_version(folder, 3, conf(3))
    archive_version(folder, 3, conf(3, "d"))
    kept, superseded = sorted(folder.glob("*.conf"))
    assert (superseded.read_text(), superseded.stat().st_mode & 0o777) == (conf(3), 0o600)
    assert (kept.name, kept.read_text(), kept.stat().st_mode & 0o777) == ("3.conf", conf(3, "d"), 0o600)
    assert folder.stat().st_mode & 0o777 == 0o700


def test_version_that_is_kept_already_is_left_alone(tmp_path: Path) -> None:
    archive_version(tmp_path, 3, conf(3))
    inode = (tmp_path / "3.conf").stat().st_ino
    archive_version(tmp_path, 3, conf(3))
    assert (tmp_path / "3.conf").stat().st_ino == inode


def test_oldest_versions_go_and_the_active_one_never_does(tmp_path: Path) -> None:
    (tmp_path / "notes.conf").touch()
    for version in range(10, 10 + VERSIONS_MAX):
        archive_version(tmp_path, version, conf(version))
    archive_version(tmp_path, 2, conf(2))  # the cluster runs by an older file than this node has known
    archive_version(tmp_path, 99, conf(99))
    names = {path.name for path in tmp_path.iterdir()}
    assert len(names) == 2 * VERSIONS_MAX + 1
    assert {"99.conf", "notes.conf"} <= names
    assert not {"2.conf", "10.conf"} & names


def test_only_a_file_of_the_same_version_with_other_words_has_drifted(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    assert not is_edited_without_version_bump(path, 3, conf(3))
    for text, drifted in ((conf(3), False), (conf(2), False), (conf(3, "d"), True)):
        path.write_text(text)
        assert is_edited_without_version_bump(path, 3, conf(3)) is drifted


def test_copies_that_a_backup_has_opened_are_closed(tmp_path: Path) -> None:
    versions, cluster_conf = tmp_path / "versions", tmp_path / "cluster.conf"
    copies = (tmp_path / "cluster.conf.old", tmp_path / "cluster.conf.rejected-7")
    archive_version(versions, 3, conf(3))
    for path in (cluster_conf, *copies, versions, versions / "3.conf"):
        path.touch()
        path.chmod(0o777)
    restrict_backup_permissions(cluster_conf, versions)
    assert [path.stat().st_mode & 0o777 for path in copies] == [0o640, 0o640]
    assert [path.stat().st_mode & 0o777 for path in (versions, versions / "3.conf")] == [0o700, 0o600]


def test_file_that_was_open_to_all_is_kept_for_its_group_alone(tmp_path: Path) -> None:
    path = tmp_path / "cluster.conf"
    path.write_text(conf(1))
    path.chmod(0o666)
    assert write_config(path, conf(2), 2, "vapp1") == ""
    assert [file.stat().st_mode & 0o777 for file in (path, tmp_path / "cluster.conf.old")] == [0o640, 0o640]


def test_newest_usable_version_is_named_with_the_command_that_brings_it_back(tmp_path: Path) -> None:
    good = conf(9).replace("/>", '><clusternodes><clusternode name="n" nodeid="1"/></clusternodes></cluster>')
    for version, text in ((8, good), (9, good), (10, "")):
        archive_version(tmp_path / "versions", version, text)
    path = tmp_path / "cluster.conf"
    _, cure = append_restore_hint(["it is empty"], path, tmp_path / "versions")
    assert cure.endswith(f"restore it with: cp {tmp_path}/versions/9.conf {path}")


def test_rollback_needs_a_stored_version(tmp_path: Path) -> None:
    archive_version(tmp_path / "empty", 1, "")
    for versions in (tmp_path / "empty", tmp_path / "none"):
        assert append_restore_hint(["it is empty"], tmp_path / "cluster.conf", versions) == ("it is empty",)


@pytest.mark.parametrize("damaged", [conf(3, "b"), conf(3)[:9], ""])
def test_damaged_version_is_not_used_and_is_replaced_when_it_is_active(tmp_path: Path, damaged: str) -> None:
    versions = tmp_path / "versions"
    archive_version(versions, 3, conf(3))
    (versions / "3.conf").write_text(damaged)
    assert read_archived_config(versions, 3) is None
    archive_version(versions, 3, conf(3))
    assert read_archived_config(versions, 3) == conf(3).encode()
    assert (tmp_path / "3.conf.damaged").read_text() == damaged


def test_version_that_an_earlier_release_has_superseded_is_not_damaged(tmp_path: Path) -> None:
    archive_version(tmp_path, 3, conf(3))
    checksum = (tmp_path / "3.sum").read_text()
    archive_version(tmp_path, 3, conf(3, "d"))
    (tmp_path / "3.sum").write_text(checksum)
    assert read_archived_config(tmp_path, 3) == conf(3, "d").encode()


@pytest.mark.parametrize("changed", [conf(3, "b"), conf(7), conf(3)[:9]])
@pytest.mark.parametrize(
    ("before_s", "after_s", "is_damage"), [(1.5, 1.5, True), (1.5, 2.5, False), (1, 1, False)]
)
def test_damage_is_repaired_and_an_edit_is_kept(
    tmp_path: Path, changed, before_s, after_s, is_damage
) -> None:
    path, versions = tmp_path / "cluster.conf", tmp_path / "versions"
    archive_version(versions, 3, conf(3))
    for text, at_s in ((conf(3), before_s), (changed, after_s)):
        path.write_text(text)
        os.utime(path, (at_s, at_s))
        record_intact_config(path, versions, 3, conf(3))
    repair_config(path, versions)
    assert path.read_text() == (conf(3) if is_damage else changed)
    assert (tmp_path / "cluster.conf.damaged").exists() == is_damage
