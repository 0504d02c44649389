"""Describes the hardware of emulated machines: firmware, network interfaces, serial numbers and BMCs."""

import uuid
from enum import StrEnum
from pathlib import Path

from msgspec import Struct

from standfast.decoding import from_json

NETWORK_CARD = "00:0c:29:10:52:{:02x}"
_FIRST_CARD = 0xD4  # last byte of vapp1's MAC address
RACK_BYTES_MAX = 1024 * 1024
POWER_PORT = 1623  # the power controller's TCP port on core
COMMAND_PORTS = 4  # how many commands an installed system can run at once


class Firmware(StrEnum):
    """A machine's firmware type. Both types boot from the network."""

    BIOS = "bios"
    UEFI = "uefi"


class Watchdog(StrEnum):
    """The model of a machine's watchdog device."""

    NONE = ""
    IPMI = "ipmi-bmc-sim"  # has no device file until ipmi_watchdog is loaded
    I6300ESB = "i6300esb"
    CHIPSET = "q35"  # the iTCO of a q35 machine; it resets the machine after twice its timeout
    INEFFECTIVE_CHIPSET = (
        "q35-noreboot"  # the same as QEMU 7.2 has it by default: it never resets the machine
    )


class SmbiosIdentity(Struct, frozen=True, kw_only=True):
    """A machine's unique SMBIOS identifiers, which only root can read."""

    uuid: str
    serial: str
    board_serial: str
    chassis_serial: str
    oem_strings: tuple[str, ...] = ()


class Bmc(Struct, frozen=True, kw_only=True):
    """A machine's BMC. It serves IPMI 2.0 at its own address, even while the machine is off."""

    address: str
    login: str = "admin"
    password: str = "secret"


class InstalledSystem(Struct, frozen=True, kw_only=True):
    """The files of a system that boots from local disks."""

    kernel: str
    initramfs: str
    layers: tuple[str, ...]  # read-only disks
    disk: str  # receives all writes
    kernel_options: str = "audit=0"  # in addition to those of every system


class SharedDisk(Struct, frozen=True, kw_only=True):
    """A SCSI disk. Machines share it if they have the same file."""

    file: str
    sector_bytes: int = 512


class Hardware(Struct, frozen=True, kw_only=True):
    """One machine. Without an installed system, it boots from the network."""

    name: str
    number: int
    card: str  # MAC address
    identity: SmbiosIdentity
    board: Bmc
    firmware: Firmware = Firmware.BIOS
    has_ipxe: bool = True  # iPXE option ROM; without it, only UEFI can boot from the network
    logs_bios: bool = False  # the BIOS also writes to the serial console, with escape sequences
    extra_networks: tuple[str, ...] = ()  # core's bridge for each further card; "eth0" is the first card's
    memory_mib: int = 512
    watchdog: Watchdog = Watchdog.NONE
    system: InstalledSystem | None = None
    disks: tuple[SharedDisk, ...] = ()

    @property
    def address(self) -> str:
        """The machine's IPv4 address."""
        return f"10.1.4.{200 + self.number}"


class Rack(Struct, frozen=True, kw_only=True):
    """The machines of a lab, and where their files are."""

    directory: str
    machines: tuple[Hardware, ...]
    kvm: bool
    containers: bool = False  # the machines are containers (container.py) instead of QEMU guests

    @property
    def power_socket(self) -> Path:
        """The socket of the power controller."""
        return Path(self.directory) / "power.sock"

    def get_console_log_path(self, name: str) -> Path:
        """Return the log file of a machine's first serial port."""
        return Path(self.directory) / f"{name}.console"

    def get_shell_socket(self, name: str) -> Path:
        """The socket at the other end of a machine's second serial port."""
        return Path(self.directory) / f"{name}.serial"

    def get_qmp_socket(self, name: str) -> Path:
        """Return a machine's QMP socket."""
        return Path(self.directory) / f"{name}.qmp"

    def get_event_socket(self, name: str) -> Path:
        """Return the QMP socket on which the rack process waits for a machine's reset."""
        return Path(self.directory) / f"{name}.events"

    def list_command_sockets(self, name: str) -> list[Path]:
        """Return the sockets through which an installed system runs commands."""
        return [Path(self.directory) / f"{name}.port{port}" for port in range(COMMAND_PORTS)]

    def get_disk_socket(self, name: str, index: int) -> Path:
        """Return the socket that connects a machine to one of its shared disks."""
        return Path(self.directory) / f"{name}.disk{index}"

    def get_qemu_log_path(self, name: str) -> Path:
        """Return the log file of a machine's QEMU process."""
        return Path(self.directory) / f"{name}.log"


def build_example_hardware(number: int) -> Hardware:
    """Return the machine vapp1, vapp2 and so on, with the same hardware each time."""
    name = f"vapp{number}"
    return Hardware(
        name=name,
        number=number,
        card=NETWORK_CARD.format(_FIRST_CARD + number - 1),
        identity=SmbiosIdentity(
            uuid=str(uuid.uuid5(uuid.NAMESPACE_DNS, f"{name}.test.example.com")),
            serial=f"SF-{number:04}",
            board_serial=f"SFB-{number:04}",
            chassis_serial=f"SFC-{number:04}",
            oem_strings=(f"standfast:the-lab-secret-of-{name}",),
        ),
        board=Bmc(address=f"10.1.4.{110 + number}"),
    )


def read_rack(path: Path) -> Rack:
    """Return the rack that a file describes. Raises OSError, UnreadableError."""
    return from_json(path.read_bytes(), Rack, bytes_max=RACK_BYTES_MAX)
