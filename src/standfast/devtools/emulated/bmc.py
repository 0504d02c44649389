"""An emulated BMC: ipmi_sim from the openipmi package, which forwards power actions to the power controller."""

import asyncio
import socket
import subprocess
import sys
from pathlib import Path

from standfast.devtools.emulated.hardware import Hardware, Rack
from standfast.errors import StandfastError

PORT = 623
READY_S_MAX = 30.0  # timeout for a BMC to accept requests
_POLL_S = 0.02

_SETTINGS = """name "{name}"
set_working_mc 0x20
  startlan 1
    addr {address} {port}
    priv_limit admin
    allowed_auths_callback none md2 md5 straight
    allowed_auths_user none md2 md5 straight
    allowed_auths_operator none md2 md5 straight
    allowed_auths_admin none md2 md5 straight
    guid {guid}
  endlan
  chassis_control "{switch} {name}"
  user 1 true "" "test" user 10 none md2 md5 straight
  user 2 true "{login}" "{password}" admin 10 none md2 md5 straight
"""

_COMMANDS = """mc_setbmc 0x20
mc_add 0x20 0 no-device-sdrs 0x23 9 8 0x9f 0x1291 0xf02 persist_sdr
sel_enable 0x20 1000 0x0a
mc_enable 0x20
"""

_SWITCH = """#!{python} -ISs
# MACHINE get power | MACHINE set power 0|1 | MACHINE set reset 1 | MACHINE set shutdown 1
import socket, sys
machine, order = sys.argv[1], " ".join(sys.argv[2:])
action = {{"get power": "status", "set power 0": "off", "set power 1": "on", "set reset 1": "reboot",
          "set shutdown 1": "off"}}.get(order)
if action is None:
    sys.exit(f"unsupported BMC command: {{order}}")
power = socket.socket(socket.AF_UNIX)
power.connect({power!r})
power.sendall(f"{{action}} {{machine}}\\n".encode())
answer = power.makefile().readline().split()
if answer[:1] != ["ok"]:
    sys.exit(" ".join(answer))
if action == "status":
    print(f"power:{{int(answer[1] == 'on')}}")
"""


def write_power_script(rack: Rack) -> Path:
    """Write the script that the BMCs run for power actions, and return its path."""
    switch = Path(rack.directory) / "switch"
    switch.write_text(_SWITCH.format(python=sys.executable, power=str(rack.power_socket)))
    switch.chmod(0o755)
    return switch


def start(rack: Rack, machine: Hardware, switch: Path) -> subprocess.Popen[bytes]:
    """Start a machine's BMC. Its address must already be configured. Raises StandfastError."""
    directory = Path(rack.directory) / f"{machine.name}.board"
    (directory / "state").mkdir(parents=True)
    board = machine.board
    text = _SETTINGS.format(
        name=machine.name,
        address=board.address,
        port=PORT,
        guid=machine.identity.uuid.replace("-", ""),
        switch=switch,
        login=board.login,
        password=board.password,
    )
    (directory / "settings").write_text(text)
    (directory / "commands").write_text(_COMMANDS)
    words = ("-c", directory / "settings", "-f", directory / "commands", "-s", directory / "state", "-n")
    with (directory / "log").open("wb") as log:
        try:
            return subprocess.Popen(("ipmi_sim", *words), stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        except FileNotFoundError:
            text = "ipmi_sim: command not found; install it with: apt-get install openipmi"
            raise StandfastError(text, code="lab-no-command") from None


async def wait_until_ready(rack: Rack, machine: Hardware, end: asyncio.Future[int]) -> None:
    """Wait until a BMC accepts requests. `end` is its exit status. Raises StandfastError."""
    address = socket.inet_aton(machine.board.address)[::-1].hex().upper()
    try:
        async with asyncio.timeout(READY_S_MAX):
            while f" {address}:{PORT:04X} " not in Path("/proc/net/udp").read_text() and not end.done():
                await asyncio.sleep(_POLL_S)
    except TimeoutError:
        raise StandfastError(
            f"{machine.name}: timed out waiting for the BMC", code="lab-no-machine"
        ) from None
    if end.done():
        said = (Path(rack.directory) / f"{machine.name}.board/log").read_text(errors="replace")
        raise StandfastError(f"{machine.name}: the BMC exited: {said.strip()}", code="lab-no-machine")
