"""A management board: openipmi's ipmi_sim, which switches a machine of a power controller."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.fencing.sites import Device, Site, device

CONF = """name "{machine}"
set_working_mc 0x20
  startlan 1
    addr {address} {port}
    priv_limit admin
    allowed_auths_callback none md2 md5 straight
    allowed_auths_user none md2 md5 straight
    allowed_auths_operator none md2 md5 straight
    allowed_auths_admin none md2 md5 straight
    guid a123456789abcdefa123456789abcdef
  endlan
  chassis_control "{switch} power"
  user 1 true "" "test" user 10 none md2 md5 straight
  user 2 true "admin" "{password}" admin 60 none md2 md5 straight
"""

COMMANDS = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
sel_enable 0x20 1000 0x0a
mc_enable 0x20
"""

# ipmi_sim runs this for each request, and waits for it, so it imports as little as possible.
SWITCH = """#!{python} -IS
import _socket, sys
action = {{"get power": "status", "set power 0": "off", "set power 1": "on"}}[" ".join(sys.argv[2:])]
controller = _socket.socket(_socket.AF_UNIX)
controller.connect("{power}")
controller.sendall(f"{{action}} {machine}\\n".encode())
state = {{b"ok off\\n": 0, b"ok on\\n": 1}}[controller.recv(1024)]
if action == "status":
    print(f"power:{{state}}")
"""


@contextmanager
def board(site: Site, folder: Path, power: Path, machine: str, password: str) -> Iterator[Device]:
    """Run the board of a machine, whose power controller is behind this socket."""
    folder.mkdir()
    port = site.port(623, "udp")
    switch = folder / "switch"
    switch.write_text(SWITCH.format(python=sys.executable, power=power, machine=machine))
    switch.chmod(0o755)
    conf = CONF.format(address=site.address, port=port, switch=switch, machine=machine, password=password)
    (folder / "lan.conf").write_text(conf)
    (folder / "commands").write_text(COMMANDS)
    (folder / "state").mkdir()
    words = ("-c", f"{folder}/lan.conf", "-f", f"{folder}/commands", "-s", f"{folder}/state", "-n")
    with device(site, port, "udp", ("ipmi_sim", *words), folder) as made:
        yield made
