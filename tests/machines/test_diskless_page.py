"""Runs the examples of docs/workloads/diskless.md on three emulated machines. Each test continues from the previous one.

Beyond the page, the test only adapts to the lab: cached downloads, a faster kernel and a longer token timeout.
The nodes get their images at the two cold starts, so the rollouts reboot none; test_founding_story.py has one that does.
"""

import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.manual.pages import read_example
from tests.support.lab_logs import report_lab_logs, report_node_journals

from standfast.devtools.demos.demo_output import Machine, Narrator, wait_until
from standfast.devtools.emulated import boot_site
from standfast.devtools.emulated.boot_site import WAIT_S, BootSite, ClusterStatus
from standfast.devtools.emulated.host_network import HostNetworkCommandRunner

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

APPLY = "standfast boot apply"
TOKEN_MS = 15_000
# A second machine on the boot network, in namespaces within the first. The first gets an SSH server.
CREATE_SECOND_SERVER = """
mkdir -p /root/.ssh /run/sshd; mount -t tmpfs -o mode=700 none /root/.ssh; : >/root/.bashrc
ssh-keygen -q -t ed25519 -N '' -f /run/host-key
/usr/sbin/sshd -f /dev/null -o HostKey=/run/host-key -o ListenAddress=10.1.4.1 -o PidFile=/run/sshd.pid
mkfifo /run/second.ready
setsid unshare --mount --net sh -ec '
  for directory in /etc/cluster /var/lib/standfast /run/standfast /var/log/journal /data /tftpboot; do
    mount -t tmpfs -o mode=755 none $directory
  done
  cp -r "$0"/. /; echo $$ >/run/second.ready; exec sleep infinity' "$1" >/dev/null 2>&1 </dev/null &
timeout 60 cat /run/second.ready >/run/second.pid
ip link add second up master eth0 type veth peer name eth0 netns "$(cat /run/second.pid)"
nsenter --target "$(cat /run/second.pid)" --net sh -ec '
  ip link set lo up; ip link set eth0 up; ip address add 10.1.4.2/24 dev eth0'
"""
ON_SECOND = (
    "sh",
    "-c",
    'exec nsenter --target "$(cat /run/second.pid)" --mount --net --root --wd "$@"',
    "sh",
)
STOP_FIRST_SERVER = "kill $(cut -d ' ' -f 1 /run/standfast/boot/standfast-*.pid /run/sshd.pid)"


@pytest.fixture(scope="module")
def site() -> Iterator[BootSite]:
    machines = [replace(one, extra_networks=("eth0", "link1")) for one in boot_site.build_rack_hardware(3)]
    with (
        tempfile.TemporaryDirectory(prefix="sfpage") as directory,
        boot_site.create_netboot_lab(Narrator(), Path(directory, "lab"), machines) as site,
        report_lab_logs(Path(directory, "lab")),
        report_node_journals(site.core),
    ):
        yield site


def run_script(site: BootSite, script: str, *prefix: str, on: Machine | None = None) -> str:
    """Run shell commands on the boot server. Its packages are the host's, so they are checked instead of installed."""
    script = script.replace("apt-get install --no-install-recommends", "dpkg-query --show")
    return site.narrator.run(on or site.core, *prefix, "bash", "-ec", f"exec 2>&1\n{script}", limit_s=WAIT_S)


def run_on_node(site: BootSite, name: str, script: str) -> str:
    return site.run_and_show("standfast", "boot", "node", "login", name, "--", "sh", "-ec", script)


def is_served(site: BootSite) -> bool:
    """Whether a client outside the cluster gets Apache's page from the virtual IP."""
    return boot_site.request_service_owner(site.core) == "</html>"


def await_service(site: BootSite) -> None:
    """Wait for Apache's page, because a single request can time out under emulation."""
    site.wait("the service answers", lambda: is_served(site))


def await_status(site: BootSite) -> ClusterStatus:
    """Return the first status of vapp1 that lists services."""
    return wait_until(
        "vapp1 reports its services",
        lambda: status if (status := site.fetch_status("vapp1")).services else None,
        timeout_s=WAIT_S,
        pause_s=1,
    )


def test_server_is_set_up_with_an_image(site: BootSite) -> None:
    site.install_cached_loaders()
    run_script(site, read_example("diskless-init"))
    site.configure_emulation()
    site.mount_build_cache()
    run_script(site, read_example("diskless-build"), on=HostNetworkCommandRunner(site.core))


def test_image_is_built_with_a_script(site: BootSite) -> None:
    output = run_script(site, read_example("diskless-script"), on=HostNetworkCommandRunner(site.core))
    assert "image 2 is ready" in output


