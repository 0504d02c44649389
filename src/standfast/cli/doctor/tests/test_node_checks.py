"""What the doctor finds, for each thing that it looks at on a node."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.cli.doctor.findings import Finding, Grade
from standfast.cli.doctor.machine_checks import MachineFacts
from standfast.cli.doctor.node_checks import (
    CHECKS,
    CorosyncKeyInfo,
    NodeFacts,
    PortListener,
    check_agents,
    check_clock,
    check_conf,
    check_corosync_version_and_key,
    check_daemon,
    check_daemon_version_current,
    check_fencing_configured,
    check_membership_in_conf,
    check_memory_protection,
    check_operator_group,
    check_ports,
    check_shutdown_delay,
    check_start_at_boot,
    check_systemd_watchdog,
    check_watchdog,
)
from standfast.cli.doctor.storage_checks import check_storage_requirements
from standfast.cli.doctor.tests.well_node import AWAY, CONF, MANUAL, REPORT, UNFENCED, WELL
from standfast.cli.tests.daemon_double import STATUS
from standfast.conf.load import load
from standfast.linux import dlm
from standfast.linux.distribution import Distribution
from standfast.wire.health import Place, Problem, Severity

Check = Callable[[NodeFacts], Iterator[Finding]]


def test_node_that_is_healthy_has_nothing_but_good_findings() -> None:
    findings = [finding for check in CHECKS for finding in check(WELL)]
    assert {finding.grade for finding in findings} == {Grade.OK}
    assert {finding.subject for finding in findings} == {
        "cluster.conf",
        "this node",
        "daemon",
        "resource agents",
        "fence agents",
        "fencing",
        "watchdog",
        "memory",
        "start at boot",
        "shutdown",
        "corosync",
        "corosync key",
        "ports",
        "disks",
        "group",
        "clock",
    }


@pytest.mark.parametrize(
    ("check", "facts", "grade", "what", "cure"),
    [
        (
            check_conf,
            replace(WELL, conf=None, conf_error=FileNotFoundError(2, "Not here")),
            "error",
            "cluster.conf: Not here",
            "standfast cluster setup",
        ),
        (
            check_conf,
            replace(WELL, conf=load("c", b"<x/>")),
            "error",
            "c:1:1: error",
            "Check that it is the right file",
        ),
        (
            check_conf,
            replace(WELL, conf=load("c", b""), restore_hint="cp old new"),
            "error",
            "/etc/cluster/cluster.conf cannot be used",
            "cp old new",
        ),
        (
            check_membership_in_conf,
            replace(AWAY, hostname="other"),
            "error",
            '"other" is not among the configured nodes: vapp2, vapp1',
            "standfast node add",
        ),
        (
            check_membership_in_conf,
            replace(AWAY, wanted_name="x"),
            "error",
            '"x" is not among the configured nodes:',
            "--name",
        ),
        (check_membership_in_conf, replace(AWAY, hostname="vapp2"), "ok", "vapp2, node id 1", ""),
        (
            check_membership_in_conf,
            replace(WELL, status=replace(STATUS, config_version=4)),
            "warning",
            "version 4 is active, but the file has version 5",
            "standfast config apply",
        ),
        (
            check_membership_in_conf,
            replace(WELL, has_drifted=True),
            "warning",
            "/etc/cluster/cluster.conf differs from the active version 5 but has the same number, so it is ignored",
            "standfast config diff",
        ),
        (check_daemon, AWAY, "error", "the daemon is not running", "standfast node start"),
        (
            check_daemon,
            replace(WELL, status=replace(STATUS, quorate=False)),
            "error",
            "no quorum (synced,",
            "start more nodes",
        ),
        (
            check_daemon,
            replace(WELL, status=replace(STATUS, synced=False)),
            "warning",
            "not synchronized",
            "logs of all nodes",
        ),
        (
            check_daemon,
            replace(
                WELL,
                status=replace(
                    STATUS,
                    problems=(Problem(severity=Severity.DOWN, text="vapp2 waits", place=Place("fencing")),),
                ),
            ),
            "error",
            "vapp2 waits",
            "standfast status",
        ),
        (
            check_watchdog,
            replace(AWAY, watchdog_devices=()),
            "warning",
            "no watchdog device",
            "STANDFAST_WATCHDOG_MODULE=softdog",
        ),
        (
            check_start_at_boot,
            replace(WELL, unit_state="disabled"),
            "warning",
            "the daemon's unit is disabled",
            "systemctl enable standfastd",
        ),
        (
            check_start_at_boot,
            replace(WELL, unit_state=""),
            "warning",
            "has no systemd unit",
            "install its unit",
        ),
        (
            check_daemon_version_current,
            replace(WELL, version="0.1.20270101.0.1"),
            "warning",
            "the daemon still runs an earlier release, but 0.1.20270101.0.1 is installed",
            "standfast node restart-daemon",
        ),
        (
            check_shutdown_delay,
            replace(WELL, report=replace(REPORT, shutdown_wait_s=5.0)),
            "warning",
            "waits only 5 s for this node's services",
            "install systemd/logind.conf.d/zz-standfast.conf",
        ),
        (
            check_shutdown_delay,
            replace(WELL, report=replace(REPORT, shutdown_wait_s=30.0), delay_file="/etc/systemd/a.conf"),
            "warning",
            "the limit is set in /etc/systemd/a.conf",
            "raise InhibitDelayMaxSec= there, or install",
        ),
        (
            check_shutdown_delay,
            replace(WELL, report=replace(REPORT, shutdown_wait_s=0.0)),
            "warning",
            "does not wait for this node's services",
            "systemd-logind is running",
        ),
        (
            check_watchdog,
            replace(WELL, report=replace(REPORT, watchdog="")),
            "warning",
            "/dev/watchdog exists but is not used",
            "STANDFAST_WATCHDOG=/dev/watchdog",
        ),
        (
            check_watchdog,
            replace(WELL, watchdog_devices=(), report=replace(REPORT, watchdog="")),
            "warning",
            "no watchdog device found",
            "STANDFAST_WATCHDOG=/dev/watchdog and STANDFAST_WATCHDOG_MODULE=softdog",
        ),
        (
            check_watchdog,
            replace(WELL, report=replace(REPORT, is_petted=False)),
            "error",
            "about to be reset",
            "daemon's log",
        ),
        (
            check_memory_protection,
            replace(WELL, report=replace(REPORT, memory_refusal="Operation not permitted", oom_score_adj=0)),
            "warning",
            "not locked (Operation not permitted); its oom_score_adj is 0",
            "as root",
        ),
        (
            check_ports,
            replace(WELL, listeners=(PortListener(5405, "udp", "named"),)),
            "error",
            "5405/udp is used by named",
            "stop",
        ),
        (
            check_ports,
            replace(WELL, listeners=(PortListener(5405, "udp", ""),)),
            "warning",
            "only root can see",
            "as root",
        ),
        (
            check_operator_group,
            replace(WELL, has_group=False),
            "warning",
            "standfast do not exist",
            "groupadd",
        ),
        (check_agents, replace(WELL, agent_files=None), "ok", "built-in agents", ""),
        (
            check_agents,
            replace(WELL, fence_agents=(("fence_x", ""),)),
            "error",
            "fence_x is not installed",
            "apt-get install",
        ),
        (
            check_fencing_configured,
            replace(WELL, conf=load("c", UNFENCED.encode())),
            "error",
            "vapp1 has no fence method",
            "standfast fence device add",
        ),
        (
            check_fencing_configured,
            replace(WELL, conf=load("c", MANUAL.encode())),
            "warning",
            "vapp1 has only manual fencing",
            "real",
        ),
        (check_clock, replace(WELL, clock_synced=False), "warning", "not synchronized", "chrony"),
        (check_clock, replace(WELL, clock_synced=None), "warning", "does not report", "timedatectl"),
        (
            check_corosync_version_and_key,
            replace(WELL, corosync_version=""),
            "error",
            "not installed",
            "apt-get install corosync",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, corosync_version=None),
            "error",
            "cannot determine",
            "corosync -v",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, corosync_version="2.4.5"),
            "error",
            "version 2.4.5 is installed, but 3 is required",
            "upgrade",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, key=CorosyncKeyInfo(path="/k", refusal="Not here")),
            "error",
            "/k: Not here",
            "standfast cluster keygen",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, key=CorosyncKeyInfo(path="/k", length=127)),
            "error",
            "127 bytes",
            "standfast cluster keygen",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, key=CorosyncKeyInfo(path="/k", length=4097)),
            "error",
            "4097 bytes",
            "standfast cluster keygen",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, key=CorosyncKeyInfo(path="/k", mode=0o640, length=128)),
            "error",
            "mode 0640",
            "chmod 600 /k",
        ),
        (
            check_corosync_version_and_key,
            replace(WELL, key=CorosyncKeyInfo(path="/k", uid=5, length=4096)),
            "error",
            "user 5",
            "chown root /k",
        ),
    ],
)
def test_fault_is_found_with_its_remedy(
    check: Check, facts: NodeFacts, grade: str, what: str, cure: str
) -> None:
    found = [f for f in check(facts) if f.grade == grade and what in f.what and cure in f.cure]
    assert found, list(check(facts))


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: str(check.__name__))
def test_every_fault_comes_with_something_to_do(check: Check) -> None:
    nothing = replace(
        AWAY,
        conf=None,
        conf_error=FileNotFoundError(2, "gone"),
        watchdog_devices=(),
        has_group=False,
        clock_synced=None,
        corosync_version="",
        key=CorosyncKeyInfo(path="/k", refusal="gone"),
    )
    assert all(finding.cure for finding in check(nothing) if finding.grade is not Grade.OK)


@pytest.mark.parametrize(
    ("name", "told"),
    [
        ("zz-standfast.conf", "logind has not read"),
        ("zzz-site.conf", "is set in /etc/systemd/logind.conf.d/zzz-site.conf"),
    ],
)
def test_setting_for_logind_is_not_to_be_installed_where_that_cannot_help(name: str, told: str) -> None:
    file = f"/etc/systemd/logind.conf.d/{name}"
    (found,) = check_shutdown_delay(
        replace(WELL, report=replace(REPORT, shutdown_wait_s=30.0), delay_file=file)
    )
    assert (told in found.what, "install" in found.cure) == (True, False)
    assert found.cure.endswith("systemctl restart systemd-logind; standfast node restart-daemon")


def test_single_node_needs_no_fence_device() -> None:
    alone = b'<cluster name="c" config_version="1"><clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>'
    assert list(check_fencing_configured(replace(WELL, conf=load("c", alone)))) == []


def test_node_whose_engine_is_another_needs_no_corosync() -> None:
    facts = replace(WELL, report=replace(REPORT, engine="local"), corosync_version="", key=None)
    assert [*check_corosync_version_and_key(facts), *check_ports(facts)] == []


@pytest.mark.parametrize(
    ("facts", "what"),
    [
        (AWAY, "needs a watchdog, but none is set"),
        (replace(WELL, report=replace(REPORT, watchdog="")), "needs a watchdog, but none is set"),
        (replace(AWAY, watchdog_setting="/dev/watchdog", watchdog_devices=()), "no watchdog device found"),
        (replace(AWAY, watchdog_setting="none"), "none is set"),
    ],
)
def test_missing_watchdog_is_an_error_with_self_fencing(facts: NodeFacts, what: str) -> None:
    disk = '"fence_disk" devices="/dev/x" uuids="3f2a9c1e-5b7d-4e08-9a64-0c1d2e3f4a5b"'
    conf = load("c", CONF.replace('"fence_vmware_vi"', disk).encode())
    (finding,) = check_watchdog(replace(facts, conf=conf))
    assert (finding.grade, what in finding.what) == (Grade.ERROR, True)


@pytest.mark.skipif(Path("/sys/module/dlm").exists(), reason="this kernel has loaded the module")
def test_missing_kernel_module_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("dlm_controld", "modprobe"):
        (tmp_path / name).symlink_to("/bin/false")
    monkeypatch.setattr(dlm, "FULL_PATH", str(tmp_path))
    cluster = load("c", CONF.replace("<cman", '<dlm enabled="1"/><cman').encode()).cluster
    facts = replace(WELL, storage_requirements=tuple(check_storage_requirements(cluster)))
    (error,) = (finding for check in CHECKS for finding in check(facts) if finding.grade is Grade.ERROR)
    assert error.what.endswith("has no module dlm")


@pytest.mark.parametrize(("device", "count"), [("/dev/watchdog0", 1), ("/dev/watchdog1", 0), ("", 0)])
def test_systemd_must_not_use_the_same_watchdog(device: str, count: int) -> None:
    findings = check_systemd_watchdog(replace(WELL, systemd_watchdog=device))
    assert ["RuntimeWatchdogSec=0" in finding.cure for finding in findings] == [True] * count


def test_file_that_the_user_may_not_read_is_not_to_be_replaced() -> None:
    facts = replace(
        WELL, conf=None, conf_error=PermissionError(13, "Permission denied"), restore_hint="cp old new"
    )
    (finding,) = check_conf(facts)
    assert (finding.grade, finding.cure) == ("warning", "run this command as root to check it")


def test_remedies_are_for_the_nodes_distribution() -> None:
    rhel = MachineFacts(distribution=Distribution("dnf", 9), programs=(("snmpget", "snmp"),))
    facts = replace(
        WELL, machine=rhel, clock_synced=False, corosync_version="", fence_agents=(("fence_apc", ""),)
    )
    assert [one.cure for check in CHECKS for one in check(facts) if one.grade is not Grade.OK] == [
        "dnf install fence-agents-all, or correct the name fence_apc in cluster.conf",
        "dnf install corosync",
        "dnf install chrony",
        "dnf install net-snmp-utils",
    ]


@pytest.mark.parametrize("can_use_watchdog", [False, True])
def test_watchdog_fencing_is_offered_only_where_it_can_work(can_use_watchdog: bool) -> None:
    facts = replace(WELL, conf=load("c", UNFENCED.encode()), can_use_watchdog=can_use_watchdog)
    (remedy,) = {finding.cure for finding in check_conf(facts) if "no method" in finding.what}
    assert ("fence watchdog enable" in remedy) == can_use_watchdog
