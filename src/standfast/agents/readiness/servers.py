"""Checks web, name, directory and file servers with their own syntax checks, in forms that write no file.

An agent's `validate-all` is unsuitable: it generates the configuration and creates directories.
"""

import errno
import hashlib
import os
import re
import shlex
import shutil
import socket
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from ipaddress import ip_address
from itertools import pairwise, zip_longest
from pathlib import Path
from xml.etree import ElementTree

from standfast.agents.readiness.config_files import (
    ConfigFiles,
    choose_file,
    find_values,
    read_certificate,
    read_config_files,
    report_invalid_config,
    require_certificate,
)
from standfast.agents.readiness.inspection import Inspection
from standfast.agents.readiness.programs import require_installed, require_program, run_query
from standfast.agents.readiness.served_data import check_application_bases, check_document_roots
from standfast.agents.servers import named, tomcat
from standfast.agents.servers.listen_addresses import choose_listen_hosts
from standfast.agents.servers.nginx_conf import Directive, parse_directives
from standfast.agents.servers.unit_environment import read_shell_exports
from standfast.linux.programs import FULL_PATH
from standfast.resources.builtin import DECLARATIONS

_END_DIRECTIVE = "standfast_end_of_check"
_APACHE_WARNING = re.compile(r".*(Warning:|:warn\]|AH0055[78]).*\n?")
_ALL_IPV4 = "0.0.0.0"
_PHP_FPM_CONFIG = "/etc/php-fpm.conf"  # Red Hat's unit names no file
_NGINX_INCLUDE = r"(?:[^#\n]*[;{}][ \t]*+)?include"
_NGINX_DIRECTORY = re.compile(r"(proxy|fastcgi|scgi|uwsgi|client_body)_(cache|temp)_path")
_NGINX_ZONE_USE = re.compile(
    r"(?:(?:proxy|fastcgi|scgi|uwsgi)_cache |limit_conn |limit_req .*?zone=)([\w.-]+)(?: |$)"
)


def require_server_program(check: Inspection, kind: str) -> str:
    """Return the program that a type declares or the resource names instead, or "" if it cannot be run."""
    program = DECLARATIONS[kind].program
    assert program is not None
    if (given := check.get(program.unless)).startswith("/"):
        return given if require_program(check, given) else ""
    return require_installed(check, program.package, *((given,) if given else program.names))


def check_apache(check: Inspection) -> None:
    """Check Apache with `-t`, which opens no log."""
    program = require_server_program(check, "apache")
    root = choose_file(check.get("server_root") or "/etc/httpd", "/etc/httpd", "/etc/apache2")
    if not program or not check.require_directory(root):
        return
    usual = str(Path(root, "conf/httpd.conf")), str(Path(root, "apache2.conf"))
    main = choose_file(str(Path(root, check.get("config_file") or usual[0])), *usual)
    if main == "/etc/apache2/conf/httpd.conf" and not Path(main).exists():
        main = usual[1]
    config = read_config_files(check, main, "Include|IncludeOptional", base=root)
    if not config.is_complete:
        return
    if variables := dict(read_shell_exports(Path(root, "envvars"))):
        check.read_config(str(Path(root, "envvars")))
    variables |= {"APACHE_RUN_DIR": "/run", "APACHE_LOCK_DIR": "/run"}  # the start creates the real ones
    options = ("-D", check.resource.name, *shlex.split(check.get("httpd_options")))
    dumps = ("-D", "DUMP_RUN_CFG", "-D", "DUMP_CERTS")
    done = run_query((program, "-t", "-d", root, "-f", main, *options, *dumps), variables=variables)
    if done.returncode:
        output = _APACHE_WARNING.sub("", done.stderr)
        places = re.findall(r"line (\d+) of (\S+):", output)
        lines = (
            "".join(config.texts.get(file, "").split("\n")[int(at) - 1 : int(at)]) for at, file in places
        )
        report_invalid_config(
            check, main, output, ("apachectl", "-t", "-d", root, "-f", main), " ".join(lines)
        )
        return
    for directory in re.findall(r"DocumentRoot \[(.+)\] does not exist", done.stderr):
        check.defer_if_mounted(directory)
    _check_apache_settings(check, config, root, done.stdout)


