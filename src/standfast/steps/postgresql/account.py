"""Accesses a PostgreSQL server and its files as the server's user.

That user could replace any of its files with a symbolic link, so root must not open or create them.
"""

import os
import pwd
import subprocess
from pathlib import Path

from standfast.decoding import collapse_to_line
from standfast.errors import RefusedError
from standfast.linux.programs import run_program

RUN_S_MAX = 150
FILE_BYTES_MAX = 65536


class ServerAccount:
    """The operating system user of a server."""

    def __init__(self, name: str) -> None:
        try:
            self._entry = pwd.getpwnam(name)
        except KeyError:
            raise build_refusal(f'there is no user "{name}"; install PostgreSQL') from None
        self.name, self.uid = name, self._entry.pw_uid
        if self.uid == 0:
            raise build_refusal(f'PostgreSQL cannot run as "{name}"')

    def run(self, *words: str | Path, text: str = "") -> str:
        """Run a program with `text` as its input, and return its output. Raises RefusedError."""
        result = self._execute(words, text)
        if result.returncode:
            raise build_refusal(
                f'{words[0]} failed as user "{self.name}": {collapse_to_line(result.stderr, 400)}'
            )
        return result.stdout

    def can_access(self, path: Path, test: str) -> bool:
        """Return the result of test(1) with an operator such as "-r"."""
        return self._execute(("test", test, path), "").returncode == 0

    def has_text(self, path: Path, *texts: str) -> bool:
        """Return whether a file exists and contains one of the texts."""
        return self._execute(("grep", "-qF", *(f"-e{text}" for text in texts), path), "").returncode == 0

    def read_file(self, path: Path) -> str | None:
        """Return the beginning of a regular file, or None if there is none."""
        return self.run("head", f"-c{FILE_BYTES_MAX}", path) if self.can_access(path, "-f") else None

    def _execute(self, words: tuple[str | Path, ...], text: str) -> subprocess.CompletedProcess[str]:
        entry = self._entry
        try:
            return run_program(
                words,
                stdin=text.encode(errors="replace"),
                timeout_s=RUN_S_MAX,
                cwd="/",
                env={
                    "PATH": os.defpath,
                    "LC_ALL": "C",
                    "HOME": entry.pw_dir,
                    "PGOPTIONS": "-c search_path=pg_catalog",
                },
                account=entry,
            )
        except subprocess.TimeoutExpired:
            raise build_refusal(f"{words[0]} timed out after {RUN_S_MAX} s") from None


def build_refusal(*lines: str) -> RefusedError:
    """Return the error for a server or node that cannot be used. Further lines are indented."""
    return RefusedError("\n  ".join(lines), code="nodes-unfit")
