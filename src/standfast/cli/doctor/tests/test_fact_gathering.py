"""What the doctor gathers of a machine: versions, keys, agents, ports and the clock."""

import io
import os
import subprocess
import sys
from pathlib import Path

import pytest

from standfast.cli import standfast
from standfast.cli.doctor.fact_gathering import (
    count_executables_in_dir,
    find_fence_agents,
    find_listeners,
    inspect_corosync_key,
    is_clock_synced,
    read_corosync_version,
)
from standfast.cli.doctor.node_checks import CorosyncKeyInfo, PortListener
from standfast.cli.doctor.readiness import grade_results
from standfast.cli.doctor.tests.well_node import CONF, WELL
from standfast.cluster.tests.constrained_cluster import EMPTY_NODES, load_config
from standfast.conf.corosync.ports import Port, Protocol
from standfast.conf.load import load
from standfast.wire.readiness import Readiness, ReadinessFinding

pytestmark = pytest.mark.system


def test_doctor_of_an_empty_machine_says_what_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    out, err = io.StringIO(), io.StringIO()
    assert standfast.main(["doctor"], out, err) == 2
    assert f"{tmp_path}/etc/cluster/cluster.conf: No such file or directory" in out.getvalue()
    assert "the daemon is not running" in out.getvalue()


def doctor_of(
    folder: Path, monkeypatch: pytest.MonkeyPatch, rm: str = "", grade: str = "warning"
) -> list[str]:
    """The findings of the doctor on a machine whose cluster.conf has two nodes, and no more than this."""
    nodes = '<clusternode name="127.0.0.1" nodeid="1"/><clusternode name="127.0.0.2" nodeid="2"/>'
    (folder / "etc/cluster").mkdir(parents=True, exist_ok=True)
    (folder / "etc/cluster/cluster.conf").write_text(
        f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes><rm>{rm}</rm></cluster>'
    )
    monkeypatch.setenv("STANDFAST_PREFIX", str(folder))
    out = io.StringIO()
    standfast.main(["doctor"], out, io.StringIO())
    return [line for line in out.getvalue().splitlines() if line.startswith(grade)]


