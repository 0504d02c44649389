"""Evaluates facts about the boot server for problems that prevent booting, now or later.

Pure.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network

from msgspec import Struct

from standfast.boot.site.settings import RootMode, Site
from standfast.conf.host_names import list_device_hosts
from standfast.conf.model import Cluster

BEHIND_S_MAX = 600.0  # ten synchronization intervals of a secondary server


class BootFacts(Struct, frozen=True, kw_only=True):
    """The facts collected about the boot server."""

    site: Site
    cluster: Cluster | None  # None: there is no cluster.conf that can be used
    images: frozenset[int]  # intact images
    differing: tuple[str, ...]  # files that differ from the settings
    stopped: tuple[str, ...]  # programs that do not run
    admitted: frozenset[str]  # nodes whose machines are known
    other_dhcp: str  # address of a competing DHCP server, or ""
    spread_s: float  # between the slowest and the fastest boot
    missing_key: str = ""  # the file of the cluster's key that cluster.conf names, where it is not there
    loopback_hosts: tuple[str, ...] = ()  # hosts overlays that map a node to a loopback address
    stale: tuple[str, ...] = ()  # nodes with outdated identities
    unstored: dict[str, list[str]] = {}  # by node: its changed files that its next boot would undo
    unnamed: tuple[str, ...] = ()  # cluster nodes missing from the diskless nodes' /etc/hosts
    unlisted: tuple[str, ...] = ()  # other names that the cluster needs and the nodes' /etc/hosts lacks
    addresses: dict[str, str] = {}  # the entries of that file
    warnings: tuple[str, ...] = ()  # single points of failure in cluster.conf
    flawed_roots: tuple[str, ...] = ()  # problems in the NFS roots
    serves_nfs: bool = True
    behind_s: float = 0.0  # on a secondary server, the time since the last copy


def find_faults(facts: BootFacts) -> Iterator[str]:
    """Yield a description and a remedy for each fault, the most severe first."""
    site = facts.site
    if facts.other_dhcp:
        yield (
            f"{facts.other_dhcp} is another DHCP server in {site.network}, and nodes use whichever responds "
            "first. Stop it, or move the nodes to a separate network"
        )
    for name in facts.stopped:
        yield f"{name} is not running; check its log, and start it with: standfast boot apply"
    if facts.differing:
        yield f"generated files differ from boot.toml ({facts.differing[0]}, ...): standfast boot apply"
    if facts.stale:
        yield f"{', '.join(facts.stale)} would boot with an older cluster.conf, or older overlays: standfast boot apply"
    for name, files in facts.unstored.items():
        if files:
            yield (
                f"{name} has changed /{', /'.join(files)}, and its next boot would undo that; make the change in "
                "/etc/cluster/image.d or /etc/cluster/overlay, then run: standfast boot apply"
            )
    if facts.behind_s > BEHIND_S_MAX:
        yield (
            f"{site.mirror_of} was last copied {facts.behind_s / 60:.0f} minutes ago, so nodes may get "
            f"outdated files; to see why: standfast boot mirror {site.mirror_of}"
        )
    if not facts.serves_nfs and _format_nfs_root_nodes(site):
        yield (
            f"no NFS server is running here for the NFS root of {_format_nfs_root_nodes(site)}: apt-get install "
            "nfs-kernel-server"
        )
    for number in sorted({site.get_next_boot_image(node) for node in site.nodes} - facts.images):
        names = ", ".join(node.name for node in site.nodes if site.get_next_boot_image(node) == number)
        if number:
            yield f"image {number}, which {names} boot, is missing or damaged: build one, or use another"
        else:
            yield f"there is no image for {names}: standfast boot image build"
    yield from facts.flawed_roots
    for file in facts.loopback_hosts:
        yield (
            f"{file} maps a node name to a loopback address, which corosync would bind to; use the real "
            "address"
        )
    yield from _find_cluster_conf_faults(facts)


def find_risks(site: Site) -> Iterator[str]:
    """Yield notes about risks that result from the administrator's choices and are not faults."""
    if names := _format_nfs_root_nodes(site):
        yield (
            f"{names}: the root is on this server; while it is down, services hang, and in an adopted root "
            'so do fence agents. root = "ram" avoids this'
        )


def warn_if_only_network_protects(site: Site, without_secret: Sequence[str]) -> Iterator[str]:
    """Yield a note on the nodes without a secret, if the network is trusted. On any other network, they are a fault."""
    if site.trusted_network and without_secret:
        yield (
            f"{', '.join(without_secret)}: no secret; trusted_network is set, so keep every other machine out of "
            f"{site.network}, where it could get the cluster key"
        )


def warn_if_routed_via_boot_server(facts: BootFacts) -> Iterator[str]:
    """Yield a note if the nodes' default route to a fence device or the quorum server leads through this server."""
    site = facts.site
    if facts.cluster is None or site.router not in {"", site.address}:
        return
    routed = []
    for host in list_device_hosts(facts.cluster):
        with suppress(ValueError):
            address = IPv4Address(facts.addresses.get(host.lower(), host))
            if address not in IPv4Network(site.network) and not address.is_loopback:
                routed.append(host)
    if routed:
        yield (
            f"{', '.join(routed)}: outside {site.network}, and this server is the nodes' router; unless they have another "
            f"route, they cannot reach these devices while it is down. Set router in boot.toml"
        )


def _format_nfs_root_nodes(site: Site) -> str:
    return ", ".join(node.name for node in site.nodes if site.get_root_mode(node) is RootMode.NFS)


def _find_cluster_conf_faults(facts: BootFacts) -> Iterator[str]:
    cluster, site = facts.cluster, facts.site
    if cluster is None:
        yield "the boot server has no valid cluster.conf: standfast config check /etc/cluster/cluster.conf"
        return
    if facts.missing_key:
        yield f"the cluster key {facts.missing_key} is missing, so no node can join: copy it from the cluster"
    known = {node.name.lower(): node for node in cluster.nodes}
    for node in site.nodes:
        entry = known.get(node.name.lower())
        if entry is None:
            yield (
                f"{node.name} boots from here but is not in cluster.conf; remove it here too: "
                f"standfast boot node remove {node.name}"
            )
        elif not entry.methods:
            yield f"{node.name} has no fence device in cluster.conf, so it cannot be powered off or on"
    if facts.unnamed and not site.dns:
        yield (
            f"other nodes cannot resolve {', '.join(facts.unnamed)}, listed in cluster.conf but not in "
            "boot.toml or /etc/hosts: standfast boot node add; or edit /etc/hosts, then: standfast boot "
            "apply"
        )
    if facts.unlisted:
        yield (
            f"the nodes' /etc/hosts lacks {', '.join(facts.unlisted)}, and their only name server is this one: add the "
            f"names to /etc/hosts here, then run: standfast boot apply"
        )
    yield from facts.warnings
    waits_s = cluster.fence_daemon.post_join_delay_s
    if waits_s is not None and facts.spread_s > waits_s:
        yield (
            f"boot times differ by up to {facts.spread_s:.0f} s, but the first node fences the others after "
            f'{waits_s} s: set <fence_daemon post_join_delay="{2 * facts.spread_s:.0f}"/> in cluster.conf'
        )
