"""Measure tab completion of a service name in bash, zsh and fish, on a terminal."""

import os
import pty
import select
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from standfast.devtools.manual.commands import load_command_declarations
from standfast.devtools.manual.completion import render_completion_files
from standfast.wire.paths import paths_under

RUNS = 15
LIMIT_MS = 50.0
SERVICES = (10, 1000)  # all of which begin with what is typed
WAIT_S_MAX = 30.0
SHELLS = {  # how each is started, and learns of the completion below a folder
    "bash": (("--norc", "-i"), "source {0}/bash-completion/completions/standfast"),
    "zsh": (("-fi",), "fpath=({0}/zsh/vendor-completions $fpath); autoload -Uz compinit; compinit -Du"),
    "fish": (
        ("--no-config", "--private", "-i"),
        "set fish_autosuggestion_enabled 0; source {0}/fish/vendor_completions.d/standfast.fish",
    ),
}


def main() -> int:
    """Print the medians; return 1 if the limit is exceeded."""
    times: list[float] = []
    with tempfile.TemporaryDirectory(prefix="standfast-bench-") as name:
        folder = Path(name)
        for place, text in render_completion_files(load_command_declarations()):
            _put(folder / place, text)
        for count in SERVICES:
            _put(Path(paths_under(name).cluster_conf), _conf(count))
            for shell in SHELLS:
                if shutil.which(shell) is None:
                    print(f"{shell:5} is not installed")
                    continue
                times.append(_median_ms(shell, folder))
                print(
                    f"{shell:5} {count:5} services {times[-1]:6.1f} ms (median of {RUNS}, limit {LIMIT_MS:g})"
                )
    return 0 if max(times) <= LIMIT_MS else 1


def _put(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def _conf(count: int) -> str:
    services = "".join(
        f'<service name="database{number}"><ip address="10.1.{number // 250}.{number % 250}"/>'
        f'<script name="d{number}" file="/etc/init.d/d{number}"/></service>\n'
        for number in range(count)
    )
    return f'<cluster name="c" config_version="1"><rm>{services}</rm></cluster>'


def _median_ms(shell: str, folder: Path) -> float:
    options, begin = SHELLS[shell]
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environ = {
        "PATH": path,
        "HOME": str(folder),
        "STANDFAST_PREFIX": str(folder),
        "TERM": "xterm",
        "LC_ALL": "C.UTF-8",
    }
    screen, terminal = pty.openpty()
    command = ("setsid", "--ctty", shell, *options)
    with subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal, env=environ) as process:
        try:
            _type(screen, f"{begin.format(folder)}\n", b"")
            times = []
            for _ in range(RUNS):
                _type(screen, "\x15echo rea''dy\n", b"ready")  # ^U empties the line
                _type(screen, "standfast service move -m Z d", b"Z")
                while select.select([screen], [], [], 0.05)[0]:  # until it waits for a key
                    os.read(screen, 65536)
                began = time.perf_counter()
                _type(screen, "\t", b"atabase")
                times.append(time.perf_counter() - began)
        finally:
            process.kill()
            os.close(terminal)
            os.close(screen)
    return median(times) * 1000


def _type(screen: int, keys: str, awaited: bytes) -> None:
    os.write(screen, keys.encode())
    seen = b""
    while awaited not in seen:
        if not select.select([screen], [], [], WAIT_S_MAX)[0]:
            sys.exit(f"bench: the shell does not show {awaited.decode()}, but {seen[-300:]!r}")
        seen += os.read(screen, 65536)


if __name__ == "__main__":
    sys.exit(main())
