"""Emulated machines with the Debian package, Debian's SELinux policy in enforcing mode, and firewalld.

The system is that of the storage lab, but on one ext4 disk: an overlay would add permission checks of its own.
Packages are installed and files are labeled in a chroot, because each would take minutes under emulation.
"""

import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec import structs
from tests.corosync.administered import BMC_PASSWORD, get_ssh_key
from tests.machines.conftest import read_machine_logs
from tests.support.lab_logs import report_logs

from standfast.boot.image import apt, base
from standfast.boot.image.build_tools import unpack_layers
from standfast.devtools.emulated import debian_system, tiny_system
from standfast.devtools.emulated.acceleration import has_kvm
from standfast.devtools.emulated.boot_site import build_rack_hardware
from standfast.devtools.emulated.hardware import Bmc, InstalledSystem
from standfast.devtools.emulated.kernel_package import Kernel, get_cache_directory
from standfast.devtools.emulated.storage_lab import StorageLab

_PACKAGES = ("selinux-policy-default", "firewalld", "sudo")
_LAB_FILES = (
    "etc/hosts",
    "etc/lab-commands",
    "etc/systemd/journald.conf.d/lab.conf",
    "usr/lib/systemd/system/lab-commands.service",
)
# No policy is loaded yet, so this writes only to files that exist and have a label.
_INIT = """#!/bin/busybox sh
/bin/busybox --install -s /bin
mkdir -p /dev /new
mount -t devtmpfs none /dev
for module in $(cat /modules/order); do insmod /modules/$module; done
mount -t ext4 -o noatime,noinit_itable /dev/vda /new
echo $lab_name >/new/etc/hostname
echo $lab_name | md5sum | cut -c -32 >/new/etc/machine-id
ip address add $lab_address/24 brd + dev eth0; ip link set eth0 up
exec switch_root /new /sbin/init
"""
_CONFIGURE = """
touch /etc/hostname
systemctl add-wants multi-user.target lab-commands ssh firewalld systemd-journal-flush
useradd --create-home --shell /bin/bash admin
echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
install -m 600 ssh_key /etc/ssh/ssh_host_ed25519_key
echo "* $(cat ssh_key.pub)" >/etc/ssh/ssh_known_hosts
install -D -m 600 ssh_key /home/admin/.ssh/id_ed25519
cp ssh_key.pub /home/admin/.ssh/authorized_keys
chown -R admin: /home/admin
"""
_LABEL = "setfiles -F -m -e /proc /etc/selinux/default/contexts/files/file_contexts /"
_IN_CHROOT = """
mount -o loop "$1" "$2"
cp -r "$3"/. "$2/root"
chroot "$2" sh -ec "mount -t proc none /proc; cd /root; $4"
umount "$2/proc" "$2"
"""


@contextmanager
def boot_hardened_lab(package: Path, install: str) -> Iterator[StorageLab]:
    """Boot two machines on which root has run the script `install` in a directory with the package.

    The user admin may use sudo, and log in with the key from `get_ssh_key`. vappN has a BMC at 10.1.4.1N.
    """
    cache = get_cache_directory(os.environ)
    debian = debian_system.get_or_build_debian(cache, print)
    hardened = _get_or_build_system(cache, debian)
    with tempfile.TemporaryDirectory(prefix="sfhardened") as name:
        disks = Path(name) / "disks"
        disks.mkdir()
        _install_disks(hardened / "disk", disks, package, install)
        hardware = [
            structs.replace(
                machine,
                has_ipxe=False,
                board=Bmc(address=f"10.1.4.1{machine.number}", password=BMC_PASSWORD),
                system=InstalledSystem(
                    kernel=str(debian / "vmlinux"),
                    initramfs=str(hardened / "initrd.img"),
                    layers=(),
                    disk=str(disks / machine.name),
                    kernel_options="security=selinux enforcing=1",
                ),
            )
            for machine in build_rack_hardware(2)
        ]
        kvm = has_kvm(cache, print)
        with (
            StorageLab.up(Path(name) / "lab", hardware, kvm=kvm, shared=[disks, package.parent]) as lab,
            report_logs(lambda: read_machine_logs(lab)),
        ):
            for machine in lab.machines:
                lab.switch_on(machine.name)
            yield lab


def _install_disks(original: Path, disks: Path, package: Path, install: str) -> None:
    first = disks / "vapp1"
    files = get_ssh_key(package).parent
    subprocess.run(("cp", original, first), check=True)
    with tempfile.TemporaryDirectory() as mount_point:
        _run_isolated(_IN_CHROOT, first, mount_point, files, _CONFIGURE + install + _LABEL)
    subprocess.run(("cp", first, disks / "vapp2"), check=True)


def _get_or_build_system(cache: Path, debian: Path) -> Path:
    """Return the cache directory with the initramfs and an unlabeled disk without Standfast."""
    files = {name: debian_system.FILES[name] for name in _LAB_FILES}
    with debian_system.lock_cache_entry(cache, "hardened", (debian, _PACKAGES, _INIT, files)) as (entry, new):
        if entry.exists():
            return entry
        root, done = new / "root", new / "done"
        unpack_layers([debian / base.ROOT], root)
        for name, text in files.items():
            (root / name).parent.mkdir(exist_ok=True)
            (root / name).write_text(text)
        state = apt.prepare_apt_state(cache / "image-parts/apt")
        assert apt.update_package_lists(state) == ""
        apt.download(state, (*debian_system.PACKAGES, *_PACKAGES))
        script = f"""{apt.make_state_copy_command(state)}
            cp -a /dev/null /dev/urandom "$1/dev"
            mount -t proc none "$1/proc"
            chroot "$1" apt-get install -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io $2
            rm "$1"/var/cache/apt/archives/*.deb "$1"/var/lib/apt/lists/*_*"""
        _run_isolated(script, root, " ".join(_PACKAGES))
        (modules,) = root.glob("usr/lib/modules/*")
        kernel = Kernel(version=modules.name, image=debian / "vmlinux", tree=root)
        tiny_system.build_initramfs(kernel, done, _INIT, debian_system.DRIVERS)
        subprocess.run(
            ("mkfs.ext4", "-q", "-O", "^metadata_csum", "-d", root, done / "disk", "2G"), check=True
        )
        return done.rename(entry)


def _run_isolated(script: str, *arguments: str | Path) -> None:
    """Run a shell script without a network, so that its mounts and processes end with it."""
    subprocess.run(
        ("unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", script, "sh", *arguments),
        env={"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"},
        stdin=subprocess.DEVNULL,
        check=True,
    )
