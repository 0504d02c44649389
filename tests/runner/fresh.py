"""Runs a `./run` command in a clean clone on a minimal Debian system: `./run fresh`.

The system is a copy of a cached tree that mmdebstrap builds from this machine's package sources. The command runs in
its own mount and PID namespaces, so its mounts and processes end with it, and the mounts are never visible to the
process that removes the copy. It shares this machine's kernel, devices and network: it is not a sandbox.

Source: mmdebstrap(1), unshare(1), pivot_root(8), pip's "Configuration".
"""

import argparse
import ast
import fcntl
import os
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from hashlib import sha256
from pathlib import Path

from standfast.boot.image.apt import prepare_apt_state
from standfast.errors import StandfastError
from standfast.linux.kernel_calls import open_pidfd

CHECKOUT = Path(__file__).parents[2]
CACHE = Path("/var/cache/standfast-fresh")
CODENAMES = {"debian12": "bookworm", "debian13": "trixie"}
PACKAGES = "python3,ca-certificates"  # what the README asks for, besides the variant minbase
CLONE = "checkout"  # below the system's root
MARKER = "etc/standfast-fresh"  # names the release of a system that was made here
HOST_FILES = ("etc/resolv.conf", "etc/hosts", "etc/ssl/certs/ca-certificates.crt")
HOST_DIRECTORIES = ("usr/local/share/ca-certificates",)
PIP_CERTIFICATES = "etc/pip-certificates.pem"
_PIP_SETTINGS = (
    "index-url",
    "extra-index-url",
    "trusted-host",
    "proxy",
    "timeout",
    "default-timeout",
    "cert",
)
_INHERITED = re.compile(r"(?i:(https?|no)_proxy)|TERM|CI|STANDFAST_\w+")
# The shell stays as process 1, which reaps orphans. pivot_root, unlike chroot, still permits user namespaces.
_ENTER = f"""
mount --bind -- "$0" "$0"
cd -- "$0"
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
mount -t tmpfs tmpfs dev/shm
pivot_root . mnt
cd /{CLONE}
umount --lazy /mnt
trap : INT
./run "$@"
exit
"""


class FreshError(Exception):
    """A reason why the system cannot be prepared."""


def main(argv: Sequence[str]) -> int:
    """Run the command on a fresh system, and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="./run fresh", description="Run a ./run command in a clone of HEAD on a minimal Debian system."
    )
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY", help="create or reuse the system here")
    parser.add_argument("release", choices=CODENAMES)
    commands = re.findall(r"^command_([\w-]+)\(\)", (CHECKOUT / "run").read_text(), re.MULTILINE)
    parser.add_argument(
        "command", choices=commands, metavar="command", help="a command of ./run, such as demo"
    )
    parser.add_argument("arguments", nargs=argparse.REMAINDER, default=[])
    options = parser.parse_args(argv)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    try:
        if os.geteuid() != 0:
            raise FreshError("fresh mounts file systems and installs packages; run it as root")
        with _open_system(options.release, options.keep) as system:
            _clone_checkout(system)
            words, environment = (options.command, *options.arguments), _configure_downloads(system)
            status = _run_inside(system, words, environment)
    except (FreshError, StandfastError, OSError) as error:
        _say(str(error))
        return 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    if status and not options.keep:
        _say("the system was removed; to inspect its files, repeat with: ./run fresh --keep DIRECTORY ...")
    return status


def _run_inside(system: Path, words: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run `./run` with the system as its root directory. When this returns, no process or mount of it is left."""
    command = (
        *("setpriv", "--pdeathsig=KILL", "unshare", "--mount", "--propagation=private", "--pid", "--ipc"),
        *("--kill-child", "sh", "-ec", _ENTER, str(system), *words),
    )
    variables = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root"}
    with subprocess.Popen(command, env={**variables, "LANG": "C.UTF-8", **environment}) as process:
        try:
            return process.wait()
        except KeyboardInterrupt:
            _end_namespace(process)
            raise


def _end_namespace(unshare: subprocess.Popen[bytes]) -> None:
    """Kill unshare, and wait for the namespace's process 1, which ends after all its other processes."""
    children = []
    with suppress(OSError):  # it has ended already
        pids = Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children").read_text().split()
        children = [open_pidfd(int(pid)) for pid in pids]
    unshare.kill()  # --kill-child passes this on
    for child in children:
        select.select([child], [], [])
        os.close(child)


def select_pip_settings(listing: str) -> dict[str, str]:
    """Return the variables that give another system pip's download settings, from the output of `pip config list`.

    Indexes in local directories are left out, since that system cannot see them.
    """
    found = {key: value for key, _, value in (row.partition("=") for row in listing.splitlines())}
    settings = {}
    for section in ("global", "install", ":env:"):  # in ascending precedence
        for name in _PIP_SETTINGS:
            if (quoted := found.get(f"{section}.{name}")) is not None:
                value = ast.literal_eval(quoted)
                if name.endswith("index-url"):
                    value = " ".join(url for url in value.split() if url.startswith(("http:", "https:")))
                settings[f"PIP_{name.upper().replace('-', '_')}"] = value
    return {name: value for name, value in settings.items() if value}


def require_no_mounts(tree: Path, mount_table: str) -> None:
    """Raise FreshError if something is mounted in a directory, whose removal would then remove the mounted files."""
    for row in mount_table.splitlines():
        point = Path(re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), row.split(" ")[4]))
        if point.is_relative_to(tree):
            raise FreshError(f"cannot remove {tree}, because {point} is a mount point; unmount it")


