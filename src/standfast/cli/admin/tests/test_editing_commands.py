"""The editing commands on a file: results, idempotence, preserved comments and invalid input."""

import io
import json
import shlex
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.command_line.dispatch import dispatch_command
from standfast.conf.load import load_cluster
from standfast.conf.syntax.parse import parse

CONF = """\
<cluster name="shop" config_version="1">
  <clusternodes>
    <clusternode name="127.0.0.1" nodeid="1"/>
    <clusternode name="127.0.0.2" nodeid="2"/>
    <clusternode name="127.0.0.3" nodeid="3"/>
  </clusternodes>
  <fencedevices/>
  <rm>
    <failoverdomains>
      <failoverdomain name="db" restricted="1">
        <failoverdomainnode name="127.0.0.1"/>
        <failoverdomainnode name="127.0.0.2"/>
      </failoverdomain>
    </failoverdomains>
    <resources>
      <ip address="192.0.2.1/24"/>
    </resources>
    <!-- the shop -->
    <service name="web" depend="service:db">
      <systemd name="nginx" unit="nginx"/>
    </service>
    <service name="db" domain="db">
      <ip ref="192.0.2.1/24">
        <systemd name="sql" unit="sql"/>
      </ip>
    </service>
  </rm>
</cluster>
"""
A, B, C = "127.0.0.1", "127.0.0.2", "127.0.0.3"
LINK = f"cluster link add {A}=127.0.1.1 {B}=127.0.1.2 {C}=127.0.1.3"
BMC = f"fence device add bmc ipmilan username=admin passwd@- --node {A} ip=127.0.2.1 --node {B} ip=127.0.2.2"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "cluster.conf"
    path.write_text(CONF)
    return path


def run(file: Path | None, line: str, *, stdin: str = "", fails: bool = False) -> str:
    out, err = io.StringIO(), io.StringIO()
    argv = [*shlex.split(line), *(("-f", str(file)) if file else ())]
    status = dispatch_command("standfast", argv, out, err, stdin=io.StringIO(stdin))
    assert bool(status) == fails, err.getvalue()
    return err.getvalue() if fails else out.getvalue()


