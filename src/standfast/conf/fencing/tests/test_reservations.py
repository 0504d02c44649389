"""A node is known at the shared disks by a key; one that moves to another node would cut off the wrong one."""

import pytest

from standfast.conf.checks.update import check_update
from standfast.conf.fencing.reservations import explain_changed_keys
from standfast.conf.load import load
from standfast.conf.model import Cluster


def document(
    *names: str, version: int = 1, device: str = "", agent: str = "fence_scsi", step: str = ""
) -> bytes:
    nodes = "".join(
        f'<clusternode name="{name}" nodeid="{name[1:]}"><fence><method name="m"><device name="d" '
        f"{step.replace('%', name)}/></method></fence></clusternode>"
        for name in names
    )
    return (
        f'<cluster name="c" config_version="{version}"><clusternodes>{nodes}</clusternodes><fencedevices>'
        f'<fencedevice name="d" agent="{agent}" {device}/></fencedevices></cluster>'
    ).encode()


def cluster(*names: str, device: str = "", agent: str = "fence_scsi", step: str = "") -> Cluster:
    found = load("f", document(*names, version=2, device=device, agent=agent, step=step)).cluster
    assert found is not None
    return found


def codes(text: bytes) -> list[str]:
    return [line.rpartition("[")[2] for line in load("f", text).lines if "unfence" not in line]


def test_nodes_that_come_or_go_at_the_end_move_no_key() -> None:
    assert explain_changed_keys(cluster("n1", "n2", "n3"), cluster("n1", "n2", "n3", "n4")) == ""
    assert explain_changed_keys(cluster("n1", "n2", "n3", "n4"), cluster("n1", "n2", "n3")) == ""


@pytest.mark.parametrize("after", [("n2", "n3", "n4"), ("n1", "n2", "n4"), ("n5", "n1", "n2", "n3", "n4")])
def test_change_of_the_list_that_gives_a_node_the_key_of_another_is_refused(after: tuple[str, ...]) -> None:
    old, new = cluster("n1", "n2", "n3", "n4"), cluster(*after)
    assert "the registered key of n" in explain_changed_keys(old, new)
    assert "I126" in {finding.code for finding in check_update(old, new, ())}


@pytest.mark.parametrize(
    ("device", "step", "agent"),
    [
        ('key_value="hash"', "", "fence_scsi"),
        ("", 'key="a%"', "/usr/sbin/fence_scsi"),
        ("", 'key="a%"', "fence_mpath"),
        ("", 'port="%"', "fence_apc"),
    ],
)
def test_keys_of_the_nodes_own_stay_whatever_the_list_is(device: str, step: str, agent: str) -> None:
    old = cluster("n1", "n2", "n3", device=device, step=step, agent=agent)
    assert explain_changed_keys(old, cluster("n3", "n2", device=device, step=step, agent=agent)) == ""


def test_other_way_to_make_the_keys_is_refused_while_the_nodes_run() -> None:
    old = cluster("n1", "n2", "n3")
    assert "reboot all nodes" in explain_changed_keys(
        old, cluster("n1", "n2", "n3", device='key_value="hash"')
    )
    assert explain_changed_keys(old, cluster("n1", "n2", "n3", agent="fence_apc", step='port="%"')) == ""


def test_check_names_keys_that_go_by_place() -> None:
    assert codes(document("n1", "n2", "n3")) == ["I125]"]
    assert codes(document("n1", "n2", "n3", device='key_value="hash"')) == []


def test_nodes_with_one_key_are_refused() -> None:
    assert codes(document("n1", "n2", "n3", device='key="abc"')) == ["I104]", "I104]"]
    assert codes(document("n1", "n2", "n3", step='key="%"')) == []
