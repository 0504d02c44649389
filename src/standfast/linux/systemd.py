"""Controls systemd units through systemctl. Source: systemctl(1), sd_booted(3)."""

import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from standfast.errors import EngineError
from standfast.linux.programs import FULL_PATH, run_program, try_program

RUNTIME_UNIT_DIR = Path("/run/systemd/system")  # exists if the machine was booted with systemd
START_S_MAX = 180.0  # timeout for systemctl, which also has its own timeouts
QUERY_S_MAX = 60.0
DAEMON_UNIT = "standfastd.service"
COROSYNC_UNIT = "corosync.service"
DEVICE_UNIT = "corosync-qdevice.service"

_IDLE = frozenset({"inactive", "failed", "unknown"})


class Systemd:
    """Starts, stops and inspects units. Every method raises EngineError if systemctl times out."""

    def __init__(self, program: str) -> None:
        self._program = program

    def is_installed(self, unit: str) -> bool:
        """Whether the unit is installed."""
        return self._run("cat", unit).returncode == 0

    def is_active(self, unit: str) -> bool:
        """Whether the unit has started and is not stopping."""
        return self._run("is-active", unit).returncode == 0

    def is_busy(self, *units: str) -> bool:
        """Whether any of the units is active, activating or deactivating."""
        return any(word not in _IDLE for word in self._run("is-active", *units).stdout.split())

    def is_enabled(self, unit: str) -> bool:
        """Whether the unit starts at boot."""
        return self._run("is-enabled", unit).returncode == 0

    def read_property(self, unit: str, name: str) -> str:
        """Return a property of a unit, such as MainPID."""
        return self._run("show", "--value", f"--property={name}", unit).stdout.strip()

    def read_list_properties(self, units: Sequence[str], names: Sequence[str]) -> list[dict[str, list[str]]]:
        """Return the words of these properties for each unit, in order. Raises EngineError."""
        if not units:
            return []
        text = self._run("show", f"--property=Id,{','.join(names)}", "--", *units).stdout
        blocks = text.strip().split("\n\n") if text else []
        if len(blocks) != len(units):
            raise EngineError("systemctl show failed; see: journalctl -n 20", code="unit-failed")
        lines = ((line.partition("=") for line in block.splitlines()) for block in blocks)
        return [{name: split_property(value) for name, _, value in block} for block in lines]

    def list_loaded_units(self, *patterns: str) -> list[str]:
        """Return the matching units that are active, enabled, or referenced by another unit."""
        listing = self._run("list-units", "--all", "--plain", "--no-legend", "--full", *patterns).stdout
        return [words[0] for words in map(str.split, listing.splitlines()) if words]

    def is_shutting_down(self) -> bool:
        """Whether the machine is shutting down."""
        return self._run("is-system-running").stdout.strip() == "stopping"

    def await_boot(self) -> None:
        """Wait until systemd has finished the jobs of the boot."""
        self._run("is-system-running", "--wait")

    def has_job(self, unit: str) -> bool:
        """Whether a start or stop of the unit is queued or in progress."""
        return unit in self._run("list-jobs", "--no-legend", "--full", unit).stdout

    def start(self, unit: str) -> None:
        """Start the unit and wait until it is ready. Raises EngineError with systemctl's message."""
        self._run_checked("start", unit)

    def start_ignoring_order(self, unit: str) -> None:
        """Try to start the unit without waiting for those that it is ordered after, one of which may be the caller."""
        self._run("start", "--job-mode=ignore-dependencies", unit)

    def restart(self, unit: str) -> None:
        """Start the unit, after stopping it if it is running. Raises EngineError."""
        self._run_checked("restart", unit)

    def stop(self, *units: str) -> None:
        """Stop those of the units that are installed, and wait for them. Raises EngineError."""
        known = [unit for unit in units if self.is_installed(unit)]
        if known:
            self._run_checked("stop", *known)

    def enable(self, unit: str) -> None:
        """Enable the unit at boot. Raises EngineError."""
        self._run_checked("enable", unit)

    def disable(self, unit: str) -> None:
        """Disable the unit at boot. Raises EngineError."""
        self._run_checked("disable", unit)

    def is_masked(self, unit: str) -> bool:
        """Whether the unit is permanently masked."""
        return self._run("is-enabled", unit).stdout.strip() == "masked"

    def mask(self, unit: str) -> None:
        """Prevent any start of the unit. A running unit loses its settings, such as KillMode. Raises EngineError."""
        self._run_checked("mask", unit)

    def unmask(self, unit: str) -> None:
        """Allow the unit to start again. Raises EngineError."""
        self._run_checked("unmask", unit)

    def reload_units(self) -> None:
        """Run `systemctl daemon-reload`. Raises EngineError."""
        self._run_checked("daemon-reload")

    def _run_checked(self, verb: str, *units: str) -> None:
        result = self._run(verb, *units)
        if result.returncode != 0:
            message = " ".join(result.stderr.split()) or f"exit status {result.returncode}"
            journal = f"journalctl -u {units[0]}" if units else "journalctl"
            raise EngineError(
                f"systemctl {' '.join((verb, *units))} failed: {message}; see: {journal} -n 20",
                code="unit-failed",
            )

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        try:
            return run_program([self._program, *arguments], timeout_s=START_S_MAX)
        except subprocess.TimeoutExpired as failure:
            raise EngineError(
                f"systemctl {' '.join(arguments)} timed out after {START_S_MAX:.0f} s; see: systemctl list-jobs",
                code="unit-failed",
            ) from failure


def split_property(value: str) -> list[str]:
    """Return the words of a property. systemctl quotes a word that contains an escape sequence."""
    return [word[1:-1].replace("\\\\", "\\") if word.startswith('"') else word for word in value.split()]


def query_systemd(*arguments: str, timeout_s: float = QUERY_S_MAX) -> str | None:
    """Return the output of a systemctl query regardless of its exit status, or None if it cannot be run or times out."""
    done = try_program(("systemctl", *arguments), timeout_s=timeout_s)
    return None if done is None else done.stdout.strip()


def find_systemd() -> Systemd | None:
    """Return a systemd client, or None if this machine was not booted with systemd."""
    program = shutil.which("systemctl", path=FULL_PATH)
    return Systemd(program) if program is not None and RUNTIME_UNIT_DIR.is_dir() else None
