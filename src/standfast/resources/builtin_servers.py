"""Declarations of the built-in agents for server applications."""

import re
from collections.abc import Mapping

from msgspec.structs import replace

from standfast.quantities import parse_size
from standfast.resources.agent import Parameter
from standfast.resources.declaration import (
    KILL,
    RELOAD_ACTION,
    RELOAD_SERVER,
    RESPONSE_CHECK,
    RESTART_SERVER,
    SERVICE_NAME,
    SHUTDOWN_WAIT,
    AgentDeclaration,
    RequiredProgram,
    declare_actions,
    declare_name_parameter,
)
from standfast.resources.value_rules import (
    OPTIONAL_WORDS,
    PATH,
    PORT_MAX,
    UNIT,
    ParameterRole,
    Rule,
    declare_server_rules,
    expect_number,
    make_choice_rule,
    make_identity_parameter_rule,
    make_predicate_check,
    make_seconds_rule,
    require_for_start,
)

_RECOVERY_S = 86_400  # start timeout; a database killed during crash recovery would have to start over
_CHECKS = ((0, 60, 10), RESPONSE_CHECK)
_ACTIONS = declare_actions(0, 0, *_CHECKS)
_DATABASE_ACTIONS = declare_actions(_RECOVERY_S, 0, *_CHECKS)
_STARTUP_WAIT = "Without effect: crash recovery may take as long as it needs"
_COMMON_PARAMETERS = (SHUTDOWN_WAIT, KILL, SERVICE_NAME)


def _declare_config_file_parameter(default: str, fallback: str = "") -> Parameter:
    note = f"; the default falls back to {fallback}" if fallback else ""
    return Parameter("config_file", f"Configuration file{note}", default=default)


def _declare_mysql_agent(kind: str, shortdesc: str) -> AgentDeclaration:
    return AgentDeclaration(
        type=kind,
        module=f"servers.{kind}",
        shortdesc=shortdesc,
        parameters=(
            declare_name_parameter("A name for the server"),
            _declare_config_file_parameter("/etc/my.cnf", "/etc/mysql/my.cnf"),
            Parameter("listen_address", "Listen address (default: the service's addresses)"),
            Parameter("mysqld_options", "Additional options for mariadbd or mysqld"),
            Parameter("startup_wait", _STARTUP_WAIT, reconfig=True, default="30", content="integer"),
            *_COMMON_PARAMETERS,
        ),
        actions=_DATABASE_ACTIONS,
        rules=declare_server_rules("mysqld_options"),
        program=RequiredProgram(
            "mariadb-server", ("mariadbd", "mysqld", "/usr/libexec/mariadbd", "/usr/libexec/mysqld")
        ),
        units=("mariadb", "mysql", "mysqld"),
    )


APACHE = AgentDeclaration(
    type="apache",
    module="servers.apache",
    shortdesc="Apache httpd, listening on the service's addresses",
    parameters=(
        declare_name_parameter("A name for the server, also passed to httpd with -D"),
        Parameter("httpd", "Server program (default: httpd or apache2)"),
        Parameter(
            "server_root",
            "Configuration directory; the default falls back to /etc/apache2",
            default="/etc/httpd",
        ),
        Parameter(
            "config_file",
            "Configuration file, relative to server_root; the default falls back to apache2.conf",
            default="conf/httpd.conf",
        ),
        Parameter("httpd_options", "Additional options for httpd"),
        *_COMMON_PARAMETERS,
    ),
    actions=(*_ACTIONS, RELOAD_ACTION),
    rules=declare_server_rules("httpd_options", needs="server_root"),
    program=RequiredProgram("apache2", ("apache2", "httpd"), unless="httpd"),
    units=("apache2", "httpd"),
)

MYSQL = _declare_mysql_agent("mysql", "MySQL or MariaDB, listening on the service's addresses")
MARIADB = _declare_mysql_agent("mariadb", "MariaDB; an alias for mysql")

