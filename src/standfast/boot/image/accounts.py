"""Gives users and groups the IDs that they had in earlier images, because data on disks belongs to those numbers.

Debian numbers an account when its package is installed, so a changed package list renumbers the others. The root is
corrected afterwards, which works for every tool that creates accounts. Source: Debian Policy 9.2.2; passwd(5), group(5).
"""

import os
import stat
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import count
from pathlib import Path

from msgspec import Struct, json

from standfast.boot.image.manifest import make_image_error
from standfast.boot.image.store import ImageStore
from standfast.boot.program_call import call
from standfast.decoding import UnreadableError
from standfast.linux.file_replacement import replace_file_durably
from standfast.linux.files import read_typed_json

DYNAMIC_IDS = range(100, 60000)  # Debian fixes all others
LOGIN_ID_MIN = 1000
_CAPABILITIES = "security.capability"


class AccountIds(Struct, frozen=True):
    """The dynamically allocated IDs of users and groups, by name."""

    users: dict[str, int] = {}
    groups: dict[str, int] = {}


def parse_ids(text: str) -> dict[str, int]:
    """Return the dynamically allocated IDs in a passwd or group file."""
    rows = (line.split(":") for line in text.splitlines())
    ids = {row[0]: int(row[2]) for row in rows if len(row) > 2 and row[2].isascii() and row[2].isdecimal()}
    return {name: number for name, number in ids.items() if number in DYNAMIC_IDS}


def merge_ids(first: AccountIds, second: AccountIds) -> AccountIds:
    """Return the accounts of `first`, and those of `second` whose name and ID are both still free."""

    def merge(ours: dict[str, int], theirs: dict[str, int]) -> dict[str, int]:
        return {name: number for name, number in theirs.items() if number not in ours.values()} | ours

    return AccountIds(merge(first.users, second.users), merge(first.groups, second.groups))


def plan_renumbering(current: Mapping[str, int], known: Mapping[str, int]) -> dict[int, int]:
    """Return the new ID for each one that must change. A new account must not inherit another one's files."""
    wanted = {number: known[name] for name, number in current.items() if name in known}
    taken = {*known.values(), *current.values()}
    for number in sorted(set(current.values()).intersection(known.values()) - wanted.keys()):
        first = LOGIN_ID_MIN if number >= LOGIN_ID_MIN else DYNAMIC_IDS.start
        wanted[number] = next(free for free in count(first) if free not in taken)
        taken.add(wanted[number])
    return {old: new for old, new in wanted.items() if old != new}


def needs_renumbering(current: AccountIds, known: AccountIds) -> bool:
    """Whether `renumber_accounts` would change a root with these accounts."""
    return bool(
        plan_renumbering(current.users, known.users) or plan_renumbering(current.groups, known.groups)
    )


def read_layer_ids(layer: Path) -> AccountIds:
    """Return the accounts in a squashfs. Raises StandfastError."""
    texts = (
        call(("unsquashfs", "-cat", str(layer), f"etc/{name}"), "squashfs-tools")
        for name in ("passwd", "group")
    )
    return AccountIds(*(parse_ids(result.output.decode(errors="replace")) for result in texts))


def collect_known_ids(store: ImageStore) -> AccountIds:
    """Return the IDs for the next image: first the selected image's, then the recorded ones, then other images'.

    Raises StandfastError, OSError.
    """

    def read_image(number: int) -> AccountIds:
        layers = store.load_manifest(number).layers  # none in an adopted root, which may be any distribution
        return read_layer_ids(store.http_directory / str(number) / layers[0].name) if layers else AccountIds()

    numbers = store.list_numbers()
    known = read_image(store.site.image) if store.site.image in numbers else AccountIds()
    known = merge_ids(known, read_recorded_ids(Path(store.paths.account_ids)))
    for number in reversed(numbers):
        known = merge_ids(known, read_image(number))
    return known


def read_recorded_ids(file: Path) -> AccountIds:
    """Return the IDs that earlier builds have recorded. Raises StandfastError, OSError."""
    try:
        return read_typed_json(file, AccountIds)
    except FileNotFoundError:
        return AccountIds()
    except UnreadableError as failure:
        text = (
            f"{file} is damaged ({failure}); restore it, or remove it to use the IDs of the existing images"
        )
        raise make_image_error(text) from failure


def record_ids(store: ImageStore, ids: AccountIds) -> None:
    """Remember the IDs, so that they stay reserved after their packages and images are gone. Raises OSError."""
    replace_file_durably(Path(store.paths.account_ids), json.encode(ids, order="deterministic"))


def renumber_accounts(root: Path, known: AccountIds) -> Iterator[str]:
    """Give the accounts of a root their known IDs, with their files, and describe each change. Raises OSError."""
    passwd, group = root / "etc/passwd", root / "etc/group"
    current = AccountIds(parse_ids(passwd.read_text()), parse_ids(group.read_text()))
    users, groups = (
        plan_renumbering(current.users, known.users),
        plan_renumbering(current.groups, known.groups),
    )
    if not (users or groups):
        return
    _change_owners(root, users, groups)
    passwd.write_text(_replace_ids(passwd.read_text(), {2: users, 3: groups}))
    group.write_text(_replace_ids(group.read_text(), {2: groups}))
    for kind, ids, changes, earlier in (
        ("user", current.users, users, known.users),
        ("group", current.groups, groups, known.groups),
    ):
        for name, number in ids.items():
            if number in changes and name in earlier:
                yield f"the {kind} {name} keeps its ID {changes[number]}"
            elif number in changes:
                yield f"the {kind} {name} gets the ID {changes[number]}, because {number} has belonged to another {kind}"


def _replace_ids(text: str, changes: Mapping[int, Mapping[int, int]]) -> str:
    """Return a passwd or group file with new IDs. `changes` has the old and new ones for each column."""
    rows = [line.split(":") for line in text.splitlines()]
    for row in rows:
        for column, ids in changes.items():
            if len(row) > column and row[column].isdecimal():
                row[column] = str(ids.get(int(row[column]), row[column]))
    return "".join(f"{':'.join(row)}\n" for row in rows)


def _change_owners(root: Path, users: Mapping[int, int], groups: Mapping[int, int]) -> None:
    paths = (
        Path(parent, name) for parent, directories, names in os.walk(root) for name in (*directories, *names)
    )
    # All owners are read first, so that a file with several links changes only once.
    for path, facts in [(path, path.lstat()) for path in paths]:
        if facts.st_uid not in users and facts.st_gid not in groups:
            continue
        capabilities = None
        with suppress(OSError):
            capabilities = os.getxattr(path, _CAPABILITIES, follow_symlinks=False)
        os.lchown(path, users.get(facts.st_uid, facts.st_uid), groups.get(facts.st_gid, facts.st_gid))
        if stat.S_ISREG(facts.st_mode):  # a new owner clears the set-ID bits and the capabilities
            path.chmod(stat.S_IMODE(facts.st_mode))
            if capabilities is not None:
                os.setxattr(path, _CAPABILITIES, capabilities)
