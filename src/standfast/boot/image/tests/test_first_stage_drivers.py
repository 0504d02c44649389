"""The first boot stage contains its drivers' soft dependencies and firmware."""

import lzma
from pathlib import Path

import pytest

from standfast.boot.image.base import ROOT, VERSION, BaseLayer
from standfast.boot.image.build_tools import pack_squashfs
from standfast.boot.image.first_stage import build_initramfs

pytestmark = pytest.mark.system

FILES = {
    "modules/1/modules.dep": b"overlay.ko:\nr8169.ko:\nrealtek.ko: libphy.ko\nlibphy.ko:\ncrc-a.ko:\nbnx2.ko.xz:\nsnd.ko:\n",
    "modules/1/modules.softdep": b"# x\nsoftdep r8169 pre: realtek\nsoftdep libphy pre: crc\nsoftdep other pre: snd\n",
    "modules/1/modules.alias": b"alias crc crc_a\n",
    "modules/1/modules.builtin": b"",
    **{
        f"modules/1/{name}.ko": f"<{name}>".encode()
        for name in ("overlay", "r8169", "realtek", "libphy", "crc-a", "snd")
    },
    "modules/1/bnx2.ko.xz": lzma.compress(b"firmware=bnx2/a.fw\0firmware=link.fw\0firmware=absent.fw\0"),
    "firmware/bnx2/a.fw": b"<plain>",
    "firmware/target.fw": b"<linked>",
    "firmware/other.fw": b"<unused>",
}


def test_soft_dependencies_and_firmware_are_included(tmp_path: Path) -> None:
    root = tmp_path / "root"
    for name, data in FILES.items():
        (root / "usr/lib" / name).parent.mkdir(parents=True, exist_ok=True)
        (root / "usr/lib" / name).write_bytes(data)
    (root / "lib").symlink_to("usr/lib")
    (root / "etc/alternatives").mkdir(parents=True)
    (root / "etc/alternatives/fw").symlink_to("/lib/firmware/target.fw")
    (root / "lib/firmware/link.fw").symlink_to("/etc/alternatives/fw")
    pack_squashfs(root, tmp_path / ROOT)
    (tmp_path / VERSION).write_text("1")
    (tmp_path / "programs").mkdir()
    stage = build_initramfs(
        tmp_path / "programs", BaseLayer(directory=str(tmp_path)).load_kernel_modules(tmp_path), b"", ()
    )
    for part in (
        "<realtek>",
        "<libphy>",
        "<crc-a>",
        "crc_a realtek\n",
        "lib/firmware/bnx2/a.fw",
        "<plain>",
        "<linked>",
    ):
        assert part.encode() in stage
    assert b"<snd>" not in stage
    assert b"<unused>" not in stage
