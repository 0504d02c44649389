"""Runs `standfast boot image build` for a lab's boot server, with the host's network and a cache that outlives the lab.

An image has the Debian release of the system that builds it. For another release than the host's, the
command therefore runs in a system of that release from `./run fresh`, into which the boot server's files are mounted.
"""

import platform
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from standfast.boot.site.paths import boot_paths_under
from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated.host_network import HostNetworkCommandRunner
from standfast.errors import StandfastError
from standfast.lab.cluster import Node
from standfast.linux.programs import run_attached

DEBIAN_RELEASES = (12, 13)
PARTS = "image-parts"  # in the cache directory
PROGRESS_S = 30.0
_CHECKOUT = Path(__file__).parents[4]
_BUILD = ("standfast", "boot", "image", "build")
_PATHS = boot_paths_under("")

# The build applies the settings if no image is selected, and that connects to the boot server's address, which belongs
# to somebody else on the host's network. So the build reads a copy of the settings that selects one.
_HIDE_FIRST_BUILD = f"""
settings=$(mktemp -p /run)
sed -e '1i image = 1' -e '/^image *=/d' {_PATHS.settings} >"$settings"
mount --bind "$settings" {_PATHS.settings}
"""
# The arguments are the other system's root, its build cache, and the checkout's source directory.
_ENTER_OTHER_SYSTEM = f"""
mount --bind "$1" "$1"
for directory in /proc /sys /dev /etc/cluster {_PATHS.state_dir} /data /tftpboot; do
  mkdir -p "$1$directory"
  mount --rbind "$directory" "$1$directory"
done
rm -f "$2/last-number"
mount --bind "$2" "$1{_PATHS.image_cache_dir}"
mount --bind -o ro "$3" "$1/checkout/src"
exec chroot "$1" /checkout/.venv/bin/{" ".join(_BUILD)}
"""


def prepare_build_caches(narrator: Narrator, cache: Path, debian: int | None) -> list[Path]:
    """Create what builds of this Debian release need, and return the directories that they write to.

    Raises StandfastError or OSError.
    """
    directories = [cache / PARTS]
    if _is_other_release(debian):
        narrator.progress(f"preparing a Debian {debian} system that builds the image")
        keep = ("--keep", str(cache / f"debian{debian}"))
        command = (str(_CHECKOUT / "run"), "fresh", *keep, f"debian{debian}", "setup", "--image-tools")
        with _report_elapsed_time(narrator, "still preparing"):
            if run_attached(command, has_input=False):
                text = f"cannot prepare the Debian {debian} system; fix the error above, or omit --debian"
                raise StandfastError(text, code="lab-not-started")
        directories.append(_get_parts_directory(cache, debian))
    for directory in directories:
        directory.mkdir(parents=True, exist_ok=True)
    return directories


def build_image(narrator: Narrator, core: Node, cache: Path, debian: int | None) -> None:
    """Build an image without selecting it, and print the progress. Raises StandfastError."""
    parts = _get_parts_directory(cache, debian)
    if not any(parts.glob("*/packages")):
        narrator.progress("the first image takes several minutes; later labs reuse its packages")
    script = _ENTER_OTHER_SYSTEM if _is_other_release(debian) else f"exec {' '.join(_BUILD)}"
    paths = (cache / f"debian{debian}/root", parts, _CHECKOUT / "src")
    command = HostNetworkCommandRunner(core).build_command(
        ("unshare", "--mount", "sh", "-ec", _HIDE_FIRST_BUILD + script, "sh", *map(str, paths))
    )
    narrator.print_prompt(core, _BUILD)
    with (
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        ) as build,
        _report_elapsed_time(narrator, "still building"),
    ):
        is_ready = False
        for line in build.stdout or ():
            if not is_ready:  # the remaining lines are advice about the copy of the settings
                narrator.progress(line.rstrip())
            is_ready = is_ready or " is ready: " in line
    if build.returncode:
        raise StandfastError("no image was built; fix the error above", code="lab-no-command")


def _is_other_release(debian: int | None) -> bool:
    return debian is not None and str(debian) != platform.freedesktop_os_release().get("VERSION_ID")


def _get_parts_directory(cache: Path, debian: int | None) -> Path:
    return cache / (f"{PARTS}-debian{debian}" if _is_other_release(debian) else PARTS)


@contextmanager
def _report_elapsed_time(narrator: Narrator, text: str) -> Iterator[None]:
    """Print a progress line at intervals while the block runs."""
    began_s, is_done = time.monotonic(), threading.Event()

    def report() -> None:
        while not is_done.wait(PROGRESS_S):
            narrator.progress(f"{text} ({time.monotonic() - began_s:.0f} s)")

    reporter = threading.Thread(target=report)
    reporter.start()
    try:
        yield
    finally:
        is_done.set()
        reporter.join()
