"""standfast boot init: makes this machine the boot server of a network."""

import os
from pathlib import Path

from standfast.boot.apply_settings import apply_site, preview_file_changes
from standfast.boot.dhcp_probe import find_other_dhcp_server
from standfast.boot.identity.admission import SECRET_RECIPE
from standfast.boot.own_address import find_interface
from standfast.boot.server_programs import NFS_PORT, check_installed, list_server_programs
from standfast.boot.settings_store import create_site, load_site
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site, check_site, make_settings_error
from standfast.boot.site.settings_file import render_settings
from standfast.command_line.declaration import Command, Invocation, Option


@Command(
    "standfast boot init",
    Option("--network <network>", "The nodes' network, such as 10.1.4.0/24", required=True),
    Option("--address <address>", "This machine's address on the nodes' network (default: detected)"),
    Option("--domain <name>", "The nodes' DNS domain (default: this machine's)"),
    Option("--router <address>", "The nodes' default gateway (default: this machine)", default=""),
    Option("--dns <address>...", "An upstream DNS server; may be repeated"),
    Option("--http-port <port>", "The port of the HTTP server (default: 80)", convert=int, default=80),
    Option("--tftp <directory>", "Location of boot loaders (default: /tftpboot)", default="/tftpboot"),
    Option("--www <directory>", "Location of images (default: /data/bootserv)", default="/data/bootserv"),
    Option(
        "--nfs <directory>", "Location of NFS roots (default: /data/bootimage)", default="/data/bootimage"
    ),
    Option("--trusted-network", "Admit machines without a secret, because only the nodes are on the network"),
    Option("--dry-run", "Show which files would change, and change nothing"),
)
def main(args: Invocation, paths: BootPaths) -> int:
    """Create the settings and apply them."""
    if Path(paths.settings).exists():
        load_site(paths)
        raise make_settings_error(
            f"{paths.settings}: this machine is already a boot server; edit that file, then run: standfast "
            "boot apply"
        )
    interface, address = find_interface(args.network, args.address)
    site = Site(
        network=args.network,
        address=address,
        interface=interface,
        domain=args.domain or _get_default_dns_domain(),
        router=args.router,
        dns=tuple(args.dns),
        http_port=args.http_port,
        tftp=args.tftp,
        www=args.www,
        nfs=args.nfs,
        trusted_network=args.trusted_network,
    )
    check_site(site, paths.settings)
    if args.dry_run:
        args.out.write(f"  write   {paths.settings}:\n")
        args.out.writelines(f"          {line}\n" for line in render_settings(site).splitlines())
        args.out.writelines(f"{line}\n" for line in preview_file_changes(paths, site).lines())
        return 0
    check_installed(list_server_programs(paths, site))
    if other := find_other_dhcp_server(interface):
        raise make_settings_error(
            f"{other} is already a DHCP server in {args.network}, and nodes would use whichever responds "
            "first: stop it, or move the nodes to a separate network. Nothing was changed"
        )
    create_site(paths, site)
    args.out.write(f"wrote {paths.settings}\n")
    apply_site(paths, site, args.print_line)
    tcp = ", ".join(map(str, sorted({program.address[1] for program in list_server_programs(paths, site)})))
    args.out.write(
        f"a firewall must allow on {interface}: UDP 53, 67, 69; TCP {tcp}, and {NFS_PORT} for NFS roots\n"
    )
    if not site.trusted_network:
        args.out.write(f"each machine needs a secret, or it is not admitted: {SECRET_RECIPE}\n")
    args.out.write(f"{address} is the boot server of {args.network}. Next: standfast boot image build\n")
    return 0


def _get_default_dns_domain() -> str:
    return os.uname().nodename.partition(".")[2] or "cluster.internal"
