"""What an operator does wrong, or a machine without room, leaves a boot server as it was or one that can go on."""

import sys

import pytest
from tests.boot.core import NETWORK, PROGRAM, boot_server, reason_against

pytestmark = [
    pytest.mark.lab,
    pytest.mark.skipif(bool(reason_against()), reason=reason_against()),
    pytest.mark.long,
]
INIT = (
    *("init", "--network", NETWORK, "--domain", "test.example.com"),
    *("--tftp", "/srv/tftp", "--www", "/srv/www", "--nfs", "/srv/images"),
)
MAC = "00:0c:29:10:52:0{}"
SERVE = "import socket,sys;s=socket.create_server((sys.argv[1],int(sys.argv[2])));print(flush=True);sys.stdin.read()"
REST = "finish with: standfast boot apply"


@pytest.fixture(scope="module")
def core():
    with boot_server() as machine:
        machine.must(*INIT)
        machine.must("node", "add", "vapp[1-2]", "--mac", f"{MAC.format(1)},{MAC.format(2)}")
        yield machine


def refused(core, *words):
    done = core.boot(*words)
    assert done.returncode == 1, done.stdout
    assert "Traceback" not in done.stderr
    return done.stderr


def state(core):
    return [core.read(f"/etc/cluster/{name}") for name in ("boot.toml", "cluster.conf")]


def test_a_port_of_others_is_reported_and_the_rest_is_done_later() -> None:
    with boot_server() as core:
        taken = f"exec 3> >({sys.executable} -c '{SERVE}' 10.1.4.1 80 >/srv/up)"
        said = core.run(
            "bash", "-c", f"{taken}; until [ -s /srv/up ]; do :; done; {PROGRAM} boot {' '.join(INIT)}"
        )
        assert "another program is listening on 10.1.4.1, port 80, which apache2 needs" in said.stderr
        assert REST in said.stderr
        assert "started standfast-boot-http" in core.must("apply")


def test_the_first_of_two_nodes_can_go_and_the_last_cannot(core) -> None:
    core.must("node", "remove", "VAPP2")
    assert not core.path("/var/lib/standfast/boot/admissions/vapp2").exists()
    before = state(core)
    assert "would have no node left" in refused(core, "node", "remove", "vapp1")
    assert state(core) == before
    core.must("node", "add", "vapp2", "--mac", MAC.format(2))


def test_a_full_disk_changes_nothing_and_the_same_command_does_it_later(core) -> None:
    add = ("node", "add", "vapp3", "--mac", MAC.format(3))
    fill = "mkdir -p /srv/kept; cp -a /etc/cluster/. /srv/kept; mount -t tmpfs -o size=16k none /etc/cluster"
    core.run("sh", "-c", f"{fill}; cp -a /srv/kept/. /etc/cluster; cat /dev/zero >/etc/cluster/full")
    try:
        before = state(core)
        assert "/etc/cluster/cluster.conf: No space left on device; free disk space" in refused(core, *add)
        assert state(core) == before
        for command in ("status", "check"):
            assert "The file system of /etc/cluster is full" in core.boot(command).stdout
        core.path("/etc/cluster/full").unlink()
        core.must(*add)
    finally:
        core.run("umount", "/etc/cluster")


def test_several_commands_at_once_all_have_their_way(core) -> None:
    names = [f"many{number}" for number in range(4, 8)]
    running = [
        core.start(PROGRAM, "boot", "node", "add", name, "--mac", MAC.format(name[-1])) for name in names
    ]
    assert [process.wait() for process in running] == [0] * len(names)
    settings, configuration = state(core)
    for name in names:
        assert f"[nodes.{name}]".encode() in settings
        assert f'name="{name}"'.encode() in configuration
        assert core.path(f"/var/lib/standfast/boot/admissions/{name}").exists()
    assert core.must("apply") == "everything is up to date\n"


def test_settings_that_windows_has_saved_can_be_changed(core) -> None:
    file = core.path("/etc/cluster/boot.toml")
    file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes().replace(b"\n", b"\r\n"))
    core.must("node", "set", "vapp1", "--group", "web")
    assert " web" in core.must("node", "list")


