"""Repositories for apt and dnf on a booted machine's own disk, with one package, whose upgrade runs /root/update."""

from tests.corosync.booted import BootedMachine
from tests.corosync.packaged import type_in

AUTOMATIC = "[commands]\nrandom_sleep = 0\n{}\n[emitters]\nemit_via = stdio\n"
_NO_NETWORK = "[Service]\nExecStartPre=\n"  # there is none to wait for
_FILES = {
    "/etc/apt/apt.conf.d/zz-here": """Dir::Etc::SourceList "/etc/apt/here.list";
Dir::Etc::SourceParts "/srv/none";
Dir::State::Lists "/srv/lists";
APT::Periodic::Enable "1";
APT::Periodic::Update-Package-Lists "always";
APT::Periodic::Unattended-Upgrade "always";
Unattended-Upgrade::Origins-Pattern {"origin=here";};
""",
    "/etc/apt/here.list": "deb [trusted=yes] copy:/srv/apt ./\n",
    "/etc/systemd/system/apt-daily.service.d/here.conf": _NO_NETWORK,
    "/etc/systemd/system/apt-daily-upgrade.service.d/here.conf": _NO_NETWORK,
    "/etc/yum.repos.d/here.repo": "[here]\nname=here\nbaseurl=file:///srv/dnf\ngpgcheck=0\n",
    "/etc/dnf/vars/releasever": "9\n",
    # Debian has the program as a module of dnf, and no unit for it.
    "/etc/systemd/system/dnf-automatic.service": """[Service]
Type=oneshot
Environment=HOME=/root
ExecStart=/usr/bin/python3 -c "from dnf.automatic.main import main; raise SystemExit(main(['--timer']))"
""",
    "/root/trifle.spec": """Name: trifle
Version: %{number}
Release: 1
Summary: nothing
License: none
BuildArch: noarch
%description
%files
%post -p <lua>
if %{number} > 1 then os.execute("PATH=$PATH:/usr/local/bin /root/update") end
""",
}
_DEB = r"""
mkdir -p trifle/DEBIAN /srv/apt /srv/none /srv/lists/partial
printf 'Package: trifle\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: nothing\n' \
  $number >trifle/DEBIAN/control
printf '#!/bin/sh\n[ -z "$2" ] || PATH=$PATH:/usr/local/bin /root/update\n' >trifle/DEBIAN/postinst
chmod 755 trifle/DEBIAN/postinst
dpkg-deb --build trifle /srv/apt/trifle.deb
cd /srv/apt
sum() { sha256sum <$1 | cut -d ' ' -f 1; }
dpkg-deb --field trifle.deb >Packages
printf 'Filename: trifle.deb\nSize: %s\nSHA256: %s\n' $(wc -c <trifle.deb) $(sum trifle.deb) >>Packages
printf 'Origin: here\nDate: %s\nSHA256:\n %s %s Packages\n' "$(date -Ru)" $(sum Packages) $(wc -c <Packages) >Release
"""
_RPM = """
for number in 1 2; do rpmbuild --quiet -bb --define "number $number" --define "_rpmdir /srv/dnf" trifle.spec; done
rpm --install /srv/dnf/noarch/trifle-1-1.noarch.rpm
createrepo_c --quiet /srv/dnf
"""


def set_up(machine: BootedMachine) -> None:
    """Let a machine that is switched off know these repositories, and no others."""
    for path, text in _FILES.items():
        machine.put(path, text)


def install_deb(machine: BootedMachine) -> None:
    """Install version 1."""
    offer_deb(machine, 1)
    machine.must("dpkg", "--install", "/srv/apt/trifle.deb")


def offer_deb(machine: BootedMachine, number: int) -> None:
    """Put this version into the repository; apt does not know of it yet."""
    type_in(machine, f"number={number}{_DEB}", "/root")


def deb_version(machine: BootedMachine) -> str:
    """The version that is installed."""
    return machine.must("dpkg-query", "--show", "--showformat", "${Version}", "trifle")


def install_rpm_and_offer_next(machine: BootedMachine) -> None:
    """Install version 1, and put version 2 into the repository."""
    type_in(machine, _RPM, "/root")
