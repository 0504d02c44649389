"""Keeps a copy of a started shell script in the run directory, so that its stop works after its disk has failed.

Terminating its processes would not be enough: only the script knows what else its start has set up.
"""

import re
import shlex
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.agents.contract import PROBE_S_MIN, locate_resource_run_file, parameter, try_briefly
from standfast.linux.file_replacement import replace_file

BYTES_MAX = 256 * 1024

_SHELL = re.compile(rb"#! *((?:/usr)?/bin/(?:env +)?(?:ba|da)?sh(?: +-[eux]+)?) *\n")
# A path derived from a lost directory can be empty, so that "rm -r $BASE/run" would remove the system's files.
_USES_OWN_DIRECTORY = re.compile(rb"BASH_SOURCE|\$\{0%|\b(?:dirname|readlink|realpath)\b")


def save_script_copy(env: Mapping[str, str]) -> None:
    """Create or update the copy, if the script can run from one."""
    copy = _locate_copy(env)
    with suppress(OSError):
        text = _read_script(env)
        if len(text) > BYTES_MAX or not _SHELL.match(text) or _USES_OWN_DIRECTORY.search(text):
            remove_script_copy(env)
        elif not copy.exists() or copy.read_bytes() != text:
            copy.parent.mkdir(parents=True, exist_ok=True)
            replace_file(copy, text, mode=0o600)


def remove_script_copy(env: Mapping[str, str]) -> None:
    """Remove the copy, if there is one."""
    with suppress(OSError):
        _locate_copy(env).unlink()


def build_fallback_command(env: Mapping[str, str]) -> tuple[str, ...]:
    """Return the command that runs the copy under the script's name, or () if the script is readable or has no copy."""
    copy = _locate_copy(env)
    with suppress(OSError):
        shell = _SHELL.match(copy.read_bytes())
        if shell and try_briefly(lambda: _read_script(env), PROBE_S_MIN) is None:
            return (*shell[1].decode().split(), "-c", f". {shlex.quote(str(copy))}", parameter(env, "file"))
    return ()


def _read_script(env: Mapping[str, str]) -> bytes:
    with Path(parameter(env, "file")).open("rb") as stream:
        return stream.read(BYTES_MAX + 1)


def _locate_copy(env: Mapping[str, str]) -> Path:
    return locate_resource_run_file(env, "script-copies")
