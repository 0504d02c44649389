"""An image build replaces the boot loaders with those of Debian's current packages; a script replaces `apt-get`."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from standfast.boot.loader_programs import LOADER_NAMES, refresh_boot_loaders
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import Site

pytestmark = pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="dpkg-deb is not installed")
CONTENTS = {
    "DEBIAN/control": "Package: loaders\nVersion: 2\nArchitecture: all\nMaintainer: none\nDescription: loaders\n",
    "usr/lib/PXELINUX/pxelinux.0": "new",
    "usr/lib/syslinux/modules/bios/ldlinux.c32": "new",
    "usr/lib/syslinux/modules/bios/reboot.c32": "new",
    "usr/lib/syslinux/modules/bios/libcom32.c32": "new",
    "usr/lib/shim/shimx64.efi.signed": "new",
    "usr/lib/grub/x86_64-efi-signed/grubnetx64.efi.signed": "new",
}


def write_files(root: Path, texts: dict[str, str]) -> None:
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.parametrize(
    ("download", "content", "message"),
    [('cp "${0%/*}/loaders.deb" .', "new", "refreshed the boot loader"), ("exit 100", "old", "warning: ")],
)
def test_loaders_are_replaced_unless_the_download_fails(tmp_path, monkeypatch, download, content, message):
    paths, lines = boot_paths_under(str(tmp_path)), []
    site = Site(network="", address="", interface="", domain="", tftp=f"{tmp_path}/tftp")
    Path(paths.state_dir).mkdir(parents=True)
    write_files(tmp_path / "tftp", dict.fromkeys(LOADER_NAMES, "old"))
    write_files(tmp_path / "package", CONTENTS)
    subprocess.run(("dpkg-deb", "--nocheck", "--build", "package", "loaders.deb"), cwd=tmp_path, check=True)
    write_files(tmp_path, {"apt-get": f"#!/bin/sh\n{download}\n"})
    (tmp_path / "apt-get").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    refresh_boot_loaders(paths, site, tmp_path / "apt.conf", lines.append)

    assert {Path(site.tftp, name).read_text() for name in LOADER_NAMES} == {content}
    assert lines[0].startswith(message)
