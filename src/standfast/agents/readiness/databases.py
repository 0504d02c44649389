"""Checks MariaDB, MySQL, PostgreSQL and Redis without opening their data."""

import os
import pwd
import re
import shlex
import tempfile
from pathlib import Path

from standfast.agents.contract import is_false_value
from standfast.agents.readiness.config_files import (
    ConfigFiles,
    choose_file,
    read_config_files,
    report_invalid_config,
    require_certificate,
)
from standfast.agents.readiness.inspection import Account, Inspection
from standfast.agents.readiness.programs import (
    ELF_MAGIC,
    read_head,
    require_installed,
    require_program,
    run_query,
)
from standfast.agents.readiness.servers import require_server_program
from standfast.agents.servers.mysql import query_default_data_directory
from standfast.wire.postgresql_formats import VERSION_REMEDY, VERSIONS

_MARIADB, _REDIS = "/usr/sbin/mariadbd", "/usr/bin/redis-server"
_POSTGRES_PROGRAMS = ("usr/lib/postgresql/{}/bin/postgres", "usr/pgsql-{}/bin/postgres")
_POSTGRES_VERSION = re.compile(r"/(?:etc|var/lib)/postgresql/([\d.]+)/")
_REDIS_END = "port standfast-end-of-check"  # every version rejects it, and so exits before it starts
_REDIS_SIDE_EFFECTS = re.compile(r"""(?im)^[ \t"']*(dir|logfile|include)\b.*""")
# The directives that take effect between the parsing and the loading of users.
_REDIS_STARTUP = re.compile(
    r"""(?im)^[ \t"']*((\w+-)?port|unixsocket|daemonize|pidfile|supervised"""
    r"""|(syslog|cluster)-enabled|loadmodule|aclfile)\b.*"""
)
_MARIADB_ERROR = re.compile(
    r"\[ERROR\].*(?:unknown (?:variable|option) '-*([\w-]+)|Error while setting value '.*' to '([\w-]+))"
)


def check_mysql(check: Inspection) -> None:
    """Check MariaDB or MySQL."""
    program, options = require_server_program(check, "mysql"), shlex.split(check.get("mysqld_options"))
    users = [option.removeprefix("--user=") for option in options if option.startswith("--user=")]
    account = check.require_user(users[-1] if users else "mysql")
    main = choose_file(check.get("config_file"), "/etc/my.cnf", "/etc/mysql/my.cnf")
    config = _read_option_files(check, main)
    if not program or not config.is_complete:
        return
    done = run_query((program, f"--defaults-file={main}", "--print-defaults"))
    if done.returncode:
        report_invalid_config(check, main, done.stderr, done.args)
        return
    words = (
        *f" {done.stdout.partition(':')[2].strip()}".split(" --"),
        *(option.removeprefix("--") for option in options),
    )
    settings = {
        name.replace("_", "-"): value for name, _, value in (word.strip().partition("=") for word in words)
    }
    data = settings.get("datadir") or check.batch.look_up(query_default_data_directory, program)
    check.require_data_directory(data, account)
    check.require_data_to_follow(data)
    for directory in settings.get("tmpdir", "").split(":"):
        if directory.startswith("/") and not directory.startswith(("/run/", "/var/run/")):
            check.require_data_directory(directory, account)
    check.require_log_file(settings.get("log-bin", ""), account)
    if settings.get("ssl-cert", "").startswith("/"):
        require_certificate(check, settings["ssl-cert"], settings.get("ssl-key", ""), account)
    if "skip-networking" not in settings:
        configured = "" if check.addresses else settings.get("bind-address", "")
        check.require_port(settings.get("port", "3306"), check.get("listen_address") or configured)
    if program.endswith("mariadbd"):
        _check_mariadb_options(check, program, main, options, config)


def check_ocf_database(check: Inspection) -> None:
    """Check the syntax of the files with which an OCF agent starts the distribution's MariaDB or Redis.

    The files are not compared between nodes, because each replica has settings of its own.
    """
    kind, facts = check.resource.type.lower().removeprefix("ocf.heartbeat."), check.facts.copy()
    if kind == "redis" and check.get("bin") in {"", _REDIS}:
        main = _find_ocf_config(check, _REDIS, "/etc/redis/redis.conf", "/etc/redis.conf")
        if main and (config := read_config_files(check, main, "include", base="/")).is_complete:
            _check_redis_syntax(check, _REDIS, config, check.require_user(check.get("user") or "redis"))
    elif kind in {"galera", "mariadb"} and check.get("binary") in {"", "/usr/bin/mysqld_safe", _MARIADB}:
        main = _find_ocf_config(check, _MARIADB, "/etc/mysql/my.cnf", "/etc/my.cnf")
        if main and (config := _read_option_files(check, main)).is_complete:
            _check_mariadb_options(
                check, _MARIADB, main, shlex.split(check.get("additional_parameters")), config
            )
    check.facts = facts


