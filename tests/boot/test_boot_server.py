"""A whole boot server with the distribution's programs, seen from a machine that boots from it."""

import json
import re
import sys
from pathlib import Path

import pytest
from tests.boot.core import NETWORK, PROGRAM, boot_server, reason_against

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
]
CLIENT = str(Path(__file__).with_name("dhcp.py"))
FOLDERS = ("--tftp", "/srv/tftp", "--www", "/srv/www", "--nfs", "/srv/images")
FOLLOW = """\
from standfast.boot.commands.serve import sync_mirror_once
from standfast.boot.site.paths import boot_paths_under
sync_mirror_once(boot_paths_under(""), print)
"""
MACS = ("00:0c:29:10:52:d4", "00:0c:29:10:52:d5")


@pytest.fixture(scope="module")
def core():
    with boot_server() as machine:
        init = (PROGRAM, "boot", "init", "--network", NETWORK, "--domain", "test.example.com", *FOLDERS)
        done = machine.run("sh", "-c", 'umask 077; exec "$@"', "sh", *init)  # as on a hardened server
        assert "Next: standfast boot image build" in done.stdout, done.stderr
        machine.must("node", "add", "vapp[1-2]", "--mac", ",".join(MACS))
        yield machine


def ask(core, mac, architecture, user_class=""):
    done = core.from_client(
        sys.executable, CLIENT, mac, str(architecture), *([user_class] if user_class else [])
    )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize(
    ("architecture", "user_class", "file"),
    [
        (0, "", "pxelinux.0"),
        (7, "", "grub/shimx64.efi"),
        (9, "", "grub/shimx64.efi"),
        (16, "", ""),
        (0, "iPXE:19,24", "http://10.1.4.1/boot.ipxe"),
        (7, "iPXE:19,36", "http://10.1.4.1/boot.ipxe"),
        (0, "iPXE:19,33", "pxelinux.0"),  # it cannot load Linux
        (7, "iPXE:36", "grub/shimx64.efi"),  # it has no HTTP
        (6, "", ""),
    ],
)
def test_each_firmware_gets_its_address_and_its_first_file(core, architecture, user_class, file) -> None:
    answer = ask(core, MACS[1], architecture, user_class)
    assert answer == {
        "address": "10.1.4.202",
        "file": file,
        "name": "vapp2",
        "router": "10.1.4.1",
        "dns": "10.1.4.1",
        "class": answer["class"],
    }


def test_a_machine_that_is_not_listed_gets_no_answer(core) -> None:
    assert ask(core, "00:0c:29:10:52:99", 0) == {}


def test_a_machine_of_another_server_keeps_its_address(core) -> None:
    done = core.from_client(sys.executable, CLIENT, "00:0c:29:10:52:98", "renew", "10.1.4.55")
    assert (done.returncode, done.stdout) == (0, "{}\n"), done.stderr


@pytest.mark.parametrize(
    "name",
    [
        "pxelinux.0",
        "ldlinux.c32",
        "libcom32.c32",
        "grub/shimx64.efi",
        "grubx64.efi",
        "grub/grubx64.efi",
        "grub/grub.cfg",
    ],
)
def test_first_files_arrive_as_they_are(core, name) -> None:
    fetch = "import subprocess,sys;sys.exit(subprocess.run(['curl','-sf','-o','/srv/got',sys.argv[1]]).returncode)"
    done = core.from_client(sys.executable, "-c", fetch, f"tftp://10.1.4.1/{name}")
    assert done.returncode == 0, done.stderr
    got = core.from_client("sha256sum", "/srv/got").stdout.split()[0]
    assert got == core.run("sha256sum", f"/srv/tftp/{name}").stdout.split()[0]


