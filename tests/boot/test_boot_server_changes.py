"""A boot server without a package mirror: dry runs, a replaced card, and the names of fence devices."""

import re
from pathlib import Path

import pytest
from tests.boot.core import NETWORK, PROGRAM, boot_server, loaders, reason_against

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
    pytest.mark.long,
]
INIT = ("init", "--network", NETWORK, "--www", "/srv/www", "--nfs", "/srv/images", "--tftp")
OLD, NEW = "02:00:00:00:00:01", "02:00:00:00:00:02"


@pytest.fixture(scope="module")
def core():
    with boot_server() as machine:
        machine.must(*INIT, "/srv/tftp")
        machine.must("node", "add", "vapp1", "--mac", OLD)
        ccs_tool = str(Path(PROGRAM).with_name("ccs_tool"))
        added = machine.run(
            ccs_tool, "addfence", "-C", "ipmi", "fence_ipmilan", "ipaddr=bmc1", "login=a", "passwd=secret"
        )
        assert added.returncode == 0, added
        machine.must("node", "add", "vapp2", "--mac", "02:00:00:00:00:03", "--fence", "ipmi")
        yield machine


def test_dry_run_names_the_download_without_making_it() -> None:
    with boot_server() as machine:
        output = machine.must(*INIT, "/srv/empty", "--dry-run")
        assert "write   /srv/empty/pxelinux.0" in output
        assert "fetch   pxelinux" in output or Path("/usr/lib/PXELINUX").exists()
        assert not machine.path("/srv/empty").exists()


def test_every_library_of_the_reboot_module_is_served() -> None:
    needed = set(re.findall(rb"lib\w+\.c32", loaders()["/srv/tftp/reboot.c32"]))
    assert needed
    assert {f"/srv/tftp/{name.decode()}" for name in needed} <= loaders().keys()


def test_replacement_card_gets_the_address(core) -> None:
    for mac in (OLD, NEW):
        core.must("node", "set", "vapp1", "--mac", mac)
        core.from_client("ip", "link", "set", "eth0", "address", mac)
        client = core.from_client(
            "busybox", "udhcpc", "-fqn", "-i", "eth0", "-s", "/bin/true", "-t", "15", "-T", "1"
        )
        assert "lease of 10.1.4.201" in client.stdout + client.stderr


def test_check_reports_a_fence_device_that_depends_on_the_boot_server(core) -> None:
    assert "the nodes' /etc/hosts lacks bmc1" in core.boot("check").stdout
    core.path("/srv/hosts").write_text("127.0.0.1 localhost\n10.9.9.9 bmc1\n")
    core.run("mount", "--bind", "/srv/hosts", "/etc/hosts")
    output = core.boot("check").stdout
    assert "lacks bmc1" not in output
    assert "note: bmc1: outside 10.1.4.0/24" in output


def test_loaders_of_an_earlier_release_keep_working_offline(core) -> None:
    core.path("/srv/tftp/libcom32.c32").unlink()
    assert "write   /srv/tftp/libcom32.c32" in core.must("apply", "--dry-run")
    assert "libcom32.c32" in core.must("apply")
    assert core.read("/srv/tftp/pxelinux.0") == loaders()["/srv/tftp/pxelinux.0"]
