"""Finds the systemd units that only the cluster may start, from the type and parameters of a resource. Pure.

A resource either runs through a unit, or its agent replaces the distribution's unit. The agent replaces that unit only
if both would serve the same configuration and data. A server with files of its own is a second instance, and the node's
own unit is left alone.
"""

import re
from collections.abc import Callable, Mapping

from msgspec import Struct

from standfast.wire.agent_calls import normalize_unit_name

_DEBIAN_POSTGRESQL = re.compile(r"/(?:etc|var/lib)/postgresql/([0-9.]+)/([\w.-]+)(?:/postgresql\.conf)?")
_RED_HAT_POSTGRESQL = re.compile(r"/var/lib/pgsql/(?:([0-9.]+)/)?data(?:/postgresql\.conf)?")
_DATA_OPTION = re.compile(r"(?:^|\s)-D\s*(\S+)")
_REDIS_INCLUDE = re.compile(r"""(?:^|\s)--include\s+["']?([^\s"']*)""")
_REDIS_FILE_SETTING = re.compile(r"""(?im)^[ \t]*(?:dir|dbfilename|include)[ \t]+["']?([^\s"']*)""")

ReadConfig = Callable[[str], str | None]
"""Returns the text of a configuration file on this node, or None if it is unknown."""


class _Server(Struct, frozen=True):
    """A distribution's units, and the parameter values with which an agent serves the same data.

    `other_files` matches the command-line options that select other files.
    """

    units: tuple[str, ...]
    usual: Mapping[str, tuple[str, ...]]
    other_files: str = r"-[fF]"


_MYSQL = _Server(
    ("mariadb", "mysql", "mysqld"),
    {"config_file": ("/etc/my.cnf", "/etc/mysql/my.cnf", "/etc/mysql/mariadb.cnf")},
    r"--datadir|--defaults|-h",
)
_SERVERS = {
    "apache": _Server(
        ("apache2", "httpd"),
        {
            "server_root": ("/etc/httpd", "/etc/apache2"),
            "config_file": (
                "conf/httpd.conf",
                "apache2.conf",
                "/etc/httpd/conf/httpd.conf",
                "/etc/apache2/apache2.conf",
            ),
        },
        r"-[df]",
    ),
    "mariadb": _MYSQL,
    "mysql": _MYSQL,
    "named": _Server(("named",), {"config_file": ("/etc/named.conf", "/etc/bind/named.conf")}, r"-[ct]"),
    # Either server occupies the NFS port. The kernel's unit starts nfsdcld even if systemd skips the unit itself.
    "nfsserver": _Server(("nfs-server", "nfsdcld", "nfs-ganesha"), {}),
    "nginx": _Server(("nginx",), {"config_file": ("/etc/nginx/nginx.conf",)}, r"-[cp]"),
    "openldap": _Server(
        ("slapd",),
        {
            "config_file": (
                "/etc/openldap/slapd.conf",
                "/etc/openldap/slapd.d",
                "/etc/ldap/slapd.conf",
                "/etc/ldap/slapd.d",
            )
        },
    ),
    "redis": _Server(
        ("redis-server", "redis", "valkey-server", "valkey"),
        {
            "config_file": ("/etc/redis/redis.conf", "/etc/redis.conf", "/etc/valkey/valkey.conf"),
            "directory": ("/var/lib/redis", "/var/lib/valkey"),
        },
        r"--dir|--dbfilename",
    ),
    "samba": _Server(
        ("smbd", "nmbd", "smb", "nmb"), {"config_file": ("/etc/samba/smb.conf",)}, r"-s|--configfile"
    ),
    "tomcat": _Server(
        ("tomcat10",), {"config_file": ("/etc/default/tomcat10",), "catalina_base": ("/var/lib/tomcat10",)}
    ),
}


def list_managed_units(kind: str, parameters: Mapping[str, str], read: ReadConfig) -> tuple[str, ...]:
    """Return the units that a resource runs through or replaces."""
    unit = find_own_unit(kind, parameters)
    return list_replaced_units(kind, parameters, read) if unit is None else (unit,)


def find_own_unit(kind: str, parameters: Mapping[str, str]) -> str | None:
    """Return the unit through which a resource runs, if any. systemd runs an init script as the unit of its name."""
    if kind in {"systemd", "nginx"} and parameters.get("unit", "").strip():
        return normalize_unit_name(parameters["unit"])
    directory, _, name = parameters.get("file", "").rpartition("/")
    if kind == "script" and directory in {"/etc/init.d", "/etc/rc.d/init.d"}:
        return f"{name.removesuffix('.sh')}.service"
    return None


def list_replaced_units(kind: str, parameters: Mapping[str, str], read: ReadConfig) -> tuple[str, ...]:
    """Return the distributions' units that would start the same server as the resource's agent."""
    if kind in {"postgres-8", "postgresql-replica"}:
        return _list_postgresql_units(parameters)
    server = _SERVERS.get(kind)
    if server is None or find_own_unit(kind, parameters):
        return ()
    for name, usual in server.usual.items():
        if (value := parameters.get(name)) and value.rstrip("/") not in usual:
            return ()
    options = (
        word for name, value in parameters.items() if name.endswith("_options") for word in value.split()
    )
    if any(re.match(server.other_files, word) for word in options):
        return ()
    includes = _REDIS_INCLUDE.findall(parameters.get("redis_options", ""))
    if not all(_keeps_redis_data(read(file)) for file in includes):
        return ()
    return tuple(f"{name}.service" for name in server.units)


def _keeps_redis_data(included: str | None) -> bool:
    """Return whether an included file is known to select no other data than the distribution's."""
    usual = {"dump.rdb", *_SERVERS["redis"].usual["directory"]}
    return included is not None and all(
        value.rstrip("/") in usual for value in _REDIS_FILE_SETTING.findall(included)
    )


def _list_postgresql_units(parameters: Mapping[str, str]) -> tuple[str, ...]:
    """Debian's units are named after the configuration's directory, and Red Hat's after the data directory."""
    config = parameters.get("config_file", "")
    option = _DATA_OPTION.search(parameters.get("postmaster_options", ""))
    data = (parameters.get("directory") or (option[1] if option else "")).rstrip("/")
    if found := _DEBIAN_POSTGRESQL.fullmatch(config) or _DEBIAN_POSTGRESQL.fullmatch(data):
        return (f"postgresql@{found[1]}-{found[2]}.service",)
    is_default = not config and not data
    if config and not _RED_HAT_POSTGRESQL.fullmatch(config) and "directory" not in parameters:
        return ()  # that file may set data_directory
    if (found := _RED_HAT_POSTGRESQL.fullmatch(data or config)) and found[1]:
        return (f"postgresql-{found[1]}.service",)
    return ("postgresql.service",) if found or is_default else ()