@pytest.mark.parametrize(
    ("line", "expected", "undo"),
    [
        (
            "service create app --resource ip address=192.0.2.2 --resource systemd name=a",
            '<systemd name="a" unit="a"/>',
            "service delete app",
        ),
        (
            "service create vm:guest xmlfile=/g.xml",
            '<vm name="guest" xmlfile="/g.xml"/>',
            "service delete vm:guest",
        ),
        ("service set web max_restarts=3", 'max_restarts="3"', "service set web max_restarts="),
        ("service clone web copies=2", '<clone copies="2">\n      <!-- the shop -->', "service unclone web"),
        (
            "resource add web script file=/x --parent nginx",
            'file="/x"/>\n      </systemd>',
            "resource remove web script",
        ),
        (
            "resource set db 192.0.2.1 sleeptime=1",
            '"192.0.2.1/24" sleeptime="1"/>',
            "resource set db ip sleeptime=",
        ),
        (
            "resource set web nginx monitor.interval=1m",
            '"status" interval="1m"',
            "resource set web nginx status.interval=",
        ),
        (f"constraint add web prefer {C} {A}", f'name="{A}" priority="2"', "constraint remove web prefer"),
        (
            f"constraint add web require {C}",
            '"web-nodes" restricted="1"',
            f"constraint remove web require {C}",
        ),
        ("constraint add web colocate db", '<colocate service="db"/>', "constraint remove web colocate db"),
        (
            "constraint add db prefer attribute=a min=1",
            '<prefer attribute="a" min="1"/>',
            "constraint remove db prefer attribute=a",
        ),
        (f"constraint domain add east {A}:5 {B}:7", '"east" ordered="1"', "constraint domain remove east"),
        (
            f"constraint domain set db {A} {B} {C}",
            f'<failoverdomainnode name="{C}"/>',
            f"constraint domain set db {A} {B}",
        ),
        ("service set web demand.cpu=0", '<demand cpu="0"/>', "service set web demand.cpu="),
        (
            "service set --all max_restarts=3",
            'domain="db" max_restarts="3"',
            "service set --all max_restarts=",
        ),
        (
            "resource add web script file=/x --before nginx",
            '<script name="web" file="/x"/>\n      <systemd name="nginx"',
            "resource remove web script",
        ),
        (
            "resource add web process name=p command=/x --before nginx --shared",
            '<process ref="p"/>\n      <systemd name="nginx"',
            "resource remove web p --shared",
        ),
        (
            "resource move web nginx --to db --before sql",
            '<systemd name="nginx" unit="nginx"/>\n        <systemd name="sql"',
            "resource move db nginx --to web",
        ),
        (f"node set {A} votes=2", 'nodeid="1" votes="2"', f"node set {A} votes="),
        (
            f"node set {A} attribute.a.b=c",
            '<attribute name="a.b" value="c"/>',
            f"node set {A} attribute.a.b=",
        ),
        (f"node set {A} capacity.cpu=8", '<capacity cpu="8"/>', f"node set {A} capacity.cpu="),
        (
            "node healthcheck add up link=lo",
            '<healthcheck attribute="up" link="lo"/>',
            "node healthcheck remove up",
        ),
        (
            "config set event.a.file=/a.py event.a.class=node",
            '<event name="a" file="/a.py" class="node"/>',
            "config set event.a=",
        ),
        (
            "config set defaults.fs.force_unmount=1",
            '<fs force_unmount="1"/>',
            "config set defaults.fs.force_unmount=",
        ),
        (
            "config set logging.quorum.debug=on",
            'name="corosync" subsys="QUORUM" debug="on"',
            "config set logging.QUORUM.debug=",
        ),
        ("config set token=5000", '<totem token="5000"/>', "config set totem.token="),
        (LINK, '<altname name="127.0.1.3"/>', "cluster link remove 1"),
    ],
)
def test_edit_is_idempotent_and_reversible(file: Path, line: str, expected: str, undo: str) -> None:
    assert [json.loads(run(file, f"{line} --json"))["changed"] for _ in range(2)] == [True, False]
    assert expected in file.read_text()
    assert [json.loads(run(file, f"{undo} --json"))["changed"] for _ in range(2)] == [True, False]
    assert file.read_text() == CONF.replace('config_version="1"', 'config_version="3"')


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("service create a --resource sytemd name=a", 'did you mean "systemd"'),
        ("service create a --resource ip adress=192.0.2.9", 'did you mean "address"'),
        ("service create a --resource script file=/a --resource script file=/b", "need different names"),
        ("service create web recovery=relocate", "already exists with different settings"),
        ("service set wep autostart=0", 'did you mean "web"'),
        ("service set web max_restart=3", 'did you mean "max_restarts"'),
        ("service set web autostart", "use KEY=VALUE"),
        ("service set web 'a b=1'", "invalid setting name"),
        ("service set web domain=\x01", "not allowed in XML"),
        ("service set web domain@/dev/zero", "expected one line"),
        ("service set web domain@-", "expected one line"),
        ("service set web autostart=0 --wait", "cannot be combined"),
        ("service delete db", "--cascade"),
        ("service clone db", "only one node"),
        ("resource remove db ip", "contains systemd:sql"),
        ("resource set web nginx monitor.intervall=1", 'did you mean "monitor.interval"'),
        ("resource set web nginx start.timeout=soon", "use a duration"),
        (f"constraint add db prefer {C}", "may run only on"),
        ("constraint add db after web", "nothing was changed"),
        ("constraint add db colocate", "one other service"),
        ("constraint domain remove db", "still used by service db"),
        (f"constraint domain add d {A}:0", "invalid priority"),
        ("config set tokn=1", 'did you mean "token"'),
        (f"cluster link add {A}=127.0.1.1", f"add {B}=ADDRESS"),
        ("cluster link remove 0", "cannot be removed"),
        (
            "service create a --resource process command=/x copies=2",
            "put copies=VALUE before the first --resource",
        ),
        ("service create a address=192.0.2.9 --resource ip", "put it after --resource ip"),
        ("resource set web nginx max_restarts=2", "standfast service set web max_restarts=VALUE"),
        ("service set web migration-threshold=3", "max_restarts=COUNT"),
        ("service create a --resource process command=/x clone-max=2", "copies=COUNT"),
        ("config set stonith-enabled=false", "fencing is always on"),
        ("fence device add d fence_manual pcmk_host_list=a", "--node NODE"),
        ("resource set web nginx op monitor", "monitor.interval=10s"),
        ("config set max_restarts=3", "standfast service set --all max_restarts=VALUE"),
        ("config set defaults.service.max_restarts=3", "standfast service set --all"),
        ("config set dlm.enabled=1", "standfast storage enable"),
        ("config set tko=9", "use quorumd.tko"),
        ("config set event.a.fiel=/a", 'did you mean "file"'),
        ("config set event.a=1", "event.a.SETTING=VALUE"),
        ("config set heuristic.2.program=/x", "the next free number is 1"),
        ("config set heuristic.first.program=/x", "heuristic.NUMBER.SETTING"),
        ("config set 'defaults.a b.c=1'", "invalid name"),
        (f"node set {A} vote=2", 'did you mean "votes"'),
        (f"node set {A} capacity.cpu=many", "a whole number"),
        ("node healthcheck add up interval=5", "exactly one of ping, link and script"),
        ("node healthcheck add up link=lo --service dbb", 'did you mean "db"'),
        ("node healthcheck add up link=lo --keep-running", "--keep-running needs --service"),
        ("node healthcheck set up link=lo", 'no health check "up"'),
        ("service set web", "at least one setting"),
        ("service set --all name=a", "cannot be set for all"),
        ("service rename web db", "already exists"),
        ("service rename web a:b", "invalid service name"),
        ("resource add web script file=/x --before ngnix", "systemd:nginx"),
        ("resource add db systemd name=sql --before ip", "standfast resource move"),
        ("resource add db nfsclient target=a --before sql --after ip", "--before"),
        ("resource add db nfsclient target=a --after ip", "cannot start after"),
        ("resource move web nginx", "give the destination"),
        ("resource move db ip --after sql", "--keep-nested"),
        ("resource move web nginx --to dbb", 'did you mean "db"'),
        ("fence device add d fence_manual --level 0", "1 or more"),
        (
            f"fence device add d fence_lab ip=/s --force --node {A} plug=1 delay=-5",
            "the delay -5 is negative",
        ),
    ],
)
def test_invalid_input_changes_nothing(file: Path, line: str, message: str) -> None:
    assert message in run(file, line, fails=True)
    assert file.read_text() == CONF


