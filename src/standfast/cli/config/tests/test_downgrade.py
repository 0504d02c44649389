"""A downgrade that cannot work is refused with its reason."""

import io
from pathlib import Path

import pytest

from standfast.cli.config.downgrade import list_join_obstacles
from standfast.cluster.explanation.status import build_cluster_status
from standfast.cluster.tests.test_full_stop import fail_stop
from standfast.command_line.dispatch import dispatch_command

CONF = """<?xml version="1.0"?>
<cluster name="c" config_version="1">
<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
{}<rm>{}</rm>
</cluster>
"""
PLAIN = '<service name="s{0}"><process name="p{0}" command="/bin/true"/></service>'
RELEASES = ("0.1.0", "0.1.20261227.63734.1007", "0.1.20261229.15039.1754")


def asked(folder: Path, services: str | None, release: str = "0.1.0", settings: str = "") -> tuple[int, str]:
    if services is not None:
        (folder / "etc/cluster").mkdir(parents=True)
        (folder / "etc/cluster/cluster.conf").write_text(CONF.format(settings, services))
    environ, err = {"STANDFAST_PREFIX": str(folder)}, io.StringIO()
    status = dispatch_command(
        "standfast cluster version", ["--back-to", release], io.StringIO(), err, environ
    )
    return status, err.getvalue()


@pytest.mark.parametrize(
    "services", [None, PLAIN.format(1), '<service name="s"><theirs name="t" kill="0"/></service>']
)
def test_node_that_uses_nothing_new_may_go_back(tmp_path: Path, services: str | None) -> None:
    assert asked(tmp_path, services) == (0, "")


@pytest.mark.parametrize(
    ("services", "said"),
    [
        (
            '<service name="s"><drbd name="d" resource="r"/></service>',
            ":4: that release does not support <drbd>",
        ),
        (
            '<resources><process name="p" command="/bin/true" kill="0"/></resources>',
            "support kill of <process>",
        ),
        ("".join(PLAIN.format(number) for number in range(1000)), "is too long for that release"),
    ],
    ids=("agent", "attribute", "length"),
)
def test_what_the_first_release_cannot_run_is_named(tmp_path: Path, services: str, said: str) -> None:
    status, text = asked(tmp_path, services)
    assert (status, said in text) == (3, True), text


@pytest.mark.parametrize("release", ["0.1.0", "0.1.20261227.63734"])
def test_clones_prevent_a_downgrade_while_the_daemon_is_stopped(tmp_path: Path, release: str) -> None:
    status, text = asked(tmp_path, f"<clone>{PLAIN.format(1)}</clone>", release)
    assert (status, "uses clones" in text) == (3, True), text


@pytest.mark.parametrize("release", RELEASES)
def test_settings_that_no_earlier_release_has_are_named(tmp_path: Path, release: str) -> None:
    service = '<service name="s"><ip address="10.0.0.9" arp_probe="0"/><hook name="h" before_stop="true"/></service>'
    status, text = asked(tmp_path, service, release, '<fence_daemon power_probe="1"/>')
    assert status == 3
    assert [word for word in ("power_probe=0", "arp_probe of <ip>", "<hook>") if word not in text] == []


@pytest.mark.parametrize(
    ("settings", "services", "named", "releases"),
    [
        ('<totem stall_tolerance="30s"/>', "", "sets stall_tolerance", ("0.2.0", "0.3.0")),
        (
            "",
            '<healthchecks><healthcheck attribute="up" script="/bin/true" fall="3"/></healthchecks>',
            "sets rise or fall",
            ("0.3.0", "0.4.0"),
        ),
        (
            '<iscsi><import name="d" portal="10.0.0.9" target="iqn.2026-01.example:d"/></iscsi>',
            "",
            "imports iSCSI disks",
            RELEASES[1:],
        ),
    ],
    ids=("stall_tolerance", "fall", "import"),
)
def test_feature_that_a_running_cluster_would_insist_on_is_named_without_a_daemon(
    tmp_path: Path, settings: str, services: str, named: str, releases: tuple[str, str]
) -> None:
    lacking, having = releases
    status, text = asked(tmp_path, services, lacking, settings)
    assert (status, named in text) == (3, True), text
    assert asked(tmp_path, None, having) == (0, "")


def test_release_that_has_clones_accepts_them(tmp_path: Path) -> None:
    assert asked(tmp_path, f"<clone>{PLAIN.format(1)}</clone>", RELEASES[2]) == (0, "")


def test_later_release_is_not_judged_by_the_first(tmp_path: Path) -> None:
    assert asked(
        tmp_path, '<service name="s"><drbd name="d" resource="r"/></service>', "0.1.20270101.1.9"
    ) == (0, "")


def test_word_that_is_no_release_is_told_so(tmp_path: Path) -> None:
    status, text = asked(tmp_path, None, "yesterday")
    assert (status, '"yesterday" is not a valid release' in text) == (1, True)


@pytest.mark.parametrize(("protocol", "count"), [(4, 1), (5, 0)])
def test_failed_full_stop_prevents_a_downgrade_to_a_release_that_cannot_join_it(
    protocol: int, count: int
) -> None:
    status = build_cluster_status(fail_stop().world.machines[1].daemon, 0, addresses={}, clients=0)
    assert len(list(list_join_obstacles(status, protocol))) == count
