"""The manual's recipes on three diskless nodes: each still holds after all nodes have lost power, or names another way.

The tests run in order on one cluster of container nodes. tests/machines/test_recipes_by_pxe.py emulates the nodes.
"""

import json

import pytest
from tests.boot.core import reason_against
from tests.boot.diskless_site import OVERLAY, open_diskless_site

pytestmark = [
    pytest.mark.lab,
    pytest.mark.long,
    pytest.mark.timeout(7200),
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
PASSWORD = "/etc/cluster/bmc.passwd"
ON_ALL = "for node in vapp1 vapp2 vapp3; do ssh $node '{}'; done"

RECIPES = {  # by page: a script for vapp1, a query, and what the answer contains
    "automation: event script": (
        ON_ALL.format("echo pass >/etc/cluster/page.py")
        + "; standfast config set event.page.class=node event.page.file=/etc/cluster/page.py --yes",
        "cat /etc/cluster/page.py; standfast config show",
        "event",
    ),
    "clones": (
        "standfast service create idle copies=all --resource process name=idle 'command=/bin/sleep infinity' --yes",
        "standfast service show idle",
        "idle",
    ),
    "clusters: settings of one node": (
        ON_ALL.format("echo STANDFAST_RICCI_OPTIONS=--hide-cluster >>/etc/default/standfast"),
        "cat /etc/default/standfast",
        "CMAN_NODENAME=vapp2\nSTANDFAST_RICCI_OPTIONS",
    ),
    "configuration": (
        "standfast config set post_fail_delay=1 --yes",
        "standfast config get post_fail_delay",
        "1",
    ),
    "console: pairing": (
        ON_ALL.format("standfast node pair"),
        "systemctl is-active standfast-ricci; ls /var/lib/standfast/ricci",
        "identity.pem",
    ),
    "fencing: drill": (
        "standfast node standby vapp3 --yes; standfast fence drill vapp3 --yes",
        "standfast fence check; standfast fence history",
        "proven",
    ),
    "maintenance: standby": ("standfast node standby vapp3 --yes", "standfast status", "standby"),
    "monitoring: alerts": (
        "standfast alert add webhook url=http://10.1.4.50:9000/ --yes",
        "systemctl is-active standfast-alerts; standfast alert list",
        "10.1.4.50",
    ),
    "monitoring: acknowledgement": (
        """standfast service create held --resource ip address=10.1.4.152/24 --yes --wait
        standfast service freeze held --yes
        standfast problem acknowledge frozen:service:held --for 3d --reason ticket-17""",
        "standfast problem list",
        "ticket-17",
    ),
    "monitoring: Prometheus": (
        ON_ALL.format("systemctl enable --now standfast-metrics"),
        "systemctl is-active standfast-metrics",
        "active",
    ),
    "placement": (
        "standfast constraint add VirtualHTTP prefer vapp2 --yes",
        "standfast constraint list",
        "vapp2",
    ),
    "security: password file": (
        ON_ALL.format(f"umask 077; echo secret >{PASSWORD}")
        + f"; standfast fence device set ipmi passwd= passwd_file={PASSWORD} --yes",
        f"standfast fence check; stat -c %a {PASSWORD}",
        "600",
    ),
    "security: agents.env": (
        ON_ALL.format("echo SITE=a >/etc/cluster/agents.env"),
        "cat /etc/cluster/agents.env",
        "SITE=a",
    ),
    "security: a hidden file and a link": (
        ON_ALL.format(
            "mkdir /etc/cluster/.ssh; echo key >/etc/cluster/.ssh/id; ln -s .ssh /etc/cluster/keys"
        ),
        "cat /etc/cluster/keys/id",
        "key",
    ),
    "security: groups": ("true", "standfast doctor || true", "members of standfast have full control"),
    "services": (
        "standfast service create vip --resource ip address=10.1.4.151/24 --yes; standfast service disable vip --yes",
        "clustat | grep service:vip",
        "disabled",
    ),
}


@pytest.fixture(scope="module")
def containers() -> bool:
    return True


@pytest.fixture(scope="module")
def site(containers):
    with open_diskless_site(3, containers=containers) as site:
        yield site


@pytest.fixture(scope="module")
def rebooted(site):
    for script, _, _ in RECIPES.values():
        site.run("vapp1", script)
        site.await_service()
    for path in ("/etc/cluster/agents.env", "/etc/cluster/cluster.conf"):
        site.await_stored(path)
    site.wait(lambda: "only in RAM" not in site.attempt("vapp1", "standfast status").stdout)
    site.cut_all_power()
    site.switch_on()
    site.await_service()
    return site


@pytest.mark.parametrize("recipe", RECIPES)
def test_recipe_holds_after_all_nodes_have_rebooted(rebooted, recipe) -> None:
    _, query, expected = RECIPES[recipe]
    assert expected in rebooted.run("vapp2", query).replace("unproven", "")


@pytest.mark.parametrize(
    ("command", "remedy"),
    [
        ("cluster destroy --yes", "standfast boot node off"),
        ("cluster rotate-key --yes", "gets its key from the boot server"),
        ("node remove vapp3 --yes", "standfast boot node remove vapp3"),
        (
            "cluster backup /root/b.tar.gz --yes; standfast cluster restore /root/b.tar.gz --yes",
            "standfast boot apply",
        ),
        ("cluster rollout --reboot -- apt-get --yes upgrade", "standfast boot image build"),
        (
            "-V; echo secret >/root/bmc; standfast fence device set ipmi passwd_file=/root/bmc --yes",
            "/etc/cluster",
        ),
        ("console --enable", "run the console on the boot server"),
    ],
)
def test_command_that_does_not_apply_names_the_boot_server(rebooted, command, remedy) -> None:
    result = rebooted.attempt("vapp1", f"standfast {command}")
    assert (result.returncode, remedy in result.stderr) == (1, True), result


@pytest.mark.parametrize(
    "command", ["alert list", "alert add webhook url=http://10.1.4.50/", "cluster stop --yes"]
)
def test_command_for_a_node_says_so_on_the_boot_server(rebooted, command) -> None:
    result = rebooted.attempt("core", f"standfast {command}")
    assert (result.returncode, "standfast boot node login NODE" in result.stderr) == (1, True), result


def test_node_stops_and_starts_the_others(rebooted) -> None:
    rebooted.run("vapp1", "standfast service unfreeze held --yes")
    rebooted.run(
        "vapp1",
        "standfast node stop vapp3 --yes; standfast cluster stop --yes; standfast cluster start --yes",
    )
    rebooted.await_service()


def test_boot_server_switches_power_with_the_password_file_of_the_nodes(rebooted) -> None:
    assert (
        rebooted.run("core", f"test ! -e {PASSWORD}; standfast boot node on vapp1") == "vapp1: switched on\n"
    )


def test_changed_file_that_belongs_in_the_overlay_is_named(rebooted) -> None:
    rebooted.run("vapp1", "echo 'options softdog nowayout=1' >/etc/modprobe.d/softdog.conf")
    rebooted.wait(
        lambda: (
            "vapp1 has changed /etc/modprobe.d/softdog.conf"
            in rebooted.attempt("core", "standfast boot check").stdout
        )
    )


def test_rollout_stops_at_a_node_that_can_no_longer_fence(rebooted) -> None:
    image = rebooted.clone_image()
    rebooted.lab.site.write_server_file(f"{OVERLAY}/usr/sbin/fence_ipmilan.removed", "")
    rebooted.run("vapp1", "standfast node unstandby vapp3 --yes")
    result = rebooted.attempt("core", f"standfast boot image use {image}; standfast boot rollout")
    assert (result.returncode, "it cannot fence" in result.stderr) == (1, True), result
    nodes = json.loads(rebooted.run("core", "standfast boot status --json"))["nodes"]
    assert [node["image"] for node in nodes].count(image) == 1
