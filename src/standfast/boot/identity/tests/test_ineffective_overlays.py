"""The notes of `standfast boot check` about overlay files that have no effect."""

from pathlib import Path

import pytest

from standfast.boot.identity.overlay import find_ineffective_overlays
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site

NODE = BootNode(name="vapp1", macs=(), address="10.1.4.201", group="web")
SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", nodes=(NODE,))


@pytest.mark.parametrize(
    ("name", "mode", "notes"),
    [
        ("all/etc/systemd/network/a.network", 0o644, []),
        ("group/web/etc/secret", 0o600, []),
        (".git/config", 0o644, []),
        ("etc/motd", 0o644, ["no node receives"]),
        ("node/vap1/etc/motd", 0o644, ["no node receives"]),
        ("node/vapp1/etc/systemd/network/a.netdev.template", 0o640, ["systemd-networkd cannot read"]),
    ],
)
def test_only_files_without_effect_are_noted(tmp_path: Path, name: str, mode: int, notes: list[str]) -> None:
    paths = boot_paths_under(str(tmp_path))
    file = Path(paths.overlays, name)
    file.parent.mkdir(parents=True)
    file.touch()
    file.chmod(mode)
    assert [note.partition(" /")[0] for note in find_ineffective_overlays(paths, SITE)] == notes