def test_names_are_known_before_the_first_boot(core) -> None:
    look_up = (
        "import socket,struct,sys;s=socket.socket(socket.AF_INET,socket.SOCK_DGRAM);s.settimeout(5);"
        "q=b''.join(bytes([len(p)])+p.encode() for p in sys.argv[1].split('.'))+b'\\0';"
        "s.sendto(struct.pack('!6H',7,256,1,0,0,0)+q+struct.pack('!2H',1,1),('10.1.4.1',53));"
        "print(socket.inet_ntoa(s.recv(512)[-4:]))"
    )
    for name in ("vapp1", "vapp1.test.example.com"):
        assert core.from_client(sys.executable, "-c", look_up, name).stdout.strip() == "10.1.4.201"


def test_only_images_and_sealed_files_are_served(core) -> None:
    for path in ("../lib/standfast/boot/site.key", "%2e%2e/%2e%2e/etc/shadow", "boot.toml"):
        done = core.from_client(
            "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", f"http://10.1.4.1/{path}"
        )
        assert done.stdout in {"400", "403", "404"}


def test_identity_is_served_only_to_root_at_the_address_of_its_node(core) -> None:
    def fetch(address: str, ports: str) -> str:
        options = (
            "-s",
            "-o",
            "/dev/null",
            "-w",
            "%{http_code}",
            "--interface",
            address,
            "--local-port",
            ports,
        )
        return core.from_client("curl", *options, "http://10.1.4.1/identity/vapp1").stdout

    core.path("/srv/www/identity/vapp1").write_text("sealed")
    core.from_client("ip", "address", "add", "10.1.4.201/24", "dev", "eth0")
    try:
        assert fetch("10.1.4.201", "600-700") == "200"
        assert (fetch("10.1.4.201", "5000-5100"), fetch("10.1.4.99", "600-700")) == ("403", "403")
    finally:
        core.from_client("ip", "address", "delete", "10.1.4.201/24", "dev", "eth0")
        core.path("/srv/www/identity/vapp1").unlink()


def test_a_second_time_changes_nothing(core) -> None:
    assert core.must("apply") == "everything is up to date\n"
    again = core.boot("init", "--network", NETWORK)
    assert (again.returncode, "is already a boot server" in again.stderr) == (1, True)


def test_a_file_of_others_is_kept(core) -> None:
    core.path("/srv/tftp/pxelinux.cfg/default").write_text("somebody's menu\n")
    assert "keep    /srv/tftp/pxelinux.cfg/default" in core.must("apply", "--dry-run")
    core.must("apply")
    assert core.read("/srv/tftp/pxelinux.cfg/default.before-standfast") == b"somebody's menu\n"


def test_settings_that_cannot_be_used_change_nothing(core) -> None:
    file = core.path("/etc/cluster/boot.toml")
    before = file.read_bytes()
    refused = core.boot("node", "add", "vapp9", "--mac", MACS[0])
    assert refused.returncode == 1
    assert "vapp1 and vapp9 have the same MAC address" in refused.stderr
    assert file.read_bytes() == before
    assert b"vapp9" not in core.read("/etc/cluster/cluster.conf")


def test_nodes_are_in_the_cluster_too(core) -> None:
    core.must("node", "add", "vapp3", "--mac", "00:0c:29:10:52:d6", "--group", "web")
    assert re.findall(rb'clusternode name="(\w+)"', core.read("/etc/cluster/cluster.conf"))[-1] == b"vapp3"
    said = core.must("node", "remove", "vapp3")
    assert b"vapp3" not in core.read("/etc/cluster/cluster.conf")
    assert ask(core, "00:0c:29:10:52:d6", 0) == {}
    assert "two nodes without two_node" in said
    assert "two nodes without two_node" in core.boot("check").stdout


def test_new_node_gets_no_address_that_cluster_conf_uses(core) -> None:
    conf = core.path("/etc/cluster/cluster.conf")
    before = conf.read_text()
    conf.write_text(before.replace("<resources/>", '<resources><ip address="10.1.4.203/24"/></resources>'))
    assert "vapp3 is 10.1.4.204" in core.must("node", "add", "vapp3", "--mac", "00:0c:29:10:52:d6")
    core.must("node", "remove", "vapp3")