POSTGRES_8 = AgentDeclaration(
    type="postgres-8",
    module="servers.postgres_8",
    shortdesc="PostgreSQL 8 or later, listening on the service's addresses",
    parameters=(
        declare_name_parameter("A name for the server"),
        Parameter(
            "config_file",
            "Configuration file; it may set data_directory",
            default="/var/lib/pgsql/data/postgresql.conf",
        ),
        Parameter("postmaster_user", "User to run as", default="postgres"),
        Parameter(
            "postmaster_options",
            "Additional options for postgres; -D sets the data directory",
            default="-D /var/lib/pgsql/data",
        ),
        Parameter("startup_wait", _STARTUP_WAIT, reconfig=True, default="10", content="number"),
        *_COMMON_PARAMETERS,
    ),
    actions=(*declare_actions(_RECOVERY_S, 30, *_CHECKS), RELOAD_ACTION),
    rules=declare_server_rules("postmaster_options"),
    units=("postgresql*",),
)


def _check_password(name: str, text: str, _values: Mapping[str, str]) -> str:
    is_valid = re.fullmatch("[!-~]{16,99}", text)
    return (
        ""
        if is_valid
        else f"{name} must have 16 to 99 ASCII characters without spaces; try: openssl rand -hex 16"
    )


def _check_seed_command(name: str, text: str, _values: Mapping[str, str]) -> str:
    # The text may contain a password, so the message does not quote it.
    is_valid = "%p" in re.findall("%.", text)
    return "" if is_valid else f"{name} does not name the directory to restore into; write %p for it"


def _convert_to_kilobytes(text: str) -> str:
    size = parse_size(text.removesuffix("/s"))
    return f"{size >> 10}k" if size and not text.isdigit() else text


def _is_seed_rate(text: str) -> bool:
    found = re.fullmatch("([0-9]{1,7})([kM])", text)
    return found is not None and 32 <= int(found[1]) * (1024 if found[2] == "M" else 1) <= 2**20


POSTGRESQL_REPLICA = AgentDeclaration(
    type="postgresql-replica",
    module="postgresql.postgresql_replica",
    shortdesc="PostgreSQL 15 to 19 with streaming replication, in a clone with replication",
    parameters=(
        declare_name_parameter("A name for the server"),
        Parameter("directory", "Data directory, on a local disk", required=True, unique=True),
        Parameter("password", "Password with which the copies authenticate each other", required=True),
        Parameter(
            "config_file", "Configuration file (default: Debian's for the directory, or the one in it)"
        ),
        Parameter("port", "TCP port of every copy", default="5432", content="integer"),
        Parameter(
            "listen_addresses", "Listen addresses; they must cover the node and the virtual IP", default="*"
        ),
        Parameter("user", "User to run as", default="postgres"),
        Parameter(
            "health_port", "TCP port for HTTP health checks, such as 8008", reconfig=True, content="integer"
        ),
        Parameter("bindir", "Directory of the PostgreSQL programs (default: the distribution's)"),
        Parameter(
            "wal_directory",
            "Where a seed puts the WAL, unless pg_wal is already a link or a mount point",
            reconfig=True,
        ),
        Parameter(
            "seed_command",
            "Shell command that restores a backup into %p; if it fails, pg_basebackup is used",
            reconfig=True,
        ),
        Parameter("seed_rate", "Rate limit of pg_basebackup per second, from 32k to 1024M", reconfig=True),
        Parameter(
            "stall_timeout",
            "Seconds without progress after which the server fails (default: 35)",
            reconfig=True,
            content="integer",
        ),
    ),
    actions=declare_actions(
        120,
        120,
        (0, 10, 20),
        (10, 30, 30),
        promote=3600,
        demote=120,
        replicate=20,
        reconfig=60,
        **{RELOAD_SERVER: 0, RESTART_SERVER: 0},
    ),
    maxinstances=1,
    rules={
        "directory": make_identity_parameter_rule(PATH),
        "password": require_for_start(_check_password),
        "config_file": Rule(ParameterRole.START, PATH),
        "health_port": Rule(ParameterRole.TUNING, expect_number(PORT_MAX, "a port")),
        "bindir": Rule(ParameterRole.START, PATH),
        "wal_directory": Rule(ParameterRole.TUNING, PATH),
        "seed_command": Rule(ParameterRole.TUNING, _check_seed_command),
        "stall_timeout": make_seconds_rule(ParameterRole.TUNING, 86400, lowest=5),
        "seed_rate": Rule(
            ParameterRole.TUNING,
            make_predicate_check(_is_seed_rate, "a rate from 32k to 1024M"),
            normalize=_convert_to_kilobytes,
        ),
        "port": Rule(ParameterRole.START, expect_number(PORT_MAX, "a port")),
    },
    units=("postgresql*",),
)

