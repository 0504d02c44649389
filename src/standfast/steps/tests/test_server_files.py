"""The steps that copy a server's files from one node to another."""

import os

import pytest
from msgspec.structs import replace

from standfast.errors import RefusedError
from standfast.node.files.node_paths import build_node_paths
from standfast.steps.server_files import run_step
from standfast.wire.steps.node_steps import FILES_BYTES_MAX, ExportServerFiles, InstallServerFiles


@pytest.fixture
def source(tmp_path):
    root = tmp_path / "source"
    (root / "etc/live").mkdir(parents=True)
    (root / "etc/key2").write_text("new")
    (root / "etc/key2").chmod(0o640)
    (root / "etc/live/key").symlink_to("../key2")
    return root


@pytest.fixture
def target(tmp_path):
    (tmp_path / "target/etc/live").mkdir(parents=True)
    return tmp_path / "target"


def export(root, *paths):
    return run_step(ExportServerFiles(paths), build_node_paths(str(root))).files.site_files


def install(root, files, *, dry_run=False):
    return run_step(InstallServerFiles(files, dry_run), build_node_paths(str(root))).paths


def test_file_arrives_with_its_mode_behind_a_link_and_the_old_one_is_saved(source, target):
    (target / "etc/key1").write_text("old")
    (target / "etc/live/key").symlink_to("../key1")
    files = export(source, "/etc/live/*", "/etc/missing")
    assert (install(target, files, dry_run=True), (target / "etc/key1").read_text()) == (
        ("/etc/live/key",),
        "old",
    )
    assert [install(target, files) for _ in range(2)] == [("/etc/live/key",), ()]
    assert ((target / "etc/key1").read_text(), (target / "etc/key1").stat().st_mode & 0o777) == ("new", 0o640)
    assert (target / "var/backups/standfast/etc/live/key").read_text() == "old"


@pytest.mark.parametrize("change", [{"owner": "no-such-user"}, {"path": "../outside"}, {"path": "etc/live"}])
def test_one_bad_file_prevents_all_writes(source, target, change):
    (file,) = export(source, "/etc/key2")
    with pytest.raises(RefusedError):
        install(target, (file, replace(file, **{"path": "etc/other"} | change)))
    assert not (target / "etc/key2").exists()


@pytest.mark.system
def test_link_of_another_user_is_not_followed(source, target):
    (target / "etc/key2").symlink_to("shadow")
    os.lchown(target / "etc/key2", 65534, 65534)
    with pytest.raises(RefusedError, match="another user's link"):
        install(target, export(source, "/etc/key2"))


def test_large_file_is_refused(source):
    os.truncate(source / "etc/key2", FILES_BYTES_MAX + 1)
    with pytest.raises(RefusedError, match="copy that one with rsync"):
        export(source, "/etc/key2")
