"""`standfast replica create` makes an empty database or the clone of a backup, and changes nothing if it cannot."""

from pathlib import Path

import pytest
from msgspec.structs import replace
from tests.contract.agents.postgresql_copies import (
    Copy,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    run_as_postgres,
)
from tests.postgresql.test_postgresql_adoption import DATA, SQL, open_lab, read_refusal
from tests.processes.agents.ocf_cluster import MARKS

from standfast.errors import RefusedError
from standfast.steps.replacement_step import run_step
from standfast.wire.replica_agent import ReplicaState
from standfast.wire.steps.replacements import DataAction, DataFacts, Recovery, ReplaceData

pytestmark = MARKS

CREATE = "standfast replica create postgresql --replicas vapp2"


def finish_step(step: ReplaceData) -> DataFacts:
    while not (facts := run_step(step).data).is_done:
        pass
    return facts


def build_creation(copy: Copy, **fields: object) -> ReplaceData:
    parameters = {name: value for name, value in copy.parameters.items() if name != "password"}
    return ReplaceData(
        action=DataAction.CREATE, parameters=parameters | {"name": copy.node}, token="ab", **fields
    )


def test_new_database_replaces_the_unused_one_of_the_package() -> None:
    with open_lab(2) as cluster:
        cluster.run("vapp1", f"{SQL} 'create table mine ()'")
        assert "holds another database" in read_refusal(cluster, CREATE)
        cluster.run("vapp1", f"{SQL} 'drop table mine' -c checkpoint")
        output = cluster.run("vapp1", f"! {CREATE} --initdb=--locale=missing --yes 2>&1")
        assert "initdb failed" in output
        assert cluster.run("vapp1", f"{SQL} 'show data_checksums'", f"test ! -e {DATA}.unused") == "off"

        output = cluster.run("vapp1", f"{CREATE} --initdb=--wal-segsize=1 --yes 2>&1")
        assert "a failover would lose no acknowledged write" in output
        cluster.run("vapp1", f"{SQL} 'create table t as select 1'", "standfast service move postgresql vapp2")
        shown = cluster.run(
            "vapp2", f"{SQL} 'insert into t values (2)' -c 'show data_checksums' -c 'table t'"
        )
        assert shown.split() == ["on", "1", "2"]


@pytest.mark.system
def test_clone_of_a_backup_leaves_the_archive_and_the_publishers_of_its_original_alone(
    template: Path,
) -> None:
    def archive_wal(copy: Copy) -> None:
        if copy.data.exists():
            run_as_postgres("mkdir", archive := copy.folder / "archive")
            commands = f"archive_command = 'cp %p {archive}/%f'\nrestore_command = 'cp {archive}/%f %p'\n"
            copy.write_include("archive.conf", f"archive_mode = on\n{commands}")

    with open_copies(template, layout="redhat", prepare=archive_wal) as (original, clone):
        original.query(
            "insert into t values (1)",
            "create subscription s connection 'host=/missing' publication p with (connect = false)",
            "alter subscription s enable",
        )
        clone.call("stop")
        command = f"{original.bindir}/pg_basebackup -h {original.folder} -p 15432 -c fast -N -D %p"
        step = build_creation(clone, recovery=Recovery(command=command))
        identity = finish_step(step).identity
        assert identity == f"{original.order.identity}/ab"
        finish_step(replace(step, action=DataAction.INSTALL, identity=identity))
        clone.order = replace(clone.order, identity=identity, nodes=(clone.node,))
        clone.call("start")
        clone.promote()
        clone.query("insert into t values (2)", "select pg_switch_wal()")
        timeline = int(clone.reach(ReplicaState.PRIMARY).history[-1].name)
        shown = clone.query(
            "table t", "show archive_mode", "select subenabled, subslotname from pg_subscription"
        )
        assert shown.split() == ["1", "2", "off", "f|"]
        assert timeline > 3
        assert not [*original.folder.glob("archive/0000000[3-9]*")]


def test_failed_creation_deletes_only_its_own_data(template: Path) -> None:
    with open_copies(template) as (other, new):
        for copy in (other, new):
            copy.call("stop")
        with pytest.raises(RefusedError, match="has not restored a data directory"):
            finish_step(build_creation(new, recovery=Recovery(command="true %p")))
        step = build_creation(new, initdb_options=("--wal-segsize=1",))
        finish_step(replace(step, action=DataAction.INSTALL, identity=finish_step(step).identity))
        assert (new.data / "standby.signal").exists()
        for copy in (other, new):
            finish_step(replace(build_creation(copy), action=DataAction.UNDO_CREATE))
        assert ((other.data / "PG_VERSION").exists(), new.data.exists()) == (True, False)
