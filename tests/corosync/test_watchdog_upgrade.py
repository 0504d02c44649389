"""Watchdog leases across a rolling upgrade and downgrade, in which the watchers of the previous release keep running."""

import pytest
from tests.corosync.mixed_rig import mixed_rig
from tests.support.releases import CURRENT, PREVIOUS
from tests.support.waiting import eventually

from standfast.lab.client_protocol import DaemonAction

pytestmark = [pytest.mark.lab, pytest.mark.long, pytest.mark.timeout(900)]


def test_upgrade_lengthens_a_short_lease_and_lets_maintenance_mode_disarm_it() -> None:
    with mixed_rig(PREVIOUS, totem="", watchdogs=True) as mixed:
        rig = mixed.rig

        def list_conditions() -> set[str]:
            return {item.condition for report in rig.status("vapp1").storage for item in report.items}

        mixed.typed("vapp1", "standfast fence watchdog enable --yes")
        mixed.typed("vapp1", "standfast fence device set watchdog lease_margin=4 --yes")
        version, owner = rig.config_version("vapp1"), rig.owner()
        server = rig.web_server(owner)

        mixed.install_all((CURRENT, CURRENT, PREVIOUS))
        assert "can reset it" in mixed.typed("vapp1", "standfast cluster maintenance on --yes 2>&1")
        mixed.typed("vapp1", "standfast cluster maintenance off --yes")
        assert rig.config_version("vapp1") == version

        mixed.install("vapp3", CURRENT)
        eventually(lambda: 'lease_margin="auto"' in rig.shell("vapp3", "cat /etc/cluster/cluster.conf"))
        mixed.typed("vapp1", "standfast cluster maintenance on --yes")
        assert (rig.config_version("vapp1"), list_conditions()) == (version + 1, {"inactive"})
        refusal = mixed.typed("vapp1", "! standfast cluster version --back-to 0.4.0 2>&1")
        assert "maintenance mode has disarmed the watchdogs" in refusal

        mixed.typed("vapp1", "standfast cluster maintenance off --yes")
        mixed.install("vapp3", PREVIOUS)
        eventually(lambda: list_conditions() == {"ok"})
        assert (rig.owner(), rig.web_server(owner)) == (owner, server)


def test_upgrade_with_a_full_stop_lengthens_a_short_lease_only_once() -> None:
    with mixed_rig(PREVIOUS, totem="", watchdogs=True) as mixed:
        rig, shorten = mixed.rig, "standfast fence device set watchdog lease_margin=4 --yes"

        def restart_cluster() -> None:
            for name in rig.names:
                rig.lab.operate_daemon(name, DaemonAction.STOP)
            mixed.start(CURRENT)
            mixed.all_take_part()
            rig.owner()

        def is_derived() -> bool:
            return 'lease_margin="auto"' in rig.shell("vapp3", "cat /etc/cluster/cluster.conf")

        mixed.typed("vapp1", "standfast fence watchdog enable --yes")
        mixed.typed("vapp1", shorten)
        restart_cluster()
        eventually(is_derived)

        mixed.typed("vapp1", shorten)
        restart_cluster()
        assert not is_derived()
