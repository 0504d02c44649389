"""Finds the file that sets how long systemd-logind lets an inhibitor delay a shutdown.

Source: logind.conf(5), "Configuration Directories and Precedence". The drop-in that sorts last by name wins,
regardless of its directory, and a file masks one of the same name in a later directory.
"""

from pathlib import Path

DIRECTORIES = ("etc/systemd", "run/systemd", "usr/local/lib/systemd", "usr/lib/systemd", "lib/systemd")
SETTING = "InhibitDelayMaxSec"
DROP_IN_NAME = "zz-standfast.conf"


def find_delay_config_file(root: Path = Path("/")) -> str:
    """Return the file that sets the effective delay, or "" if none does."""
    drop_ins = {
        file.name: file
        for directory in reversed(DIRECTORIES)
        for file in (root / directory / "logind.conf.d").glob("*.conf")
    }
    mains = (root / directory / "logind.conf" for directory in DIRECTORIES)
    main = next((file for file in mains if file.exists()), None)
    files = [drop_ins[name] for name in sorted(drop_ins, reverse=True)]
    return next((str(file) for file in (*files, *([main] if main else ())) if _sets_delay(file)), "")


def explain_short_delay(file: str) -> tuple[str, str]:
    """Return a note about the responsible file and a remedy, for a shutdown delay that is too short."""
    restart = "systemctl restart systemd-logind; standfast node restart-daemon"
    install = f"install systemd/logind.conf.d/{DROP_IN_NAME}, then: {restart}"
    name = Path(file).name
    if not file:
        return "", install
    if name == DROP_IN_NAME:
        return f"; logind has not read {file} yet, or {SETTING}= was lowered in it", restart
    then = f"then: {restart}" if name > DROP_IN_NAME else f"or {install}"
    return f"; the limit is set in {file}", f"raise {SETTING}= there, {then}"


def _sets_delay(file: Path) -> bool:
    try:
        lines = file.read_text(errors="replace").splitlines()
    except OSError:
        return False  # possibly readable only by root
    return any(line.partition("=")[0].strip() == SETTING for line in lines)
