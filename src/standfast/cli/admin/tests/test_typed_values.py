"""The editing commands store typed values as every release reads them, and warn about those without effect."""

import json

import pytest

from standfast.cli.admin.tests.test_editing_commands import CONF, A, run
from standfast.this_machine.parameter_rules import find_invalid_values

BALANCER = "balancer create front address=192.0.2.9 port=80"
ENDPOINT = "resource add web endpoint"


@pytest.fixture
def file(tmp_path):
    (path := tmp_path / "cluster.conf").write_text(CONF)
    return path


@pytest.mark.parametrize(
    ("command", "typed", "stored"),
    [
        ("config set", "post_join_delay=1m token=5s", 'post_join_delay="60" token="5000"'),
        ("config set", "token=5000 post_join_delay=-1", 'post_join_delay="-1" token="5000"'),
        ("config set", "stall_tolerance=4sec", 'stall_tolerance="4000ms"'),
        ("config set", "defaults.systemd.shutdown_wait=1m", 'shutdown_wait="60"'),
        ("service create new", "failback_delay=1h30m description=2m", 'delay="5400" description="2m"'),
        ("service set --all", "failback_delay=2min", 'failback_delay="120"'),
        ("service set web", "failback_delay=5M recovery=Relocate", 'delay="5M" recovery="Relocate"'),
        ("resource set web nginx", "shutdown_wait=2m stop.timeout=3min", 'wait="120" timeout="180"'),
        (f"node set {A}", "capacity.memory=1.5K capacity.disk=20GB", 'memory="1536" disk="20GB"'),
        ("node healthcheck add up link=lo", "interval=1min", 'interval="60"'),
        (f"{ENDPOINT} tcp=192.0.2.1:80", "timeout=5s interval=1m", 'timeout="5" interval="60"'),
        (
            f"{BALANCER} servers=192.0.2.10",
            "protocol=TCP forwarding=DR persistent=5m check_timeout=3s",
            'protocol="tcp" forwarding="gatewaying" persistent="300" check_timeout="3"',
        ),
        ("constraint add web", "Colocate db", "<colocate"),
        ("constraint add web separate db", "required=no", 'required="0"'),
        ("constraint domain add near", f"{A} restricted=true", 'restricted="1"'),
        ("service set web", "autostart=NO description=yes", 'autostart="0" description="yes"'),
        ("config set", "power_probe=On", 'power_probe="1"'),
    ],
)
def test_value_is_converted_and_the_command_can_be_repeated(file, command, typed, stored):
    run(file, f"{command} {typed}")

    assert [one for one in stored.split() if one not in file.read_text()] == []
    assert "unchanged" in run(file, f"{command} {typed}")


@pytest.mark.parametrize("setting", ["shutdown_wait=500ms", "shutdown_wait=2h", "stop.timeout=1.5s"])
def test_value_that_cannot_be_stored_is_refused(file, setting):
    assert setting.partition("=")[0] in run(file, f"resource set web nginx {setting}", fails=True)
    assert file.read_text() == CONF


def test_error_for_a_file_gives_the_stored_spelling():
    (invalid,) = find_invalid_values("systemd", {"unit": "a", "shutdown_wait": "2m"})

    assert invalid.text.endswith("; write 120")


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        (f"{ENDPOINT} tcp=192.0.2.1:80 monitor.timeout=30s", "set timeout instead"),
        (f"{ENDPOINT} 'command=/bin/ps | grep a'", '"|" is only an argument'),
        ("resource add web process 'command=/bin/sleep 9 >/dev/null'", '">" is only an argument'),
        (f"{ENDPOINT} \"command=/bin/sh -c 'ps | grep a'\"", ""),
        (f"{ENDPOINT} 'command=/bin/grep -E a|b \\| /a'", ""),
        (f"{BALANCER} forwarding=gatewaying servers=192.0.2.10:8080", "not 8080"),
        (f"{BALANCER} forwarding=gatewaying servers=192.0.2.10:80*2", ""),
        (f"{BALANCER} servers=192.0.2.10:8080", ""),
    ],
)
def test_value_without_effect_is_accepted_with_a_warning(file, line, warning):
    warnings = [one for one in json.loads(run(file, f"{line} --json"))["warnings"] if "I148" in one]

    assert [warning in one for one in warnings] == ([True] if warning else [])
