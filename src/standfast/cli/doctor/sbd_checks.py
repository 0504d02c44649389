"""Checks that the sbd daemon can start without Pacemaker, and does not take Standfast's watchdog.

corosync.service requires an enabled sbd.service, so the node does not start if sbd cannot. Source: sbd(8).
"""

from collections.abc import Iterator, Mapping

from standfast.cli.doctor.findings import Finding, Grade
from standfast.pacemaker.sysconfig import list_missing_sbd_settings

SBD_UNIT = "sbd.service"
_SUBJECT = "sbd"
_DISABLE = "systemctl disable sbd, and reboot this node"


def check_sbd(settings: Mapping[str, str] | None, watchdog: str, *, is_absent: bool) -> Iterator[Finding]:
    """Check the `settings` of sbd, which are None unless its unit is enabled. `watchdog` is the daemon's device, or "".

    `is_absent` means that the node is up without sbd. That happens if sbd fails, since corosync does not wait for it.
    """
    if settings is None:
        return
    if not settings.get("SBD_DEVICE"):
        yield Finding(
            Grade.ERROR, _SUBJECT, "sbd is enabled without disks, which works only with Pacemaker", _DISABLE
        )
    elif is_same_watchdog(watchdog, settings.get("SBD_WATCHDOG_DEV") or "/dev/watchdog"):
        what = f"sbd is enabled and also uses {watchdog}, so the daemon cannot start at boot"
        yield Finding(
            Grade.ERROR,
            _SUBJECT,
            what,
            f"unset STANDFAST_WATCHDOG if you use fence_sbd; otherwise {_DISABLE}",
        )
    elif missing := list_missing_sbd_settings(settings):
        what = "sbd is enabled and depends on Pacemaker, so this node may not start"
        remedy = f"set {' and '.join(missing)} in /etc/sysconfig/sbd or /etc/default/sbd"
        yield Finding(Grade.ERROR, _SUBJECT, what, remedy)
    elif is_absent:
        what = "sbd is enabled but not running, so fence_sbd would not reset this node"
        yield Finding(Grade.ERROR, _SUBJECT, what, "run: standfast node stop; standfast node start")
    else:
        yield Finding(Grade.OK, _SUBJECT, "starts with corosync, and does not need Pacemaker")


def report_disabled_sbd() -> Finding:
    """Return the finding for a node that fence_sbd fences, and on which sbd is neither enabled nor running."""
    what = "this node is fenced by fence_sbd, but sbd is not enabled, so the node does not start"
    return Finding(
        Grade.ERROR,
        _SUBJECT,
        what,
        "enable and configure sbd, and run: standfast node stop; standfast node start",
    )


def is_same_watchdog(first: str, second: str) -> bool:
    """Return True if both paths name the same watchdog device."""
    names = {"/dev/watchdog": "/dev/watchdog0"}
    return bool(first) and names.get(first, first) == names.get(second, second)