def test_preference_keeps_the_restriction_and_the_shared_domain(file: Path) -> None:
    run(file, f"constraint add db prefer {B}")
    assert run(file, "constraint list db") == f"db  require  {A} {B}\ndb  prefer   {B}\n"
    assert json.loads(run(file, "constraint domain list --json"))[0]["nodes"] == {A: None, B: None}
    assert 'depend="service:db"' in file.read_text()  # the old domain had the service's name


def test_preference_without_failback_makes_every_node_a_member(file: Path) -> None:
    run(file, f"constraint add web prefer {B} nofailback=1")
    (domain,) = (
        one for one in json.loads(run(file, "constraint domain list --json")) if one["name"] == "web-nodes"
    )
    assert domain["nodes"] == {B: "1", A: "100", C: "100"}
    assert f"web  prefer  {B} nofailback=1\n" in run(file, "constraint list web")
    run(file, "constraint remove web prefer")
    assert "web-nodes" not in file.read_text()


def test_references_follow_a_rename_and_a_cascading_delete(file: Path) -> None:
    run(file, "constraint add web separate db")
    run(file, "constraint set web separate db required=0")
    run(file, "service set db name=data")
    assert run(file, "constraint list web") == "web  after     data\nweb  separate  data required=0\n"
    run(file, "service delete data --cascade")
    assert run(file, "service show web") == "service name=web\n  systemd name=nginx unit=nginx\n"


