"""Reads the CIB and corosync.conf from files or from the running cluster, and translates them."""

import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct

from standfast.conf.syntax.parse import BYTES_MAX
from standfast.linux.programs import run_binary_program
from standfast.pacemaker import corosync as corosync_conf
from standfast.pacemaker.cib import Cib, PacemakerInputError
from standfast.pacemaker.parse import EXPORT_ADVICE, parse_cib
from standfast.pacemaker.translate import Translation, translate
from standfast.this_machine.conf_file import read_file
from standfast.this_machine.facts import build_search_path

COROSYNC_CONF = "/etc/corosync/corosync.conf"
QUERY_S_MAX = 60
LIVE_NAME = "cibadmin"  # stands for the file name in messages about the running cluster


class Imported(Struct, frozen=True, kw_only=True):
    """An import with its inputs. `file_names` has the paths of "cib" and "corosync.conf", for the report."""

    cib_xml: bytes
    cib: Cib
    corosync_text: bytes | None
    corosync: corosync_conf.Section | None
    translation: Translation
    is_live: bool
    file_names: dict[str, str]


def load_import(cib_path: str | None, corosync_path: str | None, environ: Mapping[str, str]) -> Imported:
    """Translate the given files; without `cib_path`, this node's cluster. Raises PacemakerInputError."""
    if cib_path is None and corosync_path is None and Path(COROSYNC_CONF).exists():
        corosync_path = COROSYNC_CONF
    name = LIVE_NAME if cib_path is None else cib_path
    cib_xml = _query_cib(environ) if cib_path is None else _read(cib_path, BYTES_MAX)
    cib = parse_cib(name, cib_xml)
    text = None if corosync_path is None else _read(corosync_path, corosync_conf.BYTES_MAX)
    corosync = None if text is None else corosync_conf.parse_corosync_conf(corosync_path or "", text)
    return Imported(
        cib_xml=cib_xml,
        cib=cib,
        corosync_text=text,
        corosync=corosync,
        translation=translate(cib, corosync),
        is_live=cib_path is None,
        file_names={"cib": name, corosync_conf.FILE: corosync_path or ""},
    )


def _read(path: str, bytes_max: int) -> bytes:
    try:
        return sys.stdin.buffer.read(bytes_max + 1) if path == "-" else read_file(path, bytes_max)
    except OSError as error:
        raise PacemakerInputError(
            f"{path}: {error.strerror or error}; specify a readable file", code="pacemaker-input"
        ) from error


def _query_cib(environ: Mapping[str, str]) -> bytes:
    program = shutil.which("cibadmin", path=build_search_path(environ))
    if program is None:
        raise PacemakerInputError(
            f"cibadmin is not installed here, so specify a file; {EXPORT_ADVICE}", code="pacemaker-input"
        )
    try:
        result = run_binary_program([program, "--query"], env=environ, timeout_s=QUERY_S_MAX, bytes_max=None)
    except (OSError, subprocess.TimeoutExpired) as error:
        problem = str(error)
    else:
        if result.returncode == 0:
            return result.stdout
        problem = result.stderr.decode(errors="replace").strip().partition("\n")[0]
    raise PacemakerInputError(
        f"cibadmin cannot read the CIB ({problem}); run this as root on a node of the cluster, or specify a file",
        code="pacemaker-input",
    )
