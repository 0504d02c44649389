"""Names of modules that others use: they stay importable, wherever the code lies."""

import re
import subprocess
import sys
import tomllib
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

import pytest
from tests.support.releases import PREVIOUS, extract_release

from standfast.resources.released_agents import list_released_attributes
from standfast.wire.protocol_versions import PROTOCOL_VERSION_MIN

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


@pytest.mark.parametrize("module", ENTRIES)
def test_module_has_what_others_import(module: str) -> None:
    found = import_module(module)
    assert [
        name for name in ENTRIES[module] if not callable(getattr(found, name, None)) and name != "event"
    ] == []


def test_daemon_of_the_previous_release_finds_its_fork_server() -> None:
    """It starts that by this name, also after the package was replaced under it."""
    words = (sys.executable, "-m", "standfast.agents.fork_server")
    ended = subprocess.run(
        words, check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=30
    )
    assert "No module" not in ended.stderr


def test_entry_points_and_units_of_the_previous_release_still_resolve(tmp_path: Path) -> None:
    source = extract_release(PREVIOUS, tmp_path / "source", "pyproject.toml", "systemd")
    for entry in tomllib.loads((source / "pyproject.toml").read_text())["project"]["scripts"].values():
        module, function = entry.split(":")
        assert callable(getattr(import_module(module), function))
    units = "".join(file.read_text() for file in (source / "systemd").rglob("*") if file.is_file())
    assert [name for name in re.findall(r"-m (standfast[\w.]+)", units) if find_spec(name) is None] == []


def test_downgrade_check_knows_the_latest_release(tmp_path) -> None:
    source = extract_release(PREVIOUS, tmp_path / "source", "src") / "src"
    code = "from standfast.resources.builtin import BUILTIN_AGENTS as agents\n"
    code += "for name, agent in agents.items(): print(name, *(one.name for one in agent.parameters))"
    rows = subprocess.check_output((sys.executable, "-c", code), cwd=source, text=True)
    assert list_released_attributes() == {
        name: set(rest) for name, *rest in map(str.split, rows.splitlines())
    }
    assert PREVIOUS == PROTOCOL_VERSION_MIN