def test_a_directory_elsewhere_is_no_overlay_and_is_reported_before_a_node_boots(core) -> None:
    link = core.path("/etc/cluster/overlay/all/opt")
    link.parent.mkdir()
    link.symlink_to("/opt")
    try:
        assert "overlay/all/opt: an overlay can contain only regular files" in refused(core, "apply")
    finally:
        link.unlink()


def test_a_file_does_not_take_the_place_of_a_directory(core) -> None:
    file = core.path("/etc/cluster/overlay/node/vapp1/etc")
    file.parent.mkdir(parents=True)
    file.write_text("x")
    try:
        assert "an overlay has a file /etc, which is a directory" in refused(core, "apply")
    finally:
        file.unlink()


def test_own_lines_for_dnsmasq_hold_after_apply_also_when_the_first_try_was_wrong(core) -> None:
    file = core.path("/etc/cluster/dnsmasq.d/own.conf")
    file.write_text("no-such-word\n")
    core.path("/etc/cluster/boot.toml").write_bytes(
        core.read("/etc/cluster/boot.toml") + b"\n[nodes.late]\n"
        b'mac = "00:0c:29:10:52:0a"\naddress = "10.1.4.77"\n'
    )
    assert "dnsmasq rejects its configuration" in refused(core, "apply")
    file.write_text("host-record=own.test.example.com,10.1.4.78\n")
    assert core.must("apply") == "started standfast-boot-dnsmasq\n"
    assert core.must("apply") == "everything is up to date\n"


def test_a_key_that_cluster_conf_names_and_is_not_there_is_a_fault(core) -> None:
    key = core.path("/etc/cluster/authkey")
    kept = key.rename(key.with_name("kept"))
    try:
        assert "/etc/cluster/authkey is missing" in core.boot("check").stdout
    finally:
        kept.rename(key)


def test_callers_that_talk_nonsense_or_go_away_leave_no_traces(core) -> None:
    talk = (
        "import socket,struct,sys\n"
        "for text in (b'\\0\\1\\r\\n\\r\\n', b'GET /stage?' + b'a=1&' * 99 + b' HTTP/1.0\\r\\n\\r\\n'):\n"
        "    s = socket.create_connection(('10.1.4.1', 16853)); s.sendall(text); print(len(s.recv(9)))\n"
        "for _ in range(20):\n"
        "    s = socket.create_connection(('10.1.4.1', 16853)); s.sendall(b'GET /stage HTTP/1.0\\r\\n\\r\\n')\n"
        "    s.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0)); s.close()\n"
    )
    said = core.from_client(sys.executable, "-c", talk)
    assert said.stdout.split() == ["9", "9"], said.stderr
    assert b"Traceback" not in core.read("/run/standfast/boot/standfast-boot.log")


def test_a_boot_server_is_not_overwritten_by_another_one(core) -> None:
    before = core.read("/var/lib/standfast/boot/site.key")
    assert "is already a boot server" in refused(core, "mirror", "10.1.4.99")
    assert core.read("/var/lib/standfast/boot/site.key") == before


def test_a_node_is_not_pinned_to_an_image_that_is_not_there(core) -> None:
    assert "there is no image 99" in refused(core, "node", "set", "vapp1", "--image", "99")


def test_roots_over_nfs_need_a_server(core) -> None:
    assert "no NFS server is running here" in core.must("node", "set", "vapp1", "--root", "nfs")
    assert "no NFS server" not in core.must("node", "set", "vapp1", "--root", "ram")


def test_a_network_with_another_server_of_addresses_is_left_alone() -> None:
    with boot_server() as machine:
        second = machine.from_client(
            "sh",
            "-c",
            "dnsmasq --conf-file=/dev/null --port=0 --interface=eth0 --except-interface=lo --bind-interfaces"
            " --dhcp-range=10.1.4.50,10.1.4.60 --dhcp-leasefile=/run/standfast/leases --pid-file=/run/standfast/pid",
        )
        assert second.returncode == 0, second.stderr
        assert "10.1.4.99 is already a DHCP server in 10.1.4.0/24" in refused(machine, *INIT)
        assert not machine.path("/etc/cluster/boot.toml").exists()
