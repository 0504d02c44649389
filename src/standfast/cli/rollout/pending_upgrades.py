"""Checks whether an unattended upgrade has anything to install, so that services are not moved needlessly.

Source: apt.systemd.daily of apt 2.6, unattended-upgrade 2.9, dnf(8) "check-update", dnf-automatic(8).
"""

import configparser
import re
import shutil
from contextlib import suppress
from pathlib import Path

from standfast.cli.rollout.machine import read_command_output
from standfast.linux.programs import try_program

ASKING_S_MAX = 1800.0  # lists and packages are fetched meanwhile
REBOOT_REQUIRED = Path("/var/run/reboot-required")
DNF_SETTINGS = Path("/etc/dnf/automatic.conf")
_NOTHING = re.compile(
    r"^(pkgs that look like they should be upgraded: *$|Skipping update check: today is )", re.MULTILINE
)


def has_pending_upgrades(unit: str) -> bool:
    """Whether the unit would change this machine now. Returns True if that cannot be determined."""
    match unit.removesuffix(".service"):
        case "apt-daily-upgrade":
            return _has_apt_upgrades()
        case "dnf-automatic":
            return _is_yes(_read_dnf_automatic_setting("apply_updates")) and _has_dnf_upgrades()
        case "dnf-automatic-install":
            return _has_dnf_upgrades()
        case _:
            return True


def _has_apt_upgrades() -> bool:
    if not shutil.which("unattended-upgrade") or _read_apt_setting("APT::Periodic::Enable") == "0":
        return False
    if _read_apt_setting("APT::Periodic::Unattended-Upgrade") in {"", "0"}:
        return False
    if REBOOT_REQUIRED.exists() and _is_yes(_read_apt_setting("Unattended-Upgrade::Automatic-Reboot/b")):
        return True
    # There is no machine-readable output. This also downloads the packages before any service moves.
    done = try_program(
        ("unattended-upgrade", "--dry-run", "--download-only", "--debug"), timeout_s=ASKING_S_MAX
    )
    return done is None or _NOTHING.search(f"{done.stdout}\n{done.stderr}") is None


def _read_apt_setting(name: str) -> str:
    return read_command_output("apt-config", "shell", "value", name).removeprefix("value=").strip("'")


def _has_dnf_upgrades() -> bool:
    which = ("--security",) if _read_dnf_automatic_setting("upgrade_type") == "security" else ()
    done = try_program(("dnf", "check-update", "--quiet", "--refresh", *which), timeout_s=ASKING_S_MAX)
    return done is None or done.returncode != 0  # 100: there are updates


def _read_dnf_automatic_setting(name: str) -> str:
    settings = configparser.ConfigParser(interpolation=None, strict=False)
    with suppress(configparser.Error, UnicodeError):
        settings.read(DNF_SETTINGS)
    return settings.get("commands", name, fallback="")


def _is_yes(word: str) -> bool:
    return word.lower() in {"1", "yes", "true", "on"}
