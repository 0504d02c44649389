"""Inspects PostgreSQL, MariaDB, Redis and slapd. All but slapd use their data directory as working directory.

Source: postgres(1), -C; pg_hba_file_rules; MariaDB's system variables; Redis's CONFIG GET; slapd(8), slapd-config(5).
"""

import re
import shlex
from contextlib import suppress
from pathlib import Path

from standfast.agents.adopt.adoption import AdoptError
from standfast.agents.adopt.running_server import (
    RunningServer,
    ServerProfile,
    extract_option_value,
    list_written_directories,
)
from standfast.agents.adopt.units import read_exec_arguments
from standfast.agents.programs import run_checked, run_program
from standfast.agents.servers.listening import list_endpoints

_ASK_S = 10.0
_LOST = "acknowledged writes may be lost if the node fails"
_FROM_OTHERS = (
    "select count(*) from pg_hba_file_rules where type <> 'local' and auth_method <> 'reject' "
    "and address not in ('127.0.0.1', '::1', 'localhost', 'samehost')"
)
_MARIADB_DIRECTORIES = (
    "datadir",
    "innodb_data_home_dir",
    "innodb_log_group_home_dir",
    "innodb_undo_directory",
)
_MARIADB_KEYS = ("ssl_cert", "ssl_key", "ssl_ca")
_SLAPD_CONFIGS = ("/etc/ldap/slapd.d", "/etc/openldap/slapd.d", "/etc/openldap/slapd.conf")
_REDIS_FILES = ("aclfile", "tls-cert-file", "tls-key-file", "tls-ca-cert-file")


def inspect_postgresql(server: RunningServer) -> ServerProfile:
    """Inspect PostgreSQL by having its program evaluate the configuration files."""

    def setting(name: str) -> str:
        return run_checked((server.program, "-C", name, *server.arguments), package="postgresql").strip()

    data, config = Path(server.directory), setting("config_file")
    words = " \0".join(extract_option_value(server.arguments, "-D")[1]).replace("-c \0", "-c").split(" \0")
    options = [word for word in words if word and not re.match(r"(-c|--)config[_-]file=", word)]
    files = ("hba_file", "ident_file", *(("ssl_cert_file", "ssl_key_file") if setting("ssl") == "on" else ()))
    notes = [
        f"The server has {name} = off: {_LOST}."
        for name in ("fsync", "synchronous_commit")
        if setting(name) == "off"
    ]
    place = ("-h", setting("unix_socket_directories").partition(",")[0], "-p", setting("port"))
    client = (
        str(Path(server.program).with_name("psql")),
        "-XAtw",
        *place,
        "-d",
        "template1",
        "-c",
        _FROM_OTHERS,
    )
    as_its_user = ("setpriv", f"--reuid={server.user}", f"--regid={data.stat().st_gid}", "--clear-groups")
    if run_program((*as_its_user, *client), package="util-linux", limit_s=_ASK_S).stdout.strip() == "0":
        notes.append(f"{setting('hba_file')} allows no remote clients: add a line for your clients' network.")
    if cluster := re.fullmatch(r"postgresql@([\d.]+)-(.+)\.service", server.unit["Id"]):
        notes.append(
            f'Reload the server with "pg_ctlcluster {cluster[1]} {cluster[2]} reload"; systemctl works only '
            "with --unit."
        )
    return ServerProfile(
        type="postgres-8",
        attributes={
            "config_file": config,
            "postmaster_user": "" if server.user == "postgres" else server.user,
            "postmaster_options": shlex.join(("-D", str(data), *options)),
        },
        data=tuple(map(str, (data, data / "pg_wal", *data.glob("pg_tblspc/*")))),
        per_node_paths=(str(Path(config).parent), *(str(data / setting(name)) for name in files)),
        notes=tuple(notes),
    )


def inspect_mariadb(server: RunningServer) -> ServerProfile:
    """Query MariaDB as root, which Debian allows over the socket; otherwise use the files that it has open."""
    config, options = extract_option_value(server.arguments, "--defaults-file")
    options = extract_option_value(extract_option_value(options, "--user", "-u")[1], "--pid-file")[1]
    socket = next((place.host for place in list_endpoints(server.pids[0]) if not place.port), "")
    client = "mariadb" if "mariadb" in server.program else "mysql"
    words = (client, "--protocol=socket", f"--socket={socket}", "-NBe", "show global variables")
    asked = run_program(words, package="mariadb-client", limit_s=_ASK_S, environment={"HOME": "/root"})
    known = dict(line.split("\t", 1) for line in asked.stdout.splitlines() if "\t" in line)
    notes = [] if known else ["root cannot log in through the socket, so the settings were not checked."]
    if known.get("innodb_flush_log_at_trx_commit") in {"0", "2"}:
        notes.append(
            f"The server has innodb_flush_log_at_trx_commit = {known['innodb_flush_log_at_trx_commit']}: "
            f"{_LOST}."
        )
    host = known.get("hostname", "").partition(".")[0]
    for setting in ("log_bin", "relay_log"):
        name = Path(known.get(f"{setting}_basename", "")).name
        if host and name.startswith((f"{host}-", f"{host}.")):
            notes.append(
                f"Its log {name} is named after this host. The agent keeps that name on other nodes, but a unit does "
                f"not, which can lose transactions: set {setting} = {name} on every node."
            )
    if known.get("wsrep_on") == "ON":
        raise AdoptError("the server belongs to a Galera cluster, which handles failover itself")
    directories = [known.get(name, "") for name in _MARIADB_DIRECTORIES]
    directories.append(known.get("log_bin_basename", "").rpartition("/")[0])
    home = Path(server.directory)
    usual = ("/etc/mysql/my.cnf", "/etc/mysql")
    if not Path(usual[0]).exists():
        usual = ("/etc/my.cnf", "/etc/my.cnf.d")
    return ServerProfile(
        type="mariadb" if client == "mariadb" else "mysql",
        attributes={
            "config_file": config or usual[0],
            "mysqld_options": shlex.join(
                (*(() if server.user == "mysql" else (f"--user={server.user}",)), *options)
            ),
        },
        data=(*(str(home / directory) for directory in directories), *list_written_directories(server)),
        per_node_paths=(
            *usual,
            config,
            *(str(home / known[name]) for name in _MARIADB_KEYS if known.get(name)),
        ),
        notes=tuple(notes),
    )