def test_rename_takes_the_private_domain_and_event_filters_along(file: Path) -> None:
    run(file, f"constraint add web prefer {B}")
    run(file, "constraint add db separate web required=0")
    run(file, "config set event.a.file=/a.py event.a.service=service:web")
    run(file, "service rename web shop")
    assert "web" not in file.read_text()
    assert f"shop  prefer    {B}\n" in run(file, "constraint list")
    assert run(file, "config get event.a.service") == "event.a.service  service:shop\n"


def test_nested_resources_are_kept_only_in_their_start_order(file: Path) -> None:
    run(file, "resource add web script file=/x --parent nginx")
    run(file, "resource add web ip address=192.0.2.9")
    run(file, "resource move web ip --before script")
    run(file, "resource add web process name=p command=/p --before nginx")
    error = run(file, "resource remove web nginx --keep-nested", fails=True)
    assert "in the order ip:192.0.2.9, script:web, process:p" in error
    run(file, "resource remove web p")
    run(file, "resource remove web nginx --keep-nested")
    assert run(file, "service show web").endswith("\n  ip address=192.0.2.9\n  script name=web file=/x\n")


def test_listed_settings_are_those_that_were_set(file: Path) -> None:
    given = {
        "totem.token": "5000",
        "logging.rgmanager.debug": "on",
        "heuristic.2.program": "/b",
        "heuristic.1.program": "/a",
        "heuristic.3.program": "/c",
        "mount./srv/a.b.device": "/dev/a",
        f"lockspace.a.master.{A}": "2",
        "defaults.fs.force_unmount": "1",
    }
    run(file, f"config set --force {' '.join(map('='.join, given.items()))}")
    assert json.loads(run(file, "config get --json")) == given
    run(file, f"config set heuristic.1= heuristic.2.program= mount./srv/a.b= lockspace.a.master.{A}=")
    left = json.loads(run(file, "config get --json"))
    assert {key: value for key, value in left.items() if key[0] in "hm" or "master" in key} == {
        "heuristic.1.program": "/c"
    }


def test_health_check_changes_its_test_and_stays_while_a_constraint_needs_it(file: Path) -> None:
    run(file, "node healthcheck add up link=lo damping=3")
    run(file, f"node healthcheck set up ping='{A} {B}'")
    assert run(file, "node healthcheck list") == f"up  damping=3 ping='{A} {B}'\n"
    run(file, "constraint add web require attribute=up min=2")
    assert "still used by web" in run(file, "node healthcheck remove up", fails=True)


@pytest.mark.parametrize("option", ["", "--keep-running"])
def test_removal_of_a_health_check_undoes_its_addition(file: Path, option: str) -> None:
    before = load_cluster("file", file.read_bytes()).rm
    run(file, f"node healthcheck add up link=lo --service web --service db {option}")
    run(file, "node healthcheck remove up")
    assert load_cluster("file", file.read_bytes()).rm == before


def test_keep_running_replaces_the_requirement_of_a_health_check(file: Path) -> None:
    run(file, "node healthcheck add up link=lo --service web")
    line = "node healthcheck add up link=lo --service web --keep-running --json"
    assert [json.loads(run(file, line))["changed"] for _ in range(2)] == [True, False]
    assert '<prefer attribute="up" min="1"/>' in file.read_text()
    assert "<require" not in file.read_text()


def test_health_check_and_the_requirements_of_its_services_are_one_change(file: Path) -> None:
    line = "node healthcheck add up link=lo --service web --service db --json"
    assert [json.loads(run(file, line))["changed"] for _ in range(2)] == [True, False]
    assert file.read_text().count('<require attribute="up" min="1"/>') == 2


