"""Finds the data of web servers and of `process` resources, which would stay behind on a node's own disk.

A directory that the server's user can write to holds data, such as uploads, and must follow the service. The other
files are deployed to each node, and must equal those on the service's node. A distribution's default pages are neither.
"""

import hashlib
import os
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from standfast.agents.readiness.inspection import Account, Inspection
from standfast.wire.readiness import SERVED_FILES_PREFIX

ENTRIES_MAX = 2000  # of one served directory, nearest first
HEAD_BYTES = 16 * 1024  # of each file; its size stands for the rest

# These belong to the node, or to its packages.
_NODE_TREES = ("/dev", "/etc", "/proc", "/run", "/sys", "/tmp", "/usr", "/var/cache", "/var/log", "/var/tmp")
_DEFAULT_PAGES = (  # below /usr/share: the originals of what Debian's packages copy to /var
    "apache2/default-site/index.html",
    "nginx/html/index.html",
    "tomcat*-root/default_root/**/*",
)


def check_document_roots(check: Inspection, paths: Iterable[str], account: Account) -> None:
    """Check the directories that a web server serves."""
    for top in _select_local_directories(check, paths):
        if _is_writable(check, top, account):
            check.require_data_to_follow(str(top))
        else:
            _check_contents(check, top, account)


def check_application_bases(check: Inspection, paths: Iterable[str], account: Account) -> None:
    """Check Tomcat's directories of applications. It can always write to those, because it unpacks archives there."""
    for top in _select_local_directories(check, paths):
        _check_contents(check, top, account)


def check_process_directories(check: Inspection, values: Iterable[str], account: Account) -> None:
    """Check the directories among a program's settings. Root can write anywhere, so only /var/lib counts for it."""
    is_root = account is None or account.pw_uid == 0
    for top in _select_local_directories(check, values):
        if Path("/var/lib") in top.parents if is_root else _is_writable(check, top, account):
            check.require_data_to_follow(str(top))


def _select_local_directories(check: Inspection, paths: Iterable[str]) -> Iterator[Path]:
    """Yield the existing directories that stay on this node, if that matters for the service."""
    if check.batch.request.prefix or not (check.service.needs_data or check.service.is_active_here):
        return
    for path in sorted({os.path.normpath(path) for path in paths if path.startswith("/")}):
        if path == "/" or "$" in path or "%" in path or check.may_follow(path):
            continue
        real = Path(os.path.realpath(path))
        if real.is_dir() and not any(map(real.is_relative_to, _NODE_TREES)):
            yield Path(path)


def _is_writable(check: Inspection, directory: Path, account: Account) -> bool:
    return account is not None and account.pw_uid != 0 and check.has_access(str(directory), account, os.W_OK)


def _check_contents(check: Inspection, top: Path, account: Account) -> None:
    """Require the writable directories below `top` to follow, and record a digest of the other files."""
    defaults, lines = check.batch.look_up(_digest_default_pages), []
    waiting, left = deque([top]), ENTRIES_MAX
    while waiting and left:
        for path in _list_deployed_entries(waiting.popleft())[:left]:
            left -= 1
            if path.is_dir(follow_symlinks=False):
                if _is_writable(check, path, account):
                    check.require_data_to_follow(str(path))
                else:
                    waiting.append(path)
            elif (digest := _digest_file(path)) not in defaults:
                lines.append(f"{path}\0{digest}\0")
    check.record_digest(f"{SERVED_FILES_PREFIX}{top}", os.fsencode("".join(lines)))


def _list_deployed_entries(directory: Path) -> list[Path]:
    """Leave out hidden names, such as .git and .well-known, and what Tomcat has unpacked."""
    try:
        names = {path.name for path in directory.iterdir()}
    except FileNotFoundError:
        return []
    return [directory / name for name in sorted(names) if name[0] != "." and f"{name}.war" not in names]


def _digest_file(path: Path) -> str:
    with suppress(FileNotFoundError):
        if path.is_symlink():
            return str(path.readlink())
        if path.is_file():
            with path.open("rb") as file:
                return f"{path.stat().st_size} {hashlib.sha256(file.read(HEAD_BYTES)).hexdigest()}"
    return ""


def _digest_default_pages() -> frozenset[str]:
    pages = (page for pattern in _DEFAULT_PAGES for page in Path("/usr/share").glob(pattern))
    return frozenset(("", *map(_digest_file, pages)))
