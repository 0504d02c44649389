"""Controls the watchdog device, which resets the machine if it receives no keepalive within its timeout.

Source: the kernel's Documentation/watchdog/watchdog-api.rst and linux/watchdog.h.
"""

import errno
import fcntl
import logging
import os
import re
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Protocol, override

from standfast.errors import RefusedError
from standfast.linux.files import read_file
from standfast.linux.waiting import retry

DEFAULT_DEVICE = Path("/dev/watchdog")
WATCHDOG_VARIABLE = "STANDFAST_WATCHDOG"
SIMULATED_VARIABLE = "STANDFAST_SIMULATED_WATCHDOG"  # the socket that a lab machine has in place of a device
AUTO, NONE = "auto", "none"
TIMEOUT_S = 30  # requested timeout; the device may not support this value
HANDOVER_S_MAX = 1.0  # longest wait for a daemon that was just killed to release the device
HANDOVER_POLL_S = 0.01
TIMEOUT_S_MIN = 5  # a shorter timeout would reset a machine that is merely busy
WATCHDOG_REQUIRED = (
    f"this node's fence device needs a watchdog; set {WATCHDOG_VARIABLE}={DEFAULT_DEVICE} in /etc/default/standfast, and "
    "run: standfast node stop; standfast node start"
)

OPTION_MAGIC_CLOSE = 0x0100
OPTION_ALARM_ONLY = 0x0400
_INFO = struct.Struct("=II32s")  # struct watchdog_info: options, firmware version, identity
_INT = struct.Struct("=i")
MAGIC = b"V"
RESET, POWER_OFF = b"b", b"o"  # SysRq commands
SET_TIMEOUT = b"T"  # to a lab watchdog, followed by one byte of seconds
_PET = b"\0"
_SYSRQ = Path("/proc/sysrq-trigger")
# ipmi_watchdog predates the kernel's watchdog core: it reports no options, although it implements magic close, has no
# entry in /sys/class/watchdog, and starts its timer at the first keepalive. Source: drivers/char/ipmi/ipmi_watchdog.c.
_IPMI = "IPMI"
_IPMI_PARAMETERS = Path("/sys/module/ipmi_watchdog/parameters")
_IPMI_RESETS = ("reset", "power_cycle", "power_off")  # values of its parameter `action`
SOFTDOG_IDENTITY = "Software Watchdog"
_MISC_DEVICE = (10, 130)  # /dev/watchdog, which is another name of /dev/watchdog0

logger = logging.getLogger(__name__)


class Watchdog(Protocol):
    """An armed watchdog. It resets the machine `timeout_ms` after the last keepalive."""

    name: str
    timeout_ms: int

    def pet(self) -> None:
        """Send a keepalive, which restarts the watchdog timer. Raises OSError."""

    def disarm(self) -> None:
        """Stop the watchdog timer and release the device."""

    def abandon(self) -> None:
        """Release the device while it is armed. It resets the machine unless keepalives resume in time."""


