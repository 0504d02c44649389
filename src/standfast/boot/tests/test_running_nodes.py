"""Commands that ask the nodes before they act; nodes are reached by a stand-in for `ssh`."""

import io
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from msgspec import json
from msgspec.structs import replace

from standfast.boot.cluster_conf_sync import (
    activate_and_report,
    find_member_if_activation_due,
    save_active_config,
)
from standfast.boot.rollout import roll_out
from standfast.boot.running_nodes import select_cluster_members
from standfast.boot.settings_store import create_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.boot.stages import record_stage
from standfast.command_line.dispatch import dispatch_command
from standfast.errors import ConfError, StandfastError
from standfast.wire.control.protocol import Election, Membership, NodeState, NodeStatus, ServiceStatus, Status
from standfast.wire.management.rolling_reboot import build_start_command

NODES = tuple(
    BootNode(name=name, macs=(f"00:0c:29:10:52:d{number}",), address=f"10.1.4.20{number}")
    for number, name in enumerate("abc", 1)
)
SITE = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", image=4, nodes=NODES)
CONF = """<cluster name="c" config_version="{}"><clusternodes>
<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/><clusternode name="c" nodeid="3"/>
</clusternodes></cluster>"""
# All nodes answer alike, from files; a reboot puts those in place that are meant for afterwards, and tells the stages.
SSH = """\
#!/bin/sh
cd {home}
for last; do :; done
case "$*" in
  *"clustat --json") cat status ;;
  *boot_id*) cat running ;;
  *"ccs_tool update"*) cat >in-force; test ! -e warnings || cat warnings >&2 ;;
  */versions*) cat in-force ;;
  *"systemctl reboot")
    target=$(echo "$*" | grep -o 'root@[0-9.]*' | tee -a rebooted)
    test -e hangs || echo "boot$$ standfast.image=4" >running
    cp "after-${{target#root@}}" status
    echo '[{{"image":4,"stages":[{{"word":"joined","at":1e12,"uptime_s":9}}]}}]' >{stages}/a
    test ! -e fails || sed -i s/joined/failed/ {stages}/a ;;
esac
"""


def status(online: str, state: str = "started", *, managers: str = "c") -> bytes:
    """Return a cluster's status. A node whose service manager is stopped is rebooted without a rollout."""
    member = Membership(state=NodeState.MEMBER, votes=1)
    nodes = tuple(
        NodeStatus(
            name=name,
            nodeid=number,
            online=name in online,
            manager=name in online and name in managers,
            local=False,
            decides=number == 1,
            estranged=False,
            membership=member,
        )
        for number, name in enumerate("abc", 1)
    )
    flags = dict.fromkeys(("joining", "leaving", "two_node", "dirty", "managing"), False)
    web = ServiceStatus(
        name="service:web", state=state, owner="c", last_owner=None, restarts=0, transition_s=0
    )
    return json.encode(
        Status(
            cluster="c",
            cluster_id=1,
            config_version=4,
            view_id=1,
            quorate=True,
            synced=True,
            local=1,
            nodes=nodes,
            services=(web,),
            election=Election(generation=1, expected_votes=3, total_votes=len(online), quorum=2, **flags),
        )
    )


@pytest.fixture
def paths(tmp_path, monkeypatch):
    paths = boot_paths_under(str(tmp_path))
    create_site(paths, SITE)
    Path(paths.cluster_conf).write_text(CONF.format(4))
    for folder in (paths.machine_secrets_dir, paths.boot_progress_dir, tmp_path / "bin"):
        Path(folder).mkdir(parents=True)
    for one in NODES:
        Path(paths.machine_secrets_dir, one.name).write_text("secret")
        (tmp_path / f"after-{one.address}").write_bytes(status("abc", managers=f"{one.name}c"))
    (tmp_path / "bin/ssh").write_text(SSH.format(home=tmp_path, stages=paths.boot_progress_dir))
    (tmp_path / "bin/ssh").chmod(0o755)
    (tmp_path / "running").write_text("first\nquiet standfast.image=3\n")
    (tmp_path / "status").write_bytes(status("abc"))
    (tmp_path / "in-force").write_text(CONF.format(4))
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    return paths


def boot(*words: str) -> tuple[int, str]:
    out = io.StringIO()
    return dispatch_command("standfast boot", words, out, out), out.getvalue()


def test_nodes_that_run_the_selected_image_are_not_rebooted(paths) -> None:
    assert roll_out(paths, replace(SITE, image=3), (), pytest.fail, 60) == []