def inspect_redis(server: RunningServer) -> ServerProfile:
    """Inspect Redis with the password from its file. Arguments come from the unit, as Redis overwrites its own."""
    program, *words = read_exec_arguments(server.unit) or [server.program]
    if not words or not Path(words[0]).is_file():
        raise AdoptError(f"{server.unit['Id']} passes no configuration file to {program}; use --unit")
    config, options = (
        words[0],
        extract_option_value(extract_option_value(words[1:], "--daemonize")[1], "--supervised")[1],
    )
    files = _list_redis_config_files(config)
    known = _query_redis_settings(server, program, files)
    notes = [] if known else ["CONFIG GET failed, so the settings were not checked."]
    unit_notes = []  # the agent sets appendonly and appendfsync itself
    if known.get("appendonly") == "no":
        unit_notes.append(
            "The server has appendonly no: a crash loses all writes since the last snapshot. Enable it at "
            'run time with "CONFIG SET appendonly yes" and "CONFIG REWRITE"; if you edit the file first, '
            "the server starts empty. Then copy the rewritten file to every node."
        )
    if known.get("appendfsync", "always") != "always" and known.get("appendonly") == "yes":
        unit_notes.append(f"The server has appendfsync {known['appendfsync']}, not always: {_LOST}.")
    if known.get("protected-mode") == "yes" and not known.get("requirepass") and not known.get("aclfile"):
        notes.append("The server has no password and refuses remote clients: set requirepass.")
    make = "valkey" if "valkey" in config else "redis"
    return ServerProfile(
        type="redis",
        attributes={
            "config_file": config,
            "directory": server.directory,
            "user": "" if server.user == make else server.user,
            "program": "" if program == f"/usr/bin/{make}-server" else program,
            "redis_options": shlex.join(options),
        },
        data=(server.directory,),
        per_node_paths=(*files, *(known.get(name, "") for name in _REDIS_FILES)),
        notes=tuple(notes),
        unit_notes=tuple(unit_notes),
    )


def inspect_slapd(server: RunningServer) -> ServerProfile:
    """Inspect slapd. A configuration directory is modified through the server, so it moves with the data."""
    urls, rest = extract_option_value(server.arguments, "-h")
    directory, rest = extract_option_value(rest, "-F")
    file, rest = extract_option_value(rest, "-f")
    if not (directory or file):
        usual = next(filter(Path.exists, map(Path, _SLAPD_CONFIGS)), Path(_SLAPD_CONFIGS[0]))
        directory, file = ("", str(usual)) if usual.is_file() else (str(usual), "")
    if directory:
        text = run_checked(("slapcat", "-n", "0", "-F", directory, "-o", "ldif-wrap=no"), package="slapd")
    else:
        text = Path(file).read_text(errors="replace")
    keys = re.findall(r"^(?:(?:olc)?TLS\w+File:?|include)\s+(/\S+)", text, re.MULTILINE)
    return ServerProfile(
        type="openldap",
        attributes={
            "config_file": directory or file,
            "url_list": urls,
            "slapd_options": shlex.join(extract_option_value(rest, "-d")[1]),
        },
        data=(directory, *list_written_directories(server)),
        per_node_paths=(file, *keys),
    )


def _list_redis_config_files(config: str) -> list[str]:
    files = [config]
    for file in files:  # the list grows
        with suppress(OSError):
            for pattern in re.findall(
                r'^\s*include\s+"?/([^"\n]+)', Path(file).read_text(errors="replace"), re.MULTILINE
            ):
                files += [
                    str(path) for path in sorted(Path("/").glob(pattern.strip())) if str(path) not in files
                ]
    return files


def _query_redis_settings(server: RunningServer, program: str, files: list[str]) -> dict[str, str]:
    password: list[str] = []
    for line in (line for file in files for line in Path(file).read_text(errors="replace").splitlines()):
        if line.strip().startswith("requirepass "):
            with suppress(ValueError):
                password = shlex.split(line)[1:2]
    environment = {"REDISCLI_AUTH": password[0]} if password else {}
    client = "valkey-cli" if "valkey" in program else "redis-cli"
    for place in sorted(list_endpoints(server.pids[0]), key=lambda place: place.port):
        where = ("-h", place.host, "-p", str(place.port)) if place.port else ("-s", place.host)
        words = (client, *where, "--raw", "CONFIG", "GET", "*")
        lines = run_program(
            words, package="redis-tools", limit_s=_ASK_S, environment=environment
        ).stdout.split("\n")
        known = dict(zip(lines[::2], lines[1::2], strict=False))
        if "appendonly" in known:
            return known
    return {}