def _check_apache_settings(check: Inspection, config: ConfigFiles, root: str, dump: str) -> None:
    account = check.require_user("".join(find_values(dump, "User: name")))
    check.require_group("".join(find_values(dump, "Group: name")))
    check.require_log_file("".join(find_values(dump, "Main ErrorLog:")))
    for directory in config.find_values("DocumentRoot"):
        _record_presence(check, directory)
    served = config.find_values(r"DocumentRoot|Alias[ \t]++\S++")
    check_document_roots(check, (str(Path(root, directory)) for directory in served), account)
    for text in config.texts.values():
        for host in re.split(r"(?im)^[ \t]*</?VirtualHost\b", text):
            certificates, keys = (
                [
                    str(Path(root, file))
                    for file in find_values(host, directive)
                    if not re.search("[$:]", file)
                ]
                for directive in ("SSLCertificateFile", "SSLCertificateKeyFile")
            )
            paired = keys if len(keys) == len(certificates) else []  # mod_ssl pairs them in order
            for certificate, key in zip_longest(certificates, paired, fillvalue=""):
                if f"  {certificate}\n" in dump:
                    require_certificate(check, certificate, key)
        for place in find_values(_strip_conditional_sections(text), "Listen"):
            address, _, port = place.rpartition(":")
            for host in choose_listen_hosts(address.strip("[]*"), check.addresses):
                check.require_port(port, host)


def _strip_conditional_sections(text: str) -> str:
    """Return an Apache file in lower case, without sections such as <IfModule> and <Macro>."""
    depth, lines = 0, []
    for line in map(str.strip, text.lower().splitlines()):
        depth += line.startswith(("<if", "<macro")) - line.startswith(("</if", "</macro"))
        if not depth:
            lines.append(line)
    return "\n".join(lines)


def _record_presence(check: Inspection, directory: str) -> None:
    """Make a document root that only some nodes have a difference. The server starts without it."""
    is_local = directory.startswith("/") and "$" not in directory and not check.defer_if_mounted(directory)
    if is_local and not check.find_provider():
        check.record_digest(directory, bytes(Path(directory).is_dir()))


def check_nginx(check: Inspection) -> None:
    """Check nginx, which loads its modules and certificates while it parses the configuration.

    `nginx -t` then creates the logs, the PID file and temporary directories, and binds the ports. An unknown directive
    after the configuration makes it exit before that, and what those steps need is checked separately.
    """
    program, main = (
        require_server_program(check, "nginx"),
        check.get("config_file") or "/etc/nginx/nginx.conf",
    )
    config = read_config_files(check, main, _NGINX_INCLUDE, base=str(Path(main).parent))
    if not program or not config.is_complete:
        return
    options = shlex.split(check.get("nginx_options"))
    directives = f'{_find_option(options, "-g")} include "{main}"; {_END_DIRECTIVE};'
    output = run_query((program, "-t", "-c", main, *options, "-e", "stderr", "-g", directives)).stderr
    if not (error := re.search(r"\[emerg\].*", output)):
        check.report_unknown(f"this version of nginx cannot check {main} without writing its log")
    elif _END_DIRECTIVE not in error[0]:
        report_invalid_config(
            check, main, re.sub(r":calling .*|:fopen\(.*", "", error[0]), (program, "-t", "-c", main)
        )
    dump = "".join(f"# configuration file {path}:\n{text}\n" for path, text in config.texts.items())
    _check_nginx_directives(check, main, parse_directives(dump))


def _check_nginx_directives(check: Inspection, main: str, directives: Sequence[Directive]) -> None:
    """Check what nginx needs after parsing: accounts, logs, directories, shared memory zones and addresses."""
    values = " ".join(value for directive in directives for value in directive.values)
    zones = {"off", *re.findall(r"zone=([^\s:]+):", values)}
    created, served, account = set[Path](), [], None
    _read_nginx_certificates(check, directives)
    for directive in directives:
        if (
            not directive.values
            or "$" in (value := directive.values[0])
            or {"map", "geo", "types"} & {*directive.within}
        ):
            continue
        if directive.name == "user" and not directive.within:
            account = check.require_user(value)
        elif directive.name in {"access_log", "error_log", "pid"}:
            check.require_log_file(value)
        elif directive.name == "root":
            _record_presence(check, value)
            served.append(value)
        elif directive.name == "alias":
            served.append(value)
        elif _NGINX_DIRECTORY.fullmatch(directive.name) and value.startswith("/"):
            if Path(value).parent not in created and not value.startswith(("/run/", "/var/run/")):
                check.require_directory(str(Path(value).parent))  # nginx creates only the last component
            created.add(Path(value))
        elif (used := _NGINX_ZONE_USE.match(" ".join((directive.name, *directive.values)))) and used[
            1
        ] not in zones:
            check.report_fault(
                f"{main} is not valid: {directive.name} names an undefined zone", "define the zone"
            )
        elif directive.name == "listen" and {"udp", "quic"}.isdisjoint(directive.values):
            address, _, port = value.rpartition(":")
            check.require_port(port, address.strip("[]*") or _ALL_IPV4)
            with suppress(ValueError):  # a wildcard, a host name or a Unix socket
                _require_local_address(check, address.strip("[]"))
    check_document_roots(check, served, account)


