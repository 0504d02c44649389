"""The manual's two commands on three booted machines without a fence device, then a power loss and a switchover."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.corosync.administered import boot_with_ssh, get_ssh_key
from tests.corosync.booted import BootedMachine, some_machines
from tests.manual.pages import read_example
from tests.postgresql.test_postgresql_units import ADDRESS, DEBIAN, RED_HAT, Layout, boot, query, shell
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX
from tests.support.postgresql_versions import find_new_bindir
from tests.support.waiting import eventually

pytestmark = MARKS


def build_new_layout() -> Layout:
    bindir = str(find_new_bindir())
    install, create = (script.replace(RED_HAT.bindir, bindir) for script in (RED_HAT.install, RED_HAT.create))
    return replace(RED_HAT, bindir=bindir, install=install, create=create)


def await_health(machine: BootedMachine) -> None:
    def is_healthy() -> bool:
        text = machine.run("standfast", "replica", "status").stdout
        return (
            text.count("sync standby") == 2
            and "Failover safe" in text
            and not machine.run("standfast", "status").returncode
        )

    eventually(is_healthy, what="a healthy cluster", within_s=WAIT_S_MAX)


@pytest.mark.parametrize("version", ["distribution", "newest"])
def test_database_survives_a_power_loss(version: str, tmp_path: Path) -> None:
    layout = DEBIAN if version == "distribution" else build_new_layout()
    with some_machines(3) as machines:
        first, _, client = machines
        for machine in machines:
            machine.install_free()
            boot_with_ssh(machine, get_ssh_key(tmp_path / "key"))
            shell(machine, f"pg_dropcluster 15 main\n{layout.install}")
        shell(first, f"{layout.create}\necho 'host all postgres samenet trust' >>{layout.config}/pg_hba.conf")
        query(first, layout, "create table t (n int primary key)")

        def insert(row: int) -> str | None:
            statement = (
                f"insert into t values ({row}) on conflict do nothing; select array_agg(n order by n) from t"
            )
            return query(client, layout, statement, f"host={ADDRESS} connect_timeout=2")

        commands = read_example("postgresql-unfenced").replace("10.1.4.150", f"{ADDRESS} --yes")
        assert "reads with old data" in shell(first, f"exec 2>&1\n{commands}")
        await_health(client)
        assert insert(1) == "{1}"

        first.close()
        assert eventually(lambda: insert(2), what="the failover") == "{1,2}"
        status = client.run("standfast", "status").stdout
        assert "fence confirm" not in status, status

        boot(first)
        await_health(client)
        shell(client, "standfast service move postgresql vapp1")
        assert eventually(lambda: insert(3), what="the switchover") == "{1,2,3}"
        assert query(first, layout, "select pg_is_in_recovery()") == "f"
