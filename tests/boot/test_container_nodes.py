"""Two container nodes boot the real image from a real boot server, and keep their settings across a power outage."""

import pytest
from tests.boot.core import reason_against
from tests.boot.diskless_site import open_diskless_site

pytestmark = [
    pytest.mark.lab,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]


def test_alerts_from_one_node_reach_the_other_and_survive_a_power_outage() -> None:
    with open_diskless_site(2) as site:
        assert site.request_identity("vapp1") == "403"
        site.run("vapp1", "standfast alert add webhook url=http://10.1.4.50:9000/ --yes")
        site.await_stored("/etc/cluster/alerts.toml")
        site.cut_all_power()
        site.switch_on()
        site.await_service()
        assert "10.1.4.50:9000" in site.run(
            "vapp2", "systemctl is-active standfast-alerts; cat /etc/cluster/alerts.toml"
        )