def _read_nginx_certificates(check: Inspection, directives: Sequence[Directive]) -> None:
    """Read the certificates. nginx pairs them with the keys in order, and has itself checked that they match."""
    certificates, keys = (
        [directive.values[0] for directive in directives if directive.name == name and directive.values]
        for name in ("ssl_certificate", "ssl_certificate_key")
    )
    for certificate, key in zip_longest(
        certificates, keys if len(keys) == len(certificates) else (), fillvalue=""
    ):
        if certificate.startswith("/") and "$" not in certificate:
            read_certificate(check, certificate, "" if "$" in key else key)


def _require_local_address(check: Inspection, text: str) -> None:
    """Check that a server could bind an IP address. Raises ValueError if the text is not one."""
    if (address := ip_address(text)) in map(ip_address, check.addresses):
        return
    try:
        with socket.socket(socket.AF_INET6 if address.version == 6 else socket.AF_INET) as probe:
            probe.bind((text, 0))
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL and not address.is_unspecified:
            is_virtual = address in map(ip_address, check.batch.request.addresses)
            check.report_fault(
                f"the listen address {address} is missing",
                "correct it, or add it to the service with: standfast resource add",
                "another service" if is_virtual else check.find_provider(),
            )


def check_haproxy(check: Inspection, words: Sequence[str], variables: Mapping[str, str]) -> None:
    """Check the files of a unit's HAProxy command with `-c`, which binds no port."""
    paths = [path for option, path in pairwise(words) if option == "-f"]
    if not paths or "--" in words or not all(path.startswith("/") for path in paths):
        check.report_unknown("the configuration files of HAProxy cannot be determined")
    elif all(map(check.require_path, paths)):
        options = (word for pair in pairwise(words) if pair[0] in {"-f", "-C", "-L"} for word in pair)
        command = (words[0], "-c", *(word for word in words if word in {"-W", "-Ws", "-dr"}), *options)
        if (done := run_query(command, variables=variables)).returncode:
            alerts = "\n".join(re.findall(r"\[ALERT\].*", done.stderr))
            report_invalid_config(check, paths[0], alerts.replace("[", " "), command)
        else:
            _read_haproxy_certificates(check, paths)


def _read_haproxy_certificates(check: Inspection, paths: Sequence[str]) -> None:
    texts = (Path(path).read_text(errors="replace") for path in paths if Path(path).is_file())
    for line in (line for text in texts for line in re.findall(r"(?m)^[ \t]*+bind[ \t][^#\n]*+", text)):
        for path in re.findall(r"\scrt\s++(/\S++)", line):
            if not check.defer_if_mounted(path) and Path(path).is_file():
                read_certificate(check, path, f"{path}.key" if Path(f"{path}.key").exists() else "")


def check_php_fpm(check: Inspection, words: Sequence[str], variables: Mapping[str, str]) -> None:
    """Check the files of a unit's PHP-FPM command with `-t`, which opens the logs and reports to the error log."""
    given = [path for option, path in pairwise(words) if option in {"-y", "--fpm-config"}]
    if not given and not Path(_PHP_FPM_CONFIG).exists():
        check.report_unknown("the configuration file of PHP-FPM cannot be determined")
        return
    config = read_config_files(check, main := (given or [_PHP_FPM_CONFIG])[-1], "include")
    logs = config.find_values(r"access\.log|slowlog")
    if not config.is_complete or any(map(check.defer_if_mounted, logs)):
        return
    if not check.is_running_here and not all(Path(log).exists() for log in logs):
        check.report_unknown(f"{main} cannot be checked without creating its logs")
        return
    with tempfile.NamedTemporaryFile(prefix="standfast-check-", buffering=0) as quiet:  # it ignores a pipe
        quiet.write(os.fsencode(f'include="{main}"\n[global]\nerror_log=/dev/null\n'))
        done = run_query((*words, "-t", "-y", quiet.name), variables=variables)
    first = done.stderr.partition("ERROR: ")[2].partition("\n")[0]
    if done.returncode and f"open configuration file '{quiet.name}" in first:
        check.report_unknown(f"PHP-FPM may not read the temporary file that includes {main}")
    elif done.returncode:
        report_invalid_config(check, main, first.replace("[", " "), (words[0], "-t", "-y", main))


