"""The boot server's settings: its network address, its directories and the machines that it boots.

Pure.
"""

import re
from collections.abc import Collection, Iterable
from enum import StrEnum
from ipaddress import IPv4Address, IPv4Network

from msgspec import Struct

from standfast.errors import ConfError

NODES_MAX = 128  # as many as a cluster may have
JOURNAL_PORT = 19532  # of the boot server, which keeps its nodes' journals
_MAC = re.compile(r"([0-9a-f]{2}:){5}[0-9a-f]{2}")
_HOST = re.compile(r"(?!-)[A-Za-z0-9-]{1,63}(?<!-)(\.(?!-)[A-Za-z0-9-]{1,63}(?<!-))*")
_DIRECTORY = re.compile(r"(/[A-Za-z0-9._+-]+)+")
_WORDS = re.compile(r"[\x21-\x7e]+( [\x21-\x7e]+)*")


class RootMode(StrEnum):
    """Where a node has its root file system: in its memory, or on the boot server, read over NFS."""

    RAM = "ram"
    NFS = "nfs"


class BootNode(Struct, frozen=True, kw_only=True):
    """One machine that boots from the network."""

    name: str
    macs: tuple[str, ...]  # of the cards that it may boot from, in lower case with colons
    address: str
    group: str = ""  # whose overlay it gets beside that of all nodes; "" for none
    image: int = 0  # the number of the image that it is pinned to; 0: that of the site
    root: RootMode | None = None  # None: that of the site


class Site(Struct, frozen=True, kw_only=True):
    """The settings of a boot server and its network."""

    network: str
    address: str  # the boot server's own
    interface: str
    domain: str
    router: str = ""  # "": the boot server's address
    dns: tuple[str, ...] = ()  # upstream name servers
    http_port: int = 80
    tftp: str = "/tftpboot"
    www: str = "/data/bootserv"
    nfs: str = "/data/bootimage"
    image: int = 0  # the number of the image that nodes boot; 0: there is none yet
    root: RootMode = RootMode.RAM
    kernel_options: str = ""
    packages: tuple[str, ...] = ()  # in each image, beside those that a node needs
    modules: tuple[str, ...] = ()  # extra kernel modules for the initramfs
    trusted_network: bool = False  # machines without a secret are admitted
    mirror_of: str = ""  # the primary boot server; "" on the primary itself
    nodes: tuple[BootNode, ...] = ()

    @property
    def url(self) -> str:
        """The address of its HTTP server, without a slash at the end."""
        return f"http://{self.address}" + ("" if self.http_port == 80 else f":{self.http_port}")

    def node(self, name: str) -> BootNode | None:
        """Return the node of this name, None where there is none."""
        return next((node for node in self.nodes if node.name.lower() == name.lower()), None)

    def get_next_boot_image(self, node: BootNode) -> int:
        """Return the number of the image that the node boots next, 0 for none."""
        return node.image or self.image

    def get_root_mode(self, node: BootNode) -> RootMode:
        """Return where the node has its root."""
        return node.root or self.root


def normalize_mac(text: str, where: str) -> str:
    """Normalize a MAC address in any common notation. Raises ConfError."""
    digits = re.sub(r"[:.-]", "", text.strip().lower())
    mac = ":".join(digits[i : i + 2] for i in range(0, len(digits), 2))
    if not _MAC.fullmatch(mac):
        raise make_settings_error(
            f'{where}: "{text}" is not a valid MAC address; use the form 00:0c:29:10:52:d4'
        )
    if int(mac[:2], 16) & 1 or mac == "00:00:00:00:00:00":
        raise make_settings_error(
            f'{where}: "{text}" is a multicast or null address; use the address of the network card'
        )
    return mac


def check_site(site: Site, file: str) -> None:
    """Raise ConfError if a setting is invalid or two nodes conflict."""
    network = _parse_network(site.network, f"{file}: network")
    _check_host_address(site.address, network, f"{file}: address")
    if site.router:
        _check_host_address(site.router, network, f"{file}: router")
    for server in site.dns:
        _parse_address(server, f"{file}: dns")
    if site.mirror_of:
        _parse_address(site.mirror_of, f"{file}: mirror_of")
    if not re.fullmatch(r"[^\s/:]{1,15}", site.interface):
        raise make_settings_error(f'{file}: interface: "{site.interface}" is not a valid interface name')
    _check_host_name(site.domain, f"{file}: domain")
    if not 1 <= site.http_port <= 65535:
        raise make_settings_error(f"{file}: http_port: {site.http_port} is not a valid port; use 1 to 65535")
    for key, directory in (("tftp", site.tftp), ("www", site.www), ("nfs", site.nfs)):
        if not _DIRECTORY.fullmatch(directory) or "/." in directory:
            raise make_settings_error(
                f'{file}: {key}: "{directory}" is not a plain absolute path, such as /data/bootserv'
            )
    if site.kernel_options and not _WORDS.fullmatch(site.kernel_options):
        raise make_settings_error(f"{file}: kernel_options: use printable ASCII, separated by single spaces")
    if site.image < 0:
        raise make_settings_error(f"{file}: image: {site.image} is not a valid image number")
    _check_nodes(site, network, file)


