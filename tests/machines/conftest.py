"""Sites of machines that boot the real image, which is made once in each site; its packages are kept for the next run."""

import os
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from msgspec import structs
from tests.console.chromium import running_chromium
from tests.emulated.conftest import kernel  # noqa: F401 - a fixture
from tests.machines.console_site import Site, User
from tests.machines.debian_kernel import Machine
from tests.support.lab_logs import report_lab_logs, report_logs, report_node_journals

from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.boot_site import (
    CONF,
    TOKEN_MS,
    BootSite,
    build_rack_hardware,
    create_netboot_lab,
)
from standfast.devtools.emulated.hardware import Firmware, Hardware, Watchdog
from standfast.devtools.emulated.storage_lab import StorageLab, create_storage_lab
from standfast.errors import StandfastError

COLD_STARTS = int(os.environ.get("STANDFAST_COLD_STARTS", "2"))
"""How often all machines lose their power at once; 20 for a release."""


@contextmanager
def site_of(
    machines: Sequence[Hardware], *packages: str, token_ms: int = TOKEN_MS, ping_ms: int = 0
) -> Iterator[BootSite]:
    """A boot server with an image and a cluster.conf, and these machines, which are off."""
    with (
        tempfile.TemporaryDirectory(prefix="sfhall") as folder,
        create_netboot_lab(Narrator(), Path(folder) / "lab", machines) as site,
        report_lab_logs(Path(folder) / "lab"),
        report_node_journals(site.core),
    ):
        site.become_boot_server(*packages)
        site.build_image()
        site.create_cluster_conf()
        site.raise_token_timeout(token_ms)
        if ping_ms:
            link = f'<interface knet_ping_interval="{ping_ms}"/>'
            site.run_quietly("sed", "-Ei", rf"s|(<totem [^>]*)/>|\1>{link}</totem>|", CONF)
            assert link in site.run_quietly("cat", CONF)
        for machine in machines:
            site.add_node(machine.name)
        yield site


@contextmanager
def boot_storage_lab(
    nodes: int = 2,
    disks_mib: Sequence[int] = (1024,),
    watchdog: Watchdog | tuple[Watchdog, ...] = Watchdog.I6300ESB,
) -> Iterator[StorageLab]:
    """Boot machines with shared disks. The report of a failed test shows their logs."""
    with (
        tempfile.TemporaryDirectory(prefix="sfstorage") as directory,
        create_storage_lab(Path(directory), nodes, disks_mib, watchdog=watchdog) as lab,
        report_logs(lambda: read_machine_logs(lab)),
    ):
        yield lab


def read_machine_logs(lab: StorageLab) -> dict[str, str]:
    """Return the power events, and each machine's console output and journal."""
    logs = {"power": "\n".join(lab.list_power_events())}
    for one in lab.machines:
        logs[f"{one.name} console"] = lab.read_console_output(one.name)[-3000:]
        with suppress(StandfastError):
            logs[f"{one.name} journal"] = one.shell(
                "journalctl -n 300 _TRANSPORT=stdout _TRANSPORT=syslog _TRANSPORT=journal", timeout_s=60
            )
    return logs


@pytest.fixture(scope="session")
def machine() -> Iterator[Machine]:
    """One machine with Debian's kernel, shared by the tests of single agents."""
    with boot_storage_lab(1, ()) as lab:
        yield Machine(lab.machines[0])


@pytest.fixture(scope="module")
def three() -> Iterator[BootSite]:
    """Three machines in a cluster with the document's service; the second has UEFI."""
    first, second, third = build_rack_hardware(3)
    with site_of((first, structs.replace(second, firmware=Firmware.UEFI), third)) as site:
        site.power_on_and_await_join(*site.nodes)
        site.await_members(*site.nodes)
        site.add_service("vapp1")
        site.wait_for_service_response(*site.nodes)
        yield site


@pytest.fixture(scope="module")
def eight() -> Iterator[BootSite]:
    """Eight machines that were never on. They share the host's cores, and so stall for longer than three do."""
    # Pinging seven peers every 200 ms, at real-time priority, would starve a machine with a quarter of an emulated core.
    with site_of(build_rack_hardware(8), token_ms=3 * TOKEN_MS, ping_ms=3000) as site:
        yield site


@pytest.fixture(scope="module")
def admin(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    """A browser in which admin is signed in to the console of the module's `site`."""
    with running_chromium(tmp_path_factory.mktemp("chromium")) as page:
        user = User(page, site.url)
        page.sign_in(site.run_console_command("--login"))
        site.api = site.sign_in()  # setting the password has ended the other sessions
        site.await_members(len(site.fetch_cluster()["nodes"]))
        yield user


@pytest.fixture
def guest(site: Site, tmp_path: Path) -> Iterator[User]:
    """A second browser, which is not signed in."""
    with running_chromium(tmp_path / "chromium") as page:
        yield User(page, site.url)
