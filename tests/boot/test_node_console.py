"""`standfast boot node console` with the real ipmitool, and a simulated board whose serial port is ours."""

import os
import pty
import select
import shutil
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
from tests.boot.core import PROGRAM
from tests.support.waiting import eventually

from standfast.boot.settings_store import create_site
from standfast.boot.site.paths import boot_paths_under
from standfast.boot.site.settings import BootNode, Site

PASSWORD = "$ecret;"
BOARD = """name "vapp1"
set_working_mc 0x20
  startlan 1
    addr 127.0.0.1 {port}
    priv_limit admin
    allowed_auths_admin md5
    guid a123456789abcdefa123456789abcdef
  endlan
  sol "tcp:127.0.0.1:{serial}" 115200
  user 2 true "admin" "{password}" admin 10 md5
"""
COMMANDS = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02\nmc_enable 0x20\n"
CONF = """<cluster name="c" config_version="1"><clusternodes><clusternode name="vapp1" nodeid="1">
<fence><method name="1"><device name="d" {node}/></method></fence></clusternode></clusternodes>
<fencedevices><fencedevice name="d" {device}/></fencedevices></cluster>"""
CONSOLE = (PROGRAM, "boot", "node", "console", "vapp1")


def boot_server_with(folder: Path, device: str, node: str = "") -> dict[str, str]:
    """Return the environment of a boot server whose one machine has this fence device."""
    paths = boot_paths_under(str(folder))
    machine = BootNode(name="vapp1", macs=("00:0c:29:10:52:d4",), address="10.1.4.201")
    site = Site(network="10.1.4.0/24", address="10.1.4.1", interface="eth0", domain="x", nodes=(machine,))
    create_site(paths, site)
    Path(paths.cluster_conf).write_text(CONF.format(node=node, device=device))
    return {"PATH": f"{folder}:{os.environ['PATH']}", "STANDFAST_PREFIX": str(folder)}


@contextmanager
def running(*words, **how):
    with subprocess.Popen(words, **how) as process:
        try:
            yield process
        finally:
            process.kill()


def read_until(descriptor: int, text: str) -> None:
    seen = ""
    while text not in seen:
        assert select.select([descriptor], [], [], 60)[0], seen
        seen += os.read(descriptor, 4096).decode(errors="replace")


@pytest.mark.skipif(not shutil.which("ipmi_sim"), reason="openipmi is not installed")
def test_serial_console_relays_output_and_input(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as serial, socket.socket(type=socket.SOCK_DGRAM) as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
        free.close()
        (tmp_path / "board").write_text(
            BOARD.format(port=port, serial=serial.getsockname()[1], password=PASSWORD)
        )
        (tmp_path / "commands").write_text(COMMANDS)
        device = f'agent="fence_ipmilan" ipport="{port}" login="admin" passwd="{PASSWORD}" cipher="3"'
        environment = boot_server_with(tmp_path, device, 'ipaddr="127.0.0.1"')
        board = ("ipmi_sim", "-c", tmp_path / "board", "-f", tmp_path / "commands", "-s", tmp_path, "-n")
        keyboard, terminal = pty.openpty()
        with running(*board, stdin=subprocess.DEVNULL), open(keyboard), open(terminal):  # noqa: PTH123
            eventually(lambda: f" 0100007F:{port:04X} " in Path("/proc/net/udp").read_text(), within_s=30)
            with running(
                *CONSOLE, env=environment, stdin=terminal, stdout=terminal, stderr=terminal
            ) as console:
                read_until(keyboard, "SOL Session operational")
                assert PASSWORD not in Path(f"/proc/{console.pid}/cmdline").read_text()
                with serial.accept()[0] as machine:
                    machine.sendall(b"vapp1 login:")
                    read_until(keyboard, "vapp1 login:")
                    os.write(keyboard, b"root\r")
                    read_until(machine.fileno(), "root")
                    os.write(keyboard, b"~.")
                    assert console.wait(60) == 0


def test_a_guest_is_reached_on_its_host_whatever_its_name(tmp_path: Path) -> None:
    (tmp_path / "ssh").write_text('#!/bin/sh\necho "$@"; for last; do :; done; exec sh -c "$last"\n')
    (tmp_path / "virsh").write_text("#!/bin/sh\nprintf '[%s]' \"$@\"\n")
    for name in ("ssh", "virsh"):
        (tmp_path / name).chmod(0o755)
    device = 'agent="fence_virsh" ipaddr="127.0.0.1" login="root" identity_file="/key"'
    environment = boot_server_with(tmp_path, device, 'port="a guest; $x"')
    said = subprocess.run(CONSOLE, env=environment, capture_output=True, text=True, check=True).stdout
    assert "-t -l root -i /key -- 127.0.0.1 " in said
    assert said.endswith("[console][--domain][a guest; $x]")


def test_a_power_strip_has_no_console(tmp_path: Path) -> None:
    device = 'agent="fence_apc" ipaddr="127.0.0.1" login="a" passwd="b"'
    environment = boot_server_with(tmp_path, device, 'port="1"')
    done = subprocess.run(CONSOLE, env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, "vapp1 has fence_apc in cluster.conf" in done.stderr) == (1, True)
