"""Replicated PostgreSQL goes from the previous release's package to this one and back, while a client writes."""

import json
import re
from pathlib import Path

import pytest
from tests.corosync.administered import build_package, build_previous_package
from tests.corosync.booted import CONF, BootedMachine, some_machines
from tests.corosync.packaged import APT, YES, check_new_service, configure, prepare_machine, type_in
from tests.manual.pages import read_example
from tests.postgresql.test_postgresql_units import ADDRESS, DEBIAN, query, shell, wait_for_status
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX
from tests.support.releases import COMMITS, CURRENT
from tests.support.waiting import eventually

pytestmark = MARKS

PREVIOUS = max(COMMITS)
# One session, which ends at its first error and never reconnects.
WRITER = rf"""printf '%s\n' 'insert into t default values returning n \watch 0.1' |
    {DEBIAN.bindir}/psql -XAtqw -vON_ERROR_STOP=1 -h {ADDRESS} -U postgres >/run/acknowledged"""
LONGEST_PAUSE = (
    "select extract(epoch from max(pause)) from (select at - lag(at) over (order by n) as pause from t) p"
)
REPLICATION = "select pid, sync_state in ('sync', 'quorum') from pg_stat_replication order by pid"
UNFENCED_CONF = """<cluster name="booted" config_version="1">
  <totem token="3000"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/><clusternode name="vapp3" nodeid="3"/>
  </clusternodes>
  <rm/>
</cluster>
"""
CONFS = {"fencing": CONF.format(services=""), "quorum": UNFENCED_CONF}


@pytest.fixture(name="packages", scope="module")
def build_packages(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """Both packages, by their directories on a node."""
    previous = build_previous_package(tmp_path_factory.mktemp("previous"))
    return {"/root/previous": previous, "/root": build_package(tmp_path_factory.mktemp("dist"))}


def wait_for_cluster(machine: BootedMachine, count: int, protocol: int) -> None:
    """Wait until `count` nodes can run services, and use this protocol version."""
    show = ("sh", "-c", "sleep 1; clustat")
    eventually(
        lambda: machine.run(*show).stdout.count(", rgmanager") == count, what="all nodes", within_s=WAIT_S_MAX
    )
    assert json.loads(machine.run("standfast", "status", "--json").stdout)["protocol"] == protocol


def create_previous_cluster(machines: list[BootedMachine], packages: dict[str, Path], requires: str) -> None:
    """Install the previous release, and let it replicate a database whose primary is on the first node."""
    primary, *standbys = machines
    for machine in machines:
        prepare_machine(machine, packages)
        machine.power_on()
    for machine in machines:
        shell(machine, f"dpkg --install /root/previous/*.deb\npg_dropcluster 15 main\n{DEBIAN.install}")
        machine.write(APT, YES)  # permits upgrades
        configure(machine, CONFS[requires].replace('token="3000"', 'token="20000"'))
        shell(machine, "standfast node start --no-wait; systemctl enable --now standfast-ricci")
    wait_for_cluster(primary, len(machines), PREVIOUS)
    shell(primary, f"sed -i '1i host all postgres samenet trust' {DEBIAN.config}/pg_hba.conf")
    assert query(primary, DEBIAN, "create table t (n serial, at timestamptz default now())") == ""
    codes = {
        one.name: json.loads(one.must("standfast", "node", "pair", "--json"))["code"] for one in standbys
    }
    pairs = " ".join(f"--pair {name}={code}" for name, code in codes.items())
    options = f"--replicas {','.join(codes)} --address {ADDRESS} --requires {requires} {pairs}"
    shell(primary, f"standfast service adopt postgresql {options} --yes")
    wait_for_status(primary, "Failover safe")


def read_acknowledged(client: BootedMachine) -> list[str]:
    return re.findall(r"(?m)^[0-9]+$", client.seen("/run/acknowledged").read_text())


def wait_for_writes(client: BootedMachine, count: int) -> None:
    goal = len(read_acknowledged(client)) + count
    eventually(lambda: len(read_acknowledged(client)) >= goal, what="further writes", within_s=WAIT_S_MAX)


@pytest.mark.parametrize("requires", CONFS)
@pytest.mark.timeout(1500)
def test_one_session_writes_throughout_the_upgrade_and_the_downgrade(
    requires: str, packages: dict[str, Path], capsys: pytest.CaptureFixture[str]
) -> None:
    with some_machines(CONFS[requires].count("<clusternode ")) as machines:
        primary, standby = machines[:2]
        create_previous_cluster(machines, packages, requires)
        sender = query(primary, DEBIAN, REPLICATION)
        assert sender
        assert sender.count("|") == len(machines) - 1
        assert "|t" in sender
        logged = [len(machine.journal()) for machine in machines]
        standby.write("/run/acknowledged", "")
        standby.must("systemd-run", "--unit=writer", "--description=writer", "sh", "-c", WRITER)
        wait_for_writes(standby, 5)

        for command, protocols in (
            (read_example("upgrade-package"), (PREVIOUS, CURRENT)),
            ("dpkg --install previous/*.deb", (PREVIOUS, PREVIOUS)),
        ):
            for changed in reversed(machines):
                print(type_in(changed, command, "/root"))
                wait_for_cluster(changed, len(machines), protocols[changed is primary])
                if changed is standby:
                    check_new_service(standby, primary)
                wait_for_writes(standby, 400)  # longer than a monitor interval and than stall_timeout
                for machine in machines:
                    wait_for_status(machine, "Failover safe")
                assert query(primary, DEBIAN, REPLICATION) == sender
            others = ", ".join(machine.name for machine in machines[1:])
            assert f"{others}: same version" in primary.must("standfast", "cluster", "version")

        assert standby.unit("writer", "ActiveState") == "active"
        standby.must("systemctl", "stop", "writer")
        rows, pause_s = read_acknowledged(standby), float(query(primary, DEBIAN, LONGEST_PAUSE) or "inf")
        with capsys.disabled():
            print(f"{len(rows)} writes, at most {pause_s} s apart")
        assert pause_s < 10
        for machine, offset in zip(machines, logged, strict=True):
            journal = machine.journal()[offset:]
            found = re.findall(
                r".*(?:operation=(?:start|stop|promote|demote)|agent\.failed|Traceback).*", journal
            )
            assert [line for line in found if "service:extra" not in line] == []

        shell(primary, "standfast service move postgresql vapp2")
        wait_for_status(standby, "Failover safe")
        assert query(standby, DEBIAN, "select pg_is_in_recovery()") == "f"
        count = f"select count(*) from t where n in ({','.join(rows)})"
        assert query(primary, DEBIAN, count, "-h", ADDRESS) == str(len(rows))

        # The distribution's unit must not start a second server at the next boot.
        shell(primary, "standfast node stop; systemctl start postgresql postgresql@15-main || true")
        assert primary.run("pgrep", "-x", "postgres").stdout == ""
