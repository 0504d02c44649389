"""The Python API of a lab with emulated machines, used by the demo and the tests.

`core` runs the host's system in namespaces, with a private disk. The other machines are QEMU guests that
boot from it or from their own disks.
"""

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Self

from msgspec import json

from standfast.agents.fence.fence_agent import FenceError
from standfast.agents.fence.fence_power import Power
from standfast.agents.fence_lab import LabPower
from standfast.devtools.emulated import container, monitor, qemu, serial_shell
from standfast.devtools.emulated.hardware import Hardware, Rack, read_rack
from standfast.errors import StandfastError
from standfast.lab import channel, isolation, starting
from standfast.lab.cluster import Lab, Node
from standfast.lab.layout import LabLayout
from standfast.linux.waiting import poll

TUNNELS = Path("/dev/net/tun")
SWITCH_S_MAX = 60.0  # timeout for a power action
_POLL_S = 0.05


def find_missing_prerequisite() -> str:
    """Return why a lab of emulated machines cannot run on this host, or "" if it can."""
    if not os.access(TUNNELS, os.R_OK | os.W_OK):
        return f"{TUNNELS} is missing or not accessible; emulated machines need it for networking"
    return isolation.find_namespace_problem()


class EmulatedLab:
    """A running lab of emulated machines. It is removed when the `with` block exits or this process dies."""

    def __init__(self, lab: Lab, rack: Rack) -> None:
        """Use `up` or `attach` to get an instance."""
        self.core: Node = lab.core
        self.rack = rack
        self._lab = lab
        self._is_released = False
        self._power = LabPower(str(rack.power_socket), SWITCH_S_MAX)

    @classmethod
    def attach(cls, directory: Path) -> Self:
        """Return the lab that another process runs in `directory`. Raises OSError."""
        return cls(Lab(directory), read_rack(directory / "rack/rack.json"))

    @classmethod
    def up(
        cls,
        directory: Path,
        machines: Sequence[Hardware],
        *,
        kvm: bool = False,
        containers: bool = False,
        shared: Sequence[Path] = (),
        progress: Callable[[str], None] = lambda _text: None,
    ) -> Self:
        """Create a lab in `directory` with all machines off. Raises StandfastError.

        `kvm` is the result of `has_kvm`. With `containers`, the machines are those of container.py.
        `shared` lists the host directories that `core` can write to.
        """
        if reason := isolation.find_namespace_problem() if containers else find_missing_prerequisite():
            raise StandfastError(reason, code="lab-not-started")
        directory = directory.absolute()
        rack = Rack(
            directory=str(directory / "rack"), machines=tuple(machines), kvm=kvm, containers=containers
        )
        for machine in machines:
            channel.check_socket_path(rack.get_shell_socket(machine.name))
        layout = LabLayout(
            directory=str(directory),
            machines=(),
            cluster_conf=None,
            daemon=(),
            sequencer=(),
            own_disks=os.geteuid() == 0,
            shared=tuple(map(str, shared)),
        )
        lab = Lab(directory, starting.start(layout, progress))
        try:
            emulated = cls(lab, rack)
            emulated._start_rack()
        except BaseException:
            lab.down()
            raise
        return emulated

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        if not self._is_released:
            self.down()

    def down(self) -> None:
        """Remove the lab and wait for the removal to complete."""
        self._lab.down()

    def release(self) -> None:
        """Keep the lab running after the `with` block and this process have exited."""
        self._is_released = True
        self._lab.release()

    def switch_on(self, name: str) -> None:
        """Power on a machine. Raises StandfastError."""
        self._set_power(name, Power.ON)

    def switch_off(self, name: str) -> None:
        """Power off a machine immediately. Raises StandfastError."""
        self._set_power(name, Power.OFF)

    def is_on(self, name: str) -> bool:
        """Whether a machine has power; raises StandfastError."""
        try:
            return self._power.power(name) is Power.ON
        except FenceError as failure:
            raise StandfastError(str(failure), code="lab-no-node") from failure

    def freeze(self, name: str) -> None:
        """Pause a machine's processor, clock and watchdog. Raises StandfastError."""
        self._set_frozen(name, is_frozen=True)

    def thaw(self, name: str) -> None:
        """Resume a frozen machine. Raises StandfastError."""
        self._set_frozen(name, is_frozen=False)

    def is_frozen(self, name: str) -> bool:
        """Whether a machine that has power is paused. Raises StandfastError."""
        if not self.rack.containers:
            return monitor.is_paused(self.rack.get_qmp_socket(name))
        file = container.get_control_group(self.rack, name) / "cgroup.freeze"
        return self.core.run(("cat", str(file))).stdout == "1\n"

    def _set_frozen(self, name: str, *, is_frozen: bool) -> None:
        if not self.rack.containers:
            monitor.send_qmp_command(self.rack.get_qmp_socket(name), "stop" if is_frozen else "cont")
            return
        (machine,) = (machine for machine in self.rack.machines if machine.name == name)
        # The host's kernel would still answer ARP and ping for the container.
        container_port = ("ip", "-netns", qemu.get_tap_name(machine), "link", "set", container.PORT)
        self.core.run((*container_port, "nomaster") if is_frozen else (*container_port, "master", "br0"))
        file = container.get_control_group(self.rack, name) / "cgroup.freeze"
        self.core.run(("tee", str(file)), text=str(int(is_frozen)), check=True)

    def suspend_qemu(self, name: str) -> None:
        """Suspend a machine's QEMU process, including its monitor."""
        pid = (Path(self.rack.directory) / f"{name}.pid").read_text()
        self.core.run(["kill", "-STOP", pid], check=True)

    def disconnect_network(self, name: str) -> None:
        """Pull a machine's network cable; raises StandfastError."""
        monitor.send_qmp_command(
            self.rack.get_qmp_socket(name), "set_link", {"name": qemu.CABLE, "up": False}
        )

    def reconnect_network(self, name: str) -> None:
        """Put a machine's network cable back; raises StandfastError."""
        monitor.send_qmp_command(self.rack.get_qmp_socket(name), "set_link", {"name": qemu.CABLE, "up": True})

    def set_partition(self, *names: str) -> None:
        """Block traffic among exactly these machines. They still reach `core` and all other machines."""
        for machine in self.rack.machines:
            setting = ("isolated", "on" if machine.name in names else "off")
            self.core.run(("bridge", "link", "set", "dev", qemu.get_tap_name(machine), *setting), check=True)

    def list_power_events(self) -> list[str]:
        """Return all power actions and resets, such as "powering off vapp1" or "vapp1 was reset by its watchdog"."""
        return (Path(self.rack.directory) / "rack.log").read_text().splitlines()

    def read_console_output(self, name: str) -> str:
        """Return a machine's console output since the lab started."""
        path = self.rack.get_console_log_path(name)
        return path.read_text(errors="replace").replace("\r\n", "\n") if path.exists() else ""

    def wait_for_console(self, name: str, text: str, *, within_s: float, times: int = 1) -> str:
        """Wait until `text` has appeared `times` times on a machine's console, and return the last such line.

        Raises StandfastError on timeout.
        """
        said = ""
        for _ in poll(within_s, _POLL_S):
            said = self.read_console_output(name)
            if said.count(text) >= times and "\n" in said.rpartition(text)[2]:
                return next(line for line in reversed(said.splitlines()) if text in line)
        last = " / ".join(said.splitlines()[-3:])
        raise StandfastError(
            f'{name}: "{text}" did not appear on the console within {within_s:.0f} s; last output: {last}',
            code="lab-no-answer",
        )

    def run_on(self, name: str, command: str, *, within_s: float = 60.0) -> str:
        """Run a line of shell through a machine's second serial port and return its output; raises StandfastError."""
        status, output = serial_shell.run(self.rack.get_shell_socket(name), command, within_s)
        if status != 0:
            raise StandfastError(f"{name}: {command}: exit status {status}: {output}", code="lab-no-command")
        return output

    def _set_power(self, name: str, wanted: Power) -> None:
        try:
            self._power.switch(name, wanted)
        except FenceError as failure:
            raise StandfastError(str(failure), code="lab-no-machine") from failure

    def _start_rack(self) -> None:
        """Start the rack process, which runs as long as `core`, and wait until its machines can be powered on."""
        directory = Path(self.rack.directory)
        directory.mkdir()
        file, log = directory / "rack.json", directory / "rack.log"
        file.write_bytes(json.encode(self.rack))
        readable, writable = os.pipe()
        with os.fdopen(readable) as told, log.open("wb") as said, Path(os.devnull).open("rb") as nothing:
            try:
                launcher = self.core.start(
                    ("setsid", "--fork", "python3", "-m", "standfast.devtools.emulated.rack", str(file)),
                    stdin=nothing.fileno(),
                    stdout=writable,
                    stderr=said.fileno(),
                )
            finally:
                os.close(writable)
            launcher.wait()
            if told.readline() != "ready\n":
                raise StandfastError(
                    f"could not set up the machines: {log.read_text().strip()}", code="lab-not-started"
                )
