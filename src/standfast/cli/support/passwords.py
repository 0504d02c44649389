"""Collects the passwords to redact, from all versions of cluster.conf and the password sources that they name."""

import os
import shlex
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from threading import Thread

from msgspec import Struct

from standfast.conf.fencing.fence_option_names import SECRET_ENDS, normalize_option_name
from standfast.conf.syntax.document import Document, walk
from standfast.linux.programs import SYSTEM_PATH, run_binary_program
from standfast.this_machine.stored_secrets import read_stored_secrets
from standfast.wire.paths import PREFIX_VARIABLE

PASSWORD_S_MAX = 4.0  # timeout for reading a password file or running a password script


class Passwords(Struct, frozen=True):
    """The known passwords. `remarks` has a warning for each password that could not be obtained."""

    known: frozenset[str]
    remarks: tuple[str, ...] = ()


def collect_local_passwords(environ: Mapping[str, str]) -> Passwords:
    """Return the passwords of this machine. Raises OSError where a cluster.conf is there and cannot be read."""
    known: set[str] = set()
    sources: set[str] = set()
    for secrets, found in read_stored_secrets(environ.get(PREFIX_VARIABLE, "")):
        known |= secrets
        if found is not None:
            sources |= set(_list_password_commands(found))
    told = _run_password_commands(sources, environ)
    missing = sorted(source for source, secret in told.items() if not secret)
    remarks = (
        f"{source} returned no password, so that password could not be redacted; check the bundle for it "
        "before sharing"
        for source in missing
    )
    return Passwords(frozenset(known | set(told.values())) - {""}, tuple(remarks))


def _list_password_commands(document: Document) -> Iterator[str]:
    """Yield the commands that print the passwords which are not in the file itself."""
    for element in walk(document.root):
        for key, value in element.attributes:
            name = normalize_option_name(key)
            end = next((end for end in SECRET_ENDS if name.endswith((f"passwd{end}", f"password{end}"))), "")
            if end and value.strip():
                yield shlex.join(("cat", "--", value)) if end == "_file" else value


def _run_password_commands(sources: Iterable[str], environ: Mapping[str, str]) -> dict[str, str]:
    """Run the password commands concurrently. The result is "" for a command that provides no password."""
    told = dict.fromkeys(sources, "")

    def ask(source: str) -> None:
        told[source] = _run_password_command(source, environ)

    threads = [Thread(target=ask, args=(source,), daemon=True) for source in told]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(2 * PASSWORD_S_MAX)
    return dict(told)


def _run_password_command(source: str, environ: Mapping[str, str]) -> str:
    """Run a password command without a shell, as the daemon does, and return its first output line."""
    path = f"{environ.get('PATH', '')}{os.pathsep}{SYSTEM_PATH}"
    try:
        done = run_binary_program(shlex.split(source), cwd="/", env={"PATH": path}, timeout_s=PASSWORD_S_MAX)
    except OSError, ValueError, subprocess.TimeoutExpired:
        return ""
    return done.stdout.decode(errors="replace").rstrip() if done.returncode == 0 else ""
