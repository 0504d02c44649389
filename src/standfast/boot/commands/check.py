"""standfast boot check: reports nodes that are down, and problems that prevent booting now or later."""

from pathlib import Path

from standfast.boot.apply_settings import preview_file_changes
from standfast.boot.cluster_conf_nodes import (
    find_single_points_of_failure,
    get_cluster_key_path,
    read_configuration,
)
from standfast.boot.dhcp_probe import find_other_dhcp_server
from standfast.boot.identity.admission import (
    describe_exposed_nodes,
    list_nodes_without_secret,
    read_machine_secret,
)
from standfast.boot.identity.contents import HOSTS, SharedContents, is_loopback, parse_hosts_file
from standfast.boot.identity.identities import (
    collect_node_files,
    is_stale,
    list_unstored_files,
    read_shared_contents,
)
from standfast.boot.identity.overlay import find_ineffective_overlays, read_overlay_files
from standfast.boot.image.shared_root import find_shared_root_problems
from standfast.boot.image.store import ImageStore, find_damaged_files
from standfast.boot.mirror import read_mirror_lag_s
from standfast.boot.node_ssh import ANSWER_S_MAX
from standfast.boot.observation import observe_site
from standfast.boot.saved_files import describe_differing_alerts
from standfast.boot.server import boot_checks
from standfast.boot.server.boot_overview import (
    compute_boot_time_spread_s,
    list_cluster_problems,
    list_node_problems,
    summarize_nodes,
)
from standfast.boot.server.disk_space import find_full_disks
from standfast.boot.server_programs import NFS_PORT, is_listening, list_server_programs
from standfast.boot.settings_store import load_site
from standfast.boot.site.paths import BootPaths
from standfast.boot.site.settings import Site
from standfast.boot.stages import read_boots
from standfast.command_line.declaration import Command, Invocation
from standfast.conf.host_names import list_host_names
from standfast.conf.load import load
from standfast.errors import StandfastError


@Command("standfast boot check", exit_status="0 if no problem was found, otherwise 1.")
def main(args: Invocation, paths: BootPaths) -> int:
    """Return 0 where nothing is wrong, 1 otherwise."""
    site = load_site(paths)
    seen = observe_site(paths, site, ANSWER_S_MAX)
    present = (
        *find_full_disks(paths, site),
        *list_cluster_problems(seen),
        *describe_exposed_nodes(paths, site),
        *describe_differing_alerts(paths, site),
        *list_node_problems(summarize_nodes(site, seen)),
    )
    args.out.writelines(f"{problem}\n" for problem in present)  # first, because the next step can fail
    facts = _collect_facts(paths, site)
    faults = list(boot_checks.find_faults(facts))
    args.out.writelines(f"{fault}\n" for fault in faults)
    args.out.writelines(
        f"note: {risk}\n"
        for risk in (
            *boot_checks.find_risks(site),
            *boot_checks.warn_if_only_network_protects(site, list_nodes_without_secret(paths, site)),
            *boot_checks.warn_if_routed_via_boot_server(facts),
            *find_ineffective_overlays(paths, site),
        )
    )
    if present or faults:
        return 1
    args.out.write("no problems found\n")
    return 0


def _collect_facts(paths: BootPaths, site: Site) -> boot_checks.BootFacts:
    names = [node.name for node in site.nodes]
    text = read_configuration(paths)
    cluster = load(paths.cluster_conf, text.encode()).cluster
    key = None if cluster is None else get_cluster_key_path(paths, text)
    overlays = {node: read_overlay_files(paths, site, node) for node in site.nodes}
    shared = SharedContents() if cluster is None else read_shared_contents(paths, site)
    files = {node: collect_node_files(paths, site, node, shared, overlays[node]) for node in site.nodes}
    hosts = [parse_hosts_file(each[HOSTS].data.decode(errors="replace")) for each in files.values()]
    members = () if cluster is None else tuple(node.name for node in cluster.nodes)
    needed = () if cluster is None else list_host_names(cluster)
    unlisted = [name for name in needed if any(name.lower() not in known for known in hosts)]
    return boot_checks.BootFacts(
        site=site,
        cluster=cluster,
        missing_key="" if key is None or key.exists() else str(key),
        images=_list_intact_images(paths, site),
        differing=tuple(preview_file_changes(paths, site).write),
        stopped=_list_stopped_programs(paths, site),
        admitted=frozenset(name for name in names if read_machine_secret(paths, name)),
        other_dhcp=find_other_dhcp_server(site.interface),
        spread_s=compute_boot_time_spread_s({name: read_boots(paths, name) for name in names}),
        loopback_hosts=tuple(
            f"the /etc/hosts that {paths.overlays} gives to {node.name}"
            for node, known in zip(site.nodes, hosts, strict=True)
            if any(is_loopback(known.get(name.lower(), "")) for name in (*names, *members))
        ),
        stale=tuple(node.name for node in site.nodes if cluster and is_stale(paths, site, node, files[node])),
        unstored={node.name: list_unstored_files(paths, site, node) for node in site.nodes},
        unnamed=tuple(name for name in unlisted if name in members),
        unlisted=tuple(name for name in unlisted if name not in members or site.dns),
        addresses=hosts[0] if hosts else {},
        warnings=find_single_points_of_failure(text),
        flawed_roots=_list_shared_root_flaws(site),
        serves_nfs=is_listening((site.address, NFS_PORT)),
        behind_s=read_mirror_lag_s(paths, site),
    )


def _list_intact_images(paths: BootPaths, site: Site) -> frozenset[int]:
    numbers = {site.get_next_boot_image(node) for node in site.nodes}
    return frozenset(number for number in numbers if _is_image_intact(paths, site, number))


def _list_stopped_programs(paths: BootPaths, site: Site) -> tuple[str, ...]:
    return tuple(
        program.unit for program in list_server_programs(paths, site) if not is_listening(program.address)
    )


def _list_shared_root_flaws(site: Site) -> tuple[str, ...]:
    roots = {Path(site.nfs, str(site.get_next_boot_image(node))).resolve() for node in site.nodes}
    return tuple(f"{root}: {flaw}" for root in roots for flaw in find_shared_root_problems(root))


def _is_image_intact(paths: BootPaths, site: Site, number: int) -> bool:
    try:
        return not find_damaged_files(ImageStore(paths=paths, site=site), number)
    except StandfastError:
        return False