def test_nodes_are_added(site: BootSite) -> None:
    site.write_server_file("/root/bmc-password", "secret\n")
    run_script(site, read_example("diskless-nodes").partition(APPLY)[0])
    site.raise_token_timeout(TOKEN_MS)
    run_script(site, read_example("diskless-pin"))


def test_nodes_boot_their_images(site: BootSite) -> None:
    run_script(site, APPLY + read_example("diskless-nodes").partition(APPLY)[2])
    site.await_boots(*site.nodes, since=0)
    site.await_members(*site.nodes)
    assert [site.list_boots(name)[-1].image for name in site.nodes] == [1, 1, 2]
    assert "uid=900" in run_on_node(site, "vapp3", "id shop")


def test_service_is_created_and_moves(site: BootSite) -> None:
    run_script(site, read_example("diskless-service"))
    await_service(site)
    assert boot_site.ADDRESS in run_on_node(site, "vapp2", "ip -brief address")


def test_own_key_and_the_server_key_both_log_in(site: BootSite) -> None:
    site.run_quietly("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/root/admin")
    run_script(site, read_example("diskless-keys"))
    ssh = "ssh -F none -i /root/admin -o BatchMode=yes -o UserKnownHostsFile=/var/lib/standfast/boot/known_hosts"
    assert (
        run_script(site, f"{ssh} 10.1.4.201 hostname") == run_on_node(site, "vapp1", "hostname") == "vapp1\n"
    )


def test_service_fails_over_after_a_power_loss(site: BootSite) -> None:
    site.lab.switch_off("vapp2")
    assert not is_served(site)
    await_service(site)


def test_disabled_service_stays_disabled_after_an_outage_of_all_nodes(site: BootSite) -> None:
    run_script(site, read_example("diskless-network"))
    run_script(site, read_example("diskless-deploy").partition("standfast boot rollout")[0])
    if "only in RAM" in run_script(site, read_example("diskless-disable")):  # emulation can take over 5 s
        site.wait("it is stored", lambda: "in RAM" not in run_on_node(site, "vapp1", "standfast status || :"))
    for name in site.nodes:
        site.lab.switch_off(name)
    site.power_on_and_await_join(*site.nodes)
    site.await_members(*site.nodes)
    assert [service.state for service in await_status(site).services or ()] == ["disabled"]
    assert not is_served(site)
    run_on_node(site, "vapp1", "standfast service enable web")
    await_service(site)


def test_old_image_is_removed(site: BootSite) -> None:
    run_script(site, read_example("diskless-deploy"))
    assert site.run_quietly("ls", boot_site.IMAGES) == "2\n"


def test_second_link_connects_and_bonds_survive_a_pulled_cable(site: BootSite) -> None:
    output = run_on_node(site, "vapp3", "ip -4 -brief address")
    addresses = re.findall(r"(?m)^(\w+).*? (10\.\S+\.203)/24", output)
    assert dict(addresses) == {"bond0": "10.1.4.203", "vlan20": "10.20.0.203", "eth2": "10.2.0.203"}
    run_script(site, read_example("diskless-link"))
    for name in site.nodes:
        site.lab.disconnect_network(name)
    await_service(site)
    assert "eth1" in run_on_node(
        site, "vapp1", "ping -c 1 -w 30 10.20.0.202; cat /sys/class/net/bond0/bonding/active_slave"
    )
    site.wait(
        "both links reach both peers",
        lambda: run_on_node(site, "vapp1", "corosync-cfgtool -n").count(" connected") == 4,
    )


def test_second_server_is_promoted(site: BootSite) -> None:
    site.run_quietly("sh", "-ec", CREATE_SECOND_SERVER, "sh", str(site.loader_cache))
    refusal = site.core.run(
        (*ON_SECOND, "sh", "-c", read_example("diskless-mirror")), timeout_s=WAIT_S
    ).stderr
    run_script(site, refusal.partition("run there:")[2])
    run_script(site, read_example("diskless-mirror"), *ON_SECOND)
    run_script(site, STOP_FIRST_SERVER)
    site.wait(
        "the first server has stopped",
        lambda: not site.run_quietly("ss", "-Htln", "sport = :80 or sport = :16853"),
    )
    assert "10.1.4.2 is the primary" in run_script(site, read_example("diskless-promote"), *ON_SECOND)


def test_promoted_server_removes_a_node(site: BootSite) -> None:
    run_script(site, read_example("diskless-remove"), *ON_SECOND)
    assert await_status(site).members == {"vapp1", "vapp2"}
    assert "vapp3" not in run_on_node(site, "vapp1", "standfast config show")
    assert not site.lab.is_on("vapp3")
    await_service(site)