class DeviceWatchdog:
    """A kernel watchdog device. Opening it starts the timer, or restarts it if a previous daemon left it armed."""

    def __init__(self, path: Path, descriptor: int | None = None) -> None:
        """Arm the device, which may already be open as `descriptor`. Raises RefusedError if it is unusable."""
        self.name = str(path)
        self.defect = ""  # why other nodes cannot rely on its reset
        try:
            self.descriptor = self._open(path) if descriptor is None else descriptor
        except OSError as failure:
            raise _make_unusable_error(
                path, failure.strerror or str(failure), _suggest_remedy(failure)
            ) from failure
        try:
            self.timeout_ms = self.set_timeout_s(TIMEOUT_S) * 1000
            if self.timeout_ms < TIMEOUT_S_MIN * 1000:
                text = f"its timeout is {self.timeout_ms // 1000} s and cannot be increased"
                raise _make_unusable_error(
                    path, text, f"at least {TIMEOUT_S_MIN} s are needed; use another device"
                )
            if self._log_limitations(path) == _IPMI and descriptor is None:
                self.pet()
        except OSError as failure:
            if path.is_file() or path.is_block_device():  # the magic character would overwrite its first byte
                self.abandon()
            else:
                self.disarm()
            reason = failure.strerror or str(failure)
            raise _make_unusable_error(
                path, f"not a watchdog device: {reason}", 'specify a watchdog device, or "none"'
            ) from failure
        except RefusedError:
            self.disarm()
            raise

    def pet(self) -> None:
        """Send a keepalive, which restarts the watchdog timer. Raises OSError."""
        os.write(self.descriptor, _PET)

    def disarm(self) -> None:
        """Stop the timer and close the device. The timer keeps running if the driver has `nowayout` set."""
        try:
            os.write(self.descriptor, MAGIC)
        except OSError as failure:
            logger.warning("watchdog.not-disarmed", extra={"device": self.name, "reason": failure.strerror})
        os.close(self.descriptor)

    def abandon(self) -> None:
        """Close the device and leave its timer running."""
        os.close(self.descriptor)

    def reset_machine(self, *, power_off: bool) -> None:
        """Reset or power off the machine now, without writing anything to its disks. Raises OSError."""
        _SYSRQ.write_bytes(POWER_OFF if power_off else RESET)

    def set_timeout_s(self, wanted_s: int) -> int:
        """Request a timeout and return the effective one. The device may round it or have a fixed timeout."""
        try:
            fcntl.ioctl(self.descriptor, encode_settimeout_ioctl(), _INT.pack(wanted_s))
        except OSError as failure:
            fields = {"device": self.name, "reason": failure.strerror}
            logger.info("watchdog.fixed-timeout", extra=fields)
        (timeout_s,) = _INT.unpack(fcntl.ioctl(self.descriptor, encode_gettimeout_ioctl(), bytes(_INT.size)))
        return int(timeout_s)

    def _open(self, path: Path) -> int:
        return _open_device_with_retry(path)

    def _log_limitations(self, path: Path) -> str:
        """Log a warning for each limitation of the device, and return its identity."""
        answer = fcntl.ioctl(self.descriptor, encode_getsupport_ioctl(), bytes(_INFO.size))
        options, _, padded = _INFO.unpack(answer)
        identity: str = padded.split(b"\0")[0].decode(errors="replace")
        fields = {"device": self.name, "identity": identity}
        for event, text in list_defects(options, identity, _read_sysfs(_IPMI_PARAMETERS / "action")):
            self.defect = text
            logger.warning(event, extra={**fields, "text": text})
        if identity == SOFTDOG_IDENTITY:
            self.defect = describe_softdog_defect(Path("/"))
        if _read_sysfs((_IPMI_PARAMETERS if identity == _IPMI else _locate_in_sysfs(path)) / "nowayout") in (
            "1",
            "Y",
        ):
            text = "it cannot be disarmed (nowayout): the machine is reset after the daemon exits"
            logger.warning("watchdog.no-way-out", extra={**fields, "text": text})
        return identity


class LabWatchdog(DeviceWatchdog):
    """The simulated watchdog of a lab machine (lab/watchdog.py). It never affects the host."""

    @override
    def reset_machine(self, *, power_off: bool) -> None:
        """Ask the lab to reset or power off the machine. Raises OSError."""
        os.write(self.descriptor, POWER_OFF if power_off else RESET)

    @override
    def set_timeout_s(self, wanted_s: int) -> int:
        """Set the timeout and return it. Raises OSError."""
        os.write(self.descriptor, SET_TIMEOUT + bytes((wanted_s,)))
        return wanted_s

    @override
    def _open(self, path: Path) -> int:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            return connection.detach()

    @override
    def _log_limitations(self, path: Path) -> str:
        logger.info("watchdog.simulated", extra={"device": str(path)})
        return "lab"


def list_defects(options: int, identity: str, ipmi_action: str) -> Iterator[tuple[str, str]]:
    """Yield a log event and an explanation for each reason why other nodes cannot rely on a device's reset.

    `options` and `identity` are from WDIOC_GETSUPPORT. `ipmi_action` is ipmi_watchdog's parameter, or "" if unknown.
    """
    if identity == _IPMI:
        if ipmi_action not in _IPMI_RESETS:
            yield (
                "watchdog.alarm-only",
                "it does not reset the machine unless ipmi_watchdog has the parameter action=reset",
            )
        return
    if options & OPTION_ALARM_ONLY:
        yield "watchdog.alarm-only", "it does not reset the machine"
    if not options & OPTION_MAGIC_CLOSE:
        yield (
            "watchdog.stops-on-close",
            "it is disarmed when the daemon is killed, and then does not reset the machine",
        )


