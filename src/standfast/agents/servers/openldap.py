"""The openldap resource: the directory server slapd. Source: slapd(8)."""

import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TextIO

from msgspec.structs import replace

from standfast.agents.contract import Exit, OperationError, parameter, require_parameter, run, warn
from standfast.agents.servers.distribution_user import (
    FileUse,
    choose_user,
    find_distribution_user,
    find_user_option,
)
from standfast.agents.servers.listening import ProtocolProbe
from standfast.agents.servers.server_agent import (
    ServerDefinition,
    build_server_agent,
    create_run_directory,
    find_program,
    get_service_addresses,
)
from standfast.agents.servers.server_process import Command
from standfast.agents.servers.unit_environment import (
    ENVIRONMENT_FILES,
    read_optional_env_files,
    read_shell_exports,
)
from standfast.agents.servers.unit_forwarding import list_guarded_units
from standfast.linux.files import FILE_BYTES_MAX

PACKAGE = "slapd"
USUAL = "/etc/openldap/slapd.conf"  # only this default has fallbacks
USERS = ("openldap", "ldap")  # Debian's and Red Hat's

_BIND = bytes.fromhex("300c0201016007020103040080 00")  # anonymous bind: RFC 4511, 4.2
_PATH = re.compile(r"""[\s="'](/[^\s"'\0]{1,1000})""")
_WRITTEN_SETTING = re.compile(r"directory|auditlog|olcdbdirectory:|(olc)?(pid|args|log|auditlog)file:?")


def build_listen_urls(text: str, addresses: tuple[str, ...]) -> str:
    """Return the list of addresses for slapd: one without a host is written for each address of the service."""
    found = []
    for url in text.split():
        scheme, _, rest = url.partition("://")
        if rest[:1] not in {"", "/", ":"} or scheme == "ldapi" or not addresses:
            found.append(url)
            continue
        for address in addresses:
            host = f"[{address}]" if ip_address(address).version == 6 else address
            found.append(f"{scheme}://{host}{rest}")
    return " ".join(found)


def parse_paths(text: str) -> Iterator[tuple[str, Path]]:
    """Yield each absolute path in a slapd.conf or an unfolded LDIF file, after its setting in lower case."""
    for line in text.splitlines():
        if not (setting := "".join(line.split()[:1]).lower()).startswith("#"):
            yield from ((setting, Path(name)) for name in _PATH.findall(line))


def list_used_files(config: Path) -> FileUse:
    """Return the files that slapd uses with a configuration file or directory. It can change the latter."""
    written = [config, *config.rglob("*")] if config.is_dir() else []
    sources = [file for file in written if file.suffix == ".ldif"] or [config]
    read = [config]
    for source in sources:  # the list grows
        with suppress(OSError):  # slapd reports it
            text = source.read_text(errors="surrogateescape")[:FILE_BYTES_MAX]
            for setting, path in parse_paths(text.replace("\n ", "") if config.is_dir() else text):
                if _WRITTEN_SETTING.fullmatch(setting):
                    written += (path, *path.glob("*.mdb"))
                else:
                    read.append(path)
                if setting == "include" and path not in sources:
                    sources.append(path)
    return FileUse(read=tuple(read), written=tuple(written))


def _build_command(env: Mapping[str, str], out: TextIO) -> Command:
    given = require_parameter(env, "config_file", "/etc/ldap/slapd.conf")
    elsewhere = ("/etc/ldap/slapd.conf", "/etc/ldap/slapd.d") if given == USUAL else ()
    config = next((path for path in (given, *elsewhere) if Path(path).exists()), None)
    if config is None:
        raise OperationError(Exit.NOT_INSTALLED, f"{given} does not exist on this node; set config_file")
    options = shlex.split(parameter(env, "slapd_options"))
    user = "" if find_user_option(options) else find_distribution_user(USERS)
    create_run_directory("/run/slapd", "openldap")
    listen = build_listen_urls(parameter(env, "url_list") or "ldap:///", get_service_addresses(env))
    source = "-F" if Path(config).is_dir() else "-f"
    environment = read_optional_env_files(ENVIRONMENT_FILES["openldap"])
    try:
        environment += read_shell_exports(Path("/etc/default/slapd"))
    except OperationError as error:
        warn(out, f"{error}; its variables are not set")
    files = list_used_files(Path(config)) if user else FileUse()
    keytab = dict(environment).get("KRB5_KTNAME", "").removeprefix("FILE:")
    choice = choose_user(user, replace(files, read=(*files.read, Path(keytab or "/"))))
    # In the foreground; at this level it prints only what it always logs, such as why it does not start.
    words = (
        find_program(PACKAGE, "slapd"),
        "-d",
        "none",
        "-h",
        listen,
        source,
        config,
        *choice.options,
        *options,
    )
    return Command(
        words=words, environment=environment, package=PACKAGE, before_launch=partial(choice.apply, env, out)
    )


main = build_server_agent(
    ServerDefinition(
        type="openldap",
        command=_build_command,
        probe=ProtocolProbe(request=_BIND, responses=(b"0",)),
        recovers=True,
        units=lambda env: list_guarded_units(env, "openldap"),
    )
)


if __name__ == "__main__":
    run(main)
