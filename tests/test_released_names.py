"""Names of modules that others use: they stay importable, wherever the code lies."""

import re
import subprocess
import sys
import tomllib
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest
from tests.support.releases import COMMITS, extract_release

from standfast.cli.config.downgrade import LAST_VERSIONS
from standfast.resources.legacy.released_agents import list_released_attributes

pytestmark = pytest.mark.computing

ENTRIES = {
    "standfast.agents.fence_esxi": ("run",),
    "standfast.agents.fence_lab": ("run",),
    "standfast.agents.fence_manual": ("run",),
    "standfast.agents.fence_vmrun": ("run",),
    "standfast.agents.fence_watchdog": ("run",),
    "standfast.cli.events": (
        "event",
        "nodes_online",
        "notice",
        "service_convalesce",
        "service_domain_info",
        "service_freeze",
        "service_list",
        "service_migrate",
        "service_property",
        "service_relocate",
        "service_start",
        "service_status",
        "service_stop",
        "service_unfreeze",
        "stop_processing",
    ),
    "standfast.cli.follow_service": ("follow_service",),
    "standfast.cli.start": ("ccs", "clustat", "clusvcadm", "cman_tool", "fence_tool", "standfast"),
    "standfast.cron_times": ("read_schedule", "read_zone"),  # a running daemon imports it at first use
    "standfast.node.daemon": ("run",),
    "standfast.node.rg_test": ("run",),
    "standfast.ricci.program": ("run",),
}
"""What programs outside of the package, and scripts of administrators, import."""

AGENTS = (
    "clusterfs",
    "fs",
    "ip",
    "lvm",
    "mysql",
    "netfs",
    "nfsclient",
    "postgres_8",
    "script",
    "tomcat_5",
    "vm",
)


@pytest.mark.parametrize("module", ENTRIES)
def test_module_has_what_others_import(module: str) -> None:
    found = import_module(module)
    assert [
        name for name in ENTRIES[module] if not callable(getattr(found, name, None)) and name != "event"
    ] == []


@pytest.mark.parametrize("name", AGENTS)
def test_agent_runs_by_its_name_alone(name: str) -> None:
    words = (sys.executable, "-m", f"standfast.agents.{name}", "meta-data")
    assert "<resource-agent" in subprocess.run(words, capture_output=True, check=True, text=True).stdout


@pytest.mark.parametrize("module", ["server", "fork_server"])
def test_daemon_of_an_earlier_release_finds_its_fork_server(module: str) -> None:
    """It starts that by this name, also after the package was replaced under it."""
    words = (sys.executable, "-m", f"standfast.agents.{module}")
    ended = subprocess.run(
        words, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=30
    )
    assert "No module" not in ended.stderr


@pytest.mark.parametrize("release", COMMITS)
def test_entry_points_and_units_of_a_release_still_resolve(release: int, tmp_path: Path) -> None:
    source = extract_release(release, tmp_path / "source", "pyproject.toml", "systemd")
    for entry in tomllib.loads((source / "pyproject.toml").read_text())["project"]["scripts"].values():
        module, function = entry.split(":")
        assert callable(getattr(import_module(module), function))
    units = "".join(file.read_text() for file in (source / "systemd").rglob("*") if file.is_file())
    assert [name for name in re.findall(r"-m (standfast[\w.]+)", units) if find_spec(name) is None] == []


@pytest.mark.parametrize(
    "module", ["agents.servers.cron_runner", "node.corosync.packet_size", "cli.rollout.__main__"]
)
def test_program_that_a_running_daemon_of_protocol_2_starts_exists(module: str) -> None:
    assert find_spec(f"standfast.{module}") is not None


def test_reachability_probe_works_in_a_fork_server_of_protocol_2(tmp_path: Path) -> None:
    """That server imports the probe at its first use, which can be after the package was replaced."""
    source = extract_release(2, tmp_path / "source", "src") / "src"
    module = "standfast.agents.network.client_reachability"
    (source / f"{module.replace('.', '/')}.py").write_text(Path(find_spec(module).origin).read_text())
    code = f"from {module} import _is_beside, interfaces, ip_address"
    code += "; print(any(_is_beside(one, ip_address('127.0.0.2')) for one in interfaces()))"
    ended = subprocess.run(
        (sys.executable, "-c", code), cwd=source, capture_output=True, text=True, check=False
    )
    assert (ended.stdout, ended.stderr) == ("True\n", "")


@pytest.fixture(scope="module")
def protocol_3_package(tmp_path_factory):
    """The package of protocol 3. Its tests share it, so that it is compiled once."""
    return extract_release(3, tmp_path_factory.mktemp("release") / "source", "src") / "src/standfast"


@pytest.mark.xdist_group("late_imports")
@pytest.mark.parametrize(
    ("loaded", "late_import"),
    [
        ("node.daemon.program", "this_machine.lockspaces import LockspaceCollector"),
        ("node.daemon.program", "cron_times import read_schedule"),
        ("agents.fence_disk", "conf.fencing.self_fencing import count_required_writes, parse_disks"),
        ("agents.fence_disk", "linux.fence_disk_io import run_procedures"),
        ("agents.fence_disk", "wire import fence_disk_format, fence_mailbox"),
    ],
)
def test_late_import_of_protocol_3_works_after_the_package_was_replaced(
    loaded, late_import, protocol_3_package, tmp_path
):
    """Its daemon and its fork server import these modules at their first use, which can be after an upgrade."""
    (tmp_path / "standfast").symlink_to(protocol_3_package)
    code = f"""
import importlib, os, standfast.{loaded}
if "{loaded}".startswith("agents."):
    from standfast.agents import fork_server, catalogue
    for name in catalogue.DECLARATIONS:
        catalogue.load_agent(name)
os.rename("standfast", "replaced")
os.symlink({str(Path(find_spec("standfast").origin).parent)!r}, "standfast")
importlib.invalidate_caches()
from standfast.{late_import}
"""
    ended = subprocess.run(
        (sys.executable, "-c", code), cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert ended.stderr == ""


def test_downgrade_check_knows_the_latest_release(tmp_path) -> None:
    source = extract_release(max(COMMITS), tmp_path / "source", "src") / "src"
    code = "from standfast.resources.builtin import BUILTIN_AGENTS as agents\n"
    code += "for name, agent in agents.items(): print(name, *(one.name for one in agent.parameters))"
    rows = subprocess.check_output((sys.executable, "-c", code), cwd=source, text=True)
    assert list_released_attributes(max(COMMITS)) == {
        name: set(rest) for name, *rest in map(str.split, rows.splitlines())
    }
    assert list(LAST_VERSIONS) == list(COMMITS)