def describe_softdog_defect(root: Path) -> str:
    """Return why softdog would not reset the machine, now or after the next boot; otherwise "".

    Its parameters are not in sysfs, but it logs them when it is loaded. Source: drivers/watchdog/softdog.c.
    """
    values: list[str] = []
    if (root / "sys/module/softdog").exists():
        with suppress(OSError), (root / "dev/kmsg").open("rb", buffering=0) as log:
            os.set_blocking(log.fileno(), False)
            while record := log.read(8192):
                values = re.findall(r"softdog: .*soft_noboot=(\d+)", record.decode("latin-1"))[-1:] or values
    for file in root.glob("etc/modprobe.d/*.conf"):
        with suppress(OSError):
            values += re.findall(
                r"(?m)^\s*options\s+softdog\s.*soft[_-]noboot=(\d+)", read_file(file).decode("latin-1")
            )
    return "softdog does not reset the machine with the option soft_noboot" if any(map(int, values)) else ""


def open_watchdog_device(path: Path, descriptor: int | None = None) -> DeviceWatchdog:
    """Arm a kernel watchdog, or a lab's if `path` is a socket. Raises RefusedError."""
    return (LabWatchdog if path.suffix == ".sock" and path.is_socket() else DeviceWatchdog)(path, descriptor)


def reset_without_watchdog(path: Path) -> None:
    """Reset the machine that has the watchdog `path`, which another program may hold by now. Raises OSError.

    Nothing happens unless `path` is a device or a lab's socket.
    """
    if path.is_char_device():
        _SYSRQ.write_bytes(RESET)
    elif path.is_socket():
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            connection.sendall(RESET)


def choose_watchdog_device(option: str, configured: str) -> Path | None:
    """Return the watchdog device to use, or None. `configured` is the machine's setting, or "" if unset.

    The administrator must enable a watchdog explicitly. A device that merely exists may belong to another program or be
    impossible to disarm, and once it is armed, killing the daemon resets the machine.
    """
    name = (configured or NONE) if option == AUTO else option
    return None if name == NONE else Path(name)


def encode_getsupport_ioctl() -> int:
    """Return the ioctl number WDIOC_GETSUPPORT, which fills in a struct watchdog_info."""
    return _encode_read_ioctl(0, _INFO.size)


def encode_settimeout_ioctl() -> int:
    """Return the ioctl number WDIOC_SETTIMEOUT, which sets the timeout in seconds and reports the effective value."""
    return _encode_read_ioctl(6, _INT.size) | _get_ioctl_write_bit()


def encode_gettimeout_ioctl() -> int:
    """Return the ioctl number WDIOC_GETTIMEOUT, which reads the timeout in seconds."""
    return _encode_read_ioctl(7, _INT.size)


def _open_device_with_retry(path: Path) -> int:
    """Open the device, retrying briefly if it is busy, because an exiting daemon may still hold it."""
    return retry(
        lambda: os.open(path, os.O_WRONLY | os.O_CLOEXEC),
        lambda failure: isinstance(failure, OSError) and failure.errno == errno.EBUSY,
        HANDOVER_S_MAX,
        HANDOVER_POLL_S,
    )


def _has_legacy_ioctl_layout() -> bool:
    """Whether this machine's kernel packs ioctl numbers the older way (asm/ioctl.h)."""
    return os.uname().machine.startswith(("alpha", "mips", "ppc", "sparc"))


def _encode_read_ioctl(number: int, size: int) -> int:
    direction = 2 << 29 if _has_legacy_ioctl_layout() else 2 << 30
    return direction | size << 16 | ord("W") << 8 | number


def _get_ioctl_write_bit() -> int:
    return 4 << 29 if _has_legacy_ioctl_layout() else 1 << 30


def _locate_in_sysfs(path: Path) -> Path:
    number = path.stat().st_rdev
    device = (os.major(number), os.minor(number))
    return Path(
        "/sys", "class/watchdog/watchdog0" if device == _MISC_DEVICE else f"dev/char/{device[0]}:{device[1]}"
    )


def _read_sysfs(file: Path) -> str:
    """Return the value of a sysfs attribute, or "" if it cannot be read."""
    try:
        return file.read_text().strip()
    except OSError:
        return ""


def _make_unusable_error(path: Path, text: str, remedy: str) -> RefusedError:
    return RefusedError(f"{path}: {text}; {remedy}", code="watchdog-unusable")


def _suggest_remedy(failure: OSError) -> str:
    match failure:
        case FileNotFoundError():
            return (
                "name its driver as STANDFAST_WATCHDOG_MODULE in /etc/default/standfast (softdog if there is no "
                "hardware watchdog), or start with --watchdog none"
            )
        case PermissionError():
            return "start the daemon as root"
        case _ if failure.errno == errno.EBUSY:
            return (
                "another program is using it (corosync, the watchdog daemon, or systemd's "
                "RuntimeWatchdogSec); disable it there, or specify another device"
            )
        case _:
            return "fix the device, or start with --watchdog none"
