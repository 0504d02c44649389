"""Disks, volume groups and folders that two resources name."""

import pytest

from standfast.conf.checks.machine import MachineFacts
from standfast.conf.load import load

MACHINE = MachineFacts(disks={"/dev/sdb1": "2065", "LABEL=pages": "2065", "/dev/sdc1": "2081"})


def findings(rm: str) -> list[str]:
    """What is found below <rm>, which is in line 2."""
    nodes = '<clusternodes><clusternode name="a" nodeid="1"/></clusternodes>'
    text = f'<cluster name="c" config_version="1">{nodes}\n<rm>{rm}</rm></cluster>'
    loaded = load("f", text.encode(), machine=MACHINE)
    return [line.split(": ", 1)[1] for line in loaded.lines if line.startswith("f:2")]


def services(*contents: str) -> str:
    """Services s1, s2, ..."""
    return "".join(f'<service name="s{number}">{one}</service>' for number, one in enumerate(contents, 1))


GROUP = (
    'error: service s2: volume group "vg" is also used by service s1 (line 2), but can be active on only '
    "one node; merge the services, or use separate volume groups [I110]"
)
TWICE = (
    'error: fs "b": device "LABEL=pages" is also used by fs "a" in line 2, and two nodes would write to it '
    "at once; remove one [I111]"
)
MIXED = (
    'warning: clusterfs "b": device "/dev/sdb1" is also used by fs "a" in line 2; use clusterfs for both '
    "if it is a cluster file system, otherwise remove one [I111]"
)
POINT = (
    'warning: netfs "b": mountpoint "/srv//data/" is also used by fs "a" in line 2, so a node can mount '
    "only one of them; use another directory [I111]"
)


@pytest.mark.parametrize(
    ("rm", "said"),
    [
        (
            services('<lvm name="a" vg_name="vg" lv_name="a"/>', '<lvm name="b" vg_name="vg" lv_name="b"/>'),
            [GROUP],
        ),
        (services('<lvm name="a" vg_name="vg" lv_name="a"/><lvm name="b" vg_name="vg" lv_name="b"/>'), []),
        (services('<lvm name="a" vg_name="vg"/>', '<lvm name="b" vg_name="other"/>'), []),
        (
            '<resources><lvm name="a" vg_name="vg"/><lvm name="b" vg_name="vg" lv_name="b"/></resources>'
            + services(
                '<fs name="f" device="/dev/vg/a" mountpoint="/f"><lvm ref="a"/></fs>', '<lvm ref="b"/>'
            ),
            [GROUP],
        ),
        ('<resources><lvm name="a" vg_name="vg"/><lvm name="b" vg_name="vg"/></resources>', []),
    ],
)
def test_volume_group_is_in_one_service(rm: str, said: list[str]) -> None:
    assert findings(rm) == said


@pytest.mark.parametrize(
    ("first", "second", "said"),
    [
        (
            '<fs name="a" device="/dev/sdb1" mountpoint="/a"/>',
            '<fs name="b" device="LABEL=pages" mountpoint="/b"/>',
            [TWICE],
        ),
        (
            '<fs name="a" device="/dev/sdb1" mountpoint="/a"/>',
            '<clusterfs name="b" device="/dev/sdb1" mountpoint="/b"/>',
            [MIXED],
        ),
        (
            '<clusterfs name="a" device="/dev/sdb1" mountpoint="/a"/>',
            '<clusterfs name="b" device="LABEL=pages" mountpoint="/b"/>',
            [],
        ),
        (
            '<fs name="a" device="/dev/sdb1" mountpoint="/a"/>',
            '<fs name="b" device="/dev/sdc1" mountpoint="/b"/><fs name="c" device="UUID=elsewhere" mountpoint="/c"/>',
            [],
        ),
        (
            '<fs name="a" device="none" fstype="tmpfs" mountpoint="/a"/>',
            '<clusterfs name="b" device="none" mountpoint="/b"/>',
            [],
        ),
    ],
)
def test_disk_has_one_file_system_whatever_its_name(first: str, second: str, said: list[str]) -> None:
    assert findings(services(first, second)) == said


@pytest.mark.parametrize(
    ("first", "second", "said"),
    [
        (
            '<fs name="a" device="/dev/sdb1" mountpoint="/srv/data"/>',
            '<netfs name="b" host="h" export="/e" mountpoint="/srv//data/"/>',
            [POINT],
        ),
        (
            '<fs name="a" device="/dev/sdb1" mountpoint="/srv/data"/>',
            '<bind-mount name="b" source="/e" mountpoint="/srv/data/below"/>',
            [],
        ),
    ],
)
def test_directory_has_one_file_system(first: str, second: str, said: list[str]) -> None:
    assert findings(services(first, second)) == said


def test_resource_that_several_services_share_is_one() -> None:
    shared = '<resources><clusterfs name="a" device="/dev/sdb1" mountpoint="/a"/></resources>'
    assert findings(shared + services('<clusterfs ref="a"/>', '<clusterfs ref="a"/>')) == []


@pytest.mark.parametrize("kind", ["podman", "docker", "vm", "FS", "ocf.heartbeat.dovecot"])
def test_two_resources_of_a_type_have_two_names(kind: str) -> None:
    one = f'<{kind} name="a" device="/dev/sdb1" mountpoint="/a"/>'
    assert f'error: {kind} "a" defined twice (first at line 2) [I57]' in findings(services(one, one))