def test_failed_rollout_names_one_rollback(paths, tmp_path) -> None:
    (tmp_path / "fails").touch()
    assert boot("rollout")[1].endswith(
        "a failed to boot. Not rebooted: b, c. To roll back: standfast boot image use 3 && standfast boot rollout\n"
    )


def test_node_that_is_down_does_not_hold_up_a_rollout(paths, tmp_path) -> None:
    record_stage(paths, "c", {"stage": "joined", "uptime": "5", "image": "3"})
    (tmp_path / "running").write_text("")
    (tmp_path / "status").write_bytes(status("ab"))
    assert roll_out(paths, SITE, NODES[2:], (lines := []).append, 60) == []
    assert lines == ["c: skipped; it is down. For the next step, see: standfast boot status"]


def test_node_that_refuses_ssh_may_serve_and_is_not_switched(paths, tmp_path) -> None:
    record_stage(paths, "a", {"stage": "joined", "uptime": "5", "image": "3"})
    (tmp_path / "bin/ssh").write_text("#!/bin/sh\necho 'port 22: Connection refused' >&2; exit 255\n")
    assert select_cluster_members(paths, SITE, NODES) == ["a"]


def test_manual_fencing_cannot_switch_a_node_on(paths) -> None:
    device = '<fencedevices><fencedevice name="human" agent="fence_manual"/></fencedevices></cluster>'
    method = 'nodeid="1"><fence><method name="1"><device name="human"/></method></fence></clusternode>'
    Path(paths.cluster_conf).write_text(
        CONF.format(4).replace("</cluster>", device).replace('nodeid="1"/>', method)
    )
    assert boot("node", "on", "a") == (
        1,
        "a: no fence device in cluster.conf controls the power of a; switch it on manually\n",
    )


@pytest.mark.usefixtures("paths")
@pytest.mark.parametrize(
    ("command", "remedy"),
    [
        ("clustat", "standfast boot node login NODE -- clustat"),
        ("clusvcadm -e web", "standfast boot node login NODE -- clusvcadm"),
        ("cman_tool nodes", "standfast boot node login NODE -- cman_tool"),
        ("ccs_tool update cluster.conf", "run: standfast boot apply"),
    ],
)
def test_rhcs_command_on_a_boot_server_names_the_one_that_works(command: str, remedy: str) -> None:
    program, *words = command.split()
    done = subprocess.run(
        (Path(sys.executable).with_name(program), *words), capture_output=True, text=True, check=False
    )
    assert done.returncode != 0
    assert remedy in done.stdout + done.stderr


def test_a_node_is_back_only_with_a_new_boot(paths, tmp_path) -> None:
    (tmp_path / "hangs").touch()
    with pytest.raises(StandfastError, match="a has not rejoined the cluster after 0 s"):
        roll_out(paths, SITE, NODES, print, 0)


def test_a_failed_boot_or_a_wrong_image_ends_the_rollout(paths, tmp_path) -> None:
    lines = []
    with pytest.raises(StandfastError, match=r"a came back with image 4, not 5\. Not rebooted: b, c"):
        roll_out(paths, replace(SITE, image=5), NODES, lines.append, 60)
    assert "a is in the cluster" in lines
    (tmp_path / "running").write_text("first\nquiet standfast.image=3\n")
    (tmp_path / "status").write_bytes(status("abc"))
    (tmp_path / "fails").touch()
    with pytest.raises(StandfastError, match=r"a failed to boot\. Not rebooted: b, c"):
        roll_out(paths, SITE, NODES, print, 60)


def test_one_node_after_the_other_is_booted(paths, tmp_path) -> None:
    roll_out(paths, SITE, NODES[:2], print, 60)
    assert (tmp_path / "rebooted").read_text().split() == ["root@10.1.4.201", "root@10.1.4.202"]


def test_no_node_is_booted_that_the_quorum_needs(paths, tmp_path) -> None:
    (tmp_path / "status").write_bytes(status("ab"))
    with pytest.raises(StandfastError, match="without a the cluster would have no quorum"):
        roll_out(paths, SITE, NODES[:2], print, 60)
    assert not (tmp_path / "rebooted").exists()