def check_named(check: Inspection) -> None:
    """Check BIND with named-checkconf."""
    require_server_program(check, "named")
    check.require_user(_find_option(shlex.split(check.get("named_options")), "-u"))
    main = choose_file(check.get("config_file"), "/etc/named.conf", "/etc/bind/named.conf")
    if check.defer_if_mounted(base := check.get("named_working_dir")):
        return
    base = base if base and Path(base).is_dir() else str(Path(main).parent)
    config = read_config_files(check, main, "include", base=base)
    # Each installation generates its own control key.
    check.facts = {fact for fact in check.facts if not fact.name.endswith("/rndc.key")}
    if not config.is_complete:
        return
    zones, key_directories = named.list_data_paths("\n".join(config.texts.values()), Path(base))
    for zone in zones:
        check.record_local_data(zone, _digest_zone)
    for directory in key_directories:
        check.record_local_data(directory / "K*.private", _list_matching_names)
    if any(map(check.defer_if_mounted, config.find_values("directory"))):
        return
    program = require_installed(check, "bind9-utils", "named-checkconf")
    if program and (done := run_query((program, main), cwd=base)).returncode:
        report_invalid_config(
            check, main, re.sub(r" near '.*", "", done.stdout + done.stderr), (program, main)
        )


def _digest_zone(zone: Path) -> bytes:
    """Return a digest of a zone file and its journal, which has the updates until BIND rewrites the file."""
    digests = b""
    for path in (zone, Path(f"{zone}.jnl")):
        with suppress(FileNotFoundError), path.open("rb") as file:
            digests += hashlib.file_digest(file, "sha256").digest()
    return digests


def _list_matching_names(pattern: Path) -> bytes:
    return os.fsencode("\0".join(sorted(path.name for path in pattern.parent.glob(pattern.name))))


def check_openldap(check: Inspection) -> None:
    """Check slapd's account, ports, data directories and configuration."""
    program, options = require_server_program(check, "openldap"), shlex.split(check.get("slapd_options"))
    account = check.require_user(_find_option(options, "-u"))
    check.require_group(group := _find_option(options, "-g"))
    for scheme, port in re.findall(r"\b(ldaps?)://(?::(\d+))?(?![^/\s])", check.get("url_list")):
        check.require_port(port or ("389" if scheme == "ldap" else "636"))
    main = choose_file(
        check.get("config_file"), "/etc/openldap/slapd.conf", "/etc/ldap/slapd.conf", "/etc/ldap/slapd.d"
    )
    if not program or not check.require_path(main):
        return
    if Path(main).is_dir():  # its files have time stamps, so they are not compared
        files = Path(main).rglob("*.ldif")
        config = ConfigFiles({str(file): os.fsdecode(file.read_bytes()).replace("\n ", "") for file in files})
    else:
        config = read_config_files(check, main, "include", base="/")
    for directory in config.find_values("directory|olcDbDirectory:"):
        check.require_data_directory(directory, None if group else account)
        check.require_data_to_follow(directory)
    if config.is_complete and not any(
        map(check.defer_if_mounted, config.find_values(r"(?:olc)?TLS\w+File:?"))
    ):
        _check_slapd_syntax(check, program, main, config)


def _check_slapd_syntax(check: Inspection, program: str, main: str, config: ConfigFiles) -> None:
    """Let slapdn parse a copy with an empty data directory, in which it tests a write. slaptest creates the PID file."""
    with tempfile.TemporaryDirectory(prefix="standfast-check-") as root:
        for path, text in config.texts.items():
            harmless = re.sub(r"(?im)^(directory|olcDbDirectory:)\s.*", rf"\1 {root}", text)
            harmless = re.sub(r"(?im)^(logfile|olcLogFile:)\s.*", rf"\1 {root}/log", harmless)
            harmless = re.sub(r'(?im)^(include\s+"?)/', rf"\1{root}/", harmless)
            (copy := Path(root + os.path.normpath(f"/./{path}"))).parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(os.fsencode(harmless))
        source = ("-F" if Path(main).is_dir() else "-f", root + os.path.normpath(f"/./{main}"))
        done = run_query((program, "-T", "dn", *source, "cn=check"))
        if done.returncode:
            (empty := Path(root, "empty.conf")).touch()
            if "Permission denied" in run_query((program, "-T", "dn", "-f", str(empty), "cn=check")).stderr:
                check.report_unknown(f"slapd may not read a temporary copy of {main}, as under AppArmor")
                return
    if done.returncode:
        output = re.sub(r".*checksum error.*", "", done.stderr.replace(root, ""))
        report_invalid_config(check, main, output, ("slaptest", "-u", source[0], main))


