"""The main operations on the realistic database, as a short check of the version in POSTGRESQL_BINDIR."""

from pathlib import Path

from tests.postgresql.test_postgresql_cluster import ADDRESS
from tests.postgresql.test_postgresql_lifecycle import ADOPT, open_shop
from tests.processes.agents.ocf_cluster import MARKS
from tests.support.postgresql_versions import provide_new_bindir  # noqa: F401 - a fixture

pytestmark = MARKS


def test_database_is_adopted_switched_over_failed_over_restored_and_upgraded(new_bindir: Path) -> None:
    with open_shop(new_bindir) as shop:
        shop.run(f"{ADOPT} --yes", "standfast replica set work_mem=9MB")
        shop.await_copies()
        shop.write()
        shop.move_primary("node2")
        shop.lose_second_node()
        shop.restore()
        shop.run("standfast replica confirm db --yes")
        if shop.can_upgrade:
            shop.upgrade()
        assert shop.query("show work_mem", node=ADDRESS) == "9MB"
