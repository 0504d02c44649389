"""An image that was changed in its shell, with a watchdog, and a root for NFS that others have made."""

import time
from collections.abc import Iterator

import pytest
from tests.machines.conftest import site_of
from tests.machines.test_ways_to_boot import ROOTS, serve_roots

from standfast.devtools.emulated.boot_site import IMAGES, WAIT_S, BootSite, build_rack_hardware

pytestmark = [pytest.mark.lab, pytest.mark.timeout(3600)]

BY_OTHERS = f"""\
cd "{IMAGES}/$1"
for layer in root standfast; do unsquashfs -quiet -no-progress -f -d {ROOTS}/old $layer.squashfs; done
cp vmlinuz "{ROOTS}/old/boot/vmlinuz-$(ls {ROOTS}/old/lib/modules)"
"""
SETTINGS = "CMAN_NODENAME=vapp1\nSTANDFAST_WATCHDOG=/dev/watchdog\n"


@pytest.fixture(scope="module")
def site() -> Iterator[BootSite]:
    with site_of(build_rack_hardware(2)) as site:
        built = str(site.find_newest_image())
        shell = ("standfast", "boot", "image", "shell", built)
        site.core.run(
            shell, text="echo softdog >/etc/modules-load.d/dog.conf\n", timeout_s=WAIT_S, check=True
        )
        site.write_server_file("/etc/cluster/overlay/node/vapp1/etc/default/standfast", SETTINGS)
        site.run_and_show("standfast", "boot", "image", "pin", "vapp1", str(site.find_newest_image()))
        serve_roots(site)
        site.run_quietly("sh", "-ec", BY_OTHERS, "sh", built)
        site.run_and_show("standfast", "boot", "image", "adopt", f"{ROOTS}/old")
        adopted = str(site.find_newest_image())
        site.run_and_show("standfast", "boot", "node", "set", "vapp2", "--root", "nfs", "--image", adopted)
        yield site


def test_machine_whose_daemon_stalls_is_reset_by_its_watchdog(site: BootSite) -> None:
    """Nobody else is on, who could fence it."""
    site.power_on_and_await_join("vapp1")
    since = time.time()
    site.nodes["vapp1"].run(("systemctl", "kill", "--kill-whom=main", "--signal=STOP", "standfastd"))
    site.await_boots("vapp1", since=since)
    _, changed, _ = sorted(map(int, site.run_quietly("ls", IMAGES).split()))
    assert [boot.image for boot in site.list_boots("vapp1")] == [changed, changed]


def test_node_with_its_root_over_nfs_joins(site: BootSite) -> None:
    site.power_on_and_await_join("vapp2")
    site.await_members("vapp2", "vapp1")
    mounts = site.nodes["vapp2"].run(("findmnt", "--types", "nfs4", "--output", "SOURCE"), timeout_s=WAIT_S)
    assert f"10.1.4.1:{ROOTS}/" in mounts.stdout