def test_fence_level_and_unfencing_can_be_changed(file: Path) -> None:
    run(file, "fence device add manual fence_manual")
    run(
        file, f"fence device add lab fence_lab --level 1 --force --node {A} port=1 action=off unfence.delay=5"
    )
    run(file, f"fence device set lab --force --node {A} action=reboot port=2")
    node = load_cluster("file", file.read_bytes()).nodes[0]
    assert [method.name for method in node.methods] == ["lab", "manual"]
    assert '<device name="lab" port="2" action="on" delay="5"/>' in file.read_text()
    run(file, "fence device set lab --force --level 9 --unfence off")
    node = load_cluster("file", file.read_bytes()).nodes[0]
    assert ([method.name for method in node.methods], node.unfence) == (["manual", "lab"], ())


@pytest.mark.parametrize(
    ("option", "methods"), [("", ["bmc", "left right"]), ("--method own", ["bmc", "left", "right"])]
)
def test_second_pdu_joins_the_method_of_the_first(file: Path, option: str, methods: list[str]) -> None:
    run(file, f"fence device add bmc fence_ipmilan --force --node {A} ip=127.0.2.1")
    run(file, f"fence device add left fence_apc_snmp ip=127.0.2.21 --force --node {A} plug=1")
    run(file, f"fence device add right fence_eaton_snmp ip=127.0.2.22 {option} --force --node {A} plug=1")
    node = load_cluster("file", file.read_bytes()).nodes[0]
    assert [" ".join(step.device for step in method.steps) for method in node.methods] == methods


def test_dry_run_shows_a_diff_and_force_accepts_an_unknown_agent(file: Path) -> None:
    assert '+      <ocf.acme.App name="a"/>' in run(file, "resource add web ocf:acme:App name=a --force -n")
    assert file.read_text() == CONF


@settings(max_examples=20, derandomize=True, deadline=None)
@given(value=st.text("a<>&\"'=@ \t\né-", min_size=1))
def test_values_are_stored_verbatim(tmp_path_factory: pytest.TempPathFactory, value: str) -> None:
    file = tmp_path_factory.mktemp("value") / "cluster.conf"
    file.write_bytes(CONF.replace("\n", "\r\n").encode("utf-8-sig"))
    run(file, f"service set web --force note={shlex.quote(value)}")
    assert parse("file", file.read_bytes()).root.find_all("rm", "service")[0].get("note") == value


@pytest.mark.system
def test_installed_fence_agent_gets_one_bmc_per_node_and_hides_passwords(file: Path) -> None:
    secret = file.with_name("secret")
    secret.write_text("second-secret\r\n", encoding="utf-8-sig")
    shown = run(file, f"{BMC} --json", stdin="first-secret\n")
    assert "unchanged" in run(file, BMC, stdin="first-secret\n")
    shown += run(file, f"fence device set bmc password@{secret}") + run(file, "fence device list")
    assert "-secret" not in shown
    assert 'username="admin" passwd="second-secret"/>' in file.read_text()
    assert '<device name="bmc" ip="127.0.2.2"/>' in file.read_text()
    assert "wrong node" in run(file, f"fence device set bmc --node {C} ip=127.0.2.2", fails=True)
    assert "--force" in run(file, "fence device remove bmc", fails=True)
    run(file, "fence device remove bmc --force")
    assert file.read_text() == CONF.replace('config_version="1"', 'config_version="4"')


@pytest.mark.system
def test_installed_fabric_agent_gets_unfencing(file: Path) -> None:
    run(file, "fence device add disks fence_scsi devices=/dev/shared")
    assert file.read_text().count('<device name="disks" action="on"/>') == 3
    assert 'key_value="hash" aptpl="1"' in file.read_text()
    run(file, "fence device add disks fence_scsi devices=/dev/shared")
    run(file, "fence device add old fence_scsi devices=/dev/old aptpl=0")
    assert 'aptpl="0" key_value="hash"/>' in file.read_text()


@pytest.mark.system
def test_installed_agents_are_listed_and_described() -> None:
    assert "Fence agent for IPMI" in run(None, "agent list ipmilan")
    assert "fence_ack_manual" not in run(None, "agent list fence --names")
    assert "cidr_netmask" in run(None, "agent describe ocf:heartbeat:IPaddr2")
    assert '"ocf.heartbeat.IPaddr2"' in run(None, "agent describe IPadr2", fails=True)
