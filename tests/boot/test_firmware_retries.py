"""Each boot loader reboots its machine when the boot server has no image for it, or the image's files are missing."""

import subprocess

import pytest
from tests.boot.core import NETWORK, boot_server, reason_against
from tests.boot.emulated_node import MACHINE, rack_at
from tests.boot.test_boot_server import FOLDERS

from standfast.devtools.emulated.qemu import FIRMWARE_CODE, FIRMWARE_SETTINGS

pytestmark = [
    pytest.mark.long,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
MAC = "00:0c:29:10:52:d4"
UEFI = (
    *("-drive", f"if=pflash,format=raw,readonly=on,file={FIRMWARE_CODE}"),
    *("-drive", f"if=pflash,format=raw,snapshot=on,file={FIRMWARE_SETTINGS}"),
)
# Without option 210, pxelinux looks for its files next to boot.ipxe.
CHAIN_TO_PXELINUX = "#!ipxe\nset 210:string tftp://10.1.4.1/\nchain tftp://10.1.4.1/pxelinux.0\n"
LOADERS = {  # QEMU's options, those of its card, and a text that only this loader prints
    "ipxe": ((), "", "boot.ipxe"),
    "pxelinux": ((), "", "PXELINUX"),
    "grub": (UEFI, ",romfile=", "cannot load an image"),
}


@pytest.fixture(scope="module")
def core():
    with boot_server() as core, rack_at(core):
        core.must("init", "--network", NETWORK, "--domain", "test.example.com", *FOLDERS)
        core.must("node", "add", "vapp1", "--mac", MAC)
        core.run("sh", "-c", "ip tuntap add tap0 mode tap; ip link set tap0 master br0 up")
        yield core


@pytest.mark.parametrize("image", [0, 7], ids=["no image", "missing files"])
@pytest.mark.parametrize("loader", LOADERS)
def test_machine_reboots_after_a_failure(core, loader, image) -> None:
    options, card, text = LOADERS[loader]
    core.run("sed", "-i", "-e", f"1i image = {image}", "-e", "/^image/d", "/etc/cluster/boot.toml")
    core.must("apply")
    if loader == "pxelinux":  # QEMU has no other BIOS network firmware than iPXE
        core.path("/srv/www/boot.ipxe").write_text(CHAIN_TO_PXELINUX)
    machine = core.start(
        *(*MACHINE, *options, "-m", "128", "-boot", "n", "-machine", "graphics=off"),
        *("-netdev", "tap,id=n,ifname=tap0,script=no,downscript=no"),
        *("-device", f"virtio-net-pci,netdev=n,mac={MAC},bootindex=1{card}", "-serial", "file:/srv/console"),
    )
    try:
        status = machine.wait(600)  # QEMU exits instead of rebooting
    except subprocess.TimeoutExpired:
        status = None
    finally:
        machine.kill()
        machine.wait()
    console = core.read("/srv/console").decode(errors="replace")
    # Without ldlinux.c32, pxelinux reads no configuration, and reboots by itself after five minutes.
    assert (status, text in console, "ldlinux.c32" in console) == (0, True, False), console
