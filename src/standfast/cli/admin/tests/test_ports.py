"""standfast cluster ports: how it is called, and what it says of a file that it cannot use."""

import io
from pathlib import Path

import pytest

from standfast.cli import standfast

VALID = (
    '<cluster name="c" config_version="1">'
    '<clusternodes><clusternode name="10.1.4.201" nodeid="1"/></clusternodes></cluster>\n'
)


def run_ports(*argv: str) -> tuple[int, str, str]:
    """Run `standfast cluster ports` and return its exit status and what it wrote."""
    out, err = io.StringIO(), io.StringIO()
    return standfast.main(["cluster", "ports", *argv], out, err), out.getvalue(), err.getvalue()


@pytest.fixture(name="valid")
def _valid(tmp_path: Path) -> str:
    file = tmp_path / "cluster.conf"
    file.write_text(VALID, encoding="utf-8")
    return str(file)


def test_ports_are_shown(valid: str) -> None:
    status, out, err = run_ports(valid)
    assert (status, err) == (0, "")
    assert out.splitlines()[1].split("  ")[0] == "5405/udp"
    assert out.splitlines()[3].startswith("11111/tcp  every node  consoles ")


def test_port_of_fence_kdump_is_shown(tmp_path: Path) -> None:
    method = '><fence><method name="dump"><device name="dump"/></method></fence></clusternode></clusternodes>'
    device = '<fencedevices><fencedevice name="dump" agent="fence_kdump"/></fencedevices>'
    file = tmp_path / "cluster.conf"
    file.write_text(VALID.replace("/></clusternodes>", method + device), encoding="utf-8")
    (line,) = (line for line in run_ports(str(file))[1].splitlines() if "fence_kdump_nodes" in line)
    assert line.startswith("7410/udp")


def test_file_against_the_rules_is_reported_with_its_line_and_exits_3(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text('<cluster name="c" config_version="1"/>\n', encoding="utf-8")
    assert run_ports(str(file)) == (3, "", f"{file}:1:1: error: no clusternodes [I13]\n")


def test_file_that_is_no_xml_exits_1(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text("<cluster", encoding="utf-8")
    assert run_ports(str(file))[:2] == (1, "")


def test_file_that_is_not_there_exits_255(tmp_path: Path) -> None:
    missing = tmp_path / "none"
    assert run_ports(str(missing)) == (
        255,
        "",
        f"{missing}: No such file or directory; specify a readable file\n",
    )


def test_without_a_name_this_nodes_file_is_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("STANDFAST_PREFIX", str(tmp_path))
    assert f"{tmp_path}/etc/cluster/cluster.conf: No such file" in run_ports()[2]


@pytest.mark.parametrize(
    ("argv", "words"),
    [
        (("a", "b"), "standfast cluster ports: unexpected argument"),
        (("--json", "--nftables"), "cannot be combined with"),
        (("--xml",), 'standfast cluster ports: unknown option "--xml"'),
    ],
)
def test_wrong_usage_is_reported_and_exits_255(argv: tuple[str, ...], words: str) -> None:
    status, out, err = run_ports(*argv)
    assert (status, out, words in err, "usage: standfast cluster ports" in err) == (255, "", True, True)


@pytest.mark.parametrize("form", ["--nftables", "--firewalld"])
def test_no_rules_are_printed_if_they_would_lack_a_node(tmp_path: Path, form: str) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text(VALID.replace("10.1.4.201", "localhost"), encoding="utf-8")
    status, out, err = run_ports(form, str(file))
    assert (status, out, '"localhost" has no address that other nodes can reach' in err) == (1, "", True)


def test_rules_for_migration_drop_no_ssh(tmp_path: Path) -> None:
    file = tmp_path / "cluster.conf"
    file.write_text(VALID.replace("</cluster>", '<rm><vm name="v"/></rm></cluster>'), encoding="utf-8")
    rules = run_ports("--nftables", str(file))[1]
    assert ("dport 22 accept" in rules, "dport 22 drop" in rules) == (True, False)


def test_help_is_printed() -> None:
    status, out, err = run_ports("--help")
    assert (status, "--nftables" in out, err) == (0, True, "")


@pytest.mark.parametrize("form", [(), ("--json",), ("--nftables",), ("--firewalld",)])
def test_port_of_the_metrics_is_there_only_for_who_asks(valid: str, form: tuple[str, ...]) -> None:
    without, asked = run_ports(*form, valid)[1], run_ports("--metrics", *form, valid)[1]
    assert ("16852" in without, "16852" in asked, asked[:4]) == (False, True, without[:4])


@pytest.mark.parametrize(
    ("resource", "rule"),
    [
        ('<postgresql-replica name="p" port="5433"/>', "input tcp dport 5433 accept"),
        (
            '<postgresql-replica name="p" port="x" health_port="8008"/>',
            "# For load balancers: tcp dport 8008",
        ),
        ('<vm name="v"/>', "{ 10.1.4.201 } tcp dport 49152-49215 accept"),
        ('<vm name="v" migration_uri="qemu://%s/system"/>', "{ 10.1.4.201 } tcp dport 16514 accept"),
        (
            '<vm name="v" migration_uri="qemu+ssh://root@%s:2222/system"/>',
            "{ 10.1.4.201 } tcp dport 2222 accept",
        ),
        ('<nfsserver name="n" statdport="662"/>', "# For NFSv3 clients: udp dport 662"),
        ('<iscsi-export name="i" portal="10.0.0.1"/>', "{ 10.1.4.201 } tcp dport 3260 accept"),
        (
            '<ip address="10.0.0.1/24"/><endpoint name="e" url="https://10.0.0.1/"/>',
            "input tcp dport 443 accept",
        ),
        ('<endpoint name="e" tcp="shop.example:81"/>', "# On shop.example: tcp dport 81"),
        ('<drbd name="d" resource="r0"/>', "{ 10.1.4.201, 192.168.9.1 } tcp dport 7789 accept"),
        ('<drbd name="d" resource="r0"/>', '"lo" tcp dport 7789 drop'),
        ('<ocf.heartbeat.galera name="g"/>', '"lo" tcp dport 4567 drop'),
        ('<drbd name="d" resource="r1"/>', 'the port of DRBD resource "r1" is unknown here'),
    ],
)
def test_ports_of_workloads_are_listed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, resource: str, rule: str
) -> None:
    file, drbdadm = tmp_path / "cluster.conf", tmp_path / "drbdadm"
    file.write_text(VALID.replace("</cluster>", f'<rm><service name="s">{resource}</service></rm></cluster>'))
    dump = '<config><resource name="r0"><host name="a"><address port="7789">192.168.9.1</address></host></resource></config>'
    drbdadm.write_text(f"#!/bin/sh\necho '{dump}'\n")
    drbdadm.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    status, out, err = run_ports("--nftables", str(file))
    assert status == 0, err
    assert rule in out + err
