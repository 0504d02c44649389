"""The layout of a lab: names, addresses, files and the default cluster.conf."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from standfast.conf.syntax.parse import parse
from standfast.errors import ConfError, StandfastError
from standfast.lab.cluster import LabOptions, build_lab_layout
from standfast.lab.layout import (
    ISOLATED_NETWORK,
    LOOPBACK_NETWORK,
    LabPaths,
    build_client_layout,
    build_node_layouts,
    default_directory,
    derive_mac_address,
    generate_node_names_and_ids,
    render_hosts_file,
)

CONF = """<?xml version="1.0"?>
<cluster name="C" config_version="7">
  <clusternodes>
    <clusternode name="left" nodeid="3"/>
    <clusternode name="right" nodeid="9"/>
  </clusternodes>
</cluster>
"""


def wanted(directory: Path, nodes: int | None = None, config: Path | None = None) -> LabOptions:
    return LabOptions(directory=directory, nodes=nodes, config=config)


def test_nodes_have_the_document_s_addresses_and_core_is_the_build_machine() -> None:
    first, tenth = (build_node_layouts(generate_node_names_and_ids(16))[index] for index in (0, 9))
    assert (first.name, ISOLATED_NETWORK.address(first)) == ("vapp1", "10.1.4.201")
    assert (tenth.name, ISOLATED_NETWORK.address(tenth)) == ("vapp10", "10.1.4.210")
    assert ISOLATED_NETWORK.address6(tenth) == "fd00:10:1:4::210"
    assert ISOLATED_NETWORK.address(build_client_layout()) == "10.1.4.1"
    assert LOOPBACK_NETWORK.address(first) == "127.1.4.201"
    assert LOOPBACK_NETWORK.address6(first) is None


def test_hardware_address_spells_the_ipv4_address() -> None:
    assert derive_mac_address(build_node_layouts(generate_node_names_and_ids(2))[1]) == "02:00:0a:01:04:ca"


def test_every_machine_is_in_the_hosts_file(tmp_path: Path) -> None:
    text = render_hosts_file(build_lab_layout(wanted(tmp_path)))
    assert "10.1.4.202\tvapp2 vapp2.test.example.com\n" in text
    assert "fd00:10:1:4::1\tcore" in text


def test_two_nodes_get_a_two_node_cluster_conf_with_the_lab_s_power_as_fence_device(tmp_path: Path) -> None:
    layout = build_lab_layout(wanted(tmp_path))
    root = parse("cluster.conf", (layout.cluster_conf or "").encode()).root
    cman, devices, nodes = (root.find_child(name) for name in ("cman", "fencedevices", "clusternodes"))
    assert cman is not None
    assert devices is not None
    assert nodes is not None
    assert cman.get("two_node") == "1"
    assert devices.elements()[0].get("ipaddr") == str(LabPaths(directory=tmp_path).power_socket)
    assert [node.get("name") for node in nodes.elements()] == ["vapp1", "vapp2"]


def test_three_nodes_get_no_two_node_flag(tmp_path: Path) -> None:
    assert "two_node" not in (build_lab_layout(wanted(tmp_path, 3)).cluster_conf or "")


def test_a_given_cluster_conf_names_the_nodes_and_is_kept_as_it_is(tmp_path: Path) -> None:
    config = tmp_path / "cluster.conf"
    config.write_text(CONF)
    layout = build_lab_layout(wanted(tmp_path, config=config))
    assert [(machine.name, machine.nodeid) for machine in layout.machines] == [("left", 3), ("right", 9)]
    assert layout.cluster_conf == CONF


def test_fewer_nodes_than_the_cluster_conf_has_are_its_first_ones(tmp_path: Path) -> None:
    config = tmp_path / "cluster.conf"
    config.write_text(CONF)
    assert [machine.name for machine in build_lab_layout(wanted(tmp_path, 1, config)).machines] == ["left"]


def test_more_nodes_than_the_cluster_conf_has_are_refused(tmp_path: Path) -> None:
    config = tmp_path / "cluster.conf"
    config.write_text(CONF)
    with pytest.raises(StandfastError, match="3 nodes were requested, but the file defines only 2"):
        build_lab_layout(wanted(tmp_path, 3, config))


def test_more_cluster_nodes_than_a_lab_has_room_for_are_refused(tmp_path: Path) -> None:
    config = tmp_path / "cluster.conf"
    nodes = "".join(f'<clusternode name="n{number}" nodeid="{number}"/>' for number in range(1, 18))
    config.write_text(f'<cluster name="C" config_version="1"><clusternodes>{nodes}</clusternodes></cluster>')
    with pytest.raises(StandfastError, match="17 nodes, but a lab has at most 16"):
        build_lab_layout(wanted(tmp_path, config=config))


@pytest.mark.parametrize("count", [0, 17, -1])
def test_a_lab_has_one_to_sixteen_nodes(tmp_path: Path, count: int) -> None:
    with pytest.raises(StandfastError, match="a lab has 1 to 16"):
        build_lab_layout(wanted(tmp_path, count))


@pytest.mark.parametrize(
    ("nodes", "message"),
    [
        ('<clusternode name="a"', r"cluster\.conf:1:\d+: error: "),
        ("", "no clusternode"),
        (
            '<clusternode name="a" nodeid="1"/><clusternode name="b" nodeid="1"/>',
            r"cluster\.conf:1:\d+: error: ",
        ),
        ('<clusternode name="../a" nodeid="1"/>', '"../a" is not a valid name'),
        ('<clusternode name="core" nodeid="1"/>', '"core" is not a valid name'),
    ],
)
def test_a_cluster_conf_that_cannot_run_is_refused(tmp_path: Path, nodes: str, message: str) -> None:
    config = tmp_path / "cluster.conf"
    config.write_text(f'<cluster name="C" config_version="1"><clusternodes>{nodes}</clusternodes></cluster>')
    with pytest.raises(ConfError, match=message):
        build_lab_layout(wanted(tmp_path, config=config))


def test_a_cluster_conf_that_cannot_be_read_is_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfError, match=r"absent\.conf: No such file or directory"):
        build_lab_layout(wanted(tmp_path, config=tmp_path / "absent.conf"))


def test_the_default_directory_is_root_s_or_the_user_s_own(tmp_path: Path) -> None:
    assert default_directory({}, 0) == Path("/run/standfast-lab")
    assert default_directory({"XDG_RUNTIME_DIR": str(tmp_path)}, 1000) == tmp_path / "standfast-lab"
    assert default_directory({"XDG_RUNTIME_DIR": str(tmp_path / "absent")}, 1000) == Path(
        "/tmp/standfast-lab-1000"
    )


def test_a_lab_with_a_console_has_a_service_to_try_it_on(tmp_path: Path) -> None:
    plain, with_console = (
        build_lab_layout(replace(wanted(tmp_path, 2), agents=agents)).cluster_conf or ""
        for agents in (False, True)
    )
    assert "<service" not in plain
    assert '<ip address="10.1.4.150" monitor_link="1"/>' in with_console
