"""Validation of <iscsi> and of the values that the iSCSI agents share."""

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from standfast.conf.load import LoadedConfig, load
from standfast.conf.storage.iscsi import build_initiator_name, check_value, normalize_portal

DISK = 'portal="10.0.0.9" target="iqn.2005-03.com.example:a"'
OTHER = DISK.replace(":a", ":b")
IMPORT = f'<import name="a" {DISK}/>'
EXPORT = f'<rm><service name="s"><iscsi-export name="e" device="/dev/x" {DISK}/></service></rm>'
FENCE = '<fencedevices><fencedevice name="f" agent="fence_scsi" devices="/dev/x,/dev/disk/iscsi/a"/></fencedevices>'


def load_cluster(imports: str, rest: str = "") -> LoadedConfig:
    nodes = '<clusternodes><clusternode name="n" nodeid="1"/></clusternodes>'
    return load(
        "f", f'<cluster name="c" config_version="1">{nodes}<iscsi>{imports}</iscsi>{rest}</cluster>'.encode()
    )


@pytest.mark.parametrize(
    ("imports", "rest", "codes"),
    [
        (f'{IMPORT}<import name="b" lun="1" initiator="system" {DISK}/>', FENCE, ""),
        ("<import/>", "", "I340 I340 I340"),
        (f'<import name="../a" lun="-1" timeout="0" {DISK}/>', "", "I340 I340 I340"),
        (f'<import name="a" initiator="iqn.2005-03.com.example:all" {DISK}/>', "", "I340"),
        (f'<import name="a" chap_user="u" {DISK}/>', "", "I340"),
        (f'<import name="a" chap_user="u" chap_password="hunter2hunter2&#10;x" {DISK}/>', "", "I340"),
        (f'{IMPORT}<import name="b" lun="0" {DISK}/>', "", "I341"),
        (IMPORT, f'<rm><service name="s"><iscsi-import name="a" {OTHER}/></service></rm>', "I341"),
        ("", FENCE, "I342"),
        (IMPORT, EXPORT, ""),
        (IMPORT, EXPORT + FENCE, "I343"),
        (IMPORT, EXPORT + '<quorumd enabled="1" device="/dev/disk/iscsi/a"/>', "I343"),
        (IMPORT, EXPORT + '<dlm enabled="1"/>', "I344"),
    ],
)
def test_findings(imports: str, rest: str, codes: str) -> None:
    lines = load_cluster(imports, rest).lines
    assert [line[-5:-1] for line in lines if "[I34" in line] == codes.split()
    assert "hunter2" not in "".join(lines)


def test_model_has_the_name_but_not_the_password() -> None:
    cluster = load_cluster(
        f'<import name=" a " chap_user="u" chap_password="hunter2hunter2" {DISK}/>'
    ).cluster
    assert cluster.iscsi_imports == ("a",)
    assert "hunter2" not in repr(cluster)


@pytest.mark.parametrize(
    "text", ["host", "0.0.0.0", "10.0.0.1/24", "10.0.0.1:0", "[::1]:65536", "fe80::1%eth0"]
)
def test_invalid_portal(text: str) -> None:
    assert normalize_portal(text) == ""


@seed(1)
@given(st.ip_addresses(network="10.0.0.0/8") | st.ip_addresses(network="fd00::/8"))
def test_spellings_of_a_portal_are_equal(address) -> None:
    portal = normalize_portal(str(address))
    assert portal.endswith(":3260")
    assert portal == normalize_portal(portal) == normalize_portal(f"[{address.exploded.upper()}]")


@seed(1)
@given(st.text(), st.text(max_size=300))
def test_initiator_names_are_valid_and_distinct(cluster: str, node: str) -> None:
    names = {build_initiator_name(cluster, node + end) for end in "-_ "}
    assert [check_value("initiator", name, {}) for name in names] == ["", "", ""]