def test_one_machine_is_shown(core) -> None:
    shown = core.must("node", "show", "VAPP2")
    assert re.search(r"^ADDRESS +10\.1\.4\.202$", shown, re.MULTILINE)
    assert "the next one that boots with its MAC address" in shown


def test_a_machine_that_asked_and_is_not_listed_is_reported(core) -> None:
    assert ask(core, "00:0c:29:10:52:77", 0) == {}
    assert "standfast boot node add NAME --mac 00:0c:29:10:52:77" in core.must("status")


def test_a_check_finds_what_is_missing_and_a_second_server(core) -> None:
    checked = core.boot("check")
    assert checked.returncode == 1
    assert "there is no image for vapp1, vapp2: standfast boot image build" in checked.stdout
    assert "another DHCP server" not in checked.stdout
    second = core.from_client(
        "sh",
        "-c",
        "dnsmasq --conf-file=/dev/null --port=0 --interface=eth0 --except-interface=lo --bind-interfaces"
        " --dhcp-range=10.1.4.50,10.1.4.60 --dhcp-leasefile=/run/standfast/leases --pid-file=/run/standfast/pid",
    )
    assert second.returncode == 0, second.stderr
    try:
        assert "10.1.4.99 is another DHCP server in 10.1.4.0/24" in core.boot("check").stdout
    finally:
        core.from_client("sh", "-c", "kill $(cat /run/standfast/pid)")


def test_files_for_a_node_are_shown(core) -> None:
    assert "/etc/cluster/cluster.conf 640 " in " ".join(core.must("overlay", "show", "vapp1").split())
    assert core.must("overlay", "show", "vapp1", "/etc/hostname") == "vapp1\n"


def test_a_second_server_has_all_that_the_first_one_has(core) -> None:
    refused = core.from_client(PROGRAM, "boot", "mirror", "10.1.4.1")
    key = refused.stderr.partition("echo '")[2].partition("'")[0]
    assert refused.returncode == 1
    assert key.startswith("ssh-ed25519 ")
    ssh = "ssh-keygen -q -t ed25519 -N '' -f /srv/key && cat >/srv/keys && mkdir -p /run/sshd"
    options = "-o HostKey=/srv/key -o AuthorizedKeysFile=/srv/keys -o StrictModes=no -o PidFile=/srv/sshd.pid"
    assert core.run("sh", "-c", f"{ssh} && /usr/sbin/sshd -f /dev/null {options}", given=key).returncode == 0
    core.path("/srv/www/img/7").mkdir(parents=True)
    core.path("/srv/www/img/7/manifest").write_text("an image")
    core.path("/etc/cluster/image.d/users.sh").write_text("useradd shop")
    cache = "/var/lib/standfast/boot/image-parts"
    core.path(f"{cache}/new-build").mkdir(parents=True)
    core.path(f"{cache}/last-number").write_text("7")
    try:
        done = core.from_client(PROGRAM, "boot", "mirror", "10.1.4.1")
        assert done.returncode == 0, done.stderr
        assert "10.1.4.99 serves 10.1.4.0/24 as a mirror of 10.1.4.1" in done.stdout
        script = core.from_client("curl", "-s", "http://10.1.4.99/boot.ipxe").stdout
        assert "http://10.1.4.99/ipxe/" in script
        assert core.from_client("curl", "-s", "http://10.1.4.99/img/7/manifest").stdout == "an image"
        both = [run("cat", "/var/lib/standfast/boot/site.key").stdout for run in (core.run, core.from_client)]
        assert both[0] == both[1]
        assert core.from_client("ls", cache).stdout == "last-number\n"
        assert core.from_client(PROGRAM, "boot", "apply").stdout == "everything is up to date\n"
        # The first one admits a machine, of which its settings say nothing.
        admit = (
            "cd /var/lib/standfast/boot; mkdir -p machines; echo secret >machines/vapp2; rm admissions/vapp2"
        )
        assert core.run("sh", "-ec", admit).returncode == 0
        # Each server has missed a change of one node's files.
        kept = "mkdir -p /var/lib/standfast/boot/kept; cd /var/lib/standfast/boot/kept; "
        store = kept + "echo new >{0}; echo old >{1}; touch -d '-1 hour' {1}"
        assert core.run("sh", "-ec", store.format("vapp1", "vapp2")).returncode == 0
        assert core.from_client("sh", "-ec", store.format("vapp2", "vapp1")).returncode == 0
        assert core.from_client(sys.executable, "-c", FOLLOW).returncode == 0
        assert core.from_client("sh", "-ec", kept + "cat vapp1 vapp2").stdout == "new\nnew\n"
        assert core.from_client("test", "-s", "/srv/www/identity/vapp2").returncode == 0
        assert core.from_client("cat", "/etc/cluster/image.d/users.sh").stdout == "useradd shop"
        check_promotion(core)
    finally:
        core.run("sh", "-c", "kill $(cat /srv/sshd.pid)")


