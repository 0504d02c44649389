"""The node side of a takeover, as far as it works without Pacemaker and systemd."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cluster.attributes.values import list_lasting_attributes
from standfast.cluster.maintenance.requests import read_stored_maintenance
from standfast.cluster.store.durable_store import DRAIN, get_record
from standfast.conf.edit.node_edits import render_initial_conf
from standfast.conf.load import load_cluster
from standfast.errors import RefusedError
from standfast.node.files.node_paths import build_node_paths
from standfast.steps import pacemaker_tools, takeover_files
from standfast.steps.takeover_steps import build_initial_store, run_step
from standfast.wire.attributes import AttributeKind, NodeAttribute
from standfast.wire.steps.takeover_steps import (
    JOURNAL_FILE,
    Handover,
    Journal,
    PlannedOperation,
    RunTakeoverStage,
    Stage,
)

DRBD = """resource r0 {
  handlers {
    fence-peer "/usr/lib/drbd/crm-fence-peer.9.sh --timeout 90";
    unfence-peer "/usr/lib/drbd/crm-unfence-peer.9.sh"; # DRBD 9
    # fence-peer "/usr/lib/drbd/crm-fence-peer.sh";
  }
}
resource r1 { handlers { fence-peer /usr/lib/drbd/stonith_admin-fence-peer.sh; split-brain "/bin/true"; } }
"""
GRAPH = """<transition_graph>
<synapse><action_set><rsc_op operation="stop" operation_key="pg_stop_0" on_node="a">
  <primitive id="pg:1"/></rsc_op></action_set>
  <inputs><trigger><rsc_op operation="demote" operation_key="pg_demote_0" on_node="a"/></trigger></inputs></synapse>
<synapse><action_set><rsc_op operation="monitor" operation_key="ip_monitor_5000" on_node="b">
  <primitive id="ip"/></rsc_op></action_set></synapse>
<synapse><action_set><rsc_op operation="monitor" operation_key="ip_monitor_0" on_node="c">
  <primitive id="ip"/></rsc_op></action_set></synapse>
<synapse><action_set><pseudo_event operation="start" operation_key="group_start_0"/></action_set></synapse>
<synapse><action_set><crm_event operation="stonith" operation_key="stonith-d-reboot" on_node="d"/></action_set></synapse>
</transition_graph>"""


def test_only_the_command_that_saw_the_newest_journal_continues(tmp_path: Path) -> None:
    paths = build_node_paths(str(tmp_path))

    def store(journal: Journal) -> None:
        run_step(RunTakeoverStage(journal, store_only=True), paths, "")

    first = Journal(stage=Stage.PAUSE_PACEMAKER, nodes=("a",), serial=1, owner="first")
    store(first)
    store(replace(first, serial=2))
    with pytest.raises(RefusedError, match="another takeover"):
        store(replace(first, owner="outdated", base=1, serial=2))
    store(replace(first, owner="second", base=2, serial=3))
    with pytest.raises(RefusedError, match="another takeover"):
        store(replace(first, serial=3))
    path = paths.state_dir / JOURNAL_FILE
    assert '"second"' in path.read_text()
    assert (path.stat().st_mode | path.parent.stat().st_mode) & 0o077 == 0


def test_first_store_has_maintenance_scores_and_standby() -> None:
    score = NodeAttribute("a", "master-pg", "1001", AttributeKind.DURABLE)
    handover = Handover(attributes=(score, NodeAttribute("a", "pingd", "1")), standby=("b",))
    conf = render_initial_conf("shop", ["a", "b"])
    journal = Journal(stage=Stage.INSTALL_STANDFAST, nodes=("a", "b"), conf=conf, handover=handover)
    store = build_initial_store(journal, 1000)
    assert read_stored_maintenance(store) is not None
    assert list(list_lasting_attributes(load_cluster("c", conf.encode()), store)) == [score]
    assert [bool(get_record(store, DRAIN, nodeid).permanent) for nodeid in "12"] == [False, True]


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_drbd_handlers_are_replaced_and_restored(tmp_path: Path, newline: str) -> None:
    path, original = tmp_path / "drbd.d/r0.res", DRBD.replace("\n", newline).encode() + b"# caf\xe9\n"
    path.parent.mkdir()
    path.write_bytes(original)
    path.chmod(0o640)
    assert takeover_files.list_drbd_files_to_convert(tmp_path) == (str(path),)
    for _ in range(2):
        takeover_files.convert_drbd_files(tmp_path, to_standfast=True)
    code = "".join(line.partition("#")[0] for line in path.read_text(errors="replace").splitlines())
    assert code.count('standfast drbd-fence-peer";') == 2
    assert "/usr/lib/drbd" not in code
    assert 'split-brain "/bin/true"; } }' in code
    assert takeover_files.list_drbd_files_to_convert(tmp_path) == ()
    takeover_files.convert_drbd_files(tmp_path, to_standfast=False)
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (original, 0o640)


def test_agent_state_moves_and_leaves_nothing_behind(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    for directory in (source, target):
        (directory / "db").mkdir(parents=True)
        (directory / "db" / directory.name).touch()
    (source / "Dummy-a.state").touch()
    takeover_files.move_agent_state(source, target)
    assert sorted(str(path.relative_to(target)) for path in target.rglob("*")) == [
        "Dummy-a.state",
        "db",
        "db/source",
    ]
    assert not list(source.iterdir())


def test_transition_graph_yields_real_actions_only() -> None:
    assert pacemaker_tools.parse_transition_graph(GRAPH) == (
        PlannedOperation("stop", "pg", "a"),
        PlannedOperation("probe", "ip", "c"),
        PlannedOperation("fence", "", "d"),
    )
    with pytest.raises(RefusedError, match="could not read"):
        pacemaker_tools.parse_transition_graph(GRAPH[:50])
