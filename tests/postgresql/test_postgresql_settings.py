"""`standfast replica set` with real servers."""

import json
import shutil
from pathlib import Path

import pytest
from lxml import html
from tests.console.browser import signed_in
from tests.console.test_console_bulk import await_end, confirm
from tests.contract.agents.postgresql_copies import create_template  # noqa: F401 - a fixture
from tests.postgresql.test_postgresql_recovery import open_primary
from tests.postgresql.test_postgresql_restore import open_site
from tests.processes.agents.ocf_cluster import MARKS, WAIT_S_MAX
from tests.support.waiting import eventually

from standfast.errors import RefusedError
from standfast.lab.console import start_console
from standfast.wire.steps.replacements import DataAction

pytestmark = MARKS

INVALID = (
    ("work_mem", "much", 'invalid value for parameter "work_mem"'),
    ("wrok_mem", "1", 'unrecognized configuration parameter "wrok_mem"$'),
    ("max_connections", "1", "must be less than"),
    ("shared_preload_libraries", "absent", 'could not access file "absent"'),
    ("session_preload_libraries", "absent", 'could not access file "absent"'),
    ("local_preload_libraries", "absent", "plugins/absent"),
    ("ssl_ciphers", "bogus", "selects no cipher"),
    ("shared_buffers", "7TB", "MiB of shared memory"),
    ("ssl_cert_file", "absent.crt", "cannot read absent.crt"),
    ("fsync", "off", "the cluster manages fsync"),
)


@pytest.mark.system
def test_only_settings_with_which_the_server_works_are_written(template: Path) -> None:
    preload = "shared_preload_libraries = pg_stat_statements\n"
    with open_primary(template, lambda copy: copy.write_include("preload.conf", preload)) as primary:
        before = (file := primary.copy.data / "postgresql.auto.conf").read_text()
        for name, value, error in INVALID:
            with pytest.raises(RefusedError, match=error):
                primary.run(DataAction.CHECK_SETTINGS, settings={name: value})
        with pytest.raises(RefusedError, match="rejects the value of pg_stat_statements"):
            primary.run(DataAction.WRITE_SETTINGS, settings={"pg_stat_statements.track": "some"})
        assert file.read_text() == before

        primary.copy.write_include("a.local.conf", "work_mem = 5MB\njit = off\n")
        facts = primary.run(DataAction.CHECK_SETTINGS, settings={"work_mem": "6MB", "jit": "off"}).settings
        assert facts.local_files == {"work_mem": str(primary.copy.config / "conf.d/a.local.conf")}

        settings = {"app.note": "it's \\n", "app.password": "hidden"}
        assert "hidden" not in str(primary.run(DataAction.WRITE_SETTINGS, settings=settings))
        eventually(
            lambda: primary.copy.query("select current_setting('app.note', true)") == settings["app.note"]
        )


def test_settings_and_their_history_survive_a_switchover() -> None:
    with open_site() as site:
        site.start()
        assert "could lose writes" in site.refuse("standfast replica set synchronous_commit=off")
        assert "node1: PostgreSQL rejects" in site.refuse(
            "standfast replica set work_mem=7MB wal_level=minimal"
        )
        change = "standfast replica set work_mem=9MB max_files_per_process=500"
        assert "To apply max_files_per_process, run" in site.run(change)
        assert "Nothing was changed" in site.run(change)
        eventually(lambda: "Restart pending on node2: max_files" in site.run("standfast replica settings"))
        site.wait_until_eligible("node2")
        site.run("standfast service move db node2")
        site.wait_until_safe()
        assert site.query("show work_mem", node="node2") == "9MB"

        shutil.copytree(
            Path(__file__).parents[2] / "ansible", site.share / "ansible_collections/standfast/ha"
        )
        arguments = json.dumps({"settings": {"work_mem": None, "jit": False}})
        ansible = f"LC_ALL=C.UTF-8 ANSIBLE_COLLECTIONS_PATH={site.share} ansible localhost"
        assert "CHANGED" in site.run(
            f"{ansible} -m standfast.ha.postgresql_settings -a '{arguments}' </dev/null 2>&1 | cat"
        )
        site.pair("node2", "node1")  # the console runs the command on the primary's node
        admin = signed_in(site.cluster.lab.place.directory / "console", [start_console(site.cluster.lab)])
        page = "/clusters/ocf/do/database-set?name=service:db&setting=lock_timeout&value=9s&preview=yes"
        assert eventually(lambda: "set lock_timeout to" in admin.get(page).text, within_s=WAIT_S_MAX)
        for path in (page, "/clusters/ocf/do/database-settings?name=service:db"):
            task = await_end(admin, confirm(admin, html.fromstring(admin.get(path).text).find(".//article")))
            assert task["state"] == "done", task

        found = json.loads(site.run("standfast replica settings --json"))["settings"]
        assert found["values"] == {"max_files_per_process": "500", "jit": "off", "lock_timeout": "9s"}
        assert [one["new"] for one in found["history"]] == ["500", "9MB", "off", None, "9s"]
        assert "by the console" in found["history"][-1]["user"]