def check_samba(check: Inspection) -> None:
    """Check Samba with testparm."""
    require_server_program(check, "samba")
    config = read_config_files(check, main := check.get("config_file"), "include", base="/")
    if not config.is_complete:
        return
    if not config.find_values("(?:server )?smb (?:ports|transports)") and not check.get("smbd_options"):
        check.require_port("445")
    for directory in config.find_values("path"):
        _record_presence(check, directory)
    if not shutil.which("testparm"):
        check.report_unknown(f"{main} cannot be checked without testparm")
    elif run_query(("testparm", "-s", "--skip-logic-checks", main)).returncode:
        check.report_rejected_config(f"{main} is not valid", f"see: testparm -s {shlex.quote(main)}")
    elif check.has_shared_storage and (database := _find_samba_user_database(check, main)):
        check.record_local_data(database, _list_samba_users)


def _find_samba_user_database(check: Inspection, main: str) -> Path | None:
    """Return the file in which Samba keeps its users, or None if it uses another backend. Source: smb.conf(5)."""
    options = (word for word in shlex.split(check.get("smbd_options")) if word.startswith("--option="))
    output = run_query(("testparm", "-s", "--verbose", "--section-name=global", *options, main)).stdout
    settings = dict(re.findall(r"(?m)^\s*(passdb backend|private dir) = (.*)$", output))
    backend, _, file = settings.get("passdb backend", "").partition(":")
    return Path(file or f"{settings.get('private dir')}/passdb.tdb") if backend == "tdbsam" else None


def _list_samba_users(database: Path) -> bytes:
    """Return the name and password hash of each user. pdbedit gets a copy, because it writes to its directories."""
    if not database.exists():
        return b""
    with tempfile.TemporaryDirectory(prefix="standfast-check-") as copy:
        shutil.copy(database, f"{copy}/passdb.tdb")
        places = ("private dir", "state directory", "lock directory", "cache directory")
        options = (f"--option={place}={copy}" for place in places)
        done = run_query(("pdbedit", "--configfile=/dev/null", *options, "--list", "--smbpasswd-style"))
    if done.returncode:
        raise ChildProcessError(f"pdbedit cannot read {database}")
    return repr(sorted(re.findall(r"(?m)^([^:\n]+):\d+:\w+:(\w+):", done.stdout))).encode()


def check_tomcat(check: Inspection) -> None:
    """Check Tomcat's installation, Java, and that server.xml is well-formed."""
    if check.defer_if_mounted(file := check.get("config_file")):
        return
    settings = tomcat.parse_shell_variables(check.read_config(file) or "") if Path(file).exists() else {}
    account = check.require_user(check.get("tomcat_user") or settings.get("TOMCAT_USER") or "tomcat")
    home = _find_directory(check, settings.get("CATALINA_HOME", ""), *tomcat.HOMES)
    base = check.get("catalina_base")
    if base in {"", "/usr/share/tomcat5", *tomcat.BASES}:
        base = _find_directory(check, base, settings.get("CATALINA_BASE", ""), *tomcat.BASES, home)
    require_program(check, f"{home}/bin/catalina.sh", account)
    if (text := check.read_config(main := f"{base}/conf/server.xml")) is None:
        return
    if not any(Path(directory, "bin/setenv.sh").exists() for directory in (base, home)):
        java = settings.get("JRE_HOME") or settings.get("JAVA_HOME")
        path = f"{java}/bin/java" if java else shutil.which("java", path=FULL_PATH) or "/usr/bin/java"
        require_program(check, path, account)
    try:
        server = ElementTree.fromstring(os.fsencode(text))
    except ElementTree.ParseError as error:
        check.report_fault(f"{main} is not valid: {error}", "correct it")
        return
    for connector in server.iter("Connector"):
        for host in choose_listen_hosts(connector.get("address", ""), check.addresses):
            check.require_port(connector.get("port", ""), host)
    bases = (str(Path(base, element.get("appBase", "webapps"))) for element in server.iter("Host"))
    check_application_bases(check, bases, account)


def _find_directory(check: Inspection, *paths: str) -> str:
    """Return the first path that is or may become a directory, or else the first that is given."""
    given = [path for path in paths if path]
    return next((path for path in given if check.defer_if_mounted(path) or Path(path).is_dir()), given[0])


def _find_option(words: list[str], option: str) -> str:
    """Return the last value of a one-letter option, or ""."""
    values = [
        word[2:] or "".join(words[at : at + 1]) for at, word in enumerate(words, 1) if word[:2] == option
    ]
    return values[-1] if values else ""
