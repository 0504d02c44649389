"""The package's purge script, run on the files that the node steps have written below a prefix."""

import re
import subprocess
from pathlib import Path

import pytest
from msgspec.structs import replace
from packages.contents import FILES

from standfast.conf.edit.node_edits import render_initial_conf
from standfast.node.files.node_paths import build_node_paths
from standfast.steps.alert_step import install_alerts
from standfast.steps.node_files import install_files, remove_files
from standfast.wire.directories import locate_copy_state
from standfast.wire.steps.node_steps import ALERTS_FILE, InstallAlerts, InstallFiles, NodeFiles, SiteFile

CLUSTER = NodeFiles(conf=render_initial_conf("shop", ["a", "b"]), key=bytes(range(256)))


def purge(root: Path) -> str:
    """Run the script with every absolute path moved below `root`, and return its messages."""
    script = re.sub(r"(?<![\w.*])/(?!dev/null)(?=\w)", f"{root}/", (FILES / "purged.sh").read_text())
    return subprocess.run(("sh", "-ec", script), check=True, capture_output=True, text=True).stderr


def write_files(root: Path, *names: str) -> None:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("# text")


def list_files(root: Path) -> list[str]:
    return sorted(str(path.relative_to(root)) for path in root.rglob("*") if path.is_file())


@pytest.mark.parametrize("site_files", [(), (SiteFile(ALERTS_FILE, b"# copied", 0o600),)])
def test_purge_deletes_all_that_standfast_has_created(tmp_path: Path, site_files) -> None:
    paths = build_node_paths(str(tmp_path))
    install_files(paths, InstallFiles(replace(CLUSTER, site_files=site_files)))
    install_alerts(paths, InstallAlerts("# receivers", None))
    write_files(tmp_path, "var/log/cluster/resources/process:f.log", "var/log/cluster/standfastd.log.2.gz")
    purge(tmp_path)
    assert list_files(tmp_path) == []
    assert not (tmp_path / "etc/cluster").exists()


def test_purge_keeps_and_names_the_files_of_an_administrator(tmp_path: Path) -> None:
    paths = build_node_paths(str(tmp_path))
    install_files(paths, InstallFiles(CLUSTER))
    install_alerts(paths, InstallAlerts("# receivers", None))
    remove_files(paths)
    write_files(
        tmp_path, "etc/cluster/cluster.conf", ALERTS_FILE, "etc/cluster/bmc", "var/log/cluster/own.log"
    )
    install_alerts(paths, InstallAlerts("# text\n# one more receiver", None))
    assert "\nalerts.toml.saved\nbmc\ncluster.conf.saved\n" in purge(tmp_path)
    assert list_files(tmp_path) == [
        "etc/cluster/alerts.toml.saved",
        "etc/cluster/bmc",
        "etc/cluster/cluster.conf.saved",
        "var/log/cluster/own.log",
    ]
    assert install_files(paths, InstallFiles(CLUSTER))


def test_purge_keeps_files_that_were_set_aside(tmp_path: Path) -> None:
    state = Path(locate_copy_state(str(tmp_path), "/var/lib/shop"))
    write_files(state, "versions.db", "set-aside/a-20270110-031502/uploads/order.pdf")
    assert "set-aside/a-20270110-031502." in purge(tmp_path)
    assert list_files(tmp_path) == ["var/backups/standfast/set-aside/a-20270110-031502/uploads/order.pdf"]
