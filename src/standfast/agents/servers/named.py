"""The named resource: the name server BIND, which listens at the service's addresses.

The generated configuration still includes the files that need no change, so that `rndc reload` rereads them.
Source: named.conf(5).
"""

import os
import re
import shlex
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.agents.contract import Exit, OperationError, is_parameter_true, parameter, run
from standfast.agents.servers import server_agent
from standfast.agents.servers.distribution_user import (
    FileUse,
    Permissions,
    choose_user,
    find_distribution_user,
    find_user_option,
)
from standfast.agents.servers.listening import ProtocolProbe
from standfast.agents.servers.server_process import Command
from standfast.agents.servers.unit_environment import ENVIRONMENT_FILES, read_optional_env_files
from standfast.linux.files import FILE_BYTES_MAX

PACKAGE = "bind9"
USUAL = ("/etc/named.conf", "/etc/bind/named.conf")
USERS = ("bind", "named")  # Debian's and Red Hat's

_APPARMOR_PROFILES = Path("/sys/kernel/security/apparmor/profiles")
_CONFINED = re.compile(r"^(?:/usr/sbin/)?named \(enforce\)", re.MULTILINE)
_CONFINED_DIRECTORY = Path("/etc/bind")  # the only one that Debian's profile lets named read but not write

_QUESTION = bytes.fromhex("0011 5374 0000 0001 0000 0000 0000 00 0002 0001")  # NS query for "."; RFC 1035
_LENGTHS = tuple(bytes([high]) for high in range(16))  # an answer begins with its length

_INCLUDE = re.compile(r'^[ \t]*include\s+"([^"]+)"\s*;', re.MULTILINE)
_LISTENS = re.compile(r"^[ \t]*listen-on(-v6)?\b([^{};]*)\{[^}]*\}\s*;", re.MULTILINE)
_EVERYWHERE = re.compile(
    r'(?<=[{;])\s*"?(?:any|localhost|localnets)"?\s*;'
)  # these match every local address
_PID_FILE = re.compile(r"^[ \t]*pid-file\b[^;]*;", re.MULTILINE)
_OPTIONS = re.compile(r"^([ \t]*options\s*\{)", re.MULTILINE)
_STRING_OR_COMMENT = re.compile(r'("[^"]*")|(?://|#)[^\n]*|/\*.*?(?:\*/|\Z)', re.DOTALL)
_BLOCK = re.compile(r"\b(?=(?:zone|channel|view)\s|options\b)")
_PATH_SETTING = re.compile(r'(?<![\w-])([\w-]{0,30}(?:file|directory|journal|keytab))\s+"([^"\0]{1,1000})"')
_DYNAMIC_ZONE = re.compile(r"allow-update\s*\{(?!\s*\"?none)|update-policy")
_UPDATED_ZONE = re.compile(
    rf"{_DYNAMIC_ZONE.pattern}|dnssec-policy(?!\s+\"?none)|auto-dnssec|inline-signing\s+yes"
    r"|type\s+(?:slave|secondary|stub|mirror)"
)
_ZONE_SUFFIXES = (".jnl", ".jbk", ".signed", ".signed.jnl")
_STATE_FILES = ("managed-keys.bind*", "*.mkeys*", "*.nz[fd]*", "K*.key", "K*.private", "K*.state")


def _build_command(env: Mapping[str, str], out: TextIO) -> Command:
    config = Path(server_agent.require_existing_file(env, "config_file", *USUAL))
    directory = parameter(env, "named_working_dir")
    base = Path(directory) if Path(directory).is_dir() else config.parent
    options = shlex.split(parameter(env, "named_options"))
    explicit_user = find_user_option(options)
    default_user = "" if explicit_user else find_distribution_user(USERS)
    user = explicit_user or default_user

    def read(name: str) -> str:
        return (base / name).read_text(errors="surrogateescape")

    try:
        original = config.read_text(errors="surrogateescape")
        text = generate_config(
            original,
            read,
            server_agent.get_service_addresses(env),
            lambda name: Path(name).is_relative_to(config.parent) and _can_server_user_read(user, Path(name)),
        )
        files = list_used_files(_inline_includes(original, read, lambda _: False, 0), base)
    except server_agent.IncludeDepthError:
        raise OperationError(
            Exit.NOT_CONFIGURED, f"{config} includes itself; fix its include lines"
        ) from None
    except OSError as error:
        raise OperationError(Exit.NOT_CONFIGURED, f"{error.filename}: {error.strerror}") from None
    own = server_agent.create_config_directory(env, "named") / "named.conf"

    def check(file: Path) -> None:
        server_agent.run_syntax_check(config, ("named-checkconf", str(file)), "bind9-utils")

    server_agent.write_validated_config(own, text, check, user)
    own = _copy_for_apparmor(own, user)
    choice = choose_user(default_user, replace(files, read=(*files.read, own)))
    server_agent.create_run_directory("/run/named", user or "bind")
    program = server_agent.find_program(
        PACKAGE, *(("named-sdb",) if is_parameter_true(env, "named_sdb") else ()), "named"
    )
    return Command(
        words=(program, "-f", "-c", str(own), *choice.options, *options),
        before_launch=partial(choice.apply, env, out),
        directory=str(base),
        environment=read_optional_env_files(ENVIRONMENT_FILES["named"]),
        package=PACKAGE,
    )


