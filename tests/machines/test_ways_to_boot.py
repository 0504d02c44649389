"""The ways to a node's first stage and to its root that other firmware and settings take: GRUB, pxelinux, NFS."""

import os
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec import structs
from tests.boot.tiny_image import UP
from tests.emulated.conftest import BOOT_S_MAX

from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.boot_site import BootSite, build_rack_hardware, create_netboot_lab
from standfast.devtools.emulated.hardware import Firmware
from standfast.devtools.emulated.kernel_package import Kernel

ROOT = Path(__file__).parents[2]
pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a boot server"),
]
ROOTS = "/data/bootimage"
SERVER = f"""\
NFS_CORE_PARAM {{ Protocols = 4; Enable_UDP = false; Enable_NLM = false; Enable_RQUOTA = false; }}
NFSV4 {{ Only_Numeric_Owners = true; Graceless = true; }}
EXPORT {{
  Export_Id = 1; Path = {ROOTS}; Pseudo = {ROOTS}; Access_Type = RO; Squash = No_Root_Squash; SecType = sys;
  FSAL {{ Name = VFS; }}
}}
"""
PXELINUX = "#!ipxe\nset 210:string tftp://10.1.4.1/\nchain tftp://10.1.4.1/pxelinux.0\n"
"""For a card whose own program would load pxelinux: those of the emulator have iPXE, which the boot server knows."""


def serve_roots(site: BootSite) -> None:
    """Have nfs-ganesha serve the roots, since no kernel's server runs in namespaces."""
    site.run_quietly("mount", "-t", "tmpfs", "roots", ROOTS)
    site.write_server_file("/etc/ganesha/ganesha.conf", SERVER)
    own = ("-p", "/run/ganesha.pid", "-L", "/var/log/ganesha.log", "-f", "/etc/ganesha/ganesha.conf")
    site.run_quietly("ganesha.nfsd", *own)


@pytest.fixture(scope="module")
def site(kernel: Kernel) -> Iterator[BootSite]:
    """A machine with a BIOS, and two with UEFI, of which the last has no iPXE."""
    first, second, third = build_rack_hardware(3)
    machines = (
        first,
        structs.replace(second, firmware=Firmware.UEFI),
        structs.replace(third, firmware=Firmware.UEFI, has_ipxe=False),
    )
    with (
        tempfile.TemporaryDirectory(prefix="sfhall") as folder,
        create_netboot_lab(Narrator(), Path(folder) / "lab", machines) as site,
    ):
        site.become_boot_server()
        site.run_quietly(
            "env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "tests.boot.tiny_image", str(kernel.tree)
        )
        site.run_and_show("standfast", "boot", "image", "use", "1")
        serve_roots(site)
        for name in site.nodes:
            site.run_quietly("standfast", "boot", "node", "add", name, "--mac", site.machine(name).card)
        yield site


def boot(site: BootSite, name: str) -> str:
    """Boot a machine, and return what it has said."""
    before = site.lab.read_console_output(name)
    site.lab.switch_on(name)
    site.lab.wait_for_console(name, UP, within_s=BOOT_S_MAX, times=before.count(UP) + 1)
    site.lab.switch_off(name)
    return site.lab.read_console_output(name).removeprefix(before)


def test_machine_with_uefi_boots_by_ipxe(site: BootSite) -> None:
    assert "tiny: name vapp2, address 10.1.4.202/24" in boot(site, "vapp2")


def test_machine_with_uefi_and_no_ipxe_boots_by_the_signed_grub(site: BootSite) -> None:
    assert "tiny: name vapp3, address 10.1.4.203/24" in boot(site, "vapp3")


def test_root_is_read_over_nfs(site: BootSite) -> None:
    site.run_and_show("standfast", "boot", "node", "set", "vapp1", "--root", "nfs")
    said = boot(site, "vapp1")
    assert f"the root is {ROOTS}/1 of 10.1.4.1, by NFS" in said
    assert "tiny: can write" in said


def test_firmware_without_ipxe_boots_by_pxelinux(site: BootSite) -> None:
    site.write_server_file("/data/bootserv/boot.ipxe", PXELINUX)
    said = boot(site, "vapp1")
    settings = f"pxelinux.cfg/01-{site.machine('vapp1').card.replace(':', '-')}"
    assert f"sent /tftpboot/{settings}" in site.run_quietly(
        "cat", "/run/standfast/boot/standfast-boot-dnsmasq.log"
    )
    assert "tiny: name vapp1" in said
