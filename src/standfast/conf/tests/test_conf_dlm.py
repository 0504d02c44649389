"""<dlm> and related settings: validation, the generated dlm.conf, and changes in a running cluster."""

import pytest

from standfast.conf.corosync.ports import list_required_ports
from standfast.conf.corosync.reload import list_reload_obstacles
from standfast.conf.edit.storage_edits import enable_feature
from standfast.conf.load import load
from standfast.conf.model import Cluster, StorageFeature
from standfast.conf.storage.dlm_model import SharedMount, render_dlm_conf
from standfast.conf.syntax.parse import parse

MOUNT = '<mount device="/dev/vg/a" mountpoint="/srv/a"/>'


def build_file(inside: str = "", dlm: str = "", more: str = "", node: str = "", name: str = "c") -> bytes:
    return (
        f'<cluster name="{name}" config_version="1"><clusternodes><clusternode name="a" nodeid="1" {node}/>'
        '<clusternode name="b" nodeid="2"/><clusternode name="c" nodeid="7"/></clusternodes>'
        f'<dlm enabled="1" {dlm}>{inside}</dlm>{more}</cluster>'
    ).encode()


def load_cluster(**parts: str) -> Cluster:
    loaded = load("f", build_file(**parts))
    assert loaded.cluster, loaded.lines
    return loaded.cluster


def test_settings_are_translated_to_dlm_conf() -> None:
    dlm = load_cluster(
        dlm='log_debug="0" plock_debug="1" enable_quorum="1" plock_rate_limit="5" timewarn="9"',
        inside='<lockspace name="x" nodir="1"><master name="C" weight="2"/></lockspace><lockspace name="y"/>',
        more='<gfs_controld plock_rate_limit="9" plock_ownership="1" drop_resources_age="old"/>',
        node='weight="0"',
    ).dlm
    assert dlm
    assert "|".join(render_dlm_conf(dlm, "/proxy")) == (
        "protocol=detect|enable_quorum_lockspace=1|plock_debug=1|plock_rate_limit=5|plock_ownership=1|"
        "enable_fencing=1|enable_startup_fencing=1|enable_concurrent_fencing=1|post_join_delay=2|fence_all /proxy||"
        "lockspace x nodir=1|master x node=7 weight=2||"
        "lockspace y nodir=0|master y node=2 weight=1|master y node=7 weight=1"
    )


def test_mounts_and_lvm_can_be_added_while_the_cluster_runs() -> None:
    new = load_cluster(inside=MOUNT.replace("/srv/a", "/srv//a/"), more='<clvmd enabled="1"/>')
    assert new.dlm
    assert (new.dlm.lvm, new.dlm.mounts) == (True, (SharedMount("/dev/vg/a", "/srv/a"),))
    assert list_reload_obstacles(load_cluster(), new) == ()


def test_settings_that_nodes_must_share_need_a_full_stop() -> None:
    new = load_cluster(dlm='protocol="sctp" log_debug="1"', inside='<lockspace name="x" nodir="1"/>')
    (obstacle,) = list_reload_obstacles(load_cluster(), new)
    assert obstacle.startswith("the lock manager's lockspace x, protocol changes: stop the cluster")
    assert (21064, "sctp") in {(port.port, port.protocol) for port in list_required_ports(new)}


def build_file_with_two_links(dlm: str) -> bytes:
    nodes = "".join(
        f'<clusternode name="n{n}" nodeid="{n}"><altname name="n{n}-b"/></clusternode>' for n in (1, 2, 3)
    )
    return (
        f'<cluster name="c" config_version="1"><clusternodes>{nodes}</clusternodes>{dlm}</cluster>'.encode()
    )


def describe_transport(data: bytes) -> tuple[str, str, bool]:
    """Return the line of dlm.conf, the protocol of the listed port, and whether there is a warning."""
    loaded = load("f", data)
    (port,) = (port for port in list_required_ports(loaded.cluster) if port.port == 21064)
    return next(render_dlm_conf(loaded.cluster.dlm, "")), port.protocol, "[I305]" in "".join(loaded.lines)


@pytest.mark.parametrize("dlm", ["", '<dlm protocol="detect"/>', '<dlm enabled="0" protocol="tcp"/>'])
@pytest.mark.parametrize("feature", [StorageFeature.DLM, StorageFeature.LVM])
def test_enabling_the_lock_manager_on_two_links_selects_sctp(dlm: str, feature: StorageFeature) -> None:
    enabled = enable_feature(parse("f", build_file_with_two_links(dlm)), feature)
    assert describe_transport(enabled.text.encode()) == ("protocol=sctp", "sctp", False)


def test_running_lock_manager_on_two_links_keeps_the_protocol_of_earlier_releases() -> None:
    enabled = enable_feature(parse("f", build_file_with_two_links('<dlm enabled="1"/>')), StorageFeature.LVM)
    assert describe_transport(enabled.text.encode()) == ("protocol=detect", "tcp", True)


def test_one_link_uses_tcp() -> None:
    enabled = enable_feature(parse("f", build_file().replace(b'enabled="1"', b"")), StorageFeature.DLM)
    assert describe_transport(enabled.text.encode()) == ("protocol=detect", "tcp", False)


@pytest.mark.parametrize(
    ("parts", "code"),
    [
        ({"name": "a.b"}, "I301"),
        ({"dlm": 'enable_fencing="0"'}, "I302"),
        ({"more": '<fence_daemon clean_start="1"/>'}, "I302"),
        ({"more": '<fence_daemon skip_undefined="1"/>'}, "I302"),
        ({"inside": '<lockspace name="x&#10;enable_fencing=0"/>'}, "I303"),
        ({"inside": '<lockspace name="x"><master name="z"/></lockspace>'}, "I303"),
        ({"node": 'weight="-1"'}, "I303"),
        ({"inside": "<mount/>"}, "I304"),
        ({"inside": MOUNT * 2}, "I304"),
        *(({"inside": MOUNT.replace("/srv/a", path)}, "I304") for path in ("/", "/etc/", "a", "/a/..", "")),
        ({"inside": MOUNT.replace("/>", ' options="lockproto=lock_nolock"/>')}, "I304"),
    ],
)
def test_bad_settings_are_errors_only_when_enabled(parts: dict[str, str], code: str) -> None:
    data = build_file(**parts)
    assert any(": error: " in line and code in line for line in load("f", data).lines)
    disabled = load("f", data.replace(b'enabled="1"', b"")).cluster
    assert disabled
    assert disabled.dlm is None


@pytest.mark.parametrize(("enabled", "lease", "errors"), [(1, 0, 1), (1, 1, 0), (0, 0, 0)])
def test_watchdog_fencing_needs_a_lease(enabled: int, lease: int, errors: int) -> None:
    devices = f'<fencedevices><fencedevice name="w" agent="fence_watchdog" lease="{lease}"/></fencedevices>'
    method = b'"7"><fence><method name="1"><device name="w"/></method></fence></clusternode>'
    data = build_file(more=devices).replace(b'"7"/>', method)
    loaded = load("f", data.replace(b'enabled="1"', b'enabled="%d"' % enabled))
    assert sum("I309" in line for line in loaded.lines) == errors
    assert (loaded.cluster is None) == bool(errors)
