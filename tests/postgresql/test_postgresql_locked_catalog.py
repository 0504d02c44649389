"""A primary fails while it holds a lock that every login needs, and all copies replay that lock."""

import subprocess
from pathlib import Path

from tests.contract.agents.postgresql_copies import MARKS, create_template, open_copies  # noqa: F401

pytestmark = MARKS


def test_copy_that_has_replayed_a_lock_on_logins_is_promoted_and_followed(template: Path) -> None:
    with open_copies(template) as (a, b):
        b.follow(a)
        a.synchronize(b)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        with (
            subprocess.Popen(a.build_psql(), user="postgres", cwd="/", **pipes) as writer,
            subprocess.Popen(a.build_psql(), user="postgres", cwd="/", **pipes) as locker,
        ):

            def execute(session: subprocess.Popen[str], statements: str) -> int:
                print(
                    f"{statements}; select pg_current_wal_flush_lsn() - '0/0';",
                    file=session.stdin,
                    flush=True,
                )
                return int(session.stdout.readline())

            before = execute(writer, "set synchronous_commit = remote_apply; insert into t values (1)")
            execute(locker, "begin; lock pg_authid")
            execute(writer, "insert into t values (2)")
            a.crash()

        b.give_order(requires_quorum=True, must_detach=True)
        position = b.wait_for(lambda report: report.is_detached).position
        a.call("start")
        assert a.detach().position >= position > before
        b.give_order(is_primary=True, wait_for=(a.node,), wait_count=1)
        b.call("promote")
        assert b.query("select sum(n) from t") == "3"
        assert (
            int(
                b.query(
                    "select split_part(pg_read_file('pg_wal/00000003.history'), E'\\t', -2)::pg_lsn - '0/0'"
                )
            )
            == position
        )
        a.follow(b)
        b.query("insert into t values (3)")
        a.await_rows("1 2 3")