def check_promotion(core) -> None:
    change = (PROGRAM, "boot", "node", "set", "vapp1", "--group", "promoted")
    assert "10.1.4.1 is still running" in core.from_client(PROGRAM, "boot", "promote").stderr
    assert "run: standfast boot promote" in core.from_client(*change).stderr
    assert "10.1.4.99 is the primary" in core.from_client(PROGRAM, "boot", "promote", "--force").stdout
    assert core.from_client(*change).returncode == 0
    assert core.from_client(sys.executable, "-c", FOLLOW).returncode == 0
    assert "promoted" in core.from_client("cat", "/etc/cluster/boot.toml").stdout


def test_node_logs_are_kept(core) -> None:
    clock = f"__REALTIME_TIMESTAMP=1797972748000000\n__MONOTONIC_TIMESTAMP=1000000\n_BOOT_ID={'1' * 32}\n"
    entry = f"{clock}_HOSTNAME=vapp1\nMESSAGE=the last words\n\n"
    sent = core.from_client(
        "curl",
        *("-s", "-w", "%{http_code}", "-o", "/dev/null", "--data-binary", "@-"),
        *("-H", "Content-Type: application/vnd.fdo.journal", "http://10.1.4.1:19532/upload"),
        given=entry,
    )
    assert sent.stdout == "202"
    words = ("journalctl", "--directory=/var/log/journal/standfast-nodes", "-o", "cat", "_HOSTNAME=vapp1")
    assert core.run(*words).stdout == "the last words\n"


def test_a_check_finds_a_damaged_image_a_name_at_loopback_and_a_member_that_nobody_finds(core) -> None:
    overlay = core.path("/etc/cluster/overlay/node/vapp1/etc")
    overlay.mkdir(parents=True)
    (overlay / "hosts.template").write_text("127.0.1.1 $node\n")
    conf = core.path("/etc/cluster/cluster.conf")
    conf.write_text(
        conf.read_text().replace("</clusternodes>", '<clusternode name="far" nodeid="9"/></clusternodes>')
    )
    settings = core.path("/etc/cluster/boot.toml")
    settings.write_text("image = 7\n" + re.sub(r"(?m)^image = .*\n", "", settings.read_text()))
    said = core.boot("check").stdout
    assert "gives to vapp1 maps a node name to a loopback address" in said
    assert "far, listed in cluster.conf but not in boot.toml or /etc/hosts" in said
    assert "image 7, which vapp1, vapp2 boot, is missing or damaged" in said


def test_login_passes_arguments_unchanged_and_returns_their_exit_status(core) -> None:
    ssh = core.path("/srv/ssh")
    ssh.write_text(
        '#!/bin/sh\nwhile [ "$1" != -- ]; do host=$1; shift; done; shift; echo $host; exec sh -c "$*"\n'
    )
    ssh.chmod(0o755)
    login = ("env", "PATH=/srv:/usr/bin", PROGRAM, "boot", "node", "login")
    done = core.run(*login, "vapp2", "--", "sh", "-c", 'echo "$0"; exit 7', "a  $b")
    assert (done.returncode, done.stdout) == (7, "root@10.1.4.202\na  $b\n")
    assert "there is no node vapp9" in core.run(*login, "vapp9").stderr
