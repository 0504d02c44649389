"""A downgrade that cannot work is refused with its reason."""

import io
from pathlib import Path

import pytest

from standfast.command_line.dispatch import dispatch_command
from standfast.wire.protocol_versions import PREVIOUS_RELEASE

CONF = """<?xml version="1.0"?>
<cluster name="c" config_version="1">
<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>
<rm>{}</rm>
</cluster>
"""
PLAIN = '<service name="s{0}"><process name="p{0}" command="/bin/true"/></service>'


def asked(folder: Path, services: str | None, release: str = PREVIOUS_RELEASE) -> tuple[int, str]:
    if services is not None:
        (folder / "etc/cluster").mkdir(parents=True)
        (folder / "etc/cluster/cluster.conf").write_text(CONF.format(services))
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


def test_feature_that_a_running_cluster_would_insist_on_is_named_without_a_daemon(tmp_path: Path) -> None:
    service = '<service name="s"><ip address="10.0.0.9"/><endpoint name="e" tcp=":80"/></service>'

    status, text = asked(tmp_path, service)

    assert (status, "has an endpoint without a host" in text) == (3, True), text
    assert asked(tmp_path, None, f"{PREVIOUS_RELEASE}.1") == (0, "")


@pytest.mark.parametrize("release", ["0.1.0", "0.1.20261227.63734.1007", "0.3.0"])
def test_downgrade_cannot_skip_a_release(tmp_path: Path, release: str) -> None:
    status, text = asked(tmp_path, PLAIN.format(1), release)

    assert (status, f"install {PREVIOUS_RELEASE} on all nodes first" in text) == (3, True), text


def test_invalid_release_is_refused(tmp_path: Path) -> None:
    status, text = asked(tmp_path, None, "yesterday")
    assert (status, '"yesterday" is not a valid release' in text) == (1, True)
