"""The parts of a start: engine, files, what is said of quorum and services, the key, systemd's units."""

import os
import stat
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.conf.model import Cluster, ClusterNode
from standfast.errors import EngineError, RefusedError
from standfast.ids import NodeId, ServiceName
from standfast.linux.systemd import Systemd
from standfast.node.corosync.corosync_conf import install_corosync_conf, is_generated_conf
from standfast.node.corosync.keygen import render_key_instructions
from standfast.node.files.node_paths import build_node_paths
from standfast.node.startstop.joining import format_service_summary, format_votes, suggest_next_step
from standfast.node.startstop.launcher import build_daemon_environment, read_log_tail
from standfast.node.startstop.preparation import choose_engine
from standfast.node.startstop.steps import hold_start_stop_lock
from standfast.wire.control.protocol import Election, NodeStatus, ServiceStatus, Status

OURS = "# Written by Standfast from version 3 of cluster.conf; edit that file instead.\ntotem {\n}\n"


def cluster(nodes: int) -> Cluster:
    """A cluster of so many nodes."""
    return Cluster(
        name="c",
        config_version=1,
        nodes=tuple(ClusterNode(name=f"vapp{n}", nodeid=NodeId(n)) for n in range(1, nodes + 1)),
    )


def service(name: str, state: str, owner: str | None) -> ServiceStatus:
    """One service."""
    return ServiceStatus(
        name=ServiceName(name), state=state, owner=owner, last_owner=None, restarts=0, transition_s=0
    )


STATUS = Status(
    cluster="c",
    cluster_id=1,
    config_version=1,
    view_id=1,
    quorate=True,
    synced=True,
    local=NodeId(1),
    nodes=(),
    services=(),
)


def test_start_ends_with_what_is_still_to_do() -> None:
    here, there = (
        NodeStatus(
            nodeid=NodeId(n), name=f"vapp{n}", online=n == 1, local=n == 1, estranged=False, manager=True
        )
        for n in (1, 2)
    )
    alone = replace(STATUS, nodes=(here, there))
    whole = replace(STATUS, nodes=(here, replace(there, online=True)))
    serving = replace(whole, services=(service("service:a", "started", "vapp1"),))
    assert suggest_next_step(alone) == "run the same command on vapp2"
    assert "standfast config example" in suggest_next_step(whole)
    assert suggest_next_step(serving).startswith("standfast status")


@pytest.mark.parametrize(
    ("nodes", "wanted", "engine"),
    [(1, None, "solo"), (1, "corosync", "corosync"), (2, None, "corosync"), (2, "corosync", "corosync")],
)
def test_cluster_of_one_node_needs_no_corosync(nodes: int, wanted: str | None, engine: str) -> None:
    assert choose_engine(cluster(nodes), wanted, build_node_paths("")) == engine


@pytest.mark.parametrize("nodes", [1, 2])
def test_lab_without_corosync_has_an_engine_of_its_own(nodes: int) -> None:
    assert choose_engine(cluster(nodes), None, build_node_paths("/lab"), "/lab/sequencer.sock") == "local"


@pytest.mark.parametrize(
    ("nodes", "wanted", "prefix", "text"),
    [
        (2, "solo", "", "would run services twice in a cluster of 2 nodes"),
        (2, None, "/lab", "cannot run under the prefix /lab"),
    ],
)
def test_engine_that_does_not_fit_is_refused(nodes: int, wanted: str | None, prefix: str, text: str) -> None:
    with pytest.raises(RefusedError, match=text):
        choose_engine(cluster(nodes), wanted, build_node_paths(prefix))


def test_services_are_counted_by_what_becomes_of_them() -> None:
    some = (
        service("service:a", "started", "vapp1"),
        service("service:b", "starting", "vapp1"),
        service("service:c", "stopped", None),
        service("service:d", "started", "vapp2"),
    )
    assert format_service_summary(replace(STATUS, services=some), "vapp1") == (
        "1 of 4 run here; in progress: service:b; stopped or about to start: service:c"
    )
    assert format_service_summary(STATUS, "vapp1") == "none is configured"
    assert format_service_summary(replace(STATUS, services=some[3:]), "vapp1") == "0 of 1 run here"


def test_votes_are_reported_with_those_that_are_needed() -> None:
    election = Election(
        generation=1,
        joining=False,
        leaving=False,
        expected_votes=3,
        total_votes=1,
        quorum=2,
        two_node=False,
        dirty=False,
        managing=True,
    )
    assert format_votes(replace(STATUS, election=election)) == "votes 1, needed 2"
    assert format_votes(STATUS) == ""


def test_corosync_conf_is_written_only_when_it_differs(tmp_path: Path) -> None:
    conf = tmp_path / "corosync" / "corosync.conf"
    assert install_corosync_conf(conf, OURS).changed
    written = conf.stat()
    assert stat.S_IMODE(written.st_mode) == 0o644
    assert not install_corosync_conf(conf, OURS).changed
    assert conf.stat().st_mtime_ns == written.st_mtime_ns
    newer = install_corosync_conf(conf, OURS.replace("3", "4"))
    assert (newer.changed, newer.messages, list(conf.parent.iterdir())) == (True, (), [conf])


