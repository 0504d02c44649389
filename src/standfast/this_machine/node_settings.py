"""/etc/default/standfast as the systemd units read it, and which node of cluster.conf this machine is."""

import os
from codecs import BOM_UTF8
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from standfast.this_machine.process_settings import ENVIRONMENT_BYTES_MAX, parse_environment_file
from standfast.wire.paths import PREFIX_VARIABLE

DEFAULTS = "/etc/default/standfast"
NAME_VARIABLE = "CMAN_NODENAME"


def find_name_override(environ: Mapping[str, str], option: str = "") -> str:
    """Return the node name from --name, else the environment, else the settings file; "" if the host name decides."""
    return option or find_setting(NAME_VARIABLE, environ)


def find_setting(name: str, environ: Mapping[str, str]) -> str:
    """Return a variable from the environment, else from the settings file, which only systemd loads by itself."""
    return environ.get(name) or read_setting(name, environ.get(PREFIX_VARIABLE, ""))


def find_node_name(environ: Mapping[str, str]) -> str:
    """Return the name by which this machine is looked up in cluster.conf."""
    return find_name_override(environ) or os.uname().nodename


def read_setting(name: str, prefix: str = "") -> str:
    """Return the value that the units get for a variable; "" if it is not set."""
    return parse_settings(read_settings_file(prefix)).get(name, "")


def read_settings_file(prefix: str) -> bytes:
    """Return the file's content. Like the units, treat an unreadable file as empty."""
    path = Path(prefix + DEFAULTS)
    with suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                return file.read(ENVIRONMENT_BYTES_MAX + 1)
    return b""


def parse_settings(data: bytes) -> dict[str, str]:
    """Parse the file. For systemd a byte order mark invalidates the first line, and the end of the file closes a quote."""
    data = b"#" + data if data.startswith(BOM_UTF8) else data
    for closing in (b"", b'"', b"'"):
        with suppress(ValueError):
            return parse_environment_file(data + closing)
    return {}
