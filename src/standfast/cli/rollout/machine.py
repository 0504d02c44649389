"""Local probes for a rollout: boot and shutdown state, failed units and partly installed packages.

Source: systemctl(1); logind keeps the time of `shutdown -r +5` in a file (src/login/logind-dbus.c).
"""

from collections.abc import Mapping
from pathlib import Path

from standfast.linux.diskless_node import refuse_if_diskless
from standfast.linux.programs import try_program
from standfast.linux.systemd import RUNTIME_UNIT_DIR, query_systemd
from standfast.wire.paths import PREFIX_VARIABLE

ANSWER_S_MAX = 60.0
SCHEDULED = Path("/run/systemd/shutdown/scheduled")
UNFINISHED = frozenset({"half-installed", "unpacked", "half-configured"})
OWN_UNITS = "standfast-ask@"  # their failure only means that an update was skipped
IMAGE_REMEDY = "to update it, run on the boot server: standfast boot image build"


def refuse_update_of_diskless_node(prefix: str) -> None:
    """Raise RefusedError on a diskless node, where the reboot after an update would undo the update."""
    refuse_if_diskless(prefix, "the program's changes", IMAGE_REMEDY)


def has_systemd(environ: Mapping[str, str]) -> bool:
    """Return True if this node's machine was booted with systemd."""
    return not environ.get(PREFIX_VARIABLE) and RUNTIME_UNIT_DIR.is_dir()


def describe_boot_or_shutdown() -> str:
    """Return a reason if the machine is booting, shutting down or scheduled to shut down, otherwise ""."""
    if SCHEDULED.exists():
        return "a shutdown is scheduled"
    if query_systemd("is-system-running") == "stopping":
        return "the node is shutting down"
    # Not "starting": that lasts as long as any job does, also one that waits for this very rollout.
    return "" if query_systemd("is-active", "multi-user.target") == "active" else "the node is still booting"


def list_failed_units() -> tuple[str, ...]:
    """Return the names of the failed systemd units, except those in OWN_UNITS."""
    lines = (query_systemd("list-units", "--failed", "--plain", "--no-legend", "--full") or "").splitlines()
    return tuple(line.split()[0] for line in lines if line.strip() and not line.startswith(OWN_UNITS))


def list_half_installed_packages() -> tuple[str, ...]:
    """Return the packages that dpkg left partly installed.

    apt's nightly unit reports success even then. Source: dpkg(1), "Package states".
    """
    lines = read_command_output(
        "dpkg-query", "--show", "--showformat", "${db:Status-Status} ${binary:Package}\n"
    )
    states = (line.partition(" ") for line in lines.splitlines())
    return tuple(name for state, _, name in states if state in UNFINISHED)


def is_quorum_device_connected() -> bool:
    """Whether this node has a connection to the quorum device's server. Source: corosync-qdevice-tool(8)."""
    return ["State:", "Connected"] in map(
        str.split, read_command_output("corosync-qdevice-tool", "-s").splitlines()
    )


def read_command_output(*words: str) -> str:
    """Return a program's output regardless of its exit status, or "" if it cannot be run."""
    done = try_program(words, timeout_s=ANSWER_S_MAX)
    return "" if done is None else done.stdout.strip()
