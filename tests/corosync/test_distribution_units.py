"""Debian's own units and logrotate, on a machine that systemd has booted, with servers that the cluster runs."""

import sys
import time
from collections.abc import Iterator
from subprocess import CompletedProcess

import pytest
from msgspec import json
from tests.corosync.booted import BootedMachine, two_machines
from tests.support.distribution import POSTGRESQL_CLUSTER, POSTGRESQL_CONFIG, POSTGRESQL_UNIT
from tests.support.waiting import eventually

from standfast.wire.agent_calls import DEADLINE_VARIABLE
from standfast.wire.control.service_logs import LogRequest
from standfast.wire.readiness import ResourceToCheck

pytestmark = [pytest.mark.lab, pytest.mark.timeout(300)]

SERVICES = '<service name="web"><apache name="web"/></service>'
HASTY = "[Manager]\nDefaultTimeoutStopSec=8s\n"
LEAVES_WORKER = """[Service]
ExecStart=/bin/sh -c '(trap "" TERM; touch /run/worker; exec sleep 9999) & exec sleep 9999'
"""
NEW_LOG = 'logging { channel new { file "/tmp/named.log"; }; category default { new; }; };'
OTHER_LOG = "[global]\nlog file = /tmp/samba.log"
SAVES = """[Service]
ExecStart=/bin/sh -c 'trap "sleep %s; touch /run/saved; exit" TERM; touch /run/ready; while :; do sleep 0.1; done'
KillMode=mixed
"""


@pytest.fixture(name="node", scope="module")
def _node() -> Iterator[BootedMachine]:
    with two_machines() as (node, _):
        node.install(SERVICES)
        node.put("/usr/sbin/policy-rc.d", "#!/bin/sh\nexit 0\n", 0o755)
        node.put("/etc/systemd/system.conf.d/hasty.conf", HASTY)
        node.power_on()
        await_web(node)
        yield node


def await_web(node: BootedMachine) -> None:
    eventually(lambda: " started" in node.run("clustat", "-s", "web").stdout, what="the service runs")


def page(node: BootedMachine, name: str = "") -> str:
    return node.run("curl", "--silent", f"http://127.0.0.1/{name}").stdout


def agent(node: BootedMachine, kind: str, operation: str, **given: str) -> CompletedProcess[str]:
    """Run one of our agents there, as the daemon would."""
    words = (f"OCF_RESKEY_{name}={value}" for name, value in given.items())
    names = (f"OCF_RESOURCE_TYPE={kind}", f"OCF_RESOURCE_INSTANCE={kind}:one")
    return node.run(
        "env", *words, *names, sys.executable, "-m", f"standfast.agents.servers.{kind}", operation
    )


def slow_unit(node: BootedMachine, saves_s: int, more: str = "") -> None:
    """Start crane.service, which needs so long to save."""
    node.write("/run/systemd/system/crane.service", SAVES % saves_s + more)
    node.must("sh", "-c", "rm -f /run/saved /run/ready; systemctl daemon-reload")
    assert agent(node, "systemd", "start", unit="crane").returncode == 0
    eventually(node.seen("/run/ready").exists, what="it is ready")


def test_apache_writes_into_the_new_log_after_logrotate(node: BootedMachine) -> None:
    page(node)
    eventually(lambda: node.must("cat", "/var/log/apache2/access.log"), what="it is logged")
    node.must("logrotate", "--force", "/etc/logrotate.d/apache2")
    eventually(lambda: page(node) and node.must("cat", "/var/log/apache2/access.log"), what="the new log")


@pytest.mark.parametrize("verb", ["reload", "restart"])
def test_apache_takes_its_changed_configuration_from_systemctl(node: BootedMachine, verb: str) -> None:
    pid = node.must("cat", "/run/apache2/apache2.pid")
    node.write(f"/var/www/{verb}", verb)
    node.must("sh", "-c", f"echo 'Alias /{verb} /var/www/{verb}' >>/etc/apache2/apache2.conf")
    node.must("systemctl", verb, "apache2")
    eventually(lambda: page(node, verb) == verb, what="the new page")
    assert node.must("cat", "/run/apache2/apache2.pid") == pid


