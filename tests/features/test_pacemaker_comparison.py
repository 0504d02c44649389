"""`standfast cluster import pacemaker --compare` with the real crm_simulate, on configurations made with the real pcs."""

import json
import os
import re
import shutil
import subprocess
import sys
from itertools import takewhile
from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.support.pacemaker_tools import build_environment, change_cib, create_cib, provide_tools

from standfast.cli.migration.compare import CrmSimulate
from standfast.cli.migration.source import load_import
from standfast.pacemaker.comparison import Comparison
from standfast.pacemaker.tests.cib_text import build_cib, clone, group, primitive

pytestmark = [pytest.mark.xdist_group("comparison"), pytest.mark.system]  # one worker builds the base CIB

NODES = ["node3", "node2", "node1"]  # Pacemaker breaks a tie by name, and Standfast by node ID
BASE = """
property set stonith-enabled=false
resource defaults update resource-stickiness=1000
resource create fs ocf:pacemaker:Dummy passwd=hunter2 --group web
resource create httpd ocf:pacemaker:Dummy --group web
resource create db ocf:pacemaker:Stateful promotable
resource create vip ocf:pacemaker:Dummy
constraint colocation add vip with Promoted db-clone
constraint order promote db-clone then vip
"""


@pytest.fixture(scope="module")
def base(tmp_path_factory) -> Path:
    return create_cib(tmp_path_factory.mktemp("cib") / "base.xml", NODES, BASE)


@pytest.fixture
def cib(base, tmp_path) -> Path:
    return Path(shutil.copy(base, tmp_path / "cib.xml"))


def run_tool(cib: Path, *command: str) -> None:
    subprocess.run(command, env=build_environment() | {"CIB_file": str(cib)}, check=True, capture_output=True)


def set_scores(cib: Path, lifetime: str, **scores: int) -> None:
    for node, score in scores.items():
        run_tool(cib, "crm_attribute", "-l", lifetime, "-N", node, "-n", "master-db", "-v", str(score))


def start_cluster(cib: Path) -> None:
    """Add the status that Pacemaker reaches with all nodes online."""
    cib.write_text(cib.read_text().replace("<cib ", '<cib have-quorum="1" '))
    run_tool(
        cib,
        "crm_simulate",
        "-x",
        str(cib),
        "-S",
        "-O",
        str(cib),
        *(f"--node-up={n}" for n in NODES),
    )