def test_doctor_shows_readiness_without_a_daemon(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CMAN_NODENAME", "127.0.0.1")
    rm = f"""<failoverdomains><failoverdomain name="d" restricted="1"><failoverdomainnode name="127.0.0.2"/>
    </failoverdomain></failoverdomains><service name="elsewhere" domain="d"><script name="e" file="/gone/e"/></service>
    <service name="a"><script name="a" file="/bin/true"/></service>
    <service name="b"><script name="b" file="/gone/b"/></service>
    <service name="c"><fs name="c" fstype="tmpfs" device="none" mountpoint="{tmp_path}/c"/>
    <script name="c" file="{tmp_path}/c/run"/></service>"""
    lines = doctor_of(tmp_path, monkeypatch, rm, grade="")
    assert [" ".join(line.split()[:9]) for line in lines if line.split()[1] in ("services", "scripts")] == [
        "ok services ready: a",
        "error scripts b is not ready: /gone/b is missing;",
        f"ok services the readiness of c is unknown: {tmp_path}/c/run",
    ]


def test_doctor_names_two_nodes_that_need_each_other_and_a_script_without_status(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = tmp_path / "crane"
    script.write_text('#!/bin/sh\ncase "$1" in start|stop) ;; *) exit 3 ;; esac\n')
    said = doctor_of(tmp_path, monkeypatch, f'<service name="s"><script name="c" file="{script}"/></service>')
    assert any("two nodes without two_node" in line for line in said)
    assert any(f"{script} has no status action" in line for line in said)


@pytest.mark.skipif(not Path("/usr/sbin/fence_ack_manual").exists(), reason="fence-agents is not installed")
@pytest.mark.parametrize(
    ("path", "warnings"),
    [(f"/usr/sbin:{sys.prefix}/bin", 1), (f"{sys.prefix}/bin:/usr/sbin", 0)],
    ids=["theirs", "ours"],
)
def test_doctor_warns_where_a_shell_finds_the_fence_ack_manual_of_fence_agents_first(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, path: str, warnings: int
) -> None:
    monkeypatch.setenv("PATH", path)
    said = doctor_of(tmp_path, monkeypatch)
    assert (
        sum(
            "/usr/sbin/fence_ack_manual comes first in PATH and is not part of Standfast" in line
            for line in said
        )
        == warnings
    )


def test_key_is_looked_at_and_not_into(tmp_path: Path) -> None:
    key = tmp_path / "authkey"
    key.write_bytes(b"k" * 128)
    key.chmod(0o640)
    assert inspect_corosync_key(key) == CorosyncKeyInfo(
        path=str(key), mode=0o640, uid=os.getuid(), length=128
    )
    assert inspect_corosync_key(tmp_path / "none").refusal == "No such file or directory"


@pytest.mark.parametrize(
    ("text", "version"),
    [
        ("echo \"Corosync Cluster Engine, version '3.1.7'\"", "3.1.7"),
        ("echo \"Corosync Cluster Engine, version '2.4.5'; exit 1\"", "2.4.5"),
        ("echo nothing of the kind", None),
    ],
)
def test_version_is_what_corosync_says(tmp_path: Path, text: str, version: str | None) -> None:
    program = tmp_path / "corosync"
    program.write_text(f"#!/bin/sh\n{text}\n")
    program.chmod(0o755)
    assert read_corosync_version(str(tmp_path)) == version


def test_fence_agents_are_looked_for_where_the_daemon_does(tmp_path: Path) -> None:
    agent = tmp_path / "fence_vmware_vi"
    agent.write_text("#!/bin/sh\n")
    agent.chmod(0o755)
    cluster = WELL.cluster
    assert cluster is not None
    assert list(find_fence_agents(cluster, str(tmp_path))) == [("fence_vmware_vi", str(agent))]
    assert list(find_fence_agents(cluster, "/nonexistent")) == [("fence_vmware_vi", "")]
    other = load("c", CONF.replace("fence_vmware_vi", "sort").encode()).cluster
    assert other is not None
    assert list(find_fence_agents(other, "/usr/bin")) == [("sort", "")]


def test_programs_in_the_agents_directory_are_counted(tmp_path: Path) -> None:
    (tmp_path / "agent.sh").write_text("#!/bin/sh\n")
    (tmp_path / "agent.sh").chmod(0o755)
    (tmp_path / "notes").touch()
    assert (count_executables_in_dir(tmp_path), count_executables_in_dir(tmp_path / "none")) == (1, None)


def test_port_that_a_program_has_is_found_with_its_name() -> None:
    program = "import socket, sys; s = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM); s.bind(('::1', 0)); print(s.getsockname()[1], flush=True); sys.stdin.read()"  # noqa: E501
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        assert child.stdout is not None
        number = int(child.stdout.readline())
        ports = [
            Port(port=number, protocol=Protocol.UDP, use="link 0"),
            Port(port=number, protocol=Protocol.UDP, host="elsewhere", use="not ours"),
        ]
        found = list(find_listeners(ports))
        child.communicate()
    assert found == [PortListener(number, "udp", Path(sys.executable).name[:15])]


def test_kernel_says_whether_the_clock_is_kept() -> None:
    program = "import ctypes; b = ctypes.create_string_buffer(512); print(ctypes.CDLL(None).adjtimex(b) != 5)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True, text=True)
    assert str(is_clock_synced()) == done.stdout.strip()


@pytest.mark.parametrize(
    ("resource", "expected"),
    [("lvm:v", [("error", "lvm")]), ("nginx:w", [("ok", "lvm"), ("error", "packages")])],
)
def test_readiness_keeps_the_released_subjects(resource: str, expected: list[tuple[str, str]]) -> None:
    rm = '<service name="a"><lvm name="v" vg_name="vg"/></service>'
    fault = ReadinessFinding(readiness=Readiness.NOT_READY, resource=resource, cause="it is missing")
    findings = grade_results({"service:a": [fault]}, load_config(rm, EMPTY_NODES).cluster)
    assert [(one.grade, one.subject) for one in findings] == expected
