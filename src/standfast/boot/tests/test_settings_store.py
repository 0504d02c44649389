"""The settings on the boot server's disk."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.boot.settings_store import create_site, edit_site, load_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import Site
from standfast.errors import ConfError

SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="test.example.com")


def test_changes_are_kept(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    create_site(paths, SITE)
    edit_site(paths, lambda site: replace(site, image=2))
    assert load_site(paths) == replace(SITE, image=2)


def test_a_change_that_is_refused_changes_nothing(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    create_site(paths, SITE)
    before = Path(paths.settings).read_bytes()
    with pytest.raises(ConfError, match=r"boot\.toml: http_port: 0 is not a valid port"):
        edit_site(paths, lambda site: replace(site, http_port=0))
    assert Path(paths.settings).read_bytes() == before


def test_a_second_boot_server_sends_changes_to_the_first(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    create_site(paths, replace(SITE, mirror_of="10.1.4.2"))
    with pytest.raises(ConfError, match=r"mirrors 10\.1\.4\.2 and would lose the change"):
        edit_site(paths, lambda site: replace(site, image=2))
    assert load_site(paths).image == 0


def test_missing_settings_are_reported_with_a_remedy(tmp_path) -> None:
    with pytest.raises(ConfError, match="standfast boot init --network"):
        load_site(boot_paths_under(str(tmp_path)))