def run_import(
    *arguments: str | Path, environ: dict[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    command = [
        Path(sys.executable).with_name("standfast"),
        "cluster",
        "import",
        "pacemaker",
        "--compare",
        *arguments,
    ]
    return subprocess.run(
        command, env=environ or build_environment(), capture_output=True, text=True, check=False
    )


def compare(cib: Path, translated: Path | None = None) -> dict[tuple[str | None, str], tuple[str, str, str]]:
    """Return the rows by lost node and resource. Importing another file, `translated`, stands for a faulty import."""
    environ = build_environment()
    imported = load_import(str(cib), None, environ)
    if translated:
        imported = replace(imported, translation=load_import(str(translated), None, environ).translation)
    simulator = CrmSimulate(str(provide_tools() / "crm_simulate"), environ)
    scenarios = Comparison(
        imported.cib_xml, imported.cib, imported.translation, simulator.simulate
    ).iter_scenarios()
    return {
        (scenario.lost_node, row.subject.resource + "*" * row.subject.is_primary): (
            " ".join(row.pacemaker),
            " ".join(row.standfast),
            row.result,
        )
        for scenario in takewhile(lambda one: one.failure is None, scenarios)
        for row in scenario.rows
    }


def list_results(rows) -> set[str]:
    return {result for _, _, result in rows.values()}


def test_ties_of_groups_primaries_and_copies_are_equally_good(cib):
    rows = compare(change_cib(cib, "resource create cache ocf:pacemaker:Dummy clone clone-max=1"))
    assert {lost for lost, _ in rows} == {None, *NODES}
    assert list_results(rows) == {"same", "equally-good"}
    tied = {name for (_, name), (_, _, result) in rows.items() if result == "equally-good"}
    assert tied == {"fs", "httpd", "db*", "vip", "cache"}


def test_tie_after_the_loss_of_the_preferred_node_is_equally_good(tmp_path):
    commands = """
    property set stonith-enabled=false
    resource create vip ocf:pacemaker:Dummy
    constraint location vip prefers node1
    """
    rows = compare(create_cib(tmp_path / "cib.xml", NODES, commands))
    assert rows["node1", "vip"] == ("node2", "node3", "equally-good")


def test_lost_preference_of_one_point_is_a_real_difference_despite_stickiness(cib, base):
    change_cib(
        cib,
        "constraint location web prefers node1=1\nconstraint location db-clone rule role=Promoted score=1 #uname eq node1",
    )
    rows = compare(cib, translated=base)
    assert {rows[None, name][2] for name in ("fs", "httpd", "db*", "vip")} == {"unannounced"}
    assert rows[None, "db"][2] == "same"
    assert "unannounced" not in list_results(compare(cib))


def test_status_gives_the_places_and_the_promotion_scores(cib):
    set_scores(cib, "forever", node2=10)
    start_cluster(cib)
    set_scores(cib, "reboot", node1=7, node3=5)
    rows = compare(cib)
    assert {result for (lost, _), (_, _, result) in rows.items() if lost is None} == {"same"}
    assert rows[None, "db*"] == ("node2", "node2", "same")
    assert rows["node2", "db*"] == rows["node2", "vip"] == ("node1", "node1", "same")
    assert rows["node2", "db"] == ("node1 node3", "node1 node3", "same")


def test_moving_what_pacemaker_leaves_in_place_is_never_equally_good(cib, tmp_path):
    change_cib(
        cib, "resource defaults update resource-stickiness=0\nconstraint location web prefers node1=5 node2=5"
    )
    start_cluster(cib)
    other = change_cib(Path(shutil.copy(cib, tmp_path / "other.xml")), "constraint location web avoids node1")
    assert compare(cib, translated=other)[None, "fs"] == ("node1", "node2", "unannounced")


def test_announcement_covers_the_followers_but_only_its_own_kind_of_difference(cib, tmp_path):
    set_scores(cib, "forever", node1=5, node2=10, node3=1)
    change_cib(cib, "constraint location db-clone rule role=Promoted score=100 #uname eq node1")
    rows = compare(cib)
    assert rows[None, "db*"] == rows[None, "vip"] == ("node1", "node2", "announced")
    assert rows["node1", "db*"] == ("node2", "node2", "same")
    stopped = change_cib(
        Path(shutil.copy(cib, tmp_path / "stopped.xml")), "resource meta db target-role=Stopped"
    )
    rows = compare(stopped, translated=cib)
    assert {rows[None, name][2] for name in ("db", "db*", "vip")} == {"unannounced"}


def test_state_outside_cluster_conf_is_applied(cib):
    commands = """
    resource create ping ocf:pacemaker:ping host_list=gateway multiplier=10 clone
    constraint location vip rule score=-INFINITY pingd lt integer 10 or not_defined pingd
    resource meta web is-managed=false
    node standby node3
    property set maintenance-mode=true
    """
    rows = compare(change_cib(cib, commands))
    assert list_results(rows) <= {"same", "equally-good"}
    assert rows[None, "db"] == ("node1 node2", "node1 node2", "same")
    assert rows[None, "fs"] == ("", "", "same")
    assert rows["node1", "vip"] == ("node2", "node2", "same")


def test_loss_of_quorum_is_simulated_on_both_sides(cib):
    start_cluster(cib)
    run_tool(cib, "crm_simulate", "-x", str(cib), "-S", "-O", str(cib), "--node-down=node3")
    rows = compare(cib)
    assert {lost for lost, _ in rows} == {None, "node1", "node2"}
    assert rows[None, "db"] == ("node1 node2", "node1 node2", "same")
    assert {row for (lost, _), row in rows.items() if lost} == {("", "", "same")}


def compare_with_web_disabled_only_in_pacemaker(cib: Path):
    translated = Path(shutil.copy(cib, cib.with_name("translated.xml")))
    run_tool(cib, "crm_resource", "-r", "web", "--meta", "-p", "target-role", "-v", "Stopped")
    return compare(cib, translated)


def test_quorum_policy_announces_only_the_differences_without_quorum(cib):
    run_tool(cib, "crm_attribute", "-n", "no-quorum-policy", "-v", "freeze")
    start_cluster(cib)
    run_tool(cib, "crm_simulate", "-x", str(cib), "-S", "-O", str(cib), "--node-down=node3")
    rows = compare_with_web_disabled_only_in_pacemaker(cib)
    assert rows[None, "fs"] == ("", "node1", "unannounced")
    assert rows["node1", "db"] == ("node2", "", "announced")


def test_node_in_maintenance_announces_only_the_differences_on_that_node(cib):
    run_tool(cib, "crm_attribute", "-N", "node3", "-n", "maintenance", "-v", "true")
    start_cluster(cib)
    rows = compare_with_web_disabled_only_in_pacemaker(cib)
    assert rows[None, "db"] == ("node1 node2", "node1 node2 node3", "announced")
    assert rows[None, "fs"] == ("", "node1", "unannounced")


def test_node_on_which_only_corosync_runs_counts_as_down(cib):
    start_cluster(cib)
    online = 'uname="node3" in_ccm="true" crmd="online" join="member" expected="member"'
    assert online in cib.read_text()
    cib.write_text(
        cib.read_text().replace(
            online, 'uname="node3" in_ccm="true" crmd="offline" join="down" expected="down"'
        )
    )
    assert compare(cib)[None, "db"] == ("node1 node2", "node1 node2", "same")


def test_command_prints_tables_and_json(cib, tmp_path):
    set_scores(cib, "forever", node1=5, node2=10, node3=1)
    change_cib(cib, "constraint location db-clone rule id=east role=Promoted score=100 #uname eq node1")
    text, data = run_import(cib), run_import(cib, "--json", "-o", tmp_path / "cluster.conf")
    assert (text.returncode, text.stderr, data.returncode) == (1, "", 1)
    lines = [" ".join(line.split()) for line in text.stdout.splitlines()]
    assert any(
        line.startswith("db (primary) node1 node2 different, announced: location-db-clone (line ")
        for line in lines
    )
    assert "After the loss of node2:" in lines
    assert lines[-1].endswith(", 0 different and not announced.")
    comparison = json.loads(data.stdout)["comparison"]
    assert [one["lost_node"] for one in comparison["scenarios"]] == [None, *NODES]
    vip = comparison["scenarios"][0]["placements"][-1]
    assert (vip["resource"], vip["pacemaker"], vip["standfast"], vip["result"]) == (
        "vip",
        ["node1"],
        ["node2"],
        "announced",
    )
    assert vip["announced_by"][0]["id"] == "location-db-clone"
    assert "hunter2" not in text.stdout + data.stdout
    assert (tmp_path / "cluster.conf").exists()


def test_missing_crm_simulate_is_an_error_and_nothing_is_written(cib, tmp_path):
    done = run_import(cib, "-o", tmp_path / "cluster.conf", environ=dict(os.environ))
    assert (done.returncode, done.stdout) == (2, "")
    assert "--compare needs crm_simulate, which is not installed" in done.stderr
    assert not (tmp_path / "cluster.conf").exists()


def test_cib_that_violates_its_schema_is_compared_without_validation(cib):
    cib.write_text(cib.read_text().replace('name="passwd"', 'name="passwd" description="x"'))
    done = run_import(cib)
    assert done.returncode == 1
    assert "so it ran without validation" in done.stdout
    assert done.stdout.endswith(", 0 different and not announced.\n")


def install_crm_simulate(directory: Path, script: str) -> dict[str, str]:
    """Return an environment in which a shell script is crm_simulate, and TMPDIR is `directory`/tmp."""
    (directory / "tmp").mkdir()
    (directory / "crm_simulate").write_text(f"#!/bin/sh\n{script}\n")
    (directory / "crm_simulate").chmod(0o755)
    return os.environ | {"PATH": f"{directory}:{os.environ['PATH']}", "TMPDIR": str(directory / "tmp")}


def test_failure_of_crm_simulate_is_an_error_that_leaves_no_copy(cib, tmp_path):
    done = run_import(cib, environ=install_crm_simulate(tmp_path, "echo hunter2 >&2; exit 78"))
    assert (done.returncode, done.stdout) == (2, "")
    assert "crm_simulate failed (exit status 78)" in done.stderr
    assert "hunter2" not in done.stderr
    assert not any((tmp_path / "tmp").iterdir())


def test_termination_leaves_no_copy(cib, tmp_path):
    done = run_import(cib, environ=install_crm_simulate(tmp_path, "kill -TERM $PPID; exec sleep 5"))
    assert (done.returncode, done.stderr) == (130, "")
    assert not any((tmp_path / "tmp").iterdir())


def compare_failures(cib: Path) -> dict[tuple[str, str], dict[str, tuple[str, str, str]]]:
    """Return the rows of the JSON output by failed resource and action. "!" marks a restart."""
    failures = json.loads(run_import(cib, "--json").stdout)["comparison"]["failures"]
    return {
        (one["resource"] + "*" * one["primary"], one["action"]): {
            row["resource"] + "*" * row["primary"]: (
                *(" ".join(row[side]) + "!" * row[f"{side}_restarts"] for side in ("pacemaker", "standfast")),
                row["result"],
            )
            for row in one["placements"]
        }
        for one in failures
    }


def test_failed_monitor_and_start_of_each_resource_are_compared(cib):
    set_scores(cib, "forever", node1=10, node2=5, node3=1)
    failures = compare_failures(change_cib(cib, "constraint location web prefers node3=20 node2=10"))
    assert {name for name, _ in failures} == {"fs", "httpd", "db", "db*", "vip"}
    assert failures["httpd", "monitor"] == {"httpd": ("node3!", "node3!", "same")}
    assert failures["httpd", "start"] == dict.fromkeys(("fs", "httpd"), ("node2", "node2", "same"))
    assert failures["db*", "monitor"]["vip"] == ("node1!", "node1!", "same")
    assert failures["vip", "start"]["db*"] == ("node2", "node2", "same")
    assert all("unannounced" not in list_results(rows) for rows in failures.values())


def test_restart_of_a_whole_group_is_an_announced_difference(cib):
    done = run_import(change_cib(cib, "resource meta web migration-threshold=3"))
    table = done.stdout.partition("After a failed monitor of httpd on node1:")[2]
    assert " ".join(table.splitlines()[2].split()).startswith(
        "fs node1 node1 (restart) different, announced: web"
    )


def test_newer_feature_set_disabled_resource_and_shutdown_are_modelled(cib):
    start_cluster(cib)
    run_tool(cib, "crm_resource", "-r", "web", "--meta", "-p", "target-role", "-v", "Stopped")
    run_tool(cib, "crm_attribute", "-l", "reboot", "-N", "node3", "-n", "shutdown", "-v", "1700000000")
    cib.write_text(re.sub('crm_feature_set="[^"]*"', 'crm_feature_set="99.0.0"', cib.read_text()))
    rows = compare(cib)
    assert rows[None, "fs"] == ("", "", "same")
    assert rows[None, "db"] == ("node1 node2", "node1 node2", "same")


ORDER = '<rsc_order id="order" first="a" then="b" {}/>'
COLOCATION = '<rsc_colocation id="colocation" rsc="b" with-rsc="a" score="INFINITY" {}/>'
ADDRESS = 'class="ocf" provider="heartbeat" type="IPaddr2"'


def build_monitored(name: str, meta: str = "", on_fail: str = "restart") -> str:
    monitor = f'<op id="{name}-monitor" name="monitor" interval="10s" on-fail="{on_fail}"/>'
    return primitive(name, meta, inside=f"<operations>{monitor}</operations>")


def write_cib(directory: Path, resources: str, constraints: str = "", fencing: str | None = None) -> Path:
    text = build_cib(resources, constraints, fencing=fencing)
    path = directory / "cib.xml"
    path.write_text(text.replace("<cib ", '<cib admin_epoch="0" epoch="1" num_updates="0" '))
    return path


@pytest.mark.parametrize(
    ("resources", "constraints", "row"),
    [
        pytest.param(
            clone("a", build_monitored("a1")) + clone("b", primitive("b1")),
            ORDER.format("") + COLOCATION.format(""),
            "b1 n1 n2 n3 (restart) n1 n2 n3 (restart on n1) different, announced: order",
            id="clone without interleave",
        ),
        pytest.param(
            build_monitored("a") + clone("b", primitive("b1"), "promotable=true"),
            ORDER.format('then-action="promote"') + COLOCATION.format('rsc-role="Promoted"'),
            "b1 (primary) n2 n2 (restart) different, announced: order",
            id="order of a promotion",
        ),
        pytest.param(
            clone("a", primitive("a1")) + clone("b", primitive("b1"), "promotable=true interleave=true"),
            COLOCATION.format('rsc-role="Promoted"'),
            "b1 n2 n3 n1 n2 n3 different, announced: colocation",
            id="interleaved primary",
        ),
        pytest.param(
            build_monitored("a") + primitive("b") + primitive("c"),
            ORDER.format("")
            + COLOCATION.format("")
            + '<rsc_colocation id="follow" rsc="c" with-rsc="b" score="INFINITY"/>',
            "c n2 n2 (restart) different, announced: follow",
            id="follower of a dependent",
        ),
        pytest.param(
            primitive("a", "migration-threshold=0"), "", "different, announced: a", id="no threshold"
        ),
        pytest.param(
            "".join(primitive(name, parameters="ip=192.0.2.1", agent=ADDRESS) for name in "ab"),
            "",
            "- different, announced: b",
            id="shared address",
        ),
        pytest.param(
            clone("a", group("g", primitive("a1"), primitive("a2")), "promotable=true"),
            "",
            " 2 equally good, 0 different as announced",
            id="tie of a promotable group",
        ),
    ],
)
def test_difference_is_explained(tmp_path, resources, constraints, row):
    output = " ".join(run_import(write_cib(tmp_path, resources, constraints)).stdout.split())
    assert row in output
    assert output.endswith(", 0 different and not announced.")


def test_outscored_primary_is_an_announced_difference(cib):
    set_scores(cib, "forever", node2=10)
    start_cluster(cib)
    set_scores(cib, "reboot", node1=5000)
    assert compare(cib)[None, "db*"] == ("node1", "node2", "announced")


@pytest.mark.parametrize("on_fail", ["stop", "block", "fence"])
def test_failed_start_does_not_depend_on_the_response_to_a_failed_monitor(tmp_path, on_fail):
    failures = compare_failures(write_cib(tmp_path, build_monitored("a", on_fail=on_fail)))
    assert list_results(failures["a", "start"]) in ({"same"}, {"equally-good"})


def test_unfencing_restarts_nothing(tmp_path):
    disk = primitive("disk", "provides=unfencing", agent='class="stonith" type="fence_scsi"')
    failures = compare_failures(write_cib(tmp_path, build_monitored("a") + primitive("b"), fencing=disk))
    assert set(failures["a", "monitor"]) == {"a"}


def test_invalid_transition_that_leaves_only_blocked_starts_is_compared(tmp_path):
    resources = clone("a", primitive("a1"), "target-role=Stopped") + clone("b", build_monitored("b1"))
    resources += clone("c", group("g", build_monitored("c1"), build_monitored("c2")))
    orders = ORDER.format("") + '<rsc_order id="next" first="b" then="c"/>'
    assert compare(write_cib(tmp_path, resources, orders))[None, "c2"] == ("", "", "same")


def test_scenario_that_pacemaker_cannot_complete_is_reported_as_not_compared(tmp_path):
    loop = '<rsc_order id="loop" first="a" then="b" then-action="stop" symmetrical="false"/>'
    done = run_import(write_cib(tmp_path, build_monitored("a") + primitive("b"), ORDER.format("") + loop))
    assert done.returncode == 1
    assert "After a failed monitor of a on n2:\n  NOT COMPARED" in done.stdout
    assert "Scenarios that were not compared: " in done.stdout
