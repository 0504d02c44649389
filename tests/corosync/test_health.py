"""Lost redundancy on real corosync: a replaced key, a read-only disk, a replaced program and a stall."""

import json
import re

import pytest
from tests.corosync.machines import DOWN, Machine, add_service, machines, owner_of, short_folder, start_all
from tests.support.waiting import eventually

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]


def read_status(machine: Machine) -> str:
    return machine.run("standfast", "status").stdout


def await_status(machine: Machine, text: str) -> None:
    eventually(lambda: text in read_status(machine), what=f'"{text}" on {machine.name}')


def read_findings(machine: Machine) -> dict[str, dict[str, str]]:
    return {one["subject"]: one for one in json.loads(machine.run("standfast", "doctor", "--json").stdout)}


def test_replaced_key_is_reported_and_gets_no_node_fenced() -> None:
    with short_folder() as folder, machines(folder, 2) as pair:
        one, two = pair
        for machine in pair:
            machine.edit("<clusternodes>", '<fence_daemon post_join_delay="1"/><clusternodes>')
        start_all(pair)
        for machine in pair:
            eventually(lambda m=machine: "totem.standfast_key" in m.must("corosync-cmapctl"))
        one.key.unlink()
        assert "corosync still uses the old key" in one.must("standfast", "cluster", "keygen")
        two.key.write_bytes(one.key.read_bytes())
        one.must("standfast", "node", "restart-daemon")
        await_status(two, "vapp1: /etc/cluster/authkey is not the key that corosync uses")
        assert read_findings(one)["corosync key"]["grade"] != "ok"

        two.must(*DOWN)
        assert "vapp1 uses a different key" in two.refuses("standfast", "node", "start")
        two.must("corosync")  # bypasses that check, as a simultaneous start of both nodes does
        two.must("standfast", "node", "start", "--no-wait")
        await_status(two, "uses a different key from its peer")
        assert one.members() == ["vapp1"]

        one.must("corosync-cfgtool", "-R")
        eventually(lambda: one.members() == two.members() == ["vapp1", "vapp2"])
        eventually(lambda: "key" not in read_status(one))


@pytest.mark.long
def test_degraded_node_is_reported_everywhere_and_corosync_survives_a_read_only_disk() -> None:
    with short_folder() as folder, machines(folder, 3) as trio:
        one, two, three = trio
        for machine in trio:
            machine.conf.write_text(re.sub(r'token="\d+"', 'token="10000"', machine.conf.read_text()))
        add_service(trio)
        two.must("sh", "-ec", "mount -t tmpfs none /usr/local/sbin; cp /usr/sbin/corosync /usr/local/sbin")
        start_all(trio)
        eventually(lambda: owner_of(two))
        assert "no quorum" not in two.must("standfast", "forecast", "vapp3")
        two.must("rm", "/usr/local/sbin/corosync")
        one.must("sh", "-ec", "for d in corosync standfast; do mount -B -o ro /var/lib/$d /var/lib/$d; done")
        two.must("sh", "-ec", "p=$(pgrep -of standfast.node.daemo[n]); kill -STOP $p; sleep 3; kill -CONT $p")
        three.must("mkdir", "/var/lib/standfast/alerts")
        (three.root / "var/lib/standfast/alerts/failures.json").write_text('{"mail": "refused"}')

        await_status(two, "vapp3: alert delivery to mail fails: refused")
        await_status(three, "vapp1: /var/lib/standfast is not writable: Read-only file system")
        await_status(three, "vapp2: a restart of corosync is due")
        eventually(lambda: "the longest in 30 days was" in read_findings(three)["stalls"]["what"])
        assert read_findings(one)["disks"]["grade"] == "error"
        assert "vapp1 is assumed to fail too" in two.must("standfast", "forecast", "vapp3")
        metrics = two.must("standfast", "metrics", "--print")
        assert 'node="vapp1",check="disk-failure"} 1' in metrics
        assert 'node="vapp2",check="disk-failure"} 0' in metrics

        three.must(*DOWN)
        eventually(lambda: one.corosync_member_count() == two.corosync_member_count() == 2)
        eventually(lambda: two.members() == ["vapp1", "vapp2"] and owner_of(two))


@pytest.mark.long
def test_reload_waits_while_one_node_has_another_key_and_a_changed_address_is_reported() -> None:
    with short_folder() as folder, machines(folder, 2) as pair:
        one, two = pair
        start_all(pair)
        eventually(lambda: "totem.standfast_key" in two.must("corosync-cmapctl"))
        two.key.write_bytes(bytes(256))
        await_status(one, "vapp2: /etc/cluster/authkey is not the key")
        one.edit('config_version="1"', 'config_version="2"')
        one.edit("<totem ", '<totem join="70" ')
        one.must("ccs_tool", "update", "/etc/cluster/cluster.conf")
        await_status(one, "a reload would switch vapp2 to another key")
        assert one.corosync_member_count() == 2

        one.must("sh", "-c", 'hosts=$(sed s/10.1.4.202/10.1.4.222/ /etc/hosts); echo "$hosts" >/etc/hosts')
        one.must("standfast", "node", "restart-daemon")  # resolves the names at once
        await_status(two, "vapp1: vapp2 now resolves to 10.1.4.222, but corosync uses 10.1.4.202")
