"""Two nodes on corosync without a fence device: the router check before a takeover, and the merge after it."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from tests.corosync.storm_lab import ADDRESS, TOTEM, need_corosync
from tests.corosync.storm_rig import Rig
from tests.support.lab_logs import report_lab_logs
from tests.support.waiting import eventually

from standfast.lab.cluster import Lab, LabOptions

pytestmark = [pytest.mark.lab, pytest.mark.long]

NAMES = ("vapp1", "vapp2")
OWNERS = {"service:vip": "vapp1", "service:db1": "vapp1", "service:db2": "vapp2", "service:proxy": "vapp2"}
ROUTER = "10.1.4.253"
DOMAINS = "".join(
    f'<failoverdomain name="{name}"><failoverdomainnode name="{name}"/></failoverdomain>' for name in NAMES
)
CONFIG = f"""<cluster name="edge" config_version="1">
<clusternodes><clusternode name="vapp1" nodeid="1"/><clusternode name="vapp2" nodeid="2"/></clusternodes>
<cman two_node="1" expected_votes="1"/>{TOTEM}
<rm><failoverdomains>{DOMAINS}</failoverdomains>
<service name="vip" requires="quorum" domain="vapp1"><ip address="{ADDRESS}"/></service>
<service name="db1" domain="vapp1"><process name="db1" command="/bin/sleep 7001"/></service>
<service name="db2" domain="vapp2"><process name="db2" command="/bin/sleep 7002"/></service>
</rm></cluster>
"""
FOLLOWERS = (
    CONFIG.replace(
        '<process name="db1"', '<colocate service="vip"/><after service="vip"/><process name="db1"'
    )
    .replace('<process name="db2"', '<colocate service="proxy"/><after service="proxy"/><process name="db2"')
    .replace(
        "</rm>",
        '<service name="proxy" requires="quorum" domain="vapp2">'
        '<process name="proxy" command="/bin/sleep 7003"/></service></rm>',
    )
)


@pytest.fixture
def rig(request: pytest.FixtureRequest) -> Iterator[Rig]:
    need_corosync()
    with tempfile.TemporaryDirectory(prefix="sf-pair-", dir="/tmp") as name:
        directory = Path(name)
        directory.chmod(0o755)
        (directory / "cluster.conf").write_text(getattr(request, "param", CONFIG))
        options = LabOptions(directory=directory / "lab", config=directory / "cluster.conf", corosync=True)
        with Lab.up(options) as lab, report_lab_logs(options.directory):
            yield Rig(lab, NAMES, ADDRESS)


def is_settled(rig: Rig, name: str) -> bool:
    """Return True if the node sees both members, and each service started on its preferred node."""
    status = rig.status(name)
    if status is None or not all(node.manager and not node.victim for node in status.nodes):
        return False
    return bool(status.services) and all(
        (row.state, row.owner) == ("started", OWNERS[row.name]) for row in status.services
    )


def test_takeover_waits_for_the_router_and_the_merge_loses_nothing_silently(rig: Rig) -> None:
    def run_on_both(command: str) -> list[str]:
        return [rig.shell(name, command) for name in NAMES]

    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    rig.shell("core", f"ip address add {ROUTER}/32 dev eth0")
    rig.shell("vapp2", f"ip route replace default via {ROUTER}", "standfast node restart-daemon")
    eventually(lambda: rig.shell("vapp2", f"grep -lsF {ROUTER} /var/lib/standfast/* || true"))
    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    programs = run_on_both("pgrep -f '^/bin/sleep 700'")

    rig.shell("core", f"ip address del {ROUTER}/32 dev eth0")
    rig.lab.cut(*NAMES)
    rig.logs("vapp2 can no longer reach its router")
    run_on_both("standfast service set vip description=from-$(hostname)")
    assert rig.holders() == ("vapp1",)
    rig.shell("core", f"ip address add {ROUTER}/32 dev eth0")
    eventually(lambda: set(rig.holders()) == set(NAMES))

    rig.lab.heal()
    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    assert rig.holders() == ("vapp1",)
    assert run_on_both("pgrep -f '^/bin/sleep 700'") == programs
    (active,) = eventually(
        lambda: len(files := set(run_on_both("cat /etc/cluster/cluster.conf"))) == 1 and files
    )
    (loser,) = (name for name in NAMES if f"from-{name}" not in active)
    assert f"from-{loser}" in rig.shell(loser, "cat /var/lib/standfast/versions/2.*conf")
    assert "version 2 was replaced" in " ".join(rig.shell(loser, "standfast status || true").split())


@pytest.mark.parametrize("rig", [FOLLOWERS], ids=["followers"], indirect=True)
def test_leaders_fail_over_alone_and_the_merge_restarts_no_follower(rig: Rig) -> None:
    def list_pids(digits: str) -> list[list[str]]:
        return [rig.shell(name, f"pgrep -f '^/bin/sleep 700[{digits}]' || true").split() for name in NAMES]

    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    followers, proxy = list_pids("12"), list_pids("3")
    assert list(map(len, followers + proxy)) == [1, 1, 0, 1]

    rig.lab.cut(*NAMES)
    eventually(lambda: set(rig.holders()) == set(NAMES) and all(list_pids("3")))
    assert list_pids("12") == followers

    rig.lab.heal()
    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    eventually(lambda: rig.holders() == ("vapp1",) and list_pids("3") == proxy)
    assert list_pids("12") == followers


def test_lone_node_warns_of_its_changes_and_does_not_strand_its_address(rig: Rig) -> None:
    def run(command: str) -> str:
        return " ".join(rig.shell("vapp1", f"standfast {command} 2>&1 || echo FAILED").split())

    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    assert "only vapp1 has" not in run("node attribute set rack a")
    rig.shell("vapp1", "standfast service move vip vapp2")
    rig.lab.kill("vapp2")
    eventually(lambda: ADDRESS in rig.shell("vapp1", "ip -o address"))

    plan = run("resource add vip hook name=notify after_start=/bin/true --yes")
    assert "service:vip keeps running unchanged" in plan
    assert "only vapp1 has stored this change" in plan
    assert "vip: its change is not applied" in run("status")
    for command in (
        "service restart vip",
        "service restart vip db1",
        "service ban vip vapp1",
        "node standby vapp1 --yes",
    ):
        assert "vip could not start again" in run(command)
    assert ADDRESS in rig.shell("vapp1", "ip -o address")

    run("fence confirm vapp2 --yes")
    for command in ("service disable db1", "node attribute set rack b", "cluster maintenance on"):
        answer = run(command)
        assert "only vapp1 has stored this change" in answer
        assert not answer.endswith("FAILED")


def test_end_of_maintenance_warns_of_the_pending_offer_and_reports_the_update_that_it_replaces(
    rig: Rig,
) -> None:
    def run(node: str, command: str) -> str:
        return " ".join(rig.shell(node, f"standfast {command} 2>&1 || echo FAILED").split())

    def edit_alone(node: str, *hooks: str) -> None:
        eventually(lambda: (status := rig.status(node)) is not None and status.quorate)
        (peer,) = rig.others(node)
        eventually(lambda: "FAILED" not in run(node, f"fence confirm {peer} --yes"))
        for hook in hooks:
            answer = run(node, f"resource add vip hook name={hook} after_start=/bin/true --yes")
            assert f"only {node} has stored this change" in answer

    eventually(lambda: all(is_settled(rig, name) for name in NAMES))
    rig.lab.kill("vapp1")
    edit_alone("vapp2", "first", "second")
    rig.lab.kill("vapp2")
    rig.lab.power_on("vapp1")
    edit_alone("vapp1", "rival")
    assert "FAILED" not in run("vapp1", "cluster maintenance on")
    rig.lab.power_on("vapp2")
    eventually(lambda: "version 3 is not active yet" in run("vapp1", "status"))

    assert "configuration of vapp2 is activated afterwards" in run("vapp1", "cluster maintenance off --yes")
    eventually(lambda: "version 2 was replaced" in run("vapp1", "status"))
