"""A failover between two booted machines whose platforms differ."""

from collections.abc import Sequence
from pathlib import Path

from tests.corosync.administered import BMC_PASSWORD, emulated_bmcs
from tests.corosync.booted import BootedMachine
from tests.corosync.packaged import type_in
from tests.support.waiting import eventually

SERVER = "/usr/bin/python3 -m http.server 80 --directory /etc"
TIMEOUT_S = 120.0
CONF = f"""<cluster name="shop" config_version="1">
  <cman two_node="1" expected_votes="1"/>
  <totem token="10000"/>
  <fence_daemon post_join_delay="600"/>
  <clusternodes>
    <clusternode name="vapp1" nodeid="1">
      <fence><method name="bmc"><device name="bmc" ip="10.77.0.11"/></method></fence>
    </clusternode>
    <clusternode name="vapp2" nodeid="2">
      <fence><method name="bmc"><device name="bmc" ip="10.77.0.12"/></method></fence>
    </clusternode>
  </clusternodes>
  <fencedevices>
    <fencedevice name="bmc" agent="fence_ipmilan" lanplus="1" cipher="3" username="admin" password="{BMC_PASSWORD}"/>
  </fencedevices>
</cluster>
"""


def check_failover(machines: Sequence[BootedMachine], directory: Path, resource: str) -> None:
    """Run a service on each node of a starting cluster, then require that vapp1 fences vapp2 and takes over.

    `resource` has the type and parameters of a resource that runs SERVER.
    """
    vapp1, vapp2 = machines

    def wait_for_page(owner: BootedMachine) -> None:
        eventually(
            lambda: owner.name in vapp1.run("curl", "-m5", "http://10.77.0.150/hostname").stdout,
            what=f"{owner.name} serves the page",
            within_s=TIMEOUT_S,
        )

    create = "standfast service create web --wait --resource ip address=10.77.0.150/24"
    with emulated_bmcs(machines, directory):
        eventually(
            lambda: (
                all(machine.unit("standfastd", "ActiveState") == "active" for machine in machines)
                and vapp2.run("clustat").stdout.count("Online") == 2
            ),
            what="both nodes are members",
            within_s=TIMEOUT_S,
        )
        assert "running on vapp1" in type_in(vapp1, f"{create} --resource {resource}")
        wait_for_page(vapp1)
        type_in(vapp1, "standfast service move web vapp2")
        wait_for_page(vapp2)
        vapp2.unplug()
        wait_for_page(vapp1)
        assert not vapp2.is_on
        assert "fence_ipmilan" in type_in(vapp1, "standfast why --node vapp2")
    for machine in machines:
        journal = machine.read_stored_journal("standfastd")
        assert "member.online" in journal
        assert not [word for word in ("diverge", "Traceback", "Scheduled restart") if word in journal]
