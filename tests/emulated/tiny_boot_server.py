"""The least that a machine needs to boot from the network: DHCP, TFTP and HTTP on `core`, with a tiny system to boot."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from standfast.devtools.emulated import tiny_system
from standfast.devtools.emulated.emulated_lab import EmulatedLab
from standfast.devtools.emulated.kernel_package import Kernel

DNSMASQ = """no-hosts
no-resolv
interface=eth0
bind-interfaces
domain=test.example.com
dhcp-authoritative
dhcp-range=10.1.4.0,static,255.255.255.0,12h
{hosts}
dhcp-match=set:ipxe,175
dhcp-boot=tag:ipxe,http://10.1.4.1/boot.ipxe
dhcp-boot=tag:!ipxe,nothing
# Without these two, iPXE waits for a second server, and for an IPv6 router.
dhcp-option=encap:175,176,1b
enable-ra
dhcp-range=::,constructor:eth0,ra-only
dhcp-leasefile={folder}/leases
"""

SCRIPT = """#!ipxe
kernel http://10.1.4.1/vmlinuz initrd=initrd.img console=ttyS0 quiet panic=5 {more}
initrd http://10.1.4.1/initrd.img
boot
"""


@contextmanager
def tiny_boot_server(hall: EmulatedLab, kernel: Kernel, more: str = "") -> Iterator[None]:
    """Offer the tiny system to all machines of the hall; `more` goes to the kernel's command line."""
    folder = Path(hall.rack.directory) / "tiny"
    files = folder / "http"
    files.mkdir(parents=True)
    tiny_system.build_initramfs(kernel, folder).rename(files / "initrd.img")
    (files / "vmlinuz").write_bytes(kernel.image.read_bytes())
    (files / "boot.ipxe").write_text(SCRIPT.format(more=more))
    hosts = "\n".join(f"dhcp-host={one.card},{one.name},{address(one.number)}" for one in hall.rack.machines)
    (folder / "dnsmasq.conf").write_text(DNSMASQ.format(hosts=hosts, folder=folder))
    with (
        server(hall, folder / "dhcp.log", ("dnsmasq", "-d", "-C", str(folder / "dnsmasq.conf"))),
        server(hall, folder / "http.log", ("busybox", "httpd", "-f", "-p", "10.1.4.1:80", "-h", str(files))),
    ):
        yield


def address(number: int) -> str:
    """Return the address of vapp1, vapp2 and so on."""
    return f"10.1.4.{200 + number}"


@contextmanager
def server(hall: EmulatedLab, log: Path, arguments: Sequence[str]) -> Iterator[None]:
    """Run a program on `core` for the length of the block."""
    with log.open("wb") as said, Path("/dev/null").open("rb") as nothing:
        program = hall.core.start(
            arguments, stdin=nothing.fileno(), stdout=said.fileno(), stderr=said.fileno()
        )
    try:
        yield
    finally:
        program.signal(15)
        program.wait(20)
