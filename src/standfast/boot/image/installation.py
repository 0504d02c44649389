"""Copies the running Standfast release into an image, at the paths described in docs/start/installation.md."""

import compileall
import os
import re
import shutil
import sys
from importlib import metadata
from pathlib import Path

import standfast
from standfast.boot.image.manifest import make_image_error

HOME = "opt/standfast"  # below the root of a node
COMMANDS = re.compile(
    r"standfast.*|clu.*|cman_tool|ccs.*|fence_.*|mkqdisk|qdiskd|rg_test"
)  # linked into PATH
_SCRIPT = """\
#!/{home}/bin/python3
import sys
from {module} import {function}
sys.exit({function}())
"""
_LEFT_OUT = shutil.ignore_patterns(
    "tests", "devtools", "__pycache__", "*.pyi", "*.c", "*.h", "*.pxd", "*.pxi"
)


def get_standfast_version() -> str:
    """Return the version of the running Standfast."""
    return metadata.version("standfast")


def check_image_python_version(version: str) -> None:
    """Raise StandfastError if this installation would not run with the image's Python version."""
    here = f"{sys.version_info.major}.{sys.version_info.minor}"
    if ".".join(version.split(".")[:2]) != here:
        raise make_image_error(
            f"this Standfast uses Python {here}, but the image has Python {version}; install Standfast with "
            "the system's python3 (see docs/start/installation.md), and build the image with that"
        )


def copy_installation(root: Path) -> None:
    """Put this release, compiled, and its commands below the root of an image. Raises OSError, StandfastError."""
    copy_files(root)
    compile_code(root)


def copy_files(root: Path) -> None:
    """Copy this release and its commands below a root directory, without bytecode. Raises OSError."""
    home = root / HOME
    python = f"python{sys.version_info.major}.{sys.version_info.minor}"
    packages = home / "lib" / python / "site-packages"
    packages.mkdir(parents=True)
    for name in sorted(_collect_dependencies("standfast", set())):
        _copy_distribution(metadata.distribution(name), packages, home)
    _copy_own_code(packages, home)
    public = root / "usr/lib/python3/dist-packages/standfast"  # for applications
    shutil.copytree(packages / "standfast/client", public / "client", dirs_exist_ok=True)
    (home / "bin").mkdir()
    (home / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")
    for link in ("python3", python, "python"):
        (home / "bin" / link).symlink_to(f"/usr/bin/{python}")
    _write_entry_point_scripts(root, home)


def compile_code(root: Path) -> None:
    """Compile the copied modules whose bytecode is missing or outdated. Raises StandfastError."""
    if not compileall.compile_dir(
        root / HOME / "lib", quiet=2, stripdir=str(root), prependdir="/", workers=os.cpu_count() or 1
    ):
        raise make_image_error("some installed Python files cannot be compiled; reinstall Standfast")


def _collect_dependencies(name: str, found: set[str]) -> set[str]:
    """Return a distribution and its installed dependencies. For Standfast, extras are included."""
    if name in found:
        return found
    try:
        needs = metadata.distribution(name).requires or []
    except metadata.PackageNotFoundError:
        return found  # an extra that is not installed
    found.add(name)
    for need in needs:
        if name != "standfast" and "extra ==" in need:
            continue
        _collect_dependencies(re.split(r"[^A-Za-z0-9._-]", need, maxsplit=1)[0], found)
    return found


def _copy_distribution(found: metadata.Distribution, packages: Path, home: Path) -> None:
    for file in found.files or ():
        if "__pycache__" in file.parts or file.suffix in {".pth", ".pyi", ".h", ".c", ".pxd", ".pxi"}:
            continue
        below = [part for part in file.parts if part != ".."]
        if file.parts[0] != "..":
            target = packages / file
        elif below[0] == "share":
            target = home.joinpath(*below)
        elif "systemd" in below:
            target = home.joinpath("lib", *below[below.index("systemd") :])
        else:
            continue  # scripts are regenerated
        target.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(str(found.locate_file(file)), target)


def _copy_own_code(packages: Path, home: Path) -> None:
    """Copy Standfast's code, which an editable installation keeps in the checkout."""
    code = Path(standfast.__path__[0])
    shutil.copytree(code, packages / "standfast", ignore=_LEFT_OUT, dirs_exist_ok=True)
    checkout = code.parents[1]
    if (checkout / "pyproject.toml").is_file():
        shutil.copytree(
            checkout / "docs",
            home / "share/doc/standfast",
            ignore=shutil.ignore_patterns("dev"),
            dirs_exist_ok=True,
        )
        for file in (checkout / "systemd").iterdir():
            where = home / "lib/systemd" / ("" if file.name == "logind.conf.d" else "system") / file.name
            where.parent.mkdir(parents=True, exist_ok=True)
            shutil.copytree(file, where, dirs_exist_ok=True) if file.is_dir() else shutil.copyfile(
                file, where
            )


def _write_entry_point_scripts(root: Path, home: Path) -> None:
    path = root / "usr/local/bin"
    path.mkdir(parents=True)
    for entry in metadata.distribution("standfast").entry_points.select(group="console_scripts"):
        script = home / "bin" / entry.name
        script.write_text(_SCRIPT.format(home=HOME, module=entry.module, function=entry.attr))
        script.chmod(0o755)
        if COMMANDS.fullmatch(entry.name):
            (path / entry.name).symlink_to(f"/{HOME}/bin/{entry.name}")
