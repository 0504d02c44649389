"""Creates a redacted, replayable copy of the recording of the local daemon's inputs."""

import gzip
import subprocess
import tempfile
import time
import zlib
from collections.abc import Collection, Mapping
from pathlib import Path
from types import TracebackType

from msgspec import Struct

from standfast.conf.redact import is_mask
from standfast.conf.redact_output import list_secret_encodings
from standfast.linux.programs import build_module_command

WORD_LENGTH_MIN = 8  # shorter passwords cannot be distinguished from ordinary text
COPY_S_MAX = 300.0  # timeout for creating the copy
MANUAL_COMMAND = "standfast replay --share record.gz"


class RecordCopy(Struct, frozen=True):
    """The copy, compressed; b"" where there is none, and `error` says why."""

    data: bytes
    error: str = ""


class RecordCopyProcess:
    """A context manager that runs `standfast replay --share` in the background."""

    def __init__(self, environ: Mapping[str, str], since_s: int, secrets: Collection[str]) -> None:
        """The copy is limited to the given time window. The secrets are all those known on this machine."""
        self._secrets = secrets
        self._directory = tempfile.TemporaryDirectory(prefix="standfast-support-")
        self._copy = Path(self._directory.name, "record.gz")
        self._stderr_path = Path(self._directory.name, "said")
        self._began_s = time.monotonic()
        start = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(since_s))
        words = ("--share", str(self._copy), "--since", start, "--hide", "-")
        with self._stderr_path.open("wb") as said:
            self._process = subprocess.Popen(
                build_module_command("standfast.replay", *words),
                env=dict(environ),
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=said,
            )
        self._given = "\n".join(sorted(secrets)).encode(errors="replace")

    def __enter__(self) -> RecordCopyProcess:
        """Pass the secrets to redact to the subprocess."""
        assert self._process.stdin is not None
        try:
            self._process.stdin.write(self._given)
            self._process.stdin.close()
        except BrokenPipeError:
            pass  # it has already exited with an error message
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Stop the subprocess and remove its temporary files."""
        self._process.kill()
        self._process.wait()
        self._directory.cleanup()

    def is_done(self, within_s: float) -> bool:
        """Wait for the given time, and return True if the subprocess has exited or timed out."""
        try:
            self._process.wait(within_s)
        except subprocess.TimeoutExpired:
            return time.monotonic() - self._began_s > COPY_S_MAX
        return True

    def result(self) -> RecordCopy:
        """Return the copy. It is withheld if it still contains a password."""
        if self._process.poll() is None:
            return RecordCopy(
                b"", f"timed out after {COPY_S_MAX:.0f} s; create a copy with: {MANUAL_COMMAND}"
            )
        if not self._copy.exists():
            said = self._stderr_path.read_text(errors="replace").strip().rpartition("\n")[2]
            text = said or f"the copy process exited with status {self._process.returncode}"
            return RecordCopy(b"", text)
        if has_secret(self._copy, self._secrets):
            return RecordCopy(b"", "it still contains one of this cluster's passwords")
        return RecordCopy(self._copy.read_bytes())


def has_secret(file: Path, secrets: Collection[str]) -> bool:
    """Return True if a compressed file contains a secret. Short secrets and plain words ("admin") are ignored."""
    known = [s for s in secrets if len(s) >= WORD_LENGTH_MIN and not s.isalpha() and not is_mask(s)]
    forms = {form.encode(errors="replace") for secret in known for form in list_secret_encodings(secret)}
    try:
        with gzip.open(file, "rb") as lines:
            return any(form in line for line in lines for form in forms)
    except EOFError, zlib.error:
        return True
