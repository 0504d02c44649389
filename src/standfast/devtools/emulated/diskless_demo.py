"""The diskless demonstration: emulated machines boot from the network and form a cluster unattended."""

import time
from pathlib import Path

from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.demos.saved_logs import save_logs_on_failure
from standfast.devtools.emulated import boot_site


def run_diskless_demo(narrator: Narrator, directory: Path) -> None:
    """Run the diskless demonstration in a new lab in `directory`. Raises StandfastError."""
    hardware = boot_site.build_rack_hardware(3)
    with boot_site.create_netboot_lab(narrator, directory, hardware) as site, save_logs_on_failure(directory):
        set_up_boot_server(site)
        start_example_cluster(site, "vapp1", "vapp2")
        narrator.run_on_all((site.nodes["vapp1"], site.nodes["vapp2"]), "clustat", limit_s=boot_site.WAIT_S)
        _show_owner_failover(site)
        _add_third_node(site)
        _remove_third_node(site)


def set_up_boot_server(site: boot_site.BootSite) -> None:
    """Make `core` a boot server with one image. Raises StandfastError."""
    site.narrator.print_heading("Set up core as a boot server and build the node image")
    site.become_boot_server()
    site.build_image()


def start_example_cluster(site: boot_site.BootSite, *names: str) -> None:
    """Boot these machines as a cluster with IPMI fencing, and wait for its web server. Raises StandfastError."""
    site.narrator.print_heading("Configure the cluster and register its machines")
    site.create_cluster_conf()
    if not site.lab.rack.containers:
        site.raise_token_timeout()
    for name in names:
        site.add_node(name)
    _add_service(site)
    _boot(site, *names)


def _add_service(site: boot_site.BootSite) -> None:
    site.narrator.print_heading(f"Add the service {boot_site.SERVICE}: a web server with a virtual IP")
    site.write_server_file(
        boot_site.CONF, boot_site.add_service_to_conf(site.run_quietly("cat", boot_site.CONF))
    )
    site.run_and_show("cat", boot_site.CONF)
    site.run_and_show("standfast", "boot", "apply")


def _boot(site: boot_site.BootSite, *names: str) -> None:
    site.narrator.print_heading("Power on the machines, which boot from the network and form a cluster")
    site.power_on_and_await_join(*names)
    site.run_and_show("standfast", "boot", "status")
    site.narrator.print_note(f"{site.wait_for_service_response(*names)} responds to a client's HTTP request.")


def _show_owner_failover(site: boot_site.BootSite) -> None:
    """Freeze the service's owner; the other node power-cycles it through its BMC."""
    owner = site.wait_for_service_response("vapp1", "vapp2")
    survivor = "vapp2" if owner == "vapp1" else "vapp1"
    site.narrator.print_heading(f"Failover: freeze {owner}, which is running the service")
    since, began = time.time(), time.monotonic()
    site.lab.freeze(owner)
    site.narrator.progress(f"waiting for {survivor} to detect the failure and fence {owner} through its BMC")
    site.wait_for_service_response(survivor)
    site.narrator.print_note(
        f"After {time.monotonic() - began:.0f} s, {survivor} responds to a client's HTTP request."
    )
    site.narrator.run(site.nodes[survivor], "standfast", "fence", "history", limit_s=boot_site.WAIT_S)
    site.await_boots(owner, since=since)
    site.show_members(survivor, survivor, owner)


def _add_third_node(site: boot_site.BootSite) -> None:
    site.narrator.print_heading("Add a third node; leaving two-node mode requires a cluster restart")
    site.add_node("vapp3", expect=None)  # exits with 1 if the running cluster rejects the change in time
    vapp1, new = site.nodes["vapp1"], f"{boot_site.CONF}.new"
    vapp1.run(("tee", new), text=site.run_quietly("cat", boot_site.CONF), timeout_s=boot_site.WAIT_S)
    since = time.time()
    site.run_and_show("standfast", "boot", "node", "on", "vapp3")
    site.narrator.run(
        vapp1, "standfast", "config", "apply", "--full-stop", "--yes", new, limit_s=boot_site.WAIT_S
    )
    site.narrator.run_on_all(
        (vapp1, site.nodes["vapp2"]), "standfast", "node", "start", "--no-wait", limit_s=boot_site.WAIT_S
    )
    site.await_boots("vapp3", since=since)
    site.show_members("vapp3", "vapp1", "vapp2", "vapp3")


def _remove_third_node(site: boot_site.BootSite) -> None:
    site.narrator.print_heading("Remove vapp3")
    site.narrator.run(site.nodes["vapp3"], "standfast", "node", "stop", limit_s=boot_site.WAIT_S)
    for word in ("off", "remove"):
        site.run_and_show("standfast", "boot", "node", word, "vapp3")
    site.narrator.run(site.nodes["vapp1"], "clustat")
