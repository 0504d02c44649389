"""`lab up` returns when the cluster accepts requests, or says why it cannot."""

from pathlib import Path

import pytest
from tests.processes.lab.test_lab_end import run_lab

from standfast.lab.cluster import Lab

pytestmark = pytest.mark.lab


def test_first_request_succeeds_and_commands_appear_under_their_own_names(
    folder: Path, tmp_path: Path
) -> None:
    conf = tmp_path / "cluster.conf"
    with Lab(folder) as lab:
        assert "warning" not in run_lab(folder, "up", "--nodes", "3").stdout
        node = lab.node("vapp1")
        assert node.run(["clustat"]).stdout.count("Online") == 3
        node.run(["ccs", "--incversion"], check=True)
        assert node.run(["standfast", "status", "--help"]).stdout.startswith("usage: standfast status ")
        lab.node("vapp3").run(["standfast", "node", "stop"], timeout_s=60)
        assert ": standfast node stop" in node.run(["standfast", "report", "--events"]).stdout
        conf.write_text(lab.layout().cluster_conf)
    with Lab(folder):
        assert "no quorum with 1 of 3" in run_lab(folder, "up", "--nodes", "1", "--config", str(conf)).stdout
