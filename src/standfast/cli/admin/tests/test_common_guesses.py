"""What administrators type first: it works, or the error names the command that does."""

import json

import pytest

from standfast.cli.admin.cluster_settings import describe_link_state
from standfast.cli.admin.tests.test_editing_commands import CONF, B, run
from standfast.wire.control.monitoring import Link


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / "cluster.conf").write_text(CONF)
    return path


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("constraint add web avoid a", "standfast service ban"),
        ("service move --all", "--preferred"),
        ("service move --preferred -m a", "cannot be combined"),
        ("service copy a b", "standfast service create"),
        ("service create a --disabled", "autostart=0"),
        ("service create a --r", "option --resource requires"),
        ("service cleanup", "add --all"),
        ("service cleanup a --all", "cannot be combined"),
        ("service logs a --lines 0", "from 1 to 1000"),
        ("node unstandby", "add --all"),
        ("node standby a --reason '\x1b[2J'", '"?[2J" for --reason; expected printable text'),
        ("node stop --all", "standfast cluster stop"),
        ("node stop --dry-run", "requires <node>"),
        ("node stop --dry-run --ssh-user me", "missing argument <node>"),
        ("cluster stop --dry-run --without a b", "cannot be combined"),
        ("config undo", "standfast config rollback"),
        ("service unban a b", "standfast service clear"),
        ("simulate", "standfast forecast"),
        ("links", "standfast cluster link list"),
        ("quorum status", "standfast status --all"),
        ("alert history", "standfast alert list --sent"),
        ("user add bob", "standfast console"),
        ("fence test vapp2", "standfast fence check"),
        ("resource types", "standfast agent list"),
        ("service rm a", '"standfast service delete"'),
        ("service add a", '"standfast service create"'),
        ("resource rm a b", '"standfast resource remove"'),
        ("node ls", '"standfast status"'),
        ("nodes", '"standfast status"'),
        ("sync /etc/hosts", 'command "sync". The cluster distributes only cluster.conf'),
        ("exec uptime", "standfast cluster rollout"),
        ("cluster set timeout=10", '"standfast config set"'),
        ("cluster rm a", '"standfast node remove"'),
        ("alert silence 1h", "standfast problem acknowledge"),
        ("firewall", "standfast cluster ports"),
        ("service failover a", "standfast service move"),
    ],
)
def test_mistake_names_its_remedy(line, hint):
    assert hint in run(None, line, fails=True)


def test_help_of_status_names_the_command_for_scripts():
    assert "standfast wait --timeout 0" in " ".join(run(None, "status --help").split())


def test_dependents_are_listed_on_request(file):
    assert "web" not in run(file, "constraint list db")
    assert "web after db" in " ".join(run(file, "constraint list db --all").split())


def test_defaults_are_shown_on_request(file):
    run(file, "config set token=5000 token_coefficient=1000")
    assert json.loads(run(file, "config get consensus --json")) == {"totem.consensus": None}
    assert run(file, "config get consensus --effective").split() == ["totem.consensus", "7200", "(default)"]
    values = json.loads(run(file, "config get --effective --json"))
    assert json.loads(run(file, f"config get {' '.join(values)} --effective --json")) == values


def test_times_are_those_that_the_daemon_applies(file):
    run(file, "resource set web nginx start.timeout=5m monitor.interval=1s")
    times = json.loads(run(file, "service show web --effective --json"))["effective"]["systemd:nginx"]
    assert [times[key] for key in ("start.timeout", "monitor.interval", "monitor.timeout")] == [
        "300s",
        "1s",
        "120s",
    ]
    assert "effective" not in run(file, "service show web --json")


@pytest.mark.parametrize("words", ["web {} {} for=primary", "primary:web {} {}"])
def test_primary_can_prefer_nodes(file, words):
    prefer, require = (f"constraint add {words.format(kind, B)}" for kind in ("prefer", "require"))
    assert "has no primary" in run(file, prefer, fails=True)
    file.write_text(
        CONF.replace('<service name="web"', '<clone primaries="1"><service name="web"').replace(
            "</service>", "</service></clone>", 1
        )
    )
    run(file, prefer)
    assert B in run(file, "constraint list web")
    assert "standfast service ban primary:web" in run(file, require, fails=True)


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("service create a ip=192.0.2.7", "--resource ip address=192.0.2.7"),
        ("service set web systemd=a", "resource add SERVICE systemd"),
        ("service set web check=http://a/", "resource add SERVICE endpoint url=http://a/"),
        ("config set timeout=10", "stall_tolerance"),
        ("service set web prefer=a", "constraint add SERVICE prefer a"),
        ("service set web after=db", "constraint add SERVICE after db"),
        ("service set web avoid=db", "constraint add SERVICE separate"),
        ("resource set web nginx monitor_interval=5", "monitor.interval"),
        ("resource set web/nginx monitor.interval=5", "<resource>"),
    ],
)
def test_misplaced_setting_names_its_command(file, line, hint):
    assert hint in run(file, line, fails=True)


def test_hint_for_an_address_changes_the_one_that_the_service_has(file):
    run(file, "service create floating --resource ip address=192.0.2.7/24")
    hint = run(file, "service set floating address=192.0.2.8/24", fails=True).partition("use: standfast ")[2]
    run(file, hint.replace("VALUE", "192.0.2.8/24"))
    assert ("192.0.2.7" in file.read_text(), "192.0.2.8/24" in file.read_text()) == (False, True)


def test_link_state_names_the_unreachable_nodes():
    links = [
        Link(node=node, number=number, connected=(node, number) != ("c", 1), latency_us=1, downs=0)
        for node in "bc"
        for number in (0, 1)
    ]
    assert [describe_link_state(links, number) for number in range(3)] == [
        "connected",
        "down to c",
        "unknown",
    ]


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ("autostart=1", "restart it in place; after two restarts in a row that do not stay up, move it"),
        ("max_restarts=0", "restart it in place, without a limit"),
        (
            "max_restarts=3 restart_expire_time=10m",
            "restart it in place; after 3 restarts within 600s, move it",
        ),
        ("recovery=restart-disable max_restarts=1", "restart it in place; after 1 restart, disable it"),
        ("recovery=restart-disable", "restart it in place, without a limit"),
        ("recovery=relocate", "move it"),
        ("recovery=disable", "disable it"),
        ("on_fail=block", "mark it failed, and do not stop it"),
    ],
)
def test_effective_recovery_is_shown(file, settings, text):
    run(file, f"service set web {settings}")
    assert f"After a failed monitor: {text} (" in run(file, "service show web --effective")


def test_interval_of_an_endpoint_is_shown(file):
    run(file, "resource add web endpoint name=front url=http://192.0.2.1/ recover=1")
    assert "endpoint:front interval=2 recover=1 recover_after=40" in run(file, "service show web --effective")
