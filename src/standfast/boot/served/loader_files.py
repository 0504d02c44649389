"""Generates the pxelinux, GRUB and iPXE configuration for each network interface that a node may boot from.

Pure. Source: the syslinux wiki, "PXELINUX"; https://ipxe.org/scripting; GRUB's manual, "Network".
"""

from collections.abc import Iterator, Mapping

from standfast.boot.site.settings import BootNode, RootMode, Site

GRUB = "grub"  # the directory compiled into the signed network GRUB
IPXE_FIRST = "boot.ipxe"
FAILURE = "This machine cannot load an image, and reboots. Run on the boot server: standfast boot check"
RETRY_S = 10
CONSOLES = "console=tty0 console=ttyS0,115200"


def build_kernel_command_line(site: Site, node: BootNode, mac: str, token: str = "") -> str:
    """Return the kernel command line for booting from `mac`. `token` is a one-time admission token."""
    image = site.get_next_boot_image(node)
    words = [
        f"standfast.boot={site.url}",
        f"standfast.node={node.name}",
        f"standfast.image={image}",
        f"standfast.admit={token}" if token else "",
        f"standfast.root=nfs:{site.address}:{site.nfs}/{image}"
        if site.get_root_mode(node) is RootMode.NFS
        else "",
        f"BOOTIF=01-{mac.replace(':', '-')}",
        "net.ifnames=0 panic=30",  # reboot after a panic instead of waiting for input
        # The kernel uses only the first serial console.
        "console=tty0" if "console=ttyS" in site.kernel_options else CONSOLES,
        site.kernel_options,
    ]
    return " ".join(word for word in words if word)


def render_tftp_files(site: Site, admissions: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the files below the TFTP root, as path and text. `admissions`: tokens by the names of nodes."""
    yield "pxelinux.cfg/default", _PXELINUX_NONE
    for node, mac, line in _list_boot_entries(site, admissions):
        image = f"img/{site.get_next_boot_image(node)}"
        text = f"DEFAULT node\nLABEL node\n  KERNEL {image}/vmlinuz\n  INITRD {image}/initrd.img\n  APPEND {line}\n"
        text += _PXELINUX_RETRY
        yield f"pxelinux.cfg/01-{mac.replace(':', '-')}", text
    # The signed GRUB reads this one file, and looks for no other by itself.
    yield (
        f"{GRUB}/grub.cfg",
        f"source $prefix/node-$net_default_mac.cfg\necho '{FAILURE}'\nsleep {RETRY_S}\nreboot\n",
    )
    for node, mac, line in _list_boot_entries(site, admissions):
        image = f"(tftp,{site.address})/img/{site.get_next_boot_image(node)}"  # it cannot load by HTTP
        yield (
            f"{GRUB}/node-{mac}.cfg",
            f"if linux {image}/vmlinuz {_quote_for_grub(line)}; then\nif initrd {image}/initrd.img; then\nboot\nfi\nfi\n",
        )


def render_http_files(site: Site, admissions: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the files below the HTTP root."""
    yield (
        IPXE_FIRST,
        f"#!ipxe\nchain {site.url}/ipxe/${{mac:hexhyp}}.ipxe ||\necho {FAILURE}\nsleep {RETRY_S}\nreboot\n",
    )
    for node, mac, line in _list_boot_entries(site, admissions):
        base = f"{site.url}/img/{site.get_next_boot_image(node)}"
        text = f"#!ipxe\nkernel {base}/vmlinuz initrd=initrd.img {line}\ninitrd --name initrd.img {base}/initrd.img\nboot\n"
        yield f"ipxe/{mac.replace(':', '-')}.ipxe", text


def _list_boot_entries(site: Site, admissions: Mapping[str, str]) -> Iterator[tuple[BootNode, str, str]]:
    """Yield each node that has an image, each of its cards, and the kernel's command line for it."""
    for node in site.nodes:
        if site.get_next_boot_image(node):
            for mac in node.macs:
                yield node, mac, build_kernel_command_line(site, node, mac, admissions.get(node.name, ""))


def _quote_for_grub(line: str) -> str:
    """Return a line that GRUB passes on as it is: it reads quotes, variables and separators as a shell does."""
    return " ".join("'" + word.replace("'", "'\\''") + "'" for word in line.split())


# After a failure, pxelinux shows its prompt. One stray character on a serial console would cancel a plain TIMEOUT.
_PXELINUX_RETRY = f"""\
TOTALTIMEOUT {10 * RETRY_S}
ONTIMEOUT again
LABEL again
  COM32 reboot.c32
"""
_PXELINUX_NONE = f"SAY {FAILURE}\nPROMPT 1\nDEFAULT again\n{_PXELINUX_RETRY}"
