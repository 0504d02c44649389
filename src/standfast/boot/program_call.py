"""Runs external programs and captures their output, with clear errors if one is missing or hangs."""

import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.linux.programs import FULL_PATH, run_binary_program

CALL_S_MAX = 60.0


class ProgramResult(Struct, frozen=True):
    """A program's exit code and output."""

    exit_code: int
    output: bytes
    error: str

    @property
    def reason(self) -> str:
        """The last line of the error output."""
        said = (self.error or self.output.decode(errors="replace")).strip().splitlines()
        return said[-1] if said else f"exit status {self.exit_code}"


def call(
    words: Sequence[str],
    package: str,
    *,
    given: bytes = b"",
    limit_s: float = CALL_S_MAX,
    directory: Path | None = None,
    environment: Mapping[str, str] | None = None,
) -> ProgramResult:
    """Run a program of a package. Its messages are in English, since some are read.

    Raises StandfastError where it is missing, or does not end in time.
    """
    path = f"{os.environ.get('PATH', os.defpath)}:{FULL_PATH}"
    try:
        done = run_binary_program(
            words,
            stdin=given,
            timeout_s=limit_s,
            cwd=directory,
            env={**os.environ, "PATH": path, "LC_ALL": "C.UTF-8", **(environment or {})},
            bytes_max=None,
        )
    except FileNotFoundError as failure:
        text = f"{words[0]} is missing; run: apt-get install --no-install-recommends {package}"
        raise StandfastError(text, code="boot-program") from failure
    except subprocess.TimeoutExpired as failure:
        text = f"{words[0]} timed out after {limit_s:.0f} s; try again"
        raise StandfastError(text, code="boot-program") from failure
    return ProgramResult(done.returncode, done.stdout, done.stderr.decode(errors="replace").strip())


def call_checked(words: Sequence[str], package: str, *, given: bytes = b"") -> bytes:
    """Run a program and return its output. If it fails, raises StandfastError with the end of its output."""
    ended = call(words, package, given=given)
    if ended.exit_code != 0:
        raise StandfastError(f"{words[0]} failed: {ended.reason}", code="boot-program")
    return ended.output
