"""What services and resources say of each other that cannot come true."""

from functools import partial

import pytest
from tests.support.call_counts import calls_in

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.load import load

MACHINE = MachineFacts(
    forbidden={"ip": frozenset({"nfsexport"})},
    instances={"fs": 2, "script": 0},
    refused={"ocf.heartbeat.galera": "it needs Pacemaker"},
    hints=frozenset({"ocf.heartbeat.route"}),
    required={"ocf.heartbeat.route": ("destination",), "crane": ("hook",)},
    unique={"ocf.heartbeat.route": frozenset({"destination"})},
    shadowed={"tomcat": "/usr/share/cluster/tomcat.sh"},
    without_status=frozenset({"/etc/crane"}),
)
SHARED = '<resources><fs name="a" device="/d" mountpoint="/m"/><script name="b" file="/b"/></resources>'


def findings(rm: str) -> list[str]:
    """What is found below <rm>, which is in line 2."""
    nodes = '<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    text = f'<cluster name="c" config_version="1">{nodes}\n<rm>{rm}</rm></cluster>'
    loaded = load("f", text.encode(), machine=MACHINE)
    return [line.split(": ", 2)[2] for line in loaded.lines if line.startswith("f:2")]


@pytest.mark.parametrize(
    ("rm", "said"),
    [
        ('<service name="a"/><service name="b" depend="a"/><service name="c" depend="b"/>', []),
        (
            '<service name="x" depend="a"/><service name="a" depend="service:b"/><service name="b" depend="a"/>',
            [
                "service a: depends on itself through service:b, so it is never started; remove one depend [I101]"
            ],
        ),
        (
            '<service name="c" depend="c"/><service name="x" depend="c"/>',
            ["service c: depends on itself, so it is never started; remove one depend [I101]"],
        ),
        (
            '<service name="s"><IP address="10.0.0.1"><nfsexport name="e"/></IP><nfsexport name="f"/></service>',
            ["nfsexport is not allowed inside IP, so its service does not start; move it [I102]"],
        ),
        (
            f'{SHARED}<service name="s"><fs ref="a"/><fs ref="a"/><fs ref="a"/><script ref="b"/></service>',
            ['fs "a" may be used 2 times, so this service does not start; remove one ref [I102]'],
        ),
        (
            '<service name="s"><OCF.heartbeat.galera name="g"/></service>',
            [
                "OCF.heartbeat.galera g: its agent cannot run here, so its service does not start; it needs Pacemaker [I131]"
            ],
        ),
        (
            '<service name="s"><crane name="c"/><ocf.heartbeat.Route name="r"/></service>',
            [
                "crane c has no hook, so its service does not start; add the missing attributes [I102]",
                "ocf.heartbeat.Route r has no destination, which its agent declares as required; it may fail [I134]",
            ],
        ),
        (
            '<service name="s">'
            + "".join(f'<ocf.heartbeat.Route name="{name}" destination="default"/>' for name in "ab")
            + "</service>",
            [
                (
                    'ocf.heartbeat.Route b: destination="default" is also used at line 2, but its '
                    "agent declares it as unique [I134]"
                )
            ],
        ),
        (
            '<service name="s"><tomcat name="t"/></service>',
            [
                (
                    "tomcat: the built-in agent is used instead of /usr/share/cluster/tomcat.sh; to use "
                    "that file, rename its type in its meta-data and in cluster.conf [I132]"
                )
            ],
        ),
        (
            '<service name="s"><script name="c" file="/etc/crane"/></service>',
            [
                (
                    "script c: /etc/crane has no status action, so its service is restarted at every "
                    'check; add one, or disable checks with <action name="status" interval="0"/> inside '
                    "<script> [I133]"
                )
            ],
        ),
        (
            '<service name="s"><script name="c" file="/etc/crane"><action name="status" interval="0"/></script></service>',
            [],
        ),
        ('<service name="büro 1"/>', []),
        (
            '<service name="a&#9;b"/>',
            ["service/@name 'a\\tb' contains a line break or another unprintable character [I103]"],
        ),
    ],
)
def test_unsatisfiable_rule_is_reported_once(rm: str, said: list[str]) -> None:
    assert findings(rm) == said


def test_chain_that_is_twice_as_long_takes_twice_as_long() -> None:
    def chain(length: int) -> str:
        return "".join(f'<service name="s{i}" depend="s{i + 1}"/>' for i in range(length))

    once, twice = (calls_in(partial(findings, chain(length))) for length in (300, 600))
    assert twice < 2.3 * once
