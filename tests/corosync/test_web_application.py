"""Runs "A web application on three plain machines" as written, and judges it by what a client of the shop gets."""

import pytest
from tests.corosync.administered import boot_with_ssh, get_ssh_key
from tests.corosync.booted import some_machines
from tests.scorecard import shop
from tests.support.waiting import eventually

from standfast.lab.postgresql import find_version

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(1200)]
WAIT_S = 180
ADDRESS = "10.77.0.150"


def run_script(machine, script):
    script = script.replace("10.1.4.", "10.77.0.")
    print(
        machine.must(
            "env",
            "--chdir=/",
            f"PG={find_version()}",
            "sh",
            "-ec",
            f"exec 2>&1\n{script}",
            timeout_s=4 * WAIT_S,
        )
    )


def store(client, number):
    """Return the node that has stored a number, and how many numbers the uploads, Redis and PostgreSQL then have."""
    post = ("curl", "-ksfm", "8", "--noproxy", "*", "-XPOST", f"https://{ADDRESS}/{number}")
    node, *counts = eventually(lambda: client.run(*post).stdout, within_s=WAIT_S).split()
    return node, *map(int, counts)


def await_health(client):
    def is_healthy():
        status = client.run("standfast", "status", "--json")
        return not status.returncode and status.stdout.replace(" ", "").count('"state":"usable"') == 4

    try:
        eventually(is_healthy, what="a healthy cluster with four usable copies", within_s=WAIT_S)
    finally:
        print(client.run("standfast", "status").stdout)


def read_certificate_name(client):
    connect = f"openssl s_client -connect {ADDRESS}:443 </dev/null | openssl x509 -noout -subject"
    return client.run("sh", "-c", connect).stdout.split()[-1:]


def test_stack_survives_a_move_a_renewal_and_a_power_loss(tmp_path):
    with some_machines(3) as machines:
        first, second, client = machines
        for machine in machines:
            machine.install_free()
            boot_with_ssh(machine, get_ssh_key(tmp_path / "key"))
            run_script(machine, shop.INSTALL)
        run_script(first, "standfast cluster setup shop vapp1 vapp2 vapp3")

        run_script(first, shop.read_commands("stack-database", "stack-service", "stack-certificate"))
        await_health(client)
        assert store(client, 1) == ("vapp1", 2, 2, 2)
        run_script(first, shop.read_commands("stack-move"))
        assert store(client, 2) == ("vapp2", 3, 3, 3)

        run_script(first, shop.ISSUE_CERTIFICATE.format("renewed"))
        run_script(first, shop.read_commands("stack-certificate"))
        eventually(lambda: read_certificate_name(client) == ["renewed"])

        assert store(client, 3) == ("vapp2", 4, 4, 4)
        eventually(lambda: all(machine.seen("/var/lib/shop/3").exists() for machine in machines))
        second.cut_power()
        _, uploads, members, rows = store(client, 4)
        assert (uploads, rows) == (5, 5)
        assert members >= 3, "Redis had two numbers at the planned move"
        assert read_certificate_name(client) == ["renewed"]
        second.power_on()
        await_health(client)