def test_each_foreign_corosync_conf_is_kept_once(tmp_path: Path) -> None:
    conf = tmp_path / "corosync.conf"
    for text in ("one\n", "two\n", "one\n"):
        conf.write_text(text)
        assert not is_generated_conf(conf)
        placed = install_corosync_conf(conf, OURS)
        assert "was not written by Standfast; it is kept as" in placed.messages[0]
        assert is_generated_conf(conf)
    kept = {path.name: path.read_text() for path in tmp_path.iterdir() if path != conf}
    assert kept == {
        "corosync.conf.before-standfast": "one\n",
        "corosync.conf.before-standfast.2": "two\n",
    }


def test_too_many_foreign_files_are_refused_and_nothing_is_lost(tmp_path: Path) -> None:
    conf = tmp_path / "corosync.conf"
    for number in range(9):
        conf.write_text(f"{number}\n")
        install_corosync_conf(conf, OURS)
    conf.write_text("one more\n")
    with pytest.raises(EngineError, match="9 backups already exist"):
        install_corosync_conf(conf, OURS)
    assert conf.read_text() == "one more\n"


def test_there_is_no_corosync_conf_of_ours_where_there_is_none(tmp_path: Path) -> None:
    assert not is_generated_conf(tmp_path / "corosync.conf")


def test_daemon_gets_nothing_of_the_operators_session() -> None:
    environ = {"PATH": "/home/x/bin", "SSH_AUTH_SOCK": "/s", "CMAN_NODENAME": "vapp1", "LANG": "de_DE.UTF-8"}
    found = build_daemon_environment(environ)
    assert sorted(found) == ["CMAN_NODENAME", "LANG", "PATH"]
    assert found["LANG"] == "de_DE.UTF-8"
    assert "/home/x" not in found["PATH"]
    assert found["PATH"].startswith("/usr/local/sbin:")  # so that agents get the system's python3
    assert build_daemon_environment({})["LANG"] == "C.UTF-8"


def test_last_words_are_those_since_the_start(tmp_path: Path) -> None:
    log = tmp_path / "log"
    log.write_text("old\n" + "".join(f"{n}\n" for n in range(9)))
    assert read_log_tail(log) == "   4\n   5\n   6\n   7\n   8"
    assert read_log_tail(log, log.stat().st_size - 4) == "   7\n   8"
    assert read_log_tail(log, log.stat().st_size) == "   (none)"
    assert read_log_tail(tmp_path / "none") == "   (No such file or directory)"


def test_one_turn_at_a_time(tmp_path: Path) -> None:
    place = build_node_paths(str(tmp_path))
    text = f"already being started or stopped by standfast node start, process {os.getpid()}; wait"
    with hold_start_stop_lock(place, "standfast node start"), pytest.raises(RefusedError, match=text):
        hold_start_stop_lock(place, "standfast node stop", wait_s=0).__enter__()
    with hold_start_stop_lock(place, "standfast node stop"):
        pass
    assert list(place.run_dir.iterdir()) == []


@pytest.mark.parametrize(
    ("nodes", "hostname", "copies"),
    [
        (3, "vapp1", ["scp -p /k root@vapp2:/k", "scp -p /k root@vapp3:/k"]),
        (2, "vapp2.example.com", ["scp -p /k root@vapp1:/k"]),
        (0, "vapp1", ["scp -p /k root@NODE:/k"]),
    ],
)
def test_new_key_has_to_go_to_all_other_nodes(nodes: int, hostname: str, copies: list[str]) -> None:
    said = render_key_instructions(Path("/k"), cluster(nodes) if nodes else None, hostname)
    assert [line.strip() for line in said.splitlines() if line.startswith("   ")] == copies


def systemctl(folder: Path, body: str) -> Systemd:
    """A service manager's command that notes how it is called."""
    program = folder / "systemctl"
    program.write_text(f'#!/bin/sh\necho "$*" >>{folder}/calls\n{body}')
    program.chmod(0o755)
    return Systemd(str(program))


def test_only_units_that_are_installed_are_stopped(tmp_path: Path) -> None:
    manager = systemctl(tmp_path, '[ "$1 $2" != "cat b.service" ]\n')
    manager.stop("a.service", "b.service", "c.service")
    calls = (tmp_path / "calls").read_text().splitlines()
    assert calls == ["cat a.service", "cat b.service", "cat c.service", "stop a.service c.service"]


def test_failed_reload_quotes_systemctl(tmp_path: Path) -> None:
    manager = systemctl(tmp_path, 'echo "Access denied" >&2; exit 1\n')
    with pytest.raises(EngineError, match="daemon-reload failed: Access denied; see: journalctl -n 20"):
        manager.reload_units()


def test_unit_that_fails_is_reported_with_the_managers_words(tmp_path: Path) -> None:
    manager = systemctl(tmp_path, 'echo "Job for it failed." >&2; exit 1\n')
    with pytest.raises(
        EngineError, match=r"systemctl start a\.service failed: Job for it failed\.; see: journalctl"
    ):
        manager.start("a.service")


@pytest.mark.parametrize(
    ("states", "is_busy"),
    [("inactive failed unknown", False), ("inactive activating", True), ("active", True), ("", False)],
)
def test_unit_that_waits_for_its_next_start_is_busy(tmp_path: Path, states: str, is_busy: bool) -> None:
    manager = systemctl(tmp_path, f"printf '%s\\n' {states}; exit 3\n")
    assert manager.is_busy("a.service", "b.service") is is_busy


def test_nothing_is_stopped_where_no_unit_is_installed(tmp_path: Path) -> None:
    systemctl(tmp_path, "exit 1\n").stop("a.service")
    assert (tmp_path / "calls").read_text() == "cat a.service\n"
