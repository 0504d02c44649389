"""The agent reads the control file as each version's own program does, and refuses the formats that it does not know."""

import struct
from pathlib import Path

import pytest
from tests.contract.agents.postgresql_copies import (
    BINDIR,
    MARKS,
    create_template,  # noqa: F401 - a fixture
    open_copies,
    open_template,
)
from tests.postgresql.open_work import Crash, check_failover
from tests.support.postgresql_versions import find_experimental_bindir, find_new_bindir

from standfast.agents.postgresql.instance import Instance, switch_user
from standfast.agents.postgresql.timelines import parse_lsn

pytestmark = MARKS

VERSIONS = {"distribution": lambda: BINDIR, "new": find_new_bindir, "experimental": find_experimental_bindir}


@pytest.mark.parametrize("version", VERSIONS)
def test_control_file_of_a_standby_matches_pg_controldata(version: str) -> None:
    with open_template(str(VERSIONS[version]())) as template, open_copies(template) as (a, b):
        b.follow(a)
        a.query("insert into t values (1)")
        b.await_rows("1")
        b.call("stop")
        instance = Instance(b.environment("postgresql-replica", **b.parameters))
        with switch_user(instance.account):
            control, expected = instance.read_control_file(), instance.read_control_data()
        assert control.redo == parse_lsn(expected["Latest checkpoint's REDO location"])
        assert control.recovery_point == parse_lsn(expected["Minimum recovery ending location"])
        assert control.recovery_timeline == int(expected["Min recovery ending loc's timeline"])
        assert (control.is_in_recovery, control.awaits_backup_end) == (True, False)


@pytest.mark.parametrize("version", ["new", "experimental"])
@pytest.mark.parametrize("tail", ["commit", "incomplete"])
def test_copy_that_answers_no_query_is_promoted_from_its_files(version: str, tail: str) -> None:
    with open_template(str(VERSIONS[version]())) as template:
        check_failover(template, Crash(lock="pg_statistic", tail=tail))


def test_data_of_an_untested_format_are_not_started(template: Path) -> None:
    with open_copies(template, 1) as (a,):
        a.call("stop")
        with (a.data / "global/pg_control").open("r+b") as control:
            control.seek(8)
            control.write(struct.pack("=I", 1902))  # a beta of version 19
        assert "pg_control version 1902 is not supported" in a.call("start", 5)
        (a.data / "PG_VERSION").write_text("20\n")
        assert "PostgreSQL 20 is not supported" in a.call("start", 5)
