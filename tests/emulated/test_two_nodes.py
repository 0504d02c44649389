"""Two machines without disks, from power-on to failover: they boot from the network, and one takes over from the other.

The image is the smallest that is a node; tests/machines has the real one.
"""

import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.support.lab_logs import report_lab_logs, report_node_journals

from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.boot_site import (
    CONF,
    BootSite,
    add_service_to_conf,
    build_rack_hardware,
    create_netboot_lab,
)
from standfast.devtools.emulated.kernel_package import Kernel

ROOT = Path(__file__).parents[2]
pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a boot server"),
]


@pytest.fixture(scope="module")
def site(kernel: Kernel) -> Iterator[BootSite]:
    """A boot server that knows two machines, which are off."""
    with (
        tempfile.TemporaryDirectory(prefix="sfhall") as folder,
        create_netboot_lab(Narrator(), Path(folder) / "lab", build_rack_hardware(2)) as site,
        report_lab_logs(Path(folder) / "lab"),
        report_node_journals(site.core),
    ):
        site.become_boot_server()
        site.run_quietly(
            "env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "tests.boot.small_node", str(kernel.tree)
        )
        site.run_and_show("standfast", "boot", "image", "use", "1")
        site.create_cluster_conf()
        for name in site.nodes:
            site.add_node(name)
        site.write_server_file(CONF, add_service_to_conf(site.run_quietly("cat", CONF)))
        site.run_and_show("standfast", "boot", "apply")
        yield site


def test_service_of_a_node_that_stalls_continues_when_the_other_has_fenced_it(site: BootSite) -> None:
    since = time.time()
    for name in site.nodes:
        site.lab.switch_on(name)
    site.await_boots(*site.nodes, since=since)
    owner = site.wait_for_service_response(*site.nodes)
    survivor = "vapp2" if owner == "vapp1" else "vapp1"
    site.lab.freeze(owner)
    site.wait_for_service_response(survivor)
    assert len(site.list_boots(survivor)) == 1
