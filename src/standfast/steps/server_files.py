"""The node steps of `standfast service copy-files`, which read and write the files of a service's servers."""

import glob
import grp
import os
import pwd
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from standfast.errors import RefusedError
from standfast.linux.file_replacement import remove_file, replace_file_durably, sync_directory
from standfast.node.files.node_paths import NodePaths
from standfast.wire.steps.node_steps import (
    FILES_BYTES_MAX,
    REPLACED_FILES,
    ExportServerFiles,
    InstallServerFiles,
    NodeFiles,
    SiteFile,
    StepResult,
)


def run_step(step: ExportServerFiles | InstallServerFiles, paths: NodePaths) -> StepResult:
    """Run one of the two steps. Raises StandfastError and OSError."""
    root = Path(paths.prefix or "/")
    if isinstance(step, ExportServerFiles):
        return StepResult(files=NodeFiles(site_files=tuple(_read_files(root, step.paths))))
    # All files are checked before the first is written, so that a certificate does not arrive without its key.
    owners = {file.path: _look_up_owner(file) for file in step.files}
    changed = [file for file in step.files if _read_file(root, _locate_file(root, file.path)) != file]
    targets = [_follow_trusted_links(root / file.path) for file in changed]
    for file, target in () if step.dry_run else zip(changed, targets, strict=True):
        _write_file(root, file, target, owners[file.path])
    return StepResult(changed=bool(changed), paths=tuple(f"/{file.path}" for file in changed))


def _read_files(root: Path, patterns: Iterable[str]) -> Iterator[SiteFile]:
    places = [root / pattern.lstrip("/") for pattern in patterns]
    # Unlike Path.glob, this skips hidden files, as servers do.
    found = (name for place in places for name in ([place] if place.exists() else glob.glob(str(place))))  # noqa: PTH207
    size = 0
    for path in sorted({Path(name) for name in found if Path(name).is_file()}):
        size += path.stat().st_size
        if size > FILES_BYTES_MAX:
            raise RefusedError(
                f"with {path}, the files exceed {FILES_BYTES_MAX // 2**20} MiB; copy that one with rsync",
                code="step-failed",
            )
        if file := _read_file(root, path):
            yield file


def _read_file(root: Path, path: Path) -> SiteFile | None:
    """Return a file, also through a link, or None if it is missing or too large to be equal to any copy."""
    if not path.exists():
        return None
    if not path.is_file():
        raise RefusedError(f"{path} is not a regular file; remove it", code="step-failed")
    if (status := path.stat()).st_size > FILES_BYTES_MAX:
        return None
    try:
        owner, group = path.owner(), path.group()
    except KeyError:
        owner, group = str(status.st_uid), str(status.st_gid)
    return SiteFile(
        str(path.relative_to(root)), path.read_bytes(), stat.S_IMODE(status.st_mode), owner, group
    )


def _locate_file(root: Path, name: str) -> Path:
    if name.startswith("/") or ".." in name.split("/") or "\0" in name:
        raise RefusedError(f"{name!r} is not a valid path; give it without ..", code="step-failed")
    return root / name


def _look_up_owner(file: SiteFile) -> tuple[int, int]:
    """Return the local IDs of a file's user and group. A number stands for an ID that has no name."""
    try:
        return (
            int(file.owner) if file.owner.isdecimal() else pwd.getpwnam(file.owner).pw_uid,
            int(file.group) if file.group.isdecimal() else grp.getgrnam(file.group).gr_gid,
        )
    except KeyError:
        raise RefusedError(
            f"/{file.path} belongs to {file.owner}:{file.group}, which this node lacks; create that account",
            code="step-failed",
        ) from None


def _write_file(root: Path, file: SiteFile, path: Path, owner: tuple[int, int]) -> None:
    """Replace the file at `path` atomically, after saving its present contents."""
    if path.exists():
        (root / REPLACED_FILES).mkdir(mode=0o700, parents=True, exist_ok=True)
        saved = root / REPLACED_FILES / file.path
        saved.parent.mkdir(parents=True, exist_ok=True)
        replace_file_durably(saved, path.read_bytes())
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    remove_file(temporary)
    try:
        with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as stream:
            stream.write(file.data)
            stream.flush()
            os.fchown(stream.fileno(), *owner)
            os.fchmod(stream.fileno(), file.mode)
            os.fsync(stream.fileno())
        temporary.replace(path)
    finally:
        remove_file(temporary)
    sync_directory(path.parent)


def _follow_trusted_links(path: Path, links_max: int = 40) -> Path:
    """Resolve a path, unless it has a link of another user, who could have redirected it to a file of the system."""
    for part in (path, *path.parents):
        if links_max and part.is_symlink():
            if part.lstat().st_uid not in (0, os.geteuid()):
                raise RefusedError(f"{part} is another user's link; copy {path} yourself", code="step-failed")
            return _follow_trusted_links(
                part.parent / part.readlink() / path.relative_to(part), links_max - 1
            )
    return path
