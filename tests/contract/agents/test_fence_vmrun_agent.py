"""fence_vmrun against a program with vmrun's command line: what it reports must be what happened."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.contract.agents.power_socket import PowerSocket, power_socket
from tests.fencing.vmrun import install, vmx

ONE, TWO = vmx("vapp1"), vmx("vapp2")


@pytest.fixture(name="power")
def _power(tmp_path: Path) -> Iterator[PowerSocket]:
    with power_socket(tmp_path / "power") as power:
        yield power


@pytest.fixture(name="vmrun")
def _vmrun(tmp_path: Path, power: PowerSocket) -> Path:
    return install(tmp_path / "vmware", power.path, "hush-5")


def fence(vmrun: Path, *lines: str, password: str = "hush-5") -> tuple[int, str, str]:
    login = ("ipaddr=host:8333", "login=root", f"passwd={password}", f"exec={vmrun}")
    ended = subprocess.run(
        [sys.executable, "-m", "standfast.agents.fence_vmrun"],
        input="\n".join((*login, *lines)),
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    return ended.returncode, ended.stdout, ended.stderr


def asked(vmrun: Path) -> list[str]:
    return vmrun.with_name("asked").read_text().splitlines()


def test_machine_is_stopped_hard_and_the_list_reports_it(vmrun: Path, power: PowerSocket) -> None:
    assert fence(vmrun, f"port={TWO}", "action=off") == (0, "Success: Powered OFF\n", "")
    assert power.power == {"vapp1": "on", "vapp2": "off"}
    assert f"-T server -h https://host:8333/sdk -u root -p hush-5 stop {TWO} hard" in asked(vmrun)
    assert fence(vmrun, f"port={TWO}", "action=status")[0] == 2


def test_machine_that_continues_running_is_a_failure(vmrun: Path, power: PowerSocket) -> None:
    power.answer = lambda action, node: power.obey("list" if action == "list" else "status", node)
    status, _, err = fence(vmrun, f"port={TWO}", "action=off", "power_timeout=1")
    assert (status, "is not OFF after 1 s" in err) == (1, True)


def test_unknown_machine_is_not_taken_for_one_that_is_off(vmrun: Path) -> None:
    status, _, err = fence(vmrun, "port=vapp2.vmx", "action=off")
    assert (status, "there is no virtual machine 'vapp2.vmx'" in err) == (1, True)


def test_password_is_not_in_what_the_agent_says(vmrun: Path) -> None:
    status, out, err = fence(vmrun, f"port={TWO}", "action=off", password="wrong-6")
    assert (status, "wrong-6" in out + err, "****" in err) == (1, False, True)


def test_workstation_wants_no_login(vmrun: Path) -> None:
    assert fence(vmrun, f"port={ONE}", "action=off", "vmware_type=ws")[0] == 0
    assert asked(vmrun)[0] == "-T ws list"


@pytest.mark.parametrize(
    ("line", "words"), [("vmware_type=xen", "'xen' is not one of"), ("exec=/none", "/none was not found")]
)
def test_unusable_setting_gives_a_clear_error(vmrun: Path, line: str, words: str) -> None:
    status, _, err = fence(vmrun, f"port={ONE}", "action=off", line)
    assert (status, words in err) == (1, True)
