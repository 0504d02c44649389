"""The founding story where it is hardest, on three machines without disks; each test leaves them in one cluster.

It takes many minutes: ./run test --machines. STANDFAST_COLD_STARTS=20 has all machines lose their power 20 times.
"""

import time

import pytest
from tests.machines.conftest import COLD_STARTS

from standfast.boot.site.paths import boot_paths_under
from standfast.devtools.emulated.boot_site import CONF, WAIT_S, BootSite

pytestmark = [pytest.mark.lab, pytest.mark.timeout(7200)]
PATHS = boot_paths_under("")
END_BOOT_SERVER = f'for file in {PATHS.run_dir}/*.pid; do kill "$(cut -d " " -f 1 "$file")"; done'


def others(site: BootSite, name: str) -> list[str]:
    return [node for node in site.nodes if node != name]


def await_all(site: BootSite, *names: str, since: float) -> None:
    """Wait until these machines have booted anew, and all are in one cluster that serves."""
    site.await_boots(*names, since=since)
    site.await_members(*site.nodes)
    site.wait_for_service_response(*site.nodes)


def set_version(site: BootSite, on: str) -> str:
    """Bring the next version of cluster.conf into force, and return its number."""
    node = site.nodes[on]
    text = node.run(("cat", CONF), timeout_s=WAIT_S).stdout
    version = version_of(text)
    new = text.replace(f'config_version="{version}"', f'config_version="{int(version) + 1}"')
    node.run(("tee", f"{CONF}.new"), text=new, timeout_s=WAIT_S)
    site.narrator.run(node, "ccs_tool", "update", f"{CONF}.new", limit_s=WAIT_S)
    return str(int(version) + 1)


def warns(site: BootSite, name: str) -> bool:
    """Whether a node's status reports a configuration that no boot server has stored."""
    return "only in RAM" in site.nodes[name].run(("standfast", "status"), timeout_s=WAIT_S).stdout


def version_of(text: str) -> str:
    return text.partition('config_version="')[2].partition('"')[0]


def version_on(site: BootSite, name: str) -> str:
    return version_of(site.nodes[name].run(("cat", CONF), timeout_s=WAIT_S).stdout)


def test_node_that_stalls_is_fenced_and_comes_back(three: BootSite) -> None:
    owner, since = three.wait_for_service_response(*three.nodes), time.time()
    three.lab.freeze(owner)
    assert three.wait_for_service_response(*others(three, owner)) != owner
    await_all(three, owner, since=since)


def test_node_whose_cable_is_pulled_is_fenced_and_the_two_others_continue(three: BootSite) -> None:
    owner, since = three.wait_for_service_response(*three.nodes), time.time()
    three.lab.disconnect_network(owner)
    three.wait_for_service_response(*others(three, owner))
    await_all(three, owner, since=since)  # an emulator that is switched on has its cable again


def test_nodes_continue_and_fence_while_the_boot_server_is_stopped(three: BootSite) -> None:
    owner, since = three.wait_for_service_response(*three.nodes), time.time()
    three.run_quietly("sh", "-c", END_BOOT_SERVER)
    three.lab.freeze(owner)
    three.wait_for_service_response(*others(three, owner))
    three.run_and_show("standfast", "boot", "apply")
    await_all(three, owner, since=since)


def test_all_machines_lose_their_power_and_come_back_with_the_newest_configuration(three: BootSite) -> None:
    for _ in range(COLD_STARTS):
        version = set_version(three, "vapp1")
        three.wait("no node warns", lambda: not warns(three, "vapp1"))
        assert version_of(three.run_quietly("cat", CONF)) == version
        since = time.time()
        for name in three.nodes:
            three.lab.switch_off(name)
        for name in three.nodes:
            three.lab.switch_on(name)
        await_all(three, *three.nodes, since=since)
        assert [version_on(three, name) for name in three.nodes] == [version] * 3


def test_nodes_that_boot_with_an_older_configuration_get_the_active_one(three: BootSite) -> None:
    for _ in range(COLD_STARTS):
        three.run_quietly("sh", "-c", f'kill -STOP "$(cut -d " " -f 1 {PATHS.run_dir}/standfast-boot.pid)"')
        version = set_version(three, "vapp1")
        assert version_of(three.run_quietly("cat", CONF)) != version
        assert warns(three, "vapp1")
        for name in ("vapp2", "vapp3"):
            three.lab.switch_off(name)
        for name in ("vapp2", "vapp3"):
            three.lab.switch_on(name)
        for name in ("vapp2", "vapp3"):
            three.wait(f"{name} has it", lambda n=name, v=version: version_on(three, n) == v)  # type: ignore[misc]
        three.run_quietly("sh", "-c", f'kill -CONT "$(cut -d " " -f 1 {PATHS.run_dir}/standfast-boot.pid)"')
        three.await_members(*three.nodes)
        three.wait_for_service_response(*three.nodes)
        three.wait("no node warns", lambda: not warns(three, "vapp1"))
        assert version_of(three.run_quietly("cat", CONF)) == version


def test_member_is_not_switched_off_by_mistake(three: BootSite) -> None:
    said = three.core.run(("standfast", "boot", "node", "off", "vapp2"), timeout_s=WAIT_S)
    assert (said.returncode, "members and may run services: vapp2" in said.stderr) == (1, True)
    assert three.lab.is_on("vapp2")


def test_edit_on_the_boot_server_becomes_active_and_nodes_know_a_new_one_by_themselves(
    three: BootSite,
) -> None:
    three.wait(
        "the boot server is up to date",
        lambda: version_of(three.run_quietly("cat", CONF)) == version_on(three, "vapp1"),
    )
    three.run_quietly("ccs", "-f", CONF, "--incversion")
    version = version_of(three.run_quietly("cat", CONF))
    assert f"version {version} of cluster.conf is active" in three.run_and_show("standfast", "boot", "apply")
    assert version_on(three, "vapp3") == version
    fence = ("--fence", "ipmi", "--fence-option", "ipaddr=10.1.4.114")
    three.run_and_show("standfast", "boot", "node", "add", "vapp4", "--mac", "00:0c:29:10:52:d7", *fence)
    assert "10.1.4.204 vapp4" in three.nodes["vapp2"].run(("cat", "/etc/hosts"), timeout_s=WAIT_S).stdout
    three.run_and_show("standfast", "boot", "node", "remove", "vapp4")


def test_own_files_are_brought_to_a_node_that_runs(three: BootSite) -> None:
    three.write_server_file("/etc/cluster/overlay/node/vapp3/etc/motd.template", "this is $node\n")
    three.run_and_show("standfast", "boot", "overlay", "push", "vapp3")
    assert three.nodes["vapp3"].run(("cat", "/etc/motd"), timeout_s=WAIT_S).stdout == "this is vapp3\n"


def test_rollout_brings_a_new_image_to_all_nodes_and_the_service_continues(three: BootSite) -> None:
    image = three.build_image()
    three.run_and_show("standfast", "boot", "image", "use", str(image))
    three.narrator.run_on_terminal(
        three.core, "standfast", "boot", "rollout"
    )  # it has a timeout for each step
    assert {three.list_boots(name)[-1].image for name in three.nodes} == {image}
    three.await_members(*three.nodes)
    three.wait_for_service_response(*three.nodes)