def test_server_is_in_a_group_of_its_own_that_the_next_daemon_finds(node: BootedMachine) -> None:
    pid = node.must("cat", "/run/apache2/apache2.pid").strip()
    assert "/standfastd.service/resources.standfast/apache%3Aweb." in node.must("cat", f"/proc/{pid}/cgroup")
    node.must("systemctl", "kill", "--kill-whom=main", "--signal=KILL", "standfastd")
    eventually(lambda: "service.adopted" in node.journal(), what="it is adopted")
    await_web(node)
    node.must("clusvcadm", "-d", "web")
    assert node.run("pgrep", "apache2").stdout == ""
    eventually(lambda: node.unit("apache2", "Type") == "forking", what="the unit is Debian's")
    assert node.unit("apache2", "ActiveState") == "inactive"
    node.must("clusvcadm", "-e", "web")


@pytest.mark.parametrize(
    ("kind", "unit", "config", "change"),
    [
        ("named", "named", "/etc/bind/named.conf", NEW_LOG),
        ("samba", "smbd", "/etc/samba/smb.conf", OTHER_LOG),
    ],
)
def test_unit_of_another_server_passes_a_reload_on(
    node: BootedMachine, kind: str, unit: str, config: str, change: str
) -> None:
    node.write("/etc/bind/named.conf", 'options { directory "/tmp"; recursion no; dnssec-validation no; };\n')
    assert agent(node, kind, "start", config_file=config).returncode == 0
    node.must("sh", "-c", f"echo '{change}' >>{config}; systemctl reload {unit}")
    eventually(lambda: node.seen(f"/tmp/{kind}.log").exists(), what="it is taken")
    assert agent(node, kind, "status", config_file=config).returncode == 0
    assert agent(node, kind, "stop", config_file=config).returncode == 0
    eventually(lambda: node.unit(unit, "Type") == "notify", what="the unit is Debian's")


def test_wrapper_is_named_and_fails_with_the_database_that_it_stands_for(node: BootedMachine) -> None:
    advice = f'postgresql.service only wraps other units; specify the actual one: unit="{POSTGRESQL_UNIT}"'
    node.must("sh", "-c", f"[ -d {POSTGRESQL_CONFIG} ] || pg_createcluster {POSTGRESQL_CLUSTER}")
    assert agent(node, "systemd", "start", unit="postgresql").returncode == 0
    checked = agent(node, "systemd", "status", unit="postgresql")
    assert (checked.returncode, checked.stdout) == (0, f"warning: {advice}\n")

    node.must("systemctl", "kill", "--signal=KILL", POSTGRESQL_UNIT)
    eventually(
        lambda: agent(node, "systemd", "status", unit="postgresql").returncode == 7, what="it is missed"
    )
    assert advice in agent(node, "systemd", "status", unit="postgresql").stdout

    assert agent(node, "systemd", "stop", unit="postgresql").returncode == 0
    assert agent(node, "systemd", "start", unit="postgresql").returncode == 0
    assert agent(node, "systemd", "stop", unit="postgresql").returncode == 0
    assert node.unit(POSTGRESQL_UNIT, "MainPID") == "0"


def test_unit_has_the_time_of_the_stop_and_not_that_of_systemd(node: BootedMachine) -> None:
    slow_unit(node, 9)
    stopped = agent(node, "systemd", "stop", unit="crane")
    assert (stopped.returncode, stopped.stdout, node.seen("/run/saved").exists()) == (0, "", True)
    assert node.unit("crane", "TimeoutStopUSec") == "8s"


