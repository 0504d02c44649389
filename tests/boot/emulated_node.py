"""Machines of QEMU at a boot server in namespaces, which have the kernel and the first stage of their image already."""

import re
import subprocess
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.boot.core import Core
from tests.support.waiting import WaitTimeoutError

MACHINE = (
    *(
        "qemu-system-x86_64",
        "-machine",
        "pc",
        "-accel",
        "tcg,thread=multi,tb-size=128",
        "-cpu",
        "Nehalem,vendor=AuthenticAMD",
    ),
    *("-nodefaults", "-display", "none", "-device", "virtio-rng-pci", "-no-reboot"),
)
SERIAL = "standfast:0123456789abcdefghij"  # the machine's own secret


class Console:
    """What a machine prints."""

    def __init__(self, path: Path, process: subprocess.Popen) -> None:
        self.path = path
        self.process = process

    def text(self) -> str:
        return self.path.read_text(errors="replace") if self.path.exists() else ""

    def wait_for(self, *words: str, within_s: float = 300) -> str:
        """Wait until one of the texts is there; returns all that was printed until then."""
        end = time.monotonic() + within_s
        while not any(word in self.text() for word in words):
            if time.monotonic() >= end:
                raise WaitTimeoutError(f"no {words} within {within_s} s, but:\n{self.text()}")
            assert self.process.poll() is None, f"the machine ended, after:\n{self.text()}"
            time.sleep(0.05)
        return self.text()


class Rack:
    """Where machines can be switched on."""

    def __init__(self, core: Core, stack: ExitStack) -> None:
        self._core = core
        self._stack = stack
        self._machines = 0

    def switch_on(
        self, mac: str, *, serial: str = SERIAL, memory: int = 512, options: str = "", clock: str = "utc"
    ) -> Console:
        """Boot the machine with this card as its boot loader would."""
        self._machines += 1
        tap, console = f"tap{self._machines}", f"/srv/console{self._machines}"
        for words in (("tuntap", "add", tap, "mode", "tap"), ("link", "set", tap, "master", "br0", "up")):
            assert self._core.run("ip", *words).returncode == 0
        loaded = self._core.read(f"/srv/tftp/pxelinux.cfg/01-{mac.replace(':', '-')}").decode()
        kernel, initrd, line = re.findall(r"(?:KERNEL|INITRD|APPEND) (.*)", loaded)
        process = self._core.start(
            *MACHINE,
            *("-m", str(memory), "-kernel", f"/srv/tftp/{kernel}", "-initrd", f"/srv/tftp/{initrd}"),
            *("-append", f"{line} quiet no_timer_check {options}", "-smbios", f"type=11,value={serial}"),
            *("-rtc", f"base={clock}"),
            *("-netdev", f"tap,id=n,ifname={tap},script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=n,mac={mac}"),
            *("-chardev", f"file,id=c,path={console}", "-serial", "chardev:c"),
        )
        self._stack.callback(_end, process)
        return Console(self._core.path(console), process)


@contextmanager
def rack_at(core: Core):
    """Put a switch where the boot server's cable was; do it before `init`."""
    for words in (
        ("link", "add", "br0", "type", "bridge", "forward_delay", "0"),
        ("address", "flush", "dev", "eth0"),
        ("link", "set", "eth0", "master", "br0"),
        ("address", "add", "10.1.4.1/24", "dev", "br0"),
        ("link", "set", "br0", "up"),
    ):
        done = core.run("ip", *words)
        assert done.returncode == 0, done.stderr
    with ExitStack() as stack:
        yield Rack(core, stack)


def _end(process: subprocess.Popen) -> None:
    process.kill()
    process.wait()