NAMED = AgentDeclaration(
    type="named",
    module="servers.named",
    shortdesc="The BIND name server, listening on the service's addresses",
    parameters=(
        declare_name_parameter("A name for the server"),
        _declare_config_file_parameter("/etc/named.conf", "/etc/bind/named.conf"),
        Parameter("named_sdb", "Run named-sdb if it is installed", default="0", content="boolean"),
        Parameter("named_working_dir", "Base directory for relative include paths", default="/var/named"),
        Parameter("named_options", "Additional options for named; -u replaces the distribution's user"),
        Parameter(
            "update_source", "Without effect: set transfer-source in named.conf instead", reconfig=True
        ),
        *_COMMON_PARAMETERS,
    ),
    actions=(*_ACTIONS, RELOAD_ACTION),
    rules=declare_server_rules("named_options"),
    program=RequiredProgram("bind9", ("named", "named-sdb")),
    units=("named", "bind9"),
)

OPENLDAP = AgentDeclaration(
    type="openldap",
    module="servers.openldap",
    shortdesc="The OpenLDAP server (slapd), listening on the service's addresses",
    parameters=(
        declare_name_parameter("A name for the server"),
        Parameter(
            "config_file",
            "Configuration file or directory; the default falls back to the one in /etc/ldap",
            default="/etc/openldap/slapd.conf",
        ),
        Parameter(
            "url_list",
            "URLs to listen on; a URL without a host applies to each service address",
            default="ldap:///",
        ),
        Parameter("slapd_options", "Additional options for slapd; -u replaces the distribution's user"),
        *_COMMON_PARAMETERS,
    ),
    actions=_DATABASE_ACTIONS,
    rules=declare_server_rules("slapd_options"),
    program=RequiredProgram("slapd", ("slapd",)),
    units=("slapd",),
)

SAMBA = AgentDeclaration(
    type="samba",
    module="servers.samba",
    shortdesc="The Samba file server, listening on the service's addresses",
    parameters=(
        declare_name_parameter("A name for the server", unique=True),
        _declare_config_file_parameter("/etc/samba/smb.conf"),
        Parameter("smbd_options", "Additional options for smbd"),
        Parameter("nmbd_options", "Additional options for nmbd"),
        *_COMMON_PARAMETERS,
    ),
    actions=(*declare_actions(0, 0, (0, 30, 0), RESPONSE_CHECK), RELOAD_ACTION),
    rules={"nmbd_options": OPTIONAL_WORDS, **declare_server_rules("smbd_options")},
    program=RequiredProgram("samba", ("smbd",)),
    units=("smbd", "nmbd", "smb", "nmb"),
)