@pytest.mark.parametrize(
    ("more", "wait", "within"), [("", "1", "1 s"), ("TimeoutStopSec=1\n", "", "its TimeoutStopSec of 1s")]
)
def test_unit_that_is_killed_is_a_warning(node: BootedMachine, more: str, wait: str, within: str) -> None:
    slow_unit(node, 1000, more)
    stopped = agent(node, "systemd", "stop", unit="crane", shutdown_wait=wait)
    warning = f"warning: crane.service on vapp1 did not exit within {within} and was killed; unwritten data"
    assert (stopped.returncode, stopped.stdout.startswith(warning)) == (0, True), stopped.stdout


def test_unit_that_may_not_be_killed_continues_and_its_stop_has_failed(node: BootedMachine) -> None:
    slow_unit(node, 1000)
    assert agent(node, "systemd", "stop", unit="crane", shutdown_wait="1", kill="no").returncode == 150
    assert (node.unit("crane", "ActiveState"), node.unit("crane", "TimeoutStopUSec")) == (
        "deactivating",
        "infinity",
    )
    assert agent(node, "systemd", "stop", unit="crane", shutdown_wait="1").returncode == 0


def test_leftovers_of_a_crashed_unit_get_a_short_wait(node: BootedMachine) -> None:
    node.write("/run/systemd/system/hoist.service", LEAVES_WORKER + "TimeoutStopSec=1h\n")
    assert agent(node, "systemd", "start", unit="hoist").returncode == 0
    eventually(node.seen("/run/worker").exists, what="the worker runs")
    node.must("kill", "-9", node.unit("hoist", "MainPID"))
    stopped = agent(node, "systemd", "stop", unit="hoist")
    assert (stopped.returncode, "did not exit within 20 s" in stopped.stdout) == (0, True), stopped.stdout


def test_triggers_stop_with_their_unit_and_enabled_ones_return_with_it(node: BootedMachine) -> None:
    units = {
        "winch.service": "[Unit]\nRequires=winch.socket\n[Service]\nExecStart=/bin/sleep 9999\n",
        "winch.socket": "[Socket]\nListenStream=/run/winch.socket\n",
        "winch.timer": "[Timer]\nOnActiveSec=1h\n[Install]\nWantedBy=timers.target\n",
        r"winch\x2dflag.path": "[Path]\nPathExists=/run/winch.flag\nUnit=winch.service\n",
    }
    for name, text in units.items():
        node.write(f"/run/systemd/system/{name}", text)
    node.must("systemctl", "enable", "--runtime", "--now", "winch.timer")
    node.must("systemctl", "start", r"winch\x2dflag.path", "winch")
    assert agent(node, "systemd", "stop", unit="winch").returncode == 0
    assert node.run("systemctl", "is-active", *units).stdout.split() == ["inactive"] * 4
    assert agent(node, "systemd", "start", unit="winch").returncode == 0
    assert node.run("systemctl", "is-active", *units).stdout.split() == [*["active"] * 3, "inactive"]
    assert agent(node, "systemd", "status", unit="winch").stdout == ""


def test_trigger_that_is_a_resource_loses_its_ordering_and_returns_with_its_unit(node: BootedMachine) -> None:
    node.write("/run/systemd/system/sling.service", "[Service]\nExecStart=/bin/sleep 9999\n")
    node.write("/run/systemd/system/sling.socket", "[Socket]\nListenStream=/run/sling.socket\n")

    def run_steps(*steps: str) -> tuple[str, bool]:
        for operation, unit in map(str.split, steps):
            assert agent(node, "systemd", operation, unit=unit).returncode == 0
        return node.unit("sling.socket", "ActiveState"), "standfastd" in node.unit("sling.socket", "Before")

    # With the ordering, the socket's stop would wait for a daemon that is shutting down.
    assert run_steps("start sling.socket", "start sling", "stop sling") == ("inactive", False)
    assert run_steps("start sling") == ("active", True)
    assert run_steps("stop sling", "stop sling.socket", "start sling") == ("inactive", False)