def test_a_service_may_stop_with_its_only_node_unless_a_resource_objects() -> None:
    moves = [
        {"service": name, "source": "a", "target": to}
        for name, to in (("db", None), ("log", None), ("web", "b"))
    ]
    moves.append({"service": "copy:proxy@a", "source": "a", "target": None, "is_redundant": True})
    plan = json.encode({"moves": moves, "objections": [{"service": "db", "text": "the only copy"}]}).decode()
    command = build_start_command(
        json.decode(status("abc", managers="abc"), type=Status), ["a"], [f"Welcome\n{plan}\n", "?"], 60
    )
    assert command[5:] == ("--without=b,c", "--may-stop=log", "--limit=60")


def test_a_service_that_has_failed_ends_the_rollout(paths, tmp_path) -> None:
    (tmp_path / f"after-{NODES[0].address}").write_bytes(status("abc", "failed", managers="ac"))
    with pytest.raises(StandfastError, match=r"service:web is failed.* Not rebooted: b"):
        roll_out(paths, SITE, NODES[:2], print, 60)
    assert (tmp_path / "rebooted").read_text().split() == ["root@10.1.4.201"]


@pytest.mark.usefixtures("paths")
@pytest.mark.parametrize("word", ["off", "reboot"])
def test_a_member_is_switched_only_by_force(word: str) -> None:
    assert dispatch_command("standfast boot node", (word, "b"), io.StringIO(), err := io.StringIO()) == 1
    assert re.search("may run services: b; their power is unchanged", err.getvalue())
    dispatch_command("standfast boot node", (word, "--force", "b"), out := io.StringIO(), io.StringIO())
    assert "cluster.conf has no fence device for b" in out.getvalue()


def test_a_member_that_does_not_answer_is_spared_for_what_the_others_say(paths, tmp_path) -> None:
    (tmp_path / "running").write_text("")
    (tmp_path / "status").write_bytes(status("ab"))
    assert select_cluster_members(paths, SITE, NODES[1:]) == ["b"]


def test_removal_does_not_warn_that_the_file_it_stores_is_only_in_ram(paths, tmp_path) -> None:
    (tmp_path / "warnings").write_text("version 5 of cluster.conf exists only in RAM\nanother warning\n")
    Path(paths.additions).touch()  # ends the command before it writes served files or starts programs
    dispatch_command("standfast boot node", ("remove", "c"), out := io.StringIO(), io.StringIO())
    assert out.getvalue().startswith("another warning\n")
    assert Path(paths.cluster_conf).read_text() == (tmp_path / "in-force").read_text() != CONF.format(4)


def test_newer_file_is_activated_once(paths, tmp_path) -> None:
    Path(paths.cluster_conf).write_text(CONF.format(5))
    said = []
    assert (
        activate_and_report(paths, find_member_if_activation_due(paths, SITE, said.append), said.append) == 0
    )
    assert find_member_if_activation_due(paths, SITE, said.append) is None
    assert said == ["version 5 of cluster.conf is active"]
    assert (tmp_path / "in-force").read_text() == CONF.format(5)


def test_an_edit_of_an_earlier_file_does_not_undo_what_became_active_since(paths, tmp_path) -> None:
    save_active_config(paths, CONF.format(4))
    Path(paths.cluster_conf).write_text(CONF.format(6))
    (tmp_path / "in-force").write_text(CONF.format(5))
    said = []
    assert find_member_if_activation_due(paths, SITE, said.append) is None
    assert "the local edits were saved in" in said[0]
    assert Path(paths.cluster_conf).read_text() == CONF.format(5)
    assert Path(f"{paths.cluster_conf}.never-in-force").read_text() == CONF.format(6)


def test_an_edit_with_the_same_version_is_refused_and_stays(paths) -> None:
    save_active_config(paths, CONF.format(4))
    Path(paths.cluster_conf).write_text(edited := CONF.format(4) + "<!-- -->")
    with pytest.raises(ConfError, match="has the same number; nothing was changed"):
        find_member_if_activation_due(paths, SITE, print)
    assert Path(paths.cluster_conf).read_text() == edited


def test_an_edit_with_a_typing_error_is_reported_and_stays(paths) -> None:
    save_active_config(paths, CONF.format(4))
    Path(paths.cluster_conf).write_text(edited := CONF.format(5).replace("</cluster>", "</clutser>"))
    with pytest.raises(ConfError, match="not well-formed"):
        find_member_if_activation_due(paths, SITE, print)
    assert (save_active_config(paths, CONF.format(4)), Path(paths.cluster_conf).read_text()) == (
        False,
        edited,
    )