def _declare_tomcat_agent(kind: str, config: str, *, has_catalina_parameters: bool) -> AgentDeclaration:
    more = (
        Parameter("tomcat_user", "User to run as", default="tomcat"),
        Parameter("catalina_options", "Additional JVM options"),
        Parameter(
            "catalina_base",
            "Directory with conf and webapps; the default falls back to the distribution's",
            default="/usr/share/tomcat5" if kind == "tomcat-5" else "/var/lib/tomcat10",
        ),
    )
    return AgentDeclaration(
        type=kind,
        module=f"servers.{kind.replace('-', '_')}",
        shortdesc="Apache Tomcat, listening on the service's addresses",
        parameters=(
            declare_name_parameter("A name for the server"),
            Parameter("config_file", "Optional file of NAME=VALUE environment variables", default=config),
            *(more if has_catalina_parameters else ()),
            *_COMMON_PARAMETERS,
        ),
        actions=_ACTIONS,
        rules=declare_server_rules("catalina_options") if has_catalina_parameters else declare_server_rules(),
        units=("tomcat*",),
    )


TOMCAT = _declare_tomcat_agent("tomcat", "/etc/default/tomcat10", has_catalina_parameters=True)
TOMCAT_5 = _declare_tomcat_agent("tomcat-5", "/etc/tomcat5/tomcat5.conf", has_catalina_parameters=True)
TOMCAT_6 = _declare_tomcat_agent("tomcat-6", "/etc/tomcat6/tomcat6.conf", has_catalina_parameters=False)

NGINX = AgentDeclaration(
    type="nginx",
    module="servers.nginx",
    shortdesc="nginx with its own configuration and listen addresses, so that reload and logrotate work",
    parameters=(
        declare_name_parameter("A name for the server", unique=True),
        _declare_config_file_parameter("/etc/nginx/nginx.conf"),
        Parameter(
            "unit",
            "systemd unit to run nginx through, such as nginx.service; enables systemctl reload",
            unique=True,
        ),
        Parameter("nginx_options", "Additional options for nginx, if unit is not set"),
        replace(
            SHUTDOWN_WAIT,
            default="20",
            shortdesc="Stop timeout in seconds, if unit is not set; clients are disconnected after 75% of it",
        ),
        KILL,
        SERVICE_NAME,
    ),
    actions=(*_ACTIONS, RELOAD_ACTION),
    maxinstances=1,
    rules={"unit": Rule(ParameterRole.IDENTITY, UNIT), **declare_server_rules("nginx_options")},
    program=RequiredProgram("nginx", ("nginx",)),
    units=("nginx",),
    is_overridable=True,
)

REDIS = AgentDeclaration(
    type="redis",
    module="servers.redis",
    shortdesc="Redis or Valkey, listening on the service's addresses; it keeps every acknowledged write",
    parameters=(
        declare_name_parameter("A name for the server", unique=True),
        _declare_config_file_parameter("/etc/redis/redis.conf", "/etc/valkey/valkey.conf or /etc/redis.conf"),
        Parameter("directory", "Data directory (default: from the configuration file)"),
        Parameter("user", "User to run as (default: redis, or valkey with Valkey's file)"),
        Parameter("program", "Server program (default: redis-server or valkey-server)"),
        Parameter("redis_options", "Additional options, such as --port 6380"),
        Parameter(
            "durable",
            "0: a cache, which persists only as its configuration file says (default: 1)",
            content="boolean",
        ),
        SHUTDOWN_WAIT,
        replace(
            KILL,
            shortdesc="Kill the server if it does not exit in time (default: if it is durable, or a hung cache)",
        ),
        SERVICE_NAME,
    ),
    actions=_DATABASE_ACTIONS,
    maxinstances=1,
    rules={
        "durable": make_choice_rule(ParameterRole.START, "0 1 no yes false true off on", str.lower),
        **declare_server_rules("redis_options"),
    },
    program=RequiredProgram("redis-server", ("redis-server", "valkey-server"), unless="program"),
    units=("redis", "redis-server", "valkey", "valkey-server"),
    is_overridable=True,
)

APPLICATIONS = (
    NGINX,
    REDIS,
    APACHE,
    MYSQL,
    MARIADB,
    POSTGRES_8,
    POSTGRESQL_REPLICA,
    NAMED,
    OPENLDAP,
    SAMBA,
    TOMCAT,
    TOMCAT_5,
    TOMCAT_6,
)
"""The agents for server applications."""