def _find_ocf_config(check: Inspection, program: str, *defaults: str) -> str:
    """Return the server's main file, or "" if it is uncertain. The agents' defaults depend on the distribution."""
    files = [
        path for path in ([check.get("config")] if check.get("config") else defaults) if Path(path).is_file()
    ]
    is_binary = Path(program).is_file() and read_head(program).startswith(ELF_MAGIC)
    return files[0] if len(files) == 1 and is_binary and not check.find_provider() else ""


def _read_option_files(check: Inspection, main: str) -> ConfigFiles:
    return read_config_files(check, main, "!include|!includedir", base="/", members="*.cnf")


def _check_mariadb_options(
    check: Inspection, program: str, main: str, options: list[str], config: ConfigFiles
) -> None:
    """Let MariaDB parse its options for `--help`, with an empty data directory in place of the real one."""
    with tempfile.TemporaryDirectory(prefix="standfast-check-") as empty:
        harmless = (
            f"--datadir={empty}",
            f"--aria-log-dir-path={empty}",
            "--skip-log-error",
            "--skip-log-bin",
        )
        done = run_query((program, f"--defaults-file={main}", *options, *harmless, "--help", "--verbose"))
    if not done.returncode:
        return
    if not (error := _MARIADB_ERROR.search(done.stderr)):
        check.report_unknown(f"MariaDB cannot check the options in {main}")
        return
    name = error[1] or error[2]
    place = _locate_option(config, name)
    directory = re.search(r"^plugin-dir +(/.*)", done.stdout, re.MULTILINE)
    plugins = [file.stem.removeprefix("ha_") for file in Path(directory[1]).glob("*.so")] if directory else []
    if error[1] and any(re.split("[-_]", name)[0] in plugin.split("_") for plugin in plugins):
        check.report_unknown(f"{place} may belong to a plugin that the database loads")
    else:
        check.report_fault(f"{main} is not valid: MariaDB rejects {place}", "correct it")


def _locate_option(config: ConfigFiles, name: str) -> str:
    """Describe an option by its line. Its name is not shown, because it may be a misplaced password."""
    pattern = re.compile(rf"\s*{re.sub('[-_]', '[-_]', name)}(?![\w-])")
    places = (
        f"the option in line {number} of {path}"
        for path, text in config.texts.items()
        for number, line in enumerate(text.split("\n"), 1)
        if pattern.match(line)
    )
    return next(places, "one of its options")


def check_postgres(check: Inspection) -> None:
    """Check PostgreSQL on shared storage with `postgres -C`, which only reads the configuration."""
    account, main = check.require_user(check.get("postmaster_user") or "postgres"), check.get("config_file")
    config = read_config_files(
        check, main, "include|include_dir|include_if_exists", account=account, members="*.conf"
    )
    directory = str(Path(main).parent)
    program = _require_postgres(check, (config.find_values("data_directory") or [directory])[-1], main)
    if not program or not config.is_complete or account is None:
        return
    location = ("-D", directory, "-c", f"config_file={main}")
    options = (*shlex.split(check.get("postmaster_options")), *location)

    def query(name: str) -> str:
        return run_query((program, "-C", name, *options), account).stdout.strip()

    if (done := run_query((program, "-C", "port", *options), account)).returncode:
        if "invalid option" in done.stderr:
            check.report_unknown(f"PostgreSQL before version 9.2 cannot check {main}")
        else:
            report_invalid_config(
                check,
                main,
                re.sub(r"(?m)^.*skipping missing.*|^.*?(LOG|FATAL): +|, near token.*", "", done.stderr),
                ("runuser", "-u", account.pw_name, "--", program, "-C", "port", *location),
            )
        return
    check.require_port(done.stdout.strip(), "" if check.addresses else "127.0.0.1")
    if config.find_values("data_directory") or Path(directory, "PG_VERSION").exists():
        _require_postgres_data(check, data := query("data_directory"), account)
        check.require_data_to_follow(data)
    if config.find_values("hba_file"):
        check.read_config(query("hba_file"), account)
    if query("ssl") == "on" and (certificate := query("ssl_cert_file")).startswith("/"):
        require_certificate(check, certificate, query("ssl_key_file"), account)


def _require_postgres_data(check: Inspection, path: str, account: pwd.struct_passwd) -> None:
    """Check the owner and mode of a data directory, which `postgres -C` does not."""
    if not check.require_directory(path):
        return
    status, quoted, user = Path(path).stat(), shlex.quote(path), account.pw_name
    if not Path(path, "PG_VERSION").exists():
        check.report_fault(f"{path} contains no database", "mount or restore it", check.find_provider())
    elif status.st_uid != account.pw_uid:
        check.report_fault(f'user "{user}" does not own {path}', f"run: chown -R {user} {quoted}")
    elif status.st_mode & 0o027:
        check.report_fault(f"PostgreSQL rejects the mode of {path}", f"run: chmod 700 {quoted}")
    else:
        check.require_data_directory(path, account)


