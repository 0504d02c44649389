"""A container machine: it boots a diskless node's real image and identity in namespaces, ten times faster than QEMU.

It runs the network and identity steps of the image's own first stage. It has no firmware, no kernel and no devices.
`python -m standfast.devtools.emulated.container FILE NAME` runs one machine of the rack in FILE until it powers off.
"""

import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.resources import as_file, files
from pathlib import Path

from standfast.devtools.emulated import qemu
from standfast.devtools.emulated.hardware import Hardware, Rack, read_rack
from standfast.lab.network import run_ip
from standfast.linux.programs import run_attached, try_program
from standfast.linux.waiting import wait_until

PORT = "node"  # the machine's end of its cable, in the namespace of its switch port
_REBOOT = (-1, 129)  # a reboot ends a PID namespace with SIGHUP
_EXIT_S_MAX = 10.0
_POLL_S = 0.01
_NAMESPACES = ("--mount", "--pid", "--fork", "--uts", "--ipc", "--net", "--cgroup", "--kill-child", "--time")


def create_switch_port(machine: Hardware, bridge: str) -> None:
    """Create the machine's port on core's bridge. Like a TAP interface, it outlasts a boot. Raises StandfastError."""
    port = qemu.get_tap_name(machine)
    run_ip(
        [f"netns add {port}", f"link add {port} up master {bridge} type veth peer name trunk netns {port}"]
    )
    for command in ("link add name br0 up type bridge mcast_snooping 0", "link set trunk master br0 up"):
        run_attached(("ip", "-netns", port, *command.split()), has_input=False)


def build_command(rack: Rack, machine: Hardware) -> tuple[str, ...]:
    """Return the command line that powers a machine on."""
    return sys.executable, "-m", __spec__.name, f"{rack.directory}/rack.json", machine.name


def disconnect(machine: Hardware) -> None:
    """Remove the machine's network card. Before a power loss, this keeps the kernel from closing its connections."""
    try_program(("ip", "-netns", qemu.get_tap_name(machine), "link", "delete", PORT), timeout_s=None)


def get_control_group(rack: Rack, name: str) -> Path:
    """Return the control group of a machine's processes, as core sees it. Its name is unique on the host."""
    return Path("/run/standfast-groups", f"diskless-{name}-{Path(rack.directory).stat().st_ino}")


def mount_control_groups(rack: Rack) -> None:
    """Mount the host's control groups on core, and remove the empty ones that earlier labs have left."""
    top = get_control_group(rack, "").parent
    run_attached(("mount", "-t", "cgroup2", "-o", "X-mount.mkdir", "none", str(top)), has_input=False)
    for group in top.glob("diskless-*/machine"):
        _remove_control_group(group.parent)


def kill_processes(rack: Rack, name: str) -> None:
    """Kill all processes of a machine, even a frozen one, and wait until they have exited."""
    group = get_control_group(rack, name)
    with suppress(FileNotFoundError):
        (group / "cgroup.kill").write_text("1")
        wait_until(lambda: "populated 0" in (group / "cgroup.events").read_text(), _EXIT_S_MAX, _POLL_S)
        _remove_control_group(group)


def _remove_control_group(group: Path) -> None:
    with suppress(OSError):  # another lab is removing it
        if "populated 0" in (group / "cgroup.events").read_text():
            for directory, _, _ in os.walk(group, topdown=False):
                Path(directory).rmdir()


def _describe_smbios(machine: Hardware) -> dict[str, str]:
    """Return the files that the first stage reads below /sys."""
    identity = machine.identity
    numbers = {
        "product_uuid": identity.uuid,
        "product_serial": identity.serial,
        "board_serial": identity.board_serial,
        "chassis_serial": identity.chassis_serial,
    }
    return {f"class/dmi/id/{name}": value for name, value in numbers.items()} | {
        "firmware/dmi/tables/DMI": " ".join(identity.oem_strings)
    }


def _boot(rack: Rack, machine: Hardware, script: Path) -> int:
    """Run the machine from power-on until it reboots or powers off, and return the exit status of its init."""
    group = get_control_group(rack, machine.name) / "machine"
    uptime_s = int(float(Path("/proc/uptime").read_text().split()[0])) - 1
    command = (
        *("sh", "-c", 'mkdir -p "$0" && echo $$ >"$0/cgroup.procs" && exec "$@"', str(group)),
        *("setpriv", "--pdeathsig", "KILL", "unshare", *_NAMESPACES),
        *(f"--boottime=-{uptime_s}", f"--monotonic=-{uptime_s}"),
        *("bash", str(script), qemu.get_tap_name(machine), PORT, machine.card),
        *(word for item in _describe_smbios(machine).items() for word in item),
    )
    with rack.get_console_log_path(machine.name).open("ab") as console:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console).wait()


def main(arguments: Sequence[str]) -> int:
    """Boot the machine, and again after each reboot."""
    rack = read_rack(Path(arguments[0]))
    (machine,) = (machine for machine in rack.machines if machine.name == arguments[1])
    with as_file(files("standfast.devtools.emulated") / "container_boot.sh") as script:
        while True:
            status = _boot(rack, machine, script)
            disconnect(machine)
            kill_processes(rack, machine.name)
            if status not in _REBOOT:
                return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
