"""Copies the running Standfast release and its Python into an image."""

import compileall
import os
import re
import shutil
import ssl
import sys
from importlib import metadata
from importlib.util import cache_from_source
from pathlib import Path

import standfast
from standfast.boot.image.manifest import make_image_error
from standfast.linux.bundled_runtime import is_runtime_bundled

HOME = "opt/standfast"  # below the root of a node
COMMANDS = re.compile(
    r"standfast.*|clu.*|cman_tool|ccs.*|fence_.*|mkqdisk|qdiskd|rg_test"
)  # linked into PATH
_SCRIPT = """\
#!/{home}/bin/python3 -I
import sys
from {module} import {function}
sys.exit({function}())
"""
_PYTHON = f"python{sys.version_info.major}.{sys.version_info.minor}"
_LEFT_OUT = shutil.ignore_patterns("tests", "devtools", "*-pytest-*", "*.pyi", "*.c", "*.h", "*.pxd", "*.pxi")


def get_standfast_version() -> str:
    """Return the version of the running Standfast."""
    return metadata.version("standfast")


def require_bundled_runtime() -> None:
    """Raise StandfastError unless this Python can be copied into an image. Others need this machine's libraries."""
    if not is_runtime_bundled():
        raise make_image_error(
            f"an image needs the Python of Standfast's package, but this installation uses {sys.base_prefix}; "
            "install the package on this machine (docs/start/installation.md)"
        )


def copy_installation(root: Path) -> None:
    """Put this release, compiled, and its commands below the root of an image. Raises OSError, StandfastError."""
    copy_files(root)
    compile_code(root)


def copy_files(root: Path) -> None:
    """Copy this release, its Python, its commands and any bytecode below a root. Raises OSError, StandfastError."""
    home = root / HOME
    _copy_runtime(home)
    packages = home / "lib" / _PYTHON / "site-packages"
    packages.mkdir(parents=True)
    for name in sorted(_collect_dependencies("standfast", set())):
        _copy_distribution(metadata.distribution(name), packages, home)
    _copy_own_code(packages, home)
    public = root / "usr/lib/python3/dist-packages/standfast"  # for applications
    shutil.copytree(packages / "standfast/client", public / "client", dirs_exist_ok=True)
    _write_entry_point_scripts(root, home)


def compile_code(root: Path) -> None:
    """Compile the copied modules whose bytecode is missing or outdated. Raises StandfastError."""
    if not compileall.compile_dir(
        root / HOME / "lib", quiet=2, stripdir=str(root), prependdir="/", workers=os.cpu_count() or 1
    ):
        raise make_image_error("some installed Python files cannot be compiled; reinstall Standfast")


def _copy_runtime(home: Path) -> None:
    """Copy the interpreter, its libraries, and its links to the system's certificates and time zones."""
    require_bundled_runtime()
    source = Path(sys.base_prefix)
    unused = shutil.ignore_patterns("site-packages", "ensurepip", "venv")
    for name in (f"lib/{_PYTHON}", "licenses", "ssl"):
        shutil.copytree(source / name, home / name, symlinks=True, ignore=unused)
    for directory in ("bin", "share"):
        (home / directory).mkdir()
    shutil.copy(source / "share/zoneinfo", home / "share", follow_symlinks=False)
    for link in ("python3", "python"):
        (home / "bin" / link).symlink_to(_PYTHON)
    compiled_prefix = Path(ssl.get_default_verify_paths().openssl_cafile).parents[1]
    old, new = os.fsencode(compiled_prefix), f"/{HOME}".encode()
    for binary in (source / "bin" / _PYTHON, *source.glob("lib/*.sf.*")):
        copy = home / binary.relative_to(source)
        copy.write_bytes(_replace_in_c_strings(binary.read_bytes(), old, new))
        copy.chmod(0o755)
    for settings in home.glob(f"lib/{_PYTHON}/_sysconfig*"):
        settings.write_bytes(settings.read_bytes().replace(old, new))


def _replace_in_c_strings(content: bytes, old: bytes, new: bytes) -> bytes:
    """Replace a compiled-in directory with one that is no longer, and keep every offset in the file."""
    assert len(new) <= len(old)
    pattern = re.escape(old) + rb"[^\0]*"
    return re.sub(pattern, lambda found: found[0].replace(old, new).ljust(len(found[0]), b"\0"), content)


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
        if file.suffix in {".pyc", ".pth", ".pyi", ".h", ".c", ".pxd", ".pxi"}:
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
        source = Path(str(found.locate_file(file)))
        shutil.copyfile(source, target)
        if source.suffix == ".py" and (bytecode := Path(cache_from_source(source))).exists():
            os.utime(target, ns=(source.stat().st_mtime_ns,) * 2)  # the bytecode is valid only with this time
            (target.parent / "__pycache__").mkdir(exist_ok=True)
            shutil.copyfile(bytecode, target.parent / "__pycache__" / bytecode.name)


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