def _remove_tree(tree: Path) -> None:
    require_no_mounts(tree.resolve(), Path("/proc/self/mountinfo").read_text(errors="surrogateescape"))
    shutil.rmtree(tree)


@contextmanager
def _open_system(release: str, kept: Path | None) -> Iterator[Path]:
    """Yield the root directory of a system: a temporary one, or the one to keep."""
    if kept is None:
        with _open_scratch_directory() as scratch:
            _run_tool("cp", "--archive", "--reflink=auto", _prepare_tree(release), scratch / "root")
            yield scratch / "root"
        return
    kept = kept.resolve()
    if not kept.exists():
        kept.mkdir(mode=0o700, parents=True)  # its set-user-ID programs are not for this machine's users
    if kept.is_dir() and not any(kept.iterdir()):
        _run_tool("cp", "--archive", "--reflink=auto", _prepare_tree(release), kept / "root")
    marker = kept / "root" / MARKER
    if not marker.is_file() or marker.read_text() != release:
        raise FreshError(f"{kept} does not contain a fresh {release} system; give --keep a new directory")
    yield kept / "root"


@contextmanager
def _open_scratch_directory() -> Iterator[Path]:
    """Yield a temporary directory in the cache, after removing those of runs that were killed."""
    CACHE.mkdir(mode=0o700, exist_ok=True)
    with _lock_directory(CACHE, fcntl.LOCK_EX):
        for old in CACHE.glob("scratch-*"):
            with (
                suppress(BlockingIOError, FileNotFoundError),
                _lock_directory(old, fcntl.LOCK_EX | fcntl.LOCK_NB),
            ):
                _remove_tree(old)
        scratch = Path(tempfile.mkdtemp(dir=CACHE, prefix="scratch-"))
        descriptor = os.open(scratch, os.O_RDONLY)
        fcntl.flock(descriptor, fcntl.LOCK_EX)
    try:
        yield scratch
    finally:
        _remove_tree(scratch)
        os.close(descriptor)


@contextmanager
def _lock_directory(directory: Path, operation: int) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, operation)
        yield
    finally:
        os.close(descriptor)


def _prepare_tree(release: str) -> Path:
    """Return the cached tree of a release. It is built again when this machine's package sources change."""
    with _open_scratch_directory() as scratch:
        apt = prepare_apt_state(scratch / "apt")
        sources = [Path(name) for name in apt.source_files]
        for file in sources:
            file.write_text(re.sub(rf"(?<=\s){apt.codename}\b", CODENAMES[release], file.read_text()))
        recipe = "\n".join((PACKAGES, *apt.fetching, *(file.read_text() for file in sources)))
        tree = CACHE / f"{release}-{sha256(recipe.encode()).hexdigest()[:12]}"
        if tree.exists():
            return tree
        _say(f"building {release} in {tree}; this takes a few minutes, once")
        _run_tool(
            *("unshare", "--mount", "--propagation=private", "--pid", "--kill-child", "--mount-proc"),
            *("mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", f"--include={PACKAGES}"),
            *("--dpkgopt=force-unsafe-io", *(f"--aptopt={setting}" for setting in apt.fetching)),
            *(CODENAMES[release], scratch / "root", *sources),
        )
        (scratch / "root" / MARKER).write_text(release)
        with _lock_directory(CACHE, fcntl.LOCK_EX):
            if not tree.exists():  # unless a concurrent run was faster
                (scratch / "root").rename(tree)
        return tree


def _clone_checkout(system: Path) -> None:
    """Bring the system's clone to this checkout's HEAD."""
    clone = system / CLONE
    if _run_tool("git", "-C", CHECKOUT, "status", "--porcelain"):
        _say("uncommitted changes are not part of the clone")
    if not clone.exists():  # copying the objects is much faster than fetching them
        _run_tool(
            "git", "clone", "--quiet", "--no-hardlinks", "--dissociate", "--no-checkout", CHECKOUT, clone
        )
    _run_tool("git", "-C", clone, "fetch", "--quiet", "--tags", "--update-shallow", CHECKOUT, "HEAD")
    _run_tool("git", "-C", clone, "checkout", "--quiet", "--force", "--detach", "FETCH_HEAD")


def _configure_downloads(system: Path) -> dict[str, str]:
    """Copy this machine's name servers and certificates into the system, and return the command's variables."""
    for name in HOST_FILES:
        if Path("/", name).exists():
            _copy_file(Path("/", name), system / name)
    for name in HOST_DIRECTORIES:
        for file in Path("/", name).rglob("*.crt"):
            _copy_file(file, system / file.relative_to("/"))
    variables = select_pip_settings(_run_tool(sys.executable, "-m", "pip", "config", "list"))
    if "PIP_CERT" in variables:
        _copy_file(Path(variables["PIP_CERT"]), system / PIP_CERTIFICATES)
        variables["PIP_CERT"] = f"/{PIP_CERTIFICATES}"
    return variables | {name: value for name, value in os.environ.items() if _INHERITED.fullmatch(name)}


def _copy_file(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    target.unlink(missing_ok=True)  # an absolute symbolic link would lead to a file of this machine
    shutil.copyfile(source, target)


def _run_tool(*words: str | Path) -> str:
    """Run a program and return its output; its error messages go to the terminal."""
    done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        raise FreshError(f"cannot prepare the system; fix the error above, from: {' '.join(map(str, words))}")
    return done.stdout


def _say(text: str) -> None:
    print(f"run: {text}", file=sys.stderr)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
