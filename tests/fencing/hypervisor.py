"""A libvirt host with sshd and sushy-tools, on the client's machine of a grid.

Each node has a small QEMU guest of the same name. A libvirt hook switches the node's power when its guest starts or stops.
"""

import os
import sys

from tests.fencing.grid import ClientSite, Grid
from tests.fencing.sites import device
from tests.processes.agents import small_guest
from tests.processes.agents.applications import file
from tests.processes.agents.guests import Hosts
from tests.support.python_tools import install_from_pypi

from standfast.lab.layout import CORE

ADDRESS = "10.1.4.40"
PASSWORD = "hush-redfish"
SUSHY_VERSION = "2.2.0"
SYSTEM_PYTHON = "/usr/bin/python3"  # has the libvirt module

HOOK = """#!/bin/sh
case $2 in started) action=on ;; stopped) action=off ;; *) exit 0 ;; esac
exec {python} -m standfast.agents.fence_lab --ip={power} --plug="$1" --action=$action
"""


class Hypervisor:
    """The running host. Its programs end with the grid."""

    def __init__(self, rig: Grid) -> None:
        self._rig = rig
        self._host = Hosts(rig.lab, rig.folder)
        self._site = ClientSite(rig.lab, ADDRESS)
        hook = HOOK.format(python=sys.executable, power=rig.lab.place.power_socket)
        self._host.equip(CORE, file("/run/hook", hook), "install -D /run/hook /etc/libvirt/hooks/qemu")
        self._host.wait_for_libvirtd(CORE)
        for name in rig.names:
            self.run_virsh(f"define {small_guest.define(rig.folder, name)}")
            self.run_virsh(f"start {name}")

    def run_virsh(self, arguments: str) -> str:
        """Run a virsh command that must succeed, and return its output."""
        return self._host.virsh(CORE, arguments)

    def start_sshd(self) -> str:
        """Start sshd, and return the attributes of a fence_virsh device that uses it."""
        home = self._rig.folder / "ssh"
        home.mkdir()
        self._host.shell(
            CORE,
            file(f"{home}/ssh", f'#!/bin/sh\nexec ssh -F none -oUserKnownHostsFile={home}/known "$@"\n'),
            f"cd {home}; chmod +x ssh; ssh-keygen -qt ed25519 -N '' -f key; mkdir /run/sshd",
            f"sed -i 's|:/root:|:{home}:|' /etc/passwd",  # keeps the shell away from the host's /root
        )
        options = (f"-oListenAddress={ADDRESS}", f"-oAuthorizedKeysFile={home}/key.pub", "-oStrictModes=no")
        sshd = ("/usr/sbin/sshd", "-De", "-f", os.devnull, "-h", f"{home}/key", *options)
        self._rig.add(device(self._site, 22, "tcp", sshd, home))
        return (
            f'agent="fence_virsh" ip="{ADDRESS}" username="root" identity_file="{home}/key" '
            f'ssh_path="{home}/ssh" login_timeout="60" shell_timeout="60"'
        )

    def start_redfish(self) -> str:
        """Start sushy-emulator, and return the attributes of a fence_redfish device that uses it."""
        home, modules = (
            self._rig.folder / "redfish",
            str(install_from_pypi("sushy-tools", SUSHY_VERSION, SYSTEM_PYTHON)),
        )
        home.mkdir()
        settings = {
            **{name: f"{home}/{name.lower()}" for name in ("SSL_CERT", "SSL_KEY", "AUTH_FILE", "STATE_DIR")},
            "LIBVIRT_URI": "qemu:///system",
            "LISTEN_IP": ADDRESS,
            "LISTEN_PORT": 443,
        }
        self._host.shell(
            CORE,
            file(
                f"{home}/conf", "".join(f"SUSHY_EMULATOR_{key} = {one!r}\n" for key, one in settings.items())
            ),
            f"cd {home}; htpasswd -cbB auth_file admin {PASSWORD}",
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bmc -keyout ssl_key -out ssl_cert",
        )
        emulator = (SYSTEM_PYTHON, "-m", "sushy_tools.emulator.main", "--config", f"{home}/conf")
        self._rig.add(device(self._site, 443, "tcp", emulator, home, PYTHONPATH=modules))
        return f'agent="fence_redfish" ip="{ADDRESS}" username="admin" password="{PASSWORD}" ssl_insecure="1"'
