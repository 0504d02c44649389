"""What the doctor sees of a machine, and what it makes of that: on real files, names and sockets."""

from pathlib import Path

import pytest

from standfast.cli.doctor.findings import Grade
from standfast.cli.doctor.machine_checks import (
    AutostartConflict,
    FenceDeviceProbe,
    MachineFacts,
    MtuProblem,
    ResolvedNodeName,
    SecretFile,
    check_machine_facts,
)
from standfast.cli.doctor.probes import find_autostart_conflicts, gather_machine_facts
from standfast.conf.load import load
from standfast.conf.syntax.document import Element


def told(seen: MachineFacts) -> list[tuple[str, str, str]]:
    return [(finding.grade, finding.subject, finding.what) for finding in check_machine_facts(seen)]


@pytest.mark.parametrize(
    ("seen", "subject", "words"),
    [
        (MachineFacts(names=(ResolvedNodeName("b", "", False),)), "names", "b does not resolve"),
        (MachineFacts(names=(ResolvedNodeName("b", "127.0.1.1", False),)), "names",
         "b resolves to the loopback address 127.0.1.1"),
        (MachineFacts(addresses=("10.0.0.1",), names=(ResolvedNodeName("a", "10.0.0.2", True),)), "names",
         "this node's name a resolves to 10.0.0.2, which is not a local address"),
        (MachineFacts(mtu_problems=(MtuProblem("b", "10.0.0.2", 9000, refused=True),)), "network",
         "packets of 9000 bytes do not reach b (10.0.0.2), but small ones do"),
        (MachineFacts(autostart_conflicts=(AutostartConflict("/etc/init.d/httpd", "/etc/rc3.d/S85httpd", ""),)),
         "start at boot",
         ("/etc/init.d/httpd would also start at boot outside the cluster (/etc/rc3.d/S85httpd), "
          "possibly on two nodes at once")),
        (MachineFacts(devices=(FenceDeviceProbe("pdu", "10.0.0.9 port 22", "timed out"),)), "fence devices",
         "pdu does not answer at 10.0.0.9 port 22: timed out"),
        (MachineFacts(files=(SecretFile("/c", 0o644, 0o640),)), "secrets",
         "/c contains passwords, but its mode 0644 gives other users access"),
        (MachineFacts(files=(SecretFile("/p", refusal="No such file or directory"),)), "secrets",
         "/p: No such file or directory"),
        (MachineFacts(programs=(("ip", "iproute2"),)), "packages", "ip is not installed"),
        (MachineFacts(kernel=(4, 19)), "kernel", "Linux 4.19 lacks pidfd_open(2); 5.3 or later is required"),
    ],
)  # fmt: skip
def test_mismatch_is_an_error(seen: MachineFacts, subject: str, words: str) -> None:
    assert told(seen) == [(Grade.ERROR, subject, words)]


def test_machine_that_fits_has_good_findings_only() -> None:
    seen = MachineFacts(
        addresses=("10.0.0.1",),
        names=(ResolvedNodeName("a", "10.0.0.1", True), ResolvedNodeName("b", "10.0.0.2", False)),
        devices=(FenceDeviceProbe("pdu", "10.0.0.9 port 22", ""),),
        files=(SecretFile("/c", 0o640, 0o640),),
        mount_points=("/srv/data",),
        open_files=65536,
        kernel=(6, 1),
    )
    assert {grade for grade, _, _ in told(seen)} == {Grade.OK}
    assert told(MachineFacts(open_files=256)) == [
        (Grade.WARNING, "limits", "the open file limit is only 256")
    ]


def test_packets_that_only_the_network_drops_do_not_keep_corosync_from_running() -> None:
    ((grade, _, _),) = told(MachineFacts(mtu_problems=(MtuProblem("b", "10.0.0.2", 9000, refused=False),)))
    assert grade is Grade.WARNING


def test_service_that_starts_at_boot_by_itself_is_found(tmp_path: Path) -> None:
    wants = tmp_path / "etc/systemd/system/multi-user.target.wants"
    wants.mkdir(parents=True)
    (wants / "httpd.service").symlink_to("/usr/lib/systemd/system/httpd.service")
    links = tmp_path / "etc/rc3.d"
    links.mkdir()
    (links / "S85httpd").symlink_to("../init.d/httpd")
    script = Element(name="script", attributes=(("name", "h"), ("file", "/etc/init.d/httpd")))
    cures = [starter.remedy for starter in find_autostart_conflicts(script, tmp_path)]
    assert cures == ["systemctl disable httpd", "update-rc.d httpd disable (chkconfig httpd off)"]
    other = Element(name="script", attributes=(("name", "h"), ("file", "/etc/init.d/other")))
    assert list(find_autostart_conflicts(other, tmp_path)) == []


