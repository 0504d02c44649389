"""The check of the commands and scripts that services name."""

from pathlib import Path

import pytest

from standfast.conf.load import load
from standfast.this_machine.required_programs import check_configured_programs

CONF = """<cluster name="c" config_version="1">
<clusternodes><clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="2"/></clusternodes><rm>
<failoverdomains><failoverdomain name="b" restricted="1"><failoverdomainnode name="b"/></failoverdomain></failoverdomains>
<resources><script name="shared" file="/missing/shared"/></resources>
{}</rm></cluster>"""
MOUNT = '<fs name="f" device="/dev/sdz" mountpoint="/missing/data/"/>'


def list_missing(service: str, nodename: str = "a") -> list[tuple[int, str]]:
    loaded = load("cluster.conf", CONF.format(service).encode())
    findings = check_configured_programs(loaded.document, loaded.cluster, nodename)
    return [(one.spot.line, one.text.partition(" does not exist")[0]) for one in findings]


@pytest.mark.parametrize(
    ("resources", "expected"),
    [
        ('<process name="p" command="/bin/sh -c /missing"/>', []),
        ('<process name="p" command="\'/missing/my app\' -v"/>', [(5, "/missing/my app")]),
        ('<process name="p" command="\'/unbalanced"/>', []),
        ('<script name="s" file="/etc/passwd"/>', [(5, "/etc/passwd")]),
        ('<script name="s" file="/etc"/>', [(5, "/etc")]),
        ('<script ref="shared"/>', [(4, "/missing/shared")]),
        (f'{MOUNT}<process name="p" command="/missing/data/app"/>', []),
        (f'{MOUNT}<process name="p" command="/missing/database"/>', [(5, "/missing/database")]),
    ],
)
def test_programs_that_cannot_run_are_reported(resources: str, expected: list[tuple[int, str]]) -> None:
    assert list_missing(f'<service name="s">{resources}</service>') == expected


def test_link_to_a_cluster_file_system_is_skipped(tmp_path: Path) -> None:
    (tmp_path / "app").symlink_to("/missing/data/app")
    assert list_missing(f'<service name="s">{MOUNT}<script name="s" file="{tmp_path}/app"/></service>') == []


def test_service_is_checked_only_on_nodes_that_may_run_it() -> None:
    service = '<service name="s" domain="b"><script ref="shared"/></service>'
    assert (list_missing(service, "a"), list_missing(service, "b")) == ([], [(4, "/missing/shared")])


@pytest.mark.parametrize(
    ("script", "expected"),
    [("/missing -v", [(5, "/missing")]), ("/bin/true; exit", []), ("test -e /missing", [])],
)
def test_script_of_a_health_check_is_checked(script: str, expected: list[tuple[int, str]]) -> None:
    assert (
        list_missing(f'<healthchecks><healthcheck attribute="up" script="{script}"/></healthchecks>')
        == expected
    )
