"""`standfast boot image`, on images that are only a few bytes long."""

import io
import os
import re

import pytest
from msgspec.structs import replace

from standfast.boot.image.apt import AptSources, AptState, update_package_lists
from standfast.boot.image.build_tools import run_build_tool
from standfast.boot.image.manifest import Manifest
from standfast.boot.image.store import ImageStore, open_build_directory, publish_image
from standfast.boot.settings_store import create_site, load_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import record_stage
from standfast.boot.tests.known_key import put_site_key
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import StandfastError

pytestmark = pytest.mark.xdist_group("known_key")  # made once

VAPP1 = BootNode(name="vapp1", macs=("00:0c:29:10:52:d4",), address="10.1.4.201", image=2)
IMAGE = Manifest(number=1, made="2026-12-22T21:04:12Z", release="0.1", kernel="6.1")


@pytest.fixture
def store(tmp_path, monkeypatch):
    """Image 1 is in use, vapp1 is pinned to 2, and 3 is a root that others made for NFS."""
    folders = {name: f"{tmp_path}/{name}" for name in ("www", "tftp", "nfs")}
    site = Site(
        network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="test", image=1, **folders
    )
    store = ImageStore(paths=boot_paths_under(str(tmp_path)), site=replace(site, nodes=(VAPP1,)))
    put_site_key(store.paths)
    create_site(store.paths, store.site)
    store.http_directory.mkdir(parents=True)
    for number, text, adopted in (
        (1, "corosync 3.1\n", ""),
        (2, "corosync 3.2\n", ""),
        (3, "", "old"),
        (4, "", ""),
    ):
        made = tmp_path / "made"
        made.mkdir()
        (made / "packages").write_text(text)
        (made / "root.squashfs").write_bytes(b"root")
        publish_image(
            store, made, replace(IMAGE, number=number, adopted=adopted), () if adopted else ("root.squashfs",)
        )
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    return store


def run(*words: str) -> tuple[int, str]:
    out = io.StringIO()
    return dispatch_command("standfast boot image", words, out, out), out.getvalue()


def test_images_are_listed_with_those_who_boot_them(store) -> None:
    rows = run("list")[1].splitlines()
    assert [row.split("  ")[0] for row in rows] == ["image", "1", "2", "3", "4"]
    assert [row.split()[-1] for row in rows[1:3]] == ["all", "vapp1"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("remove", "1"), "image 1 is booted by all"),
        (("remove", "2"), "image 2 is booted by vapp1"),
        (("use", "3"), 'image 3 is a root for NFS only; set root = "nfs"'),
        (("pin", "vapp1", "3"), "for NFS only"),
        (("use", "9"), "there is no image 9; available: 1, 2, 3, 4"),
        (("diff", "1", "3"), "its packages are not known"),
    ],
)
def test_change_that_prevents_booting_is_refused(store, words, said) -> None:
    status, output = run(*words)
    assert (status, said in output) == (1, True)
    assert store.list_numbers() == (1, 2, 3, 4)


@pytest.mark.parametrize("option", [("--image", "3"), ("--image", "9")])
def test_a_node_is_not_set_to_an_image_that_it_cannot_boot(store, option) -> None:
    before = load_site(store.paths)
    assert (
        dispatch_command(
            "standfast boot node", ("set", "vapp1", *option), io.StringIO(), err := io.StringIO()
        )
        == 1
    )
    assert re.search(r"for NFS only|no image 9", err.getvalue())
    assert load_site(store.paths) == before


def test_an_image_that_nobody_boots_is_removed(store) -> None:
    assert run("remove", "4") == (0, "removed image 4\n")
    assert store.list_numbers() == (1, 2, 3)


def test_a_changed_file_is_found(store) -> None:
    assert run("verify", "1") == (0, "image 1 is intact\n")
    (store.http_directory / "1/root.squashfs").write_bytes(b"r00t")
    status, said = run("verify")
    assert status == 1
    assert "root.squashfs: the file is damaged or was changed\nimage 2 is intact" in said


def test_an_image_in_the_place_of_another_and_a_changed_list_are_found(store) -> None:
    for name in ("manifest", "manifest.sig"):
        (store.http_directory / "1" / name).write_bytes((store.http_directory / "2" / name).read_bytes())
    manifest = store.http_directory / "4/manifest"
    manifest.write_bytes(manifest.read_bytes().replace(b"6.1", b"6.2"))
    assert "this is the manifest of image 2" in run("verify", "1")[1]
    assert "not signed with this boot server's key" in run("verify", "4")[1]


def test_an_image_that_a_node_runs_is_kept(store) -> None:
    for word in ("first", "joined"):
        record_stage(store.paths, "vapp1", {"stage": word, "uptime": "5", "image": "4"})
    status, output = run("remove", "4")
    assert (status, "image 4 runs on vapp1; reboot them first" in output) == (1, True)
    assert 4 in store.list_numbers()


def test_packages_that_differ_are_shown(store) -> None:
    assert run("diff", "1", "2") == (0, "  corosync 3.1 -> 3.2\n")


@pytest.mark.parametrize(
    "line", ["image remove 4", "image shell 9", "image adopt /missing", "node admit vapp1"]
)
def test_secondary_server_refuses_what_its_next_copy_would_undo(store, line: str) -> None:
    create_site(store.paths, replace(store.site, mirror_of="10.1.4.2"))
    out = io.StringIO()
    assert dispatch_command("standfast boot", line.split(), out, out) == 1
    assert "mirrors 10.1.4.2 and would lose the change" in out.getvalue()


def test_full_disk_ends_a_build_with_a_remedy_and_leaves_nothing(store) -> None:
    remedy = r"no space left on the disk, .*\(\d+ MB free\).*standfast boot image remove"
    with pytest.raises(StandfastError, match=remedy), open_build_directory(store, print):
        run_build_tool(("cp", __file__, "/dev/full"), "coreutils")
    assert not [*store.build_cache.iterdir()]


def test_package_lists_are_not_downloaded_to_a_full_disk() -> None:
    without_free_space = AptState(directory="/proc", codename="x", sources=AptSources("", ""), fetching=())
    with pytest.raises(OSError, match="No space left"):
        update_package_lists(without_free_space)


def test_removing_an_image_frees_the_cached_packages_of_earlier_builds(store) -> None:
    for used_at, name in enumerate(("b0", "a0")):
        (store.build_cache / name).mkdir(parents=True)
        (store.build_cache / name / "kernel-version").touch()
        os.utime(store.build_cache / name, (used_at, used_at))
    assert run("remove", "4")[0] == 0
    assert [path.name for path in store.build_cache.iterdir()] == ["a0"]