def _copy_for_apparmor(generated: Path, user: str) -> Path:
    """Return a copy of the generated configuration that AppArmor lets named read, or the original if it needs none.

    If the copy cannot be written, as on a read-only /etc, a local rule may still allow the original.
    """
    with suppress(OSError, OperationError):
        if _CONFINED.search(_APPARMOR_PROFILES.read_text(errors="replace")):
            copy = _CONFINED_DIRECTORY / f".standfast-{generated.parent.name}.conf"
            server_agent.write_private_file(copy, generated.read_bytes(), user)
            return copy
    return generated


def _can_server_user_read(user: str, file: Path) -> bool:
    """Return whether the server can read a file after it has dropped root privileges."""
    with suppress(LookupError):
        return Permissions(user or "root").allows(file, os.R_OK)
    return False


def parse_paths(text: str) -> list[tuple[str, str]]:
    """Return the settings that name files, each with its value. For `file`, the setting is the kind of file instead."""
    found = []
    for block in _BLOCK.split(_STRING_OR_COMMENT.sub(r"\1", text)):
        kind = "updated zone" if _UPDATED_ZONE.search(block) else "zone"
        kind = "log" if block.startswith("channel") else kind
        found += [
            (kind if setting == "file" else setting, name) for setting, name in _PATH_SETTING.findall(block)
        ]
    return found


def list_data_paths(text: str, base: Path) -> tuple[list[Path], list[Path]]:
    """Return the files of the zones that clients may update, and the directories of the DNSSEC keys.

    BIND can recreate all else that it writes, such as a secondary's zones. The server starts in `base`.
    """
    text = _STRING_OR_COMMENT.sub(r"\1", text[:FILE_BYTES_MAX])
    settings = parse_paths(text)
    home = base / dict(settings).get("directory", ".")
    dynamic = (block for block in _BLOCK.split(text) if _DYNAMIC_ZONE.search(block))
    zones = [home / name for block in dynamic for kind, name in parse_paths(block) if kind == "updated zone"]
    return zones, [home, *(home / name for setting, name in settings if setting == "key-directory")]


def list_used_files(text: str, base: Path) -> FileUse:
    """Return the files that a configuration without includes makes the server use. It starts in `base`."""
    settings = parse_paths(text[:FILE_BYTES_MAX])
    home = base / dict(settings).get("directory", ".")
    read, written, directories = list[Path](), [home], [home]
    for setting, name in settings:
        path = home / name
        if setting in {"key-directory", "managed-keys-directory"}:
            directories.append(path)
        elif setting in {"journal", "log", "dump-file", "statistics-file"}:
            written.append(path)
        elif setting == "updated zone":
            written += (path.parent, path)
        elif setting not in {"pid-file", "directory"}:
            read.append(path)
        if setting.endswith("zone"):  # the options may allow updates of any zone
            written += filter(os.path.exists, (Path(f"{path}{suffix}") for suffix in _ZONE_SUFFIXES))
    written += (file for directory in directories for name in _STATE_FILES for file in directory.glob(name))
    return FileUse(read=(*read, *directories), written=tuple(written))


def generate_config(
    text: str, read: Callable[[str], str], addresses: Sequence[str], may_stay: Callable[[str], bool]
) -> str:
    """Return the generated configuration, without a PID file. Without addresses, listen-on is kept.

    `may_stay` returns whether the server can read an included file itself.
    """
    whole = _PID_FILE.sub("", _inline_includes(text, read, may_stay, 0))
    if addresses:
        whole = _LISTENS.sub(lambda found: _rebind_listener(found, addresses), whole)
    own = "\n\tpid-file none;" + (_render_listen_statements(addresses) if addresses else "")
    changed, found = _OPTIONS.subn(lambda match: match[1] + own, whole, count=1)
    return changed if found else f"options {{{own}\n}};\n{whole}"


def _inline_includes(
    text: str, read: Callable[[str], str], may_stay: Callable[[str], bool], depth: int
) -> str:
    if depth > server_agent.INCLUDE_DEPTH_MAX:
        raise server_agent.IncludeDepthError

    def included(match: re.Match[str]) -> str:
        written = read(match[1])
        inner = _inline_includes(written, read, may_stay, depth + 1)
        is_changed = inner != written or any(
            pattern.search(inner) for pattern in (_OPTIONS, _LISTENS, _PID_FILE)
        )
        return match[0] if may_stay(match[1]) and not is_changed else inner

    return _INCLUDE.sub(included, text)


def _rebind_listener(statement: re.Match[str], addresses: Sequence[str]) -> str:
    """Drop a listen-on for the standard port. In one for another port or for TLS, replace only the wildcards."""
    if statement[2].split() in ([], ["port", "53"]):
        return ""
    return _EVERYWHERE.sub(_render_address_list(addresses, 6 if statement[1] else 4), statement[0])


def _render_listen_statements(addresses: Sequence[str]) -> str:
    ipv4, ipv6 = (_render_address_list(addresses, version) for version in (4, 6))
    return f"\n\tlisten-on {{{ipv4} }};\n\tlisten-on-v6 {{{ipv6} }};"


def _render_address_list(addresses: Sequence[str], version: int) -> str:
    return (
        "".join(f" {address};" for address in addresses if ip_address(address).version == version) or " none;"
    )


main = server_agent.build_server_agent(
    server_agent.ServerDefinition(
        type="named",
        command=_build_command,
        probe=ProtocolProbe(request=_QUESTION, responses=_LENGTHS),
        reload_signal=signal.SIGHUP,
        units=lambda env: ("named.service",) if parameter(env, "config_file") in USUAL else (),
    )
)


if __name__ == "__main__":
    run(main)