def test_server_of_our_own_agent_that_also_starts_at_boot_is_found(tmp_path: Path) -> None:
    wants = tmp_path / "etc/systemd/system/multi-user.target.wants"
    wants.mkdir(parents=True)
    for unit in ("apache2", "nfs-ganesha", "postgresql@15-main", "cron", "drbd"):
        (wants / f"{unit}.service").touch()
    servers = (
        Element(name="apache", attributes=(("name", "web"),)),
        Element(name="apache", attributes=(("ref", "web"),)),
        Element(name="nfsserver", attributes=(("name", "files"),)),
        Element(name="postgres-8", attributes=(("name", "db"),)),
        Element(name="drbd", attributes=(("name", "r0"),)),
        Element(name="ocf.linbit.drbd", attributes=(("name", "r1"),)),
    )
    found = [
        (one.resource, one.remedy) for server in servers for one in find_autostart_conflicts(server, tmp_path)
    ]
    assert found == [
        ("apache web", "systemctl disable apache2"),
        ("nfsserver files", "systemctl disable nfs-ganesha"),
        ("postgres-8 db", "systemctl disable postgresql@15-main"),
        ("ocf.linbit.drbd r1", "systemctl disable drbd"),
    ]


def test_file_system_that_is_mounted_at_boot_is_found(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    table = "# devices\n/dev/sdb1 /srv/data ext4 defaults 0 2\n/dev/sdc1 /srv/more ext4 noauto,rw 0 2\n"
    (tmp_path / "etc/fstab").write_text(table, encoding="utf-8")
    found = [
        [s.resource for s in find_autostart_conflicts(Element(name="fs", attributes=(("mountpoint", point),)), tmp_path)]
        for point in ("/srv/data/", "/srv/more")
    ]  # fmt: skip
    assert found == [["the mount of /srv/data"], []]


def test_guest_that_libvirt_starts_at_boot_is_found(tmp_path: Path) -> None:
    links = tmp_path / "etc/libvirt/qemu/autostart"
    links.mkdir(parents=True)
    (links / "guest1.xml").symlink_to("/etc/libvirt/qemu/guest1.xml")
    found = [
        [
            starter.remedy
            for starter in find_autostart_conflicts(
                Element(name="vm", attributes=(("name", name),)), tmp_path
            )
        ]
        for name in ("guest1", "guest2")
    ]
    assert found == [["virsh autostart --disable guest1"], []]
    put_drop_in(tmp_path, "libvirtd")
    assert (
        list(find_autostart_conflicts(Element(name="vm", attributes=(("name", "guest1"),)), tmp_path)) == []
    )


@pytest.mark.parametrize(
    ("default", "setting", "cured"),
    [
        ("ignore", "", False),
        ("start", "", True),
        ("start", "#ON_BOOT=start\nON_BOOT=ignore", False),
        ("ignore", "ON_BOOT='start'", True),
    ],
)
def test_guests_that_are_resumed_at_boot_are_found(
    tmp_path: Path, default: str, setting: str, cured: bool
) -> None:
    """Distributions change the default in the service's own script, which also says where its settings are."""
    (tmp_path / "etc/default").mkdir(parents=True)
    (tmp_path / "etc/default/useradd").touch()
    (tmp_path / "etc/systemd/system/multi-user.target.wants").mkdir(parents=True)
    (tmp_path / "etc/systemd/system/multi-user.target.wants/libvirt-guests.service").touch()
    for file, text in (
        ("usr/libexec/libvirt-guests.sh", f'ON_BOOT="{default}"\n. "$sysconfdir"/sysconfig/libvirt-guests\n'),
        ("etc/sysconfig/libvirt-guests", setting),
    ):
        (tmp_path / file).parent.mkdir(parents=True)
        (tmp_path / file).write_text(text)
    found = find_autostart_conflicts(Element(name="vm", attributes=(("name", "guest1"),)), tmp_path)
    drop_in = "systemd/libvirt-guests.service.d/standfast.conf"
    cure = f"install {drop_in}, or write ON_BOOT=ignore into /etc/sysconfig/libvirt-guests"
    assert [starter.remedy for starter in found] == [cure] * cured
    put_drop_in(tmp_path, "libvirt-guests")
    assert (
        list(find_autostart_conflicts(Element(name="vm", attributes=(("name", "guest1"),)), tmp_path)) == []
    )


def put_drop_in(root: Path, unit: str) -> None:
    """Install what keeps libvirt from the cluster's guests."""
    folder = root / f"etc/systemd/system/{unit}.service.d"
    folder.mkdir(parents=True)
    (folder / "standfast.conf").touch()


def test_real_machine_is_looked_at(tmp_path: Path) -> None:
    """Names and files are as they are."""
    secret = tmp_path / "pdu"
    secret.write_text("x", encoding="utf-8")
    secret.chmod(0o644)
    text = f"""<cluster name="c" config_version="1"><clusternodes>
    <clusternode name="localhost" nodeid="1"/><clusternode name="no-such-host.invalid" nodeid="2"/></clusternodes>
    <fencedevices><fencedevice name="hand" agent="fence_manual" passwd="x"/>
    <fencedevice name="pdu" agent="fence_manual" passwd_file="{secret}"/></fencedevices>
    </cluster>"""
    path = tmp_path / "cluster.conf"
    path.write_text(text, encoding="utf-8")
    loaded = load("c", text.encode())
    assert loaded.cluster is not None
    assert loaded.document is not None
    seen = gather_machine_facts(loaded.cluster, loaded.document, {}, str(path))
    assert seen.devices == ()
    assert seen.names[0].address in {"127.0.0.1", "::1"}
    assert seen.names[1].address == ""
    assert [(file.path, file.mode) for file in seen.files] == [(str(path), 0o644), (str(secret), 0o644)]
    assert seen.kernel is not None
