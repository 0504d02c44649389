"""What a rollout asks of this machine: whether it is up or about to go down, and which units and packages have failed.

Source: systemctl(1); logind keeps the time of `shutdown -r +5` in a file (src/login/logind-dbus.c).
"""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from standfast.cli.membership.reboot import BOOTED
from standfast.wire.paths import PREFIX_VARIABLE

ANSWER_S_MAX = 60.0
SCHEDULED = Path("/run/systemd/shutdown/scheduled")
UNFINISHED = frozenset({"half-installed", "unpacked", "half-configured"})
OWN_UNITS = "standfast-ask@"  # one that has failed has only kept an update from running


def has_systemd(environ: Mapping[str, str]) -> bool:
    """Whether systemd rules the machine of this node."""
    return not environ.get(PREFIX_VARIABLE) and BOOTED.is_dir()


def unsteady() -> str:
    """Return why this machine cannot be counted on for the next minutes, "" where it can."""
    if SCHEDULED.exists():
        return "a shutdown of its machine is scheduled"
    if said_by("systemctl", "is-system-running") == "stopping":
        return "its machine shuts down"
    # Not "starting": that lasts as long as any job does, also one that waits for this very rollout.
    return (
        ""
        if said_by("systemctl", "is-active", "multi-user.target") == "active"
        else "its machine still boots"
    )


def failed_units() -> tuple[str, ...]:
    """Return their names."""
    lines = said_by("systemctl", "list-units", "--failed", "--plain", "--no-legend", "--full").splitlines()
    return tuple(line.split()[0] for line in lines if line.strip() and not line.startswith(OWN_UNITS))


def unfinished_packages() -> tuple[str, ...]:
    """Return those that dpkg has left half way: apt's nightly unit succeeds also then. Source: dpkg(1), "Package states"."""
    lines = said_by("dpkg-query", "--show", "--showformat", "${db:Status-Status} ${binary:Package}\n")
    states = (line.partition(" ") for line in lines.splitlines())
    return tuple(name for state, _, name in states if state in UNFINISHED)


def quorum_device_answers() -> bool:
    """Whether this node has a connection to the quorum device's server. Source: corosync-qdevice-tool(8)."""
    return ["State:", "Connected"] in map(str.split, said_by("corosync-qdevice-tool", "-s").splitlines())


def said_by(*words: str) -> str:
    """Return what a program prints, however it ends; "" where it cannot be asked."""
    done = ended(*words, within_s=ANSWER_S_MAX)
    return "" if done is None else done.stdout.strip()


def ended(*words: str, within_s: float) -> subprocess.CompletedProcess[str] | None:
    """Run a program that is asked something; None where it is not there, or takes longer."""
    try:
        return subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
            env={**os.environ, "LC_ALL": "C.UTF-8"},
            errors="replace",
            timeout=within_s,
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
