"""standfast cluster import pacemaker on files."""

import io
import json
import stat
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.load import load_cluster
from standfast.pacemaker.tests.cib_text import build_cib

CLUSTERS = Path(__file__).parents[3] / "pacemaker/tests/clusters"
WEB = (CLUSTERS / "web.xml", "--corosync", CLUSTERS / "corosync.conf")


def run_import(*words):
    out, err = io.StringIO(), io.StringIO()
    status = dispatch_command("standfast", ["cluster", "import", "pacemaker", *map(str, words)], out, err)
    return status, out.getvalue(), err.getvalue()


def test_exact_import_writes_a_private_file_with_the_passwords(tmp_path):
    status, out, err = run_import(*WEB, "-o", tmp_path / "cluster.conf")
    assert (status, err) == (0, "")
    assert "0 with a difference, 0 unsupported" in out
    assert "tulip" not in out
    assert not (tmp_path / "cluster.conf").stat().st_mode & stat.S_IRWXO
    assert 'password="tulip-4711"' in (tmp_path / "cluster.conf").read_text()
    assert load_cluster("cluster.conf", (tmp_path / "cluster.conf").read_bytes()).name == "shop"


def test_without_output_the_file_is_printed_with_masked_passwords():
    status, out, err = run_import(CLUSTERS / "database.xml")
    assert status == 1
    assert out.startswith("<?xml")
    assert 'community="****"' in out
    assert "Translated with a difference" in err


def test_json_has_the_findings_with_file_and_line():
    status, out, _ = run_import(*WEB, "--json")
    report = json.loads(out)
    (finding,) = (one for one in report["findings"] if one["id"] == "vip")
    assert (status, report["verdict"], report["services"]) == (0, "exact", {"vip": "vip", "site": "site"})
    assert 'id="vip"' in Path(finding["file"]).read_text().splitlines()[finding["line"] - 1]
    assert "tulip" not in out


def test_existing_file_is_replaced_only_with_force(tmp_path):
    output = tmp_path / "cluster.conf"
    output.write_text("mine")
    output.chmod(0o644)
    status, _, err = run_import(*WEB, "-o", output)
    assert (status, output.read_text()) == (2, "mine")
    assert "--force" in err
    assert run_import(*WEB, "-o", output, "--force")[0] == 0
    assert (tmp_path / "cluster.conf.old").read_text() == "mine"
    assert not output.stat().st_mode & stat.S_IRWXO


def test_unsupported_construct_gives_an_incomplete_file(tmp_path):
    (tmp_path / "cib.xml").write_text(build_cib('<bundle id="b"/>'))
    status, out, _ = run_import(tmp_path / "cib.xml", "-o", tmp_path / "cluster.conf")
    assert status == 2
    assert "cib.xml:5: bundle b\n      bundles are not supported" in out
    assert "INCOMPLETE" in (tmp_path / "cluster.conf").read_text()


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([CLUSTERS / "missing.xml"], "No such file or directory"),
        ([CLUSTERS], "Is a directory"),
        ([CLUSTERS / "corosync.conf"], "the file is not XML"),
        ([CLUSTERS / "web.xml", "--corosync", CLUSTERS / "web.xml"], "web.xml:1: expected"),
    ],
)
def test_unreadable_input_writes_nothing(words, message, tmp_path):
    status, out, err = run_import(*words, "-o", tmp_path / "cluster.conf")
    assert (status, out, list(tmp_path.iterdir())) == (2, "", [])
    assert message in err
