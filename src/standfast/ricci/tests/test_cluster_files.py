import os
from pathlib import Path

import pytest

from standfast.errors import StandfastError
from standfast.node.files.conf_versions import archive_version
from standfast.node.files.lock import take_lock
from standfast.node.files.node_paths import NodePaths, build_node_paths
from standfast.node.startstop.daemon_call import find_lock_holder
from standfast.ricci.cluster_files import read_files
from standfast.steps.node_files import install_files, remove_files
from standfast.wire.management.ricci import Right
from standfast.wire.paths import paths_under
from standfast.wire.steps.node_steps import InstallFiles, NodeFiles

CONF = """<cluster name="c" config_version="1"><cman{}/>
<clusternodes><clusternode name="a" nodeid="1"/></clusternodes></cluster>
"""
KEY, OLD_KEY = b"\xff" * 256, b"\xfe" * 256


@pytest.fixture(name="place")
def _place(tmp_path: Path) -> NodePaths:
    return build_node_paths(str(tmp_path))


def found(place: NodePaths, conf: str = CONF.format(""), key: bytes = KEY) -> str:
    """Found a cluster, and return the code with which that is refused."""
    try:
        install_files(place, InstallFiles(NodeFiles(conf=conf, key=key)))
    except StandfastError as refusal:
        return refusal.code
    return ""


def files(place: NodePaths) -> dict[str, bytes]:
    """What lies in the cluster's folder."""
    return {path.name: path.read_bytes() for path in place.cluster_conf.parent.iterdir() if path.is_file()}


def test_key_of_an_earlier_cluster_is_replaced_and_kept(place: NodePaths) -> None:
    place.cluster_conf.parent.mkdir(parents=True)
    place.cluster_conf.with_name("authkey").write_bytes(OLD_KEY)
    assert found(place) == ""
    assert files(place) == {"cluster.conf": CONF.format("").encode(), "authkey": KEY, "authkey.old": OLD_KEY}
    assert {path.stat().st_mode & 0o077 for path in place.cluster_conf.parent.glob("authkey*")} == {0}


def test_key_is_restored_if_cluster_conf_cannot_be_written(place: NodePaths) -> None:
    in_the_way = place.cluster_conf.with_name(f".cluster.conf.new.{os.uname().nodename}.{os.getpid()}")
    in_the_way.mkdir(parents=True)
    assert found(place) == "conf-not-written"
    assert files(place) == {}
    place.cluster_conf.with_name("authkey").write_bytes(OLD_KEY)
    assert found(place) == "conf-not-written"
    assert files(place)["authkey"] == OLD_KEY


def test_file_that_is_no_key_is_not_replaced(place: NodePaths, tmp_path: Path) -> None:
    other = tmp_path / "shadow"
    other.write_text("root")
    assert found(place, CONF.format(f' keyfile="{other}"')) == "key-exists"
    assert (other.read_text(), place.cluster_conf.exists()) == ("root", False)


@pytest.mark.parametrize("key", [b"", b"k" * 127, b"k" * 4097])
def test_key_that_corosync_would_not_take_is_refused(place: NodePaths, key: bytes) -> None:
    assert found(place, key=key) == "key-unusable"


def test_cluster_is_not_taken_from_a_node_whose_daemon_runs(place: NodePaths) -> None:
    found(place)
    lock = take_lock(place.lock)
    with pytest.raises(StandfastError) as refusal:
        remove_files(place)
    assert refusal.value.code == "daemon-running"
    os.close(lock)
    remove_files(place)
    remove_files(place)  # nothing is left to take
    assert list(files(place)) == ["cluster.conf.old"]


def test_viewer_reads_no_passwords(place: NodePaths) -> None:
    found(place)
    with pytest.raises(StandfastError):
        read_files(place, frozenset({Right.VIEW, Right.SERVICE_CMD, Right.NODE_CMD, Right.REMOVE}))
    assert read_files(place, frozenset({Right.CONFIG})).key == ""


def test_archived_version_is_read_on_request(place: NodePaths) -> None:
    found(place)
    rights, versions = frozenset({Right.CONFIG}), Path(paths_under(place.prefix).versions)
    versions.parent.mkdir(parents=True, exist_ok=True)
    archive_version(versions, 7, "<cluster config_version='7'/>")
    assert read_files(place, rights, 7).cluster_conf == "<cluster config_version='7'/>"
    assert read_files(place, rights, 8) == read_files(place, rights)


def test_file_that_cluster_conf_only_calls_a_key_is_neither_read_nor_removed(
    place: NodePaths, tmp_path: Path
) -> None:
    other = tmp_path / "ssh_host_key"
    other.write_text("-----BEGIN PRIVATE KEY-----\n" * 9)
    place.cluster_conf.parent.mkdir(parents=True)
    place.cluster_conf.write_text(CONF.format(f' keyfile="{other}"'))
    with pytest.raises(StandfastError, match="looks like text"):
        read_files(place, frozenset(Right))
    remove_files(place)
    assert other.exists()


def test_process_that_has_removed_the_files_is_not_taken_for_a_daemon(place: NodePaths) -> None:
    found(place)
    assert remove_files(place)
    assert find_lock_holder(place.lock) is None


def test_alerts_and_certificates_of_a_former_cluster_are_archived(place: NodePaths, tmp_path: Path) -> None:
    found(place)
    names = ("etc/cluster/alerts.toml", "etc/corosync/qdevice/net/nssdb/key4.db", "etc/cluster/password.sh")
    for name in names:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    remove_files(place)
    assert [(tmp_path / name).exists() for name in names] == [False, False, True]
    assert sorted(path.name for path in (place.state_dir / "former-cluster").iterdir()) == [
        "alerts.toml",
        "nssdb",
    ]
