"""Which file tells systemd's logind how long a shutdown waits for programs that ask for it.

Source: logind.conf(5), "Configuration Directories and Precedence": of all drop-ins, the last by name counts, whatever its
folder is, and a file hides one of the same name in a later folder.
"""

from pathlib import Path

FOLDERS = ("etc/systemd", "run/systemd", "usr/local/lib/systemd", "usr/lib/systemd", "lib/systemd")
SETTING = "InhibitDelayMaxSec"
OURS = "zz-standfast.conf"


def delay_file(root: Path = Path("/")) -> str:
    """Return the file whose value is in force, "" where none sets it."""
    drop_ins = {
        file.name: file
        for folder in reversed(FOLDERS)
        for file in (root / folder / "logind.conf.d").glob("*.conf")
    }
    mains = (root / folder / "logind.conf" for folder in FOLDERS)
    main = next((file for file in mains if file.exists()), None)
    files = [drop_ins[name] for name in sorted(drop_ins, reverse=True)]
    return next((str(file) for file in (*files, *([main] if main else ())) if _sets_it(file)), "")


def short_delay(file: str) -> tuple[str, str]:
    """Return what is to be added of the file in force where the wait is too short, and the cure."""
    restart = "systemctl restart systemd-logind; standfast daemon restart"
    install = f"install systemd/logind.conf.d/{OURS}, then: {restart}"
    name = Path(file).name
    if not file:
        return "", install
    if name == OURS:
        return f"; logind has not read {file} yet, or somebody has lowered {SETTING}= there", restart
    then = f"then: {restart}" if name > OURS else f"or {install}"
    return f"; {file} says so", f"raise {SETTING}= there, {then}"


def _sets_it(file: Path) -> bool:
    try:
        lines = file.read_text(errors="replace").splitlines()
    except OSError:
        return False  # it is not for everybody to read
    return any(line.partition("=")[0].strip() == SETTING for line in lines)