def test_configured_start_timeout_replaces_the_default_of_systemd(node: BootedMachine) -> None:
    node.write("/etc/systemd/system.conf.d/start.conf", "[Manager]\nDefaultTimeoutStartSec=8s\n")
    node.write("/run/systemd/system/jib.service", "[Service]\nExecStartPre=sleep 9\nExecStart=sleep 9999\n")
    node.must("systemctl", "daemon-reload")
    try:
        refused = agent(node, "systemd", "start", unit="jib")
        started = agent(node, "systemd", "start", unit="jib", RGMANAGER_meta_timeout="300")
        assert "within its TimeoutStartSec of 8s; raise the resource's start.timeout" in refused.stdout
        assert (started.returncode, node.unit("jib", "TimeoutStartUSec")) == (0, "8s"), started.stdout
    finally:
        node.must("sh", "-c", "rm /etc/systemd/system.conf.d/start.conf; systemctl daemon-reload")


def test_start_that_is_masked_or_times_out_names_its_remedy(node: BootedMachine) -> None:
    node.write("/run/systemd/system/boom.service", "[Service]\nExecStartPre=sleep 99\nExecStart=sleep 9999\n")
    node.must("systemctl", "mask", "--runtime", "hook.service")
    assert "run: systemctl unmask hook.service" in agent(node, "systemd", "start", unit="hook").stdout
    variables = ("OCF_RESKEY_unit=boom", f"{DEADLINE_VARIABLE}={time.monotonic() + 2}")
    late = node.run("env", *variables, sys.executable, "-m", "standfast.agents.servers.systemd", "start")
    assert "within the resource's start.timeout; see: journalctl -u boom.service" in late.stdout
    assert agent(node, "systemd", "stop", unit="boom").returncode == 0


@pytest.mark.parametrize("signal", ["KILL", "TERM"])
def test_target_fails_with_a_part_and_names_a_service_that_would_outlive_it(
    node: BootedMachine, signal: str
) -> None:
    daemon = "[Service]\nExecStart=/bin/sleep 9999\n"
    node.write(
        "/run/systemd/system/suite.target",
        "[Unit]\nWants=part.service stray.service systemd-journald.service\n",
    )
    node.write("/run/systemd/system/part.service", f"[Unit]\nPartOf=suite.target\n{daemon}")
    node.write("/run/systemd/system/stray.service", daemon)
    started = agent(node, "systemd", "start", unit="suite.target")
    warning = "warning: stray.service keeps running when suite.target stops; add PartOf=suite.target to it\n"
    assert (started.returncode, started.stdout) == (0, warning)

    node.must("systemctl", "kill", f"--signal={signal}", "part")
    eventually(lambda: node.unit("part", "ActiveState") in {"failed", "inactive"}, what="the part has ended")
    checked = agent(node, "systemd", "status", unit="suite.target")
    assert (checked.returncode, "part.service, a part of suite.target, is " in checked.stdout) == (7, True)
    assert agent(node, "systemd", "stop", unit="suite.target").returncode == 0
    node.must("systemctl", "stop", "stray")


@pytest.mark.long
def test_log_of_a_target_has_the_output_of_its_parts(node: BootedMachine) -> None:
    daemon = "[Service]\nExecStart=/bin/sh -c 'echo greetings; exec sleep 9999'\n"
    node.write("/run/systemd/system/chat.target", "[Unit]\nWants=talk.service systemd-journald.service\n")
    node.write("/run/systemd/system/talk.service", f"[Unit]\nPartOf=chat.target\n{daemon}")
    resource = ResourceToCheck(type="systemd", name="chat", parameters=(("unit", "chat.target"),))
    node.write("/run/request", json.encode(LogRequest("service:chat", (resource,), 50)).decode())
    node.must("systemctl", "start", "chat.target")
    reader = ("sh", "-c", f"{sys.executable} -m standfast.agents.log_reader </run/request")

    eventually(lambda: "greetings" in node.must(*reader), what="the part's output")
    assert "journald" not in node.must(*reader)
    node.must("systemctl", "stop", "chat.target")
