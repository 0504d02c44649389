"""fence_esxi against the vSphere API: virtual machines are really off when it says so, and nobody else's are."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.power_socket import power_socket
from tests.fencing.sites import Device, Loopback
from tests.fencing.test_real_agents import fence, victim
from tests.fencing.vsphere import NEEDS, build, can_build, fingerprint, vsphere
from tests.manual.pages import read_example

from standfast.conf.load import load
from standfast.node.fencing.devices import FenceOperationResult

pytestmark = [
    pytest.mark.skipif(not can_build(), reason=NEEDS),
    pytest.mark.timeout(900),
    pytest.mark.xdist_group("vsphere"),  # built once
]

SECRET = "b0gus & more"


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build(tmp_path_factory.mktemp("vsphere"))


@pytest.fixture
def esxi(program: Path, tmp_path: Path) -> Iterator[Device]:
    with (
        power_socket(tmp_path / "power") as power,
        vsphere(Loopback(), tmp_path / "esxi", power.path, SECRET, program) as server,
    ):
        yield server


def fenced(
    folder: Path, server: Device, own: str, more: str = "", password: str = SECRET
) -> FenceOperationResult:
    """Fence vapp2 with a configuration as older clusters have it."""
    secret = password.replace("&", "&amp;")
    shared = (
        f'agent="fence_esxi" server="127.0.0.1" ipport="{server.port}" username="root" password="{secret}"'
    )
    trusted = f'ssl_fingerprint="{fingerprint(server.address, server.port)}"'
    return fence(folder, victim(f"{shared} {more or trusted}", own))


def test_machine_is_off_and_stays_off_where_the_file_says_off(tmp_path: Path, esxi: Device) -> None:
    done = fenced(tmp_path, esxi, 'operation="off" vmname="vapp2"')
    again = fenced(tmp_path, esxi, 'operation="off" vmname="vapp2"')
    assert [(run.action, run.said) for run in (*done.runs, *again.runs)] == [
        ("off", "Success: Powered OFF"),
        ("status", "Status: OFF"),
    ], (done, again)
    assert SECRET not in repr(done)


def test_manuals_commands_fence_through_a_self_signed_certificate(tmp_path: Path, esxi: Device) -> None:
    script = (
        f"ccs_tool create -2 VMCluster\nfingerprint=$({read_example('esxi-fingerprint')})\n"
        + read_example("esxi-fencing")
    )
    script = script.replace("10.1.4.20:443", f"127.0.0.1:{esxi.port}").replace("b0gus", f"'{SECRET}'")
    script = script.replace("server=10.1.4.20", f"server=127.0.0.1 ipport={esxi.port}")
    conf = tmp_path / "etc/cluster/cluster.conf"
    conf.parent.mkdir(parents=True)
    subprocess.run(("bash", "-ec", script), env={**os.environ, "STANDFAST_PREFIX": str(tmp_path)}, check=True)

    cluster = load(str(conf), conf.read_bytes()).cluster

    assert cluster is not None
    assert fence(tmp_path, cluster.nodes[1]).ok


def test_machine_is_switched_off_and_on_where_the_file_names_no_operation(
    tmp_path: Path, esxi: Device
) -> None:
    done = fenced(tmp_path, esxi, 'vmname="vapp2"')
    assert (done.ok, [run.action for run in done.runs]) == (True, ["off", "on"]), done


def test_another_nodes_machine_is_not_switched(tmp_path: Path, esxi: Device) -> None:
    done = fenced(tmp_path, esxi, 'operation="off" vmname="vapp1"')
    assert (done.ok, 'labels plug vapp1 "vapp1", not "vapp2"' in done.text) == (False, True), done


@pytest.mark.parametrize(
    ("own", "more", "words"),
    [
        ('vmname="vapp7"', "", "there is no virtual machine 'vapp7'"),
        ('vmname="vapp2" passwd_file="/dev/null"', "", "/dev/null"),
        ('vmname="vapp2"', 'ssl_fingerprint="00:11"', "a different fingerprint"),
        ('vmname="vapp2"', 'datacenter="x"', "its certificate is not trusted"),
    ],
    ids=["machine", "password", "fingerprint", "certificate"],
)
def test_error_is_reported_and_nothing_counts_as_fenced(
    tmp_path: Path, esxi: Device, own: str, more: str, words: str
) -> None:
    done = fenced(tmp_path, esxi, own, more)
    assert (done.ok, words in done.text) == (False, True), done


def test_refused_login_is_reported_without_the_password(tmp_path: Path, esxi: Device) -> None:
    done = fenced(tmp_path, esxi, 'vmname="vapp2"', password="wrong-one")
    assert (done.ok, "InvalidLogin" in done.text, "wrong-one" in repr(done)) == (False, True, False), done
