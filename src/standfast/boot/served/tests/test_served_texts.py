"""What each program of a boot server reads, for the network of the founding document."""

import subprocess

import pytest
from msgspec.structs import replace

from standfast.boot.served.loader_files import build_kernel_command_line
from standfast.boot.served.served_texts import ServerPathsAndAccount, render_served_files
from standfast.boot.site.settings import BootNode, RootMode, Site

pytestmark = pytest.mark.system

NODES = (
    BootNode(name="vapp1", macs=("00:0c:29:10:52:d4",), address="10.1.4.201"),
    BootNode(name="vapp2", macs=("00:0c:29:10:52:d5", "00:0c:29:10:52:d6"), address="10.1.4.202", image=2),
)
SITE = Site(
    network="10.1.4.0/24",
    address="10.1.4.1",
    interface="eth0",
    domain="test.example.com",
    image=3,
    nodes=NODES,
)


@pytest.fixture
def at(tmp_path):
    (tmp_path / "own").mkdir()
    return ServerPathsAndAccount(
        conf_dir="/conf", run_dir=str(tmp_path), additions=str(tmp_path / "own"), exports="/exports"
    )


def test_dnsmasq_takes_its_file(at, tmp_path) -> None:
    file = tmp_path / "dnsmasq.conf"
    file.write_text(render_served_files(SITE, at, {})["/conf/dnsmasq.conf"])
    said = subprocess.run(("dnsmasq", "--test", "-C", file), capture_output=True, check=False, text=True)
    assert (said.returncode, said.stderr.strip()) == (0, "dnsmasq: syntax check OK.")


def test_apache_takes_its_file(at, tmp_path) -> None:
    (tmp_path / "www").mkdir()
    site = replace(SITE, www=str(tmp_path / "www"))
    file = tmp_path / "apache.conf"
    file.write_text(render_served_files(site, at, {})["/conf/apache.conf"])
    said = subprocess.run(("apache2", "-t", "-f", file), capture_output=True, check=False, text=True)
    assert (said.returncode, said.stderr.strip()) == (0, "Syntax OK")


def test_every_card_has_its_file_for_every_loader(at) -> None:
    texts = render_served_files(SITE, at, {"vapp1": "once"})
    for mac, image in (("00:0c:29:10:52:d4", 3), ("00:0c:29:10:52:d5", 2), ("00:0c:29:10:52:d6", 2)):
        dashed = mac.replace(":", "-")
        line = f"BOOTIF=01-{dashed}"
        pxelinux = texts[f"/tftpboot/pxelinux.cfg/01-{dashed}"]
        assert f"KERNEL img/{image}/vmlinuz" in pxelinux
        assert line in pxelinux
        assert f"kernel http://10.1.4.1/img/{image}/vmlinuz" in texts[f"/data/bootserv/ipxe/{dashed}.ipxe"]
        assert line in texts[f"/data/bootserv/ipxe/{dashed}.ipxe"]
        assert f"linux (tftp,10.1.4.1)/img/{image}/vmlinuz" in texts[f"/tftpboot/grub/node-{mac}.cfg"]
    assert [path for path, text in texts.items() if "admit=once" in text and "vapp1" not in text] == []


def test_only_a_node_that_may_tell_its_secret_has_the_token() -> None:
    assert "standfast.admit=once" in build_kernel_command_line(SITE, NODES[0], NODES[0].macs[0], "once")
    assert "admit" not in build_kernel_command_line(SITE, NODES[0], NODES[0].macs[0])


def test_a_node_without_an_image_has_no_file_and_the_first_one_says_why(at) -> None:
    texts = render_served_files(replace(SITE, image=0, nodes=NODES[:1]), at, {})
    assert not [path for path in texts if "52" in path]
    assert "standfast boot check" in texts["/tftpboot/pxelinux.cfg/default"]
    assert "standfast boot check" in texts["/data/bootserv/boot.ipxe"]


@pytest.mark.parametrize("name", ["default", "01-00-0c-29-10-52-d4"])
def test_pxelinux_reboots_after_a_timeout_that_no_key_cancels(at, name) -> None:
    text = render_served_files(SITE, at, {})[f"/tftpboot/pxelinux.cfg/{name}"]
    assert text.endswith("\nTOTALTIMEOUT 100\nONTIMEOUT again\nLABEL again\n  COM32 reboot.c32\n")


@pytest.mark.parametrize(
    ("options", "consoles"),
    [("quiet", ["tty0", "ttyS0,115200"]), ("console=ttyS1,57600", ["tty0", "ttyS1,57600"])],
)
def test_serial_console_in_the_kernel_options_replaces_the_default(options, consoles) -> None:
    words = build_kernel_command_line(
        replace(SITE, kernel_options=options), NODES[0], NODES[0].macs[0]
    ).split()
    assert [word.removeprefix("console=") for word in words if word.startswith("console=")] == consoles


def test_images_stay_exported_for_nodes_that_still_run_from_them(at) -> None:
    assert "/exports" in render_served_files(SITE, replace(at, is_exported=True), {})


def test_images_are_exported_only_where_a_node_has_its_root_there(at) -> None:
    assert "/exports" not in render_served_files(SITE, at, {})
    site = replace(SITE, nodes=(replace(NODES[0], root=RootMode.NFS),))
    texts = render_served_files(site, at, {})
    assert texts["/exports"].endswith("/data/bootimage 10.1.4.0/24(ro,no_root_squash,no_subtree_check)\n")
    assert (
        "standfast.root=nfs:10.1.4.1:/data/bootimage/3"
        in texts["/tftpboot/pxelinux.cfg/01-00-0c-29-10-52-d4"]
    )


def test_a_second_boot_server_leaves_a_first_boot_to_the_first(at) -> None:
    tokens = {"vapp1": "a" * 32}
    first, second = (render_served_files(replace(SITE, mirror_of=of), at, tokens) for of in ("", "10.1.4.2"))
    for word in ("a" * 32, NODES[0].macs[0]):
        assert (word in str(first), word in str(second)) == (True, False)
    assert NODES[1].macs[0] in second["/conf/dnsmasq.conf"]
