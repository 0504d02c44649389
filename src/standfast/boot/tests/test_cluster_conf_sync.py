"""What the boot server hears from the cluster that runs, and tells it; nodes are reached by a stand-in for `ssh`."""

import io
import os
import re
import threading
from pathlib import Path

from standfast.boot.cluster_conf_sync import (
    activate_and_report,
    follow_active_config,
    save_active_config,
    store_config_durably,
)
from standfast.boot.mirror import adopt_primary_cluster_conf
from standfast.boot.settings_store import create_site, load_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site
from standfast.command_line.dispatch import dispatch_command

CONF = '<cluster name="c" config_version="{}"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'


def test_a_failure_is_reported_and_the_next_look_follows(tmp_path) -> None:
    ended, said = threading.Event(), []

    def complain(text):
        said.append(text)
        ended.set()

    follow_active_config(boot_paths_under(str(tmp_path)), complain, ended)
    assert len(said) == 1
    assert "standfast boot init" in said[0]


def test_only_a_newer_file_that_can_be_used_is_kept(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    assert save_active_config(paths, CONF.format(4))
    assert not save_active_config(paths, CONF.format(4))
    assert not save_active_config(paths, CONF.format(3))
    assert not save_active_config(paths, '<cluster config_version="9"/>')
    assert Path(paths.cluster_conf).read_text() == CONF.format(4)


def test_the_active_file_wins_against_one_of_its_version_that_never_was(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    refused = CONF.format(4).replace('"a"', '"b"')
    Path(paths.cluster_conf).write_text(refused)
    assert save_active_config(paths, CONF.format(4))
    assert Path(paths.cluster_conf).read_text() == CONF.format(4)
    assert Path(f"{paths.cluster_conf}.never-in-force").read_text() == refused


def test_configuration_that_nodes_would_not_boot_with_is_not_confirmed(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    assert save_active_config(paths, CONF.format(4))
    Path(paths.cluster_conf).write_text(CONF.format(9))
    assert not store_config_durably(paths, CONF.format(4), print)


def test_second_server_keeps_a_confirmed_version_that_the_first_has_missed(tmp_path) -> None:
    paths = boot_paths_under(str(tmp_path))
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    assert save_active_config(paths, CONF.format(5))
    for theirs, expected in ((4, 5), (7, 7), (6, 6)):  # 7 is a draft that was withdrawn
        adopt_primary_cluster_conf(paths, CONF.format(theirs).encode())
        assert Path(paths.cluster_conf).read_text() == CONF.format(expected)


def test_a_node_that_the_cluster_keeps_is_not_removed(tmp_path, monkeypatch) -> None:
    paths = boot_paths_under(str(tmp_path))
    nodes = tuple(
        BootNode(name=name, macs=(f"00:0c:29:10:52:d{number}",), address=f"10.1.4.20{number}")
        for number, name in enumerate(("a", "b"), 1)
    )
    site = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="test", nodes=nodes)
    create_site(paths, site)
    conf = CONF.format(4).replace("</clusternodes>", '<clusternode name="b" nodeid="2"/></clusternodes>')
    Path(paths.cluster_conf).write_text(conf)
    for name in ("a", "b"):
        Path(paths.machine_secrets_dir, name).parent.mkdir(parents=True, exist_ok=True)
        Path(paths.machine_secrets_dir, name).write_text("secret")
    ssh = tmp_path / "bin/ssh"
    ssh.parent.mkdir()
    ssh.write_text(
        f'#!/bin/sh\ncase "$*" in *"ccs_tool update"*) echo "b runs a service" >&2; exit 1 ;; '
        f"*/versions*) cat {paths.cluster_conf} ;; esac\n"
    )
    ssh.chmod(0o755)
    monkeypatch.setenv("PATH", f"{ssh.parent}:{os.environ['PATH']}")
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    assert dispatch_command("standfast boot node", ("remove", "b"), io.StringIO(), err := io.StringIO()) == 1
    assert re.search("refuses to remove b; nothing was changed: b runs a service", err.getvalue())
    assert load_site(paths) == site
    assert Path(paths.cluster_conf).read_text() == conf
    assert Path(paths.machine_secrets_dir, "b").exists()


def test_change_to_two_node_mode_names_the_full_stop_whatever_the_node_says(tmp_path, monkeypatch) -> None:
    paths, said = boot_paths_under(str(tmp_path)), []
    Path(paths.cluster_conf).parent.mkdir(parents=True)
    pair = CONF.replace("</clusternodes>", '<clusternode name="b" nodeid="2"/></clusternodes>')
    assert save_active_config(paths, pair.format(4))
    two_node = pair.format(5).replace(
        "<clusternodes>", '<cman two_node="1" expected_votes="1"/><clusternodes>'
    )
    Path(paths.cluster_conf).write_text(two_node)
    (tmp_path / "ssh").write_text('#!/bin/sh\necho "stop all nodes, change it, start them" >&2; exit 1\n')
    (tmp_path / "ssh").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert activate_and_report(paths, BootNode(name="a", macs=(), address="10.1.4.201"), said.append) == 1
    assert said[-1].endswith("run: standfast boot apply --full-stop")
    assert "stop all nodes" not in "".join(said)
