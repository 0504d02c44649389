"""Users and groups keep their IDs from one image to the next."""

import os
import stat

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.boot.image.accounts import (
    AccountIds,
    collect_known_ids,
    merge_ids,
    parse_ids,
    plan_renumbering,
    record_ids,
    renumber_accounts,
)
from standfast.boot.image.build_tools import pack_squashfs
from standfast.boot.image.manifest import Manifest
from standfast.boot.image.store import ImageStore, publish_image
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import Site
from standfast.boot.tests.known_key import put_site_key

IDS = st.lists(
    st.tuples(st.sampled_from("abcdef"), st.integers(100, 106)), unique_by=(lambda r: r[0], lambda r: r[1])
).map(dict)


@given(IDS, IDS)
def test_known_accounts_keep_their_ids_and_no_new_one_takes_them(current, known) -> None:
    changes = plan_renumbering(current, known)
    after = {name: changes.get(number, number) for name, number in current.items()}
    assert len(set((known | after).values())) == len(known | after)
    assert after | known == known | after


@given(st.text())
def test_any_text_parses(text) -> None:
    assert all(number >= 100 for number in parse_ids(text).values())


def test_first_source_of_an_id_wins() -> None:
    merged = merge_ids(
        AccountIds({"postgres": 101}), AccountIds({"postgres": 102, "haproxy": 101, "redis": 103})
    )
    assert merged.users == {"postgres": 101, "redis": 103}


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change owners")
def test_files_follow_their_owner_with_their_set_id_bits(tmp_path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/passwd").write_text("root:x:0:0::/:\nhaproxy:x:101:104::/:\npostgres:x:102:105::/:\n")
    (tmp_path / "etc/group").write_text("root:x:0:\nhaproxy:x:104:\npostgres:x:105:haproxy\n")
    for name, owner in (("data", (102, 105)), ("proxy", (101, 104))):
        (tmp_path / name).touch()
        os.chown(tmp_path / name, *owner)
    (tmp_path / "data").chmod(0o6755)
    (tmp_path / "link").hardlink_to(tmp_path / "data")
    lines = list(renumber_accounts(tmp_path, AccountIds({"postgres": 101, "sshd": 100}, {"postgres": 104})))
    data, proxy = (tmp_path / "data").stat(), (tmp_path / "proxy").stat()
    assert (data.st_uid, data.st_gid, stat.S_IMODE(data.st_mode), proxy.st_uid, proxy.st_gid) == (
        101,
        104,
        0o6755,
        103,
        100,
    )
    assert (
        tmp_path / "etc/passwd"
    ).read_text() == "root:x:0:0::/:\nhaproxy:x:103:100::/:\npostgres:x:101:104::/:\n"
    assert (tmp_path / "etc/group").read_text() == "root:x:0:\nhaproxy:x:100:\npostgres:x:104:haproxy\n"
    assert "the user postgres keeps its ID 101" in lines


@pytest.mark.system  # needs mksquashfs
def test_ids_begin_with_the_selected_image_and_outlast_their_packages(tmp_path) -> None:
    site = Site(network="", address="", interface="", domain="", www=f"{tmp_path}/www", image=1)
    store = ImageStore(paths=boot_paths_under(str(tmp_path)), site=site)
    put_site_key(store.paths)
    store.http_directory.mkdir(parents=True)
    (tmp_path / "root/etc").mkdir(parents=True)
    for number, passwd in enumerate(
        ("postgres:x:101:1\n", "haproxy:x:101:1\npostgres:x:102:1\nbind:x:103:1\n"), 1
    ):
        (tmp_path / "root/etc/passwd").write_text(passwd)
        (tmp_path / "new").mkdir()
        pack_squashfs(tmp_path / "root", tmp_path / "new/root.squashfs")
        publish_image(
            store,
            tmp_path / "new",
            Manifest(number=number, made="2027", release="0.4.0", kernel="6"),
            ("root.squashfs",),
        )
    record_ids(store, AccountIds({"postgres": 110, "redis": 104}))
    assert collect_known_ids(store).users == {"postgres": 101, "redis": 104, "bind": 103}