def list_dns_names(name: str, domain: str) -> tuple[str, ...]:
    """Return a node's configured, fully qualified and short names, without duplicates."""
    full = name if name.lower().endswith(f".{domain.lower()}") else f"{name}.{domain}"
    return tuple(dict.fromkeys((name, full, name.partition(".")[0])))


def require_node(site: Site, name: str) -> BootNode:
    """Return the node of this name. Raises ConfError."""
    node = site.node(name)
    if node is None:
        there = ", ".join(each.name for each in site.nodes) or "none"
        raise make_settings_error(f"there is no node {name}; known nodes: {there}")
    return node


def find_next_free_address(site: Site, reserved: Collection[str] = ()) -> str:
    """Return an address for one more node: the first above those of the nodes, or above .200. Raises ConfError."""
    network = _parse_network(site.network, "network")
    taken = {site.address, site.router, *site.dns, *reserved, *(node.address for node in site.nodes)}
    hosts = [str(host) for host in network.hosts()] if network.num_addresses <= 65536 else []
    start = 200 if len(hosts) > 220 else 0
    last = max((hosts.index(node.address) + 1 for node in site.nodes if node.address in hosts), default=start)
    for address in (*hosts[max(start, last) :], *hosts[start:]):
        if address not in taken:
            return address
    raise make_settings_error(f"cannot choose a free address in {site.network}; specify one with --address")


def make_settings_error(text: str) -> ConfError:
    """Return the error for a setting that cannot be used."""
    return ConfError(text, code="boot-settings")


def _check_nodes(site: Site, network: IPv4Network, file: str) -> None:
    if len(site.nodes) > NODES_MAX:
        raise make_settings_error(f"{file}: {len(site.nodes)} nodes exceed the limit of {NODES_MAX}")
    for node in site.nodes:
        where = f"{file}: nodes.{node.name}"
        _check_host_name(node.name, where)
        _check_host_address(node.address, network, f"{where}.address")
        if node.address in {site.address, site.router}:
            raise make_settings_error(
                f"{where}.address: {node.address} belongs to the boot server or the router; choose another"
            )
        if not node.macs:
            raise make_settings_error(f"{where}: the node has no MAC address; add mac")
        if node.group and not re.fullmatch(r"[A-Za-z0-9_-]{1,64}", node.group):
            raise make_settings_error(f'{where}.group: "{node.group}" is not a valid group name')
        if node.image < 0:
            raise make_settings_error(f"{where}.image: {node.image} is not a valid image number")
    _check_unique(((node.name.lower(), node.name) for node in site.nodes), "name", file)
    _check_unique(((node.address, node.name) for node in site.nodes), "address", file)
    _check_unique(((mac, node.name) for node in site.nodes for mac in node.macs), "MAC address", file)


def _check_unique(things: Iterable[tuple[str, str]], what: str, file: str) -> None:
    owners: dict[str, str] = {}
    for thing, name in things:
        if thing in owners:
            raise make_settings_error(
                f"{file}: {owners[thing]} and {name} have the same {what}, {thing}; each needs its own"
            )
        owners[thing] = name


def _check_host_name(name: str, where: str) -> None:
    if len(name) > 253 or not _HOST.fullmatch(name):
        raise make_settings_error(
            f'{where}: "{name}" is not a valid host name; use letters, digits, hyphens and dots'
        )


def _parse_network(text: str, where: str) -> IPv4Network:
    try:
        network = IPv4Network(text)
    except ValueError as failure:
        raise make_settings_error(
            f'{where}: "{text}" is not a valid network ({failure}); use the form 10.1.4.0/24'
        ) from failure
    if not 8 <= network.prefixlen <= 30:
        raise make_settings_error(f'{where}: "{text}" is too small or too large; use a prefix from /8 to /30')
    return network


def _parse_address(text: str, where: str) -> IPv4Address:
    try:
        return IPv4Address(text)
    except ValueError as failure:
        raise make_settings_error(f'{where}: "{text}" is not an IPv4 address') from failure


def _check_host_address(text: str, network: IPv4Network, where: str) -> None:
    address = _parse_address(text, where)
    if address not in network or address in {network.network_address, network.broadcast_address}:
        raise make_settings_error(
            f"{where}: {text} is not a host address in the network {network}; choose one that is"
        )
