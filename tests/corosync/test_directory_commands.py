"""The commands that create a service with local data, on booted machines without a fence device."""

import pytest
from tests.corosync import booted
from tests.corosync.directory_site import ADDRESS, CONF, WAIT_S
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]
UNIT = "[Service]\nExecStart=/bin/sleep infinity\nStateDirectory={}\n[Install]\nWantedBy=multi-user.target\n"


@pytest.fixture(scope="module")
def pair():
    nodes = "".join(f'<clusternode name="vapp{n}" nodeid="{n}"/>' for n in (1, 2))
    with booted.two_machines() as machines:
        for machine in machines:
            machine.install("", CONF.format(quorum='<cman two_node="1" expected_votes="1"/>', nodes=nodes))
            for name in ("shop", "wiki"):
                machine.put(f"/etc/systemd/system/{name}.service", UNIT.format(name))
            machine.power_on()
        eventually(lambda: machines[0].run("clustat").stdout.count("Online") == 2, within_s=WAIT_S)
        yield machines


def check_move(name, source, target):
    assert source.unit(name, "ActiveState") == "active"
    usable = f"/var/lib/{name} {target.name}: usable"
    eventually(lambda: usable in " ".join(source.run("standfast", "status").stdout.split()), within_s=WAIT_S)
    source.write(f"/var/lib/{name}/last", "last")
    source.must("standfast", "service", "move", name, target.name, "--yes", "--wait", timeout_s=WAIT_S)
    assert target.unit(name, "ActiveState") == "active"
    assert target.must("cat", f"/var/lib/{name}/first", f"/var/lib/{name}/last") == "firstlast"


def test_service_is_refused_until_its_data_follow(pair):
    first, second = pair
    second.must("sh", "-ec", "mkdir /var/lib/shop; printf first >/var/lib/shop/first")
    create = "standfast service create shop requires=quorum --yes --wait --resource systemd unit=shop.service"
    refused = first.run(*create.split())
    assert refused.returncode
    assert "directory path=/var/lib/shop" in " ".join((refused.stdout + refused.stderr).split())
    first.must(*create.split(), "--resource", "directory", "path=/var/lib/shop", timeout_s=WAIT_S)
    check_move("shop", second, first)


def test_adoption_creates_a_service_whose_data_follow(pair):
    first, second = pair
    second.must("sh", "-ec", "systemctl enable --now wiki; printf first >/var/lib/wiki/first")
    adopt = f"standfast service adopt wiki --address {ADDRESS} --create --requires quorum --yes"
    second.must(*adopt.split(), timeout_s=WAIT_S)
    check_move("wiki", second, first)


def test_directories_that_are_filled_on_different_nodes_wait_until_one_node_has_both(pair):
    first, second = pair
    first.write("/srv/cache/small", "x")
    second.write("/srv/uploads/large", "large")
    resources = "--resource directory path=/srv/cache --resource directory path=/srv/uploads"
    first.must(*f"standfast service create files requires=quorum {resources}".split(), timeout_s=WAIT_S)
    eventually(lambda: "together" in first.run("standfast", "status").stdout, within_s=WAIT_S)
    second.write("/srv/cache/small", "x")
    eventually(first.seen("/srv/uploads/large").exists, within_s=WAIT_S)


def test_service_does_not_start_empty_while_the_node_with_its_data_cannot_copy_them(pair):
    first, second = pair
    first.write("/srv/mixed/upload", "upload")
    first.write("/srv/mixed/main/PG_VERSION", "15")
    first.must(
        *[
            "standfast",
            "service",
            "create",
            "mixed",
            "requires=quorum",
            "--resource",
            "directory",
            "path=/srv/mixed",
        ]
    )
    eventually(lambda: "PostgreSQL" in first.run("standfast", "status").stdout, within_s=WAIT_S)
    assert not second.seen("/srv/mixed").exists()
    first.must("rm", "-r", "/srv/mixed/main")
    eventually(second.seen("/srv/mixed/upload").exists, within_s=WAIT_S)
