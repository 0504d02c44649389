"""Collects local facts about a server's requirements: packages, accounts, files and disks.

Source: dpkg-query(1), rpm(8), findmnt(8).
"""

import grp
import hashlib
import os
import pwd
import re
import shlex
import shutil
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from standfast.agents.adopt.adoption import Account, AccountKind, AdoptError
from standfast.agents.adopt.data_disks import BackingVolume
from standfast.agents.adopt.running_server import is_path_under
from standfast.agents.programs import run_program
from standfast.linux.mount_table import Mount

FILES_MAX = 10_000  # limit on files to compare, and on data files whose owner is read

_OWN_TO_NODE = ("start.conf",)  # says whether Debian starts a cluster of PostgreSQL
_DRBD = "147:"  # the major number of its devices


def find_owning_packages(files: Iterable[str]) -> dict[str, str]:
    """Map files to the packages that own them. A package may list /usr/lib as /lib."""
    names = {name: file for file in files for name in (file, file.removeprefix("/usr"))}
    found = []
    if names and _is_rpm_based_system():
        asking = ("rpm", "--query", "--file", "--queryformat=[%{=NAME} %{FILENAMES}\\n]", "--")
        told = run_program((*asking, *sorted(set(names.values()))), package="rpm").stdout
        found = re.findall(r"^([\w.+-]+) (/.+)$", told, re.MULTILINE)
    elif names and shutil.which("dpkg-query"):
        told = run_program(("dpkg-query", "--search", "--", *names), package="dpkg").stdout
        found = re.findall(r"^([\w.+-]+)(?::\w+)?: (/.+)$", told, re.MULTILINE)
    return {names[file]: package for package, file in found if file in names}


def read_package_versions(packages: Collection[str]) -> dict[str, str]:
    """Return the versions of those of the packages that are installed."""
    asking: tuple[str, ...]
    if _is_rpm_based_system():
        asking = ("rpm", "--query", "--queryformat=installed %{NAME} %{VERSION}-%{RELEASE}\\n")
    else:
        asking = ("dpkg-query", "--show", "--showformat=${db:Status-Status} ${Package} ${Version}\\n")
    if not packages or not shutil.which(asking[0]):
        return {}
    told = run_program((*asking, "--", *sorted(packages)), package="dpkg").stdout
    return dict(re.findall(r"^installed (\S+) (\S+)$", told, re.MULTILINE))


def build_install_command(packages: Iterable[str]) -> str:
    """Return the command that installs packages on a machine such as this."""
    return shlex.join(("dnf" if _is_rpm_based_system() else "apt-get", "install", *packages))


def collect_accounts(users: Iterable[str], data: Iterable[str]) -> tuple[Account, ...]:
    """Return these users, and the users and groups that own the data; root is the same everywhere."""
    uids, gids = set[int](), set[int]()
    for user in users:
        with suppress(KeyError):
            uids.add(pwd.getpwnam(user).pw_uid)
            gids.add(pwd.getpwnam(user).pw_gid)
    for directory in data:
        for path in islice(_walk_paths(directory), FILES_MAX):
            with suppress(OSError):
                status = os.lstat(path)
                uids.add(status.st_uid)
                gids.add(status.st_gid)
    found = []
    for uid in uids - {0}:
        with suppress(KeyError):
            found.append(Account(AccountKind.USER, pwd.getpwuid(uid).pw_name, uid))
    for gid in gids - {0}:
        with suppress(KeyError):
            found.append(Account(AccountKind.GROUP, grp.getgrgid(gid).gr_name, gid))
    return tuple(sorted(found, key=lambda account: (account.name, account.kind is not AccountKind.USER)))


def find_account_id(account: Account) -> int | None:
    """Return the local UID or GID of an account, or None if it does not exist."""
    try:
        return (
            pwd.getpwnam(account.name).pw_uid
            if account.kind is AccountKind.USER
            else grp.getgrnam(account.name).gr_gid
        )
    except KeyError, ValueError:
        return None


def split_fingerprint(fingerprint: str) -> tuple[str, str]:
    """Return the owners with the mode, and the digest, from a value of `fingerprint_files`."""
    return fingerprint.rpartition(" ")[::2]


def fingerprint_files(places: Iterable[str], shared: Collection[str]) -> dict[str, str]:
    """Return the owners, mode and digest of each file at or below the places. Raises AdoptError, OSError."""
    found: dict[str, str] = {}
    for seen, path in enumerate(Path(path) for place in places for path in _walk_paths(place)):
        if seen > FILES_MAX:
            raise AdoptError(
                f"there are more than {FILES_MAX} files to compare, such as {path}; specify data "
                "directories with --data"
            )
        if (
            path.is_file()
            and path.name not in _OWN_TO_NODE
            and not is_path_under(str(path.resolve()), *shared)
        ):
            with path.open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").hexdigest()
            found[sanitize_file_name(str(path))] = (
                f"{_format_owner(path)} {path.stat().st_mode & 0o7777:o} {digest}"
            )
    return found


def inspect_volume(mount: Mount) -> BackingVolume:
    """Return what is known of the device below a mount."""
    options = read_fstab_options(mount.point) or ""
    if not mount.source.startswith("/dev/"):
        return BackingVolume(options=options)
    if mount.device.startswith(_DRBD):
        for link in sorted(Path("/dev/drbd/by-res").glob("*/*")):
            if link.resolve() == Path(mount.source).resolve():
                return BackingVolume(device=str(link), options=options, drbd=link.parent.name)
    mapped = Path(f"/sys/dev/block/{mount.device}/dm")
    with suppress(OSError):
        if (mapped / "uuid").read_text().startswith("LVM-"):
            group, volume = split_mapper_name((mapped / "name").read_text().strip())
            return BackingVolume(device=f"/dev/{group}/{volume}", options=options, group=group)
    uuid = run_program(
        ("blkid", "-c", os.devnull, "-o", "value", "-s", "UUID", mount.source), package="util-linux"
    ).stdout
    return BackingVolume(device=f"UUID={uuid.strip()}" if uuid.strip() else mount.source, options=options)


def split_mapper_name(mapped: str) -> tuple[str, str]:
    """Return the group and the volume from the device mapper's name, in which their own hyphens are doubled."""
    group, _, volume = mapped.replace("--", "\0").partition("-")
    return group.replace("\0", "-"), volume.replace("\0", "-")


def read_fstab_options(point: str) -> str | None:
    """Return the /etc/fstab options of a mount point, or None if it has no entry."""
    words = (
        "findmnt",
        "--fstab",
        "--first-only",
        "--noheadings",
        "--output=OPTIONS",
        f"--mountpoint={point}",
    )
    ended = run_program(words, package="util-linux")
    return ended.stdout.strip() if ended.returncode == 0 else None


def sanitize_file_name(text: str) -> str:
    """Escape the bytes of a file name that JSON cannot represent."""
    return os.fsencode(text).decode(errors="backslashreplace")


def _is_rpm_based_system() -> bool:
    return not shutil.which("dpkg-query") and shutil.which("rpm") is not None


def _format_owner(path: Path) -> str:
    try:
        return f"{path.owner()}:{path.group()}"
    except KeyError:
        return f"{path.stat().st_uid}:{path.stat().st_gid}"


def _walk_paths(place: str) -> Iterator[str]:
    yield place
    for directory, directories, files in os.walk(place):
        yield from (f"{directory}/{name}" for name in (*directories, *files))