def check_postgresql_replica(check: Inspection) -> None:
    """Check a copy of a replicated database. Its agent creates the data, and monitors the configuration itself."""
    account = check.require_user(check.get("user") or "postgres")
    if bindir := check.get("bindir"):
        program = f"{bindir}/postgres" if require_program(check, f"{bindir}/postgres") else ""
    else:
        program = _require_postgres(check, check.get("directory"), "")
    output = run_query((program, "--version"), account).stdout if account and program else ""
    found = re.search(r"\(PostgreSQL\) ([0-9]+)", output)
    if found and int(found[1]) not in VERSIONS:
        check.report_fault(f"PostgreSQL {found[1]} is not supported", VERSION_REMEDY)


def _require_postgres(check: Inspection, data: str, config: str) -> str:
    """Return the server for the version of the data. Return "" if it is missing, or the version is ambiguous."""
    version = found[1] if (found := _POSTGRES_VERSION.match(config)) else "*"
    if not check.defer_if_mounted(data) and (file := Path(data, "PG_VERSION")).is_file():
        version = found[0] if (found := re.match(r"\d[\d.]*", os.fsdecode(read_head(str(file))))) else version
    installed = [
        str(path) for pattern in _POSTGRES_PROGRAMS for path in Path("/").glob(pattern.format(version))
    ]
    program = require_installed(check, f"postgresql-{version}".removesuffix("-*"), *installed, "postgres")
    if len(installed) > 1 and config:
        check.report_unknown(f"{config} cannot be checked, because its PostgreSQL version is unknown")
    return program if len(installed) <= 1 else ""


def check_redis(check: Inspection) -> None:
    """Check Redis or Valkey."""
    main = choose_file(
        check.get("config_file"), "/etc/redis/redis.conf", "/etc/valkey/valkey.conf", "/etc/redis.conf"
    )
    if "valkey" in main and not check.get("program"):
        program = require_installed(check, "valkey-server", "valkey-server", "redis-server")
    else:
        program = require_server_program(check, "redis")
    account = check.require_user(check.get("user") or ("valkey" if "valkey" in main else "redis"))
    config = read_config_files(check, main, "include", base="/", account=account)
    if not config.is_complete:
        return

    def find_setting(name: str, default: str = "") -> str:
        """Return a setting, or "" if it is overridden somewhere."""
        values = config.find_values(name) or [default]
        return values[0] if len(values) == 1 and f"--{name}" not in check.get("redis_options") else ""

    if (directory := check.get("directory") or find_setting("dir")).startswith("/"):
        check.require_data_directory(directory, account)
        if not is_false_value(check.get("durable")):  # it is declared a cache
            check.require_data_to_follow(directory)
    check.require_log_file(find_setting("logfile"), account)
    check.require_port(find_setting("port", "6379"), "" if check.addresses else find_setting("bind"))
    for file in config.find_values("include|loadmodule|aclfile"):
        if re.fullmatch(r"/[^*?\[]+", file):
            check.require_file(file, account)
    if program and read_head(program).startswith(ELF_MAGIC):  # a wrapper script might start the server
        _check_redis_syntax(check, program, config, account)
    elif program:
        check.report_unknown(f"{main} cannot be checked, because {program} is a script")


def _check_redis_syntax(check: Inspection, program: str, config: ConfigFiles, account: Account) -> None:
    """Let the server parse each file, without the directives that take effect at once."""
    for path, text in config.texts.items():
        harmless = os.fsencode(f"{_REDIS_SIDE_EFFECTS.sub('', text)}\n{_REDIS_END}\n")
        output = run_query((program, "-"), account, stdin=harmless).stderr
        if _REDIS_END not in output and (line := re.search(r"at line (\d+)", output)):
            check.report_fault(f"{path} is not valid: the server rejects line {line[1]}", "correct it")
        else:
            _check_redis_directive_names(check, program, config, path, account)


def _check_redis_directive_names(
    check: Inspection, program: str, config: ConfigFiles, path: str, account: Account
) -> None:
    """Find unknown directives that the parser keeps for modules: any in Redis 8, and those with a dot in Redis 7."""
    harmless = _REDIS_STARTUP.sub("", _REDIS_SIDE_EFFECTS.sub("", config.texts[path]))
    with tempfile.TemporaryDirectory(prefix="standfast-check-") as empty:
        if account and os.geteuid() == 0:
            os.chown(empty, account.pw_uid, -1)
        # The missing file of users makes the server exit after that step, before it opens data or serves a client.
        text = f"{harmless}\nport 0\nunixsocket socket\naclfile missing\nloglevel warning\n"
        done = run_query((program, "-"), account, stdin=os.fsencode(text), cwd=empty)
    if "Module Configuration detected without loadmodule" not in done.stdout:
        return
    name = re.search(r">>> '([\w.-]+)", done.stdout)
    place = _locate_option(config, name[1]) if name else "one of its options"
    if config.find_values("loadmodule") or "--loadmodule" in check.get("redis_options"):
        check.report_unknown(f"{path} has options that only its modules can check")
    else:
        check.report_fault(f"{path} is not valid: the server rejects {place}", "correct it")
