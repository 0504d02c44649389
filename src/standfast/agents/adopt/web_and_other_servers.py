"""Inspects Apache, nginx, Tomcat, Samba, named and generic systemd units.

Source: httpd(8), DUMP_INCLUDES and DUMP_RUN_CFG; nginx -T; testparm(1), pdbedit(8); named-checkconf(1), -p; systemd.exec(5).
"""

import re
import shlex
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from xml.etree import ElementTree

from standfast.agents.adopt.running_server import (
    NODE_LOCAL_DIRECTORIES,
    RunningServer,
    ServerProfile,
    extract_option_value,
    is_path_under,
    list_written_directories,
    read_server_environment,
)
from standfast.agents.adopt.units import read_exec_arguments
from standfast.agents.programs import run_checked
from standfast.agents.servers.nginx_conf import parse_directives, split_config_dump

_UNCHANGING = ("/etc", "/usr")  # what is served from there comes with a package, or from the administrator
_OF_APACHE = re.compile(
    r'^\s*(DocumentRoot|Alias\s+\S+|SSL\w+File|AuthUserFile|AuthGroupFile)\s+(?:"([^"]+)"|(\S+))',
    re.MULTILINE | re.IGNORECASE,
)
_FILES_OF_NGINX = re.compile(r"\w*ssl_\w*(certificate|key|dhparam|crl|file)|auth_basic_user_file")


def inspect_apache(server: RunningServer) -> ServerProfile:
    """Inspect Apache by listing its configuration files, which name the directories of its sites."""
    options = extract_option_value(server.arguments, "-k")[1]
    asking = (server.program, *options, "-t", "-D", "DUMP_INCLUDES", "-D", "DUMP_RUN_CFG")
    environment = read_server_environment(server)
    told = run_checked(asking, package="apache2", environment=environment)
    root = Path(told.partition('ServerRoot: "')[2].partition('"')[0])
    files = re.findall(r"^\s*\((?:\*|\d+)\) (.+)$", told, re.MULTILINE)
    known = environment | dict(re.findall(r"^Define: (\w+)=(.*)$", told, re.MULTILINE))
    served, keys = list[str](), list[str]()
    for word, quoted, plain in _OF_APACHE.findall(
        "\n".join(Path(f).read_text(errors="replace") for f in files)
    ):
        path = re.sub(r"\$\{(\w+)\}", lambda name: known.get(name[1], name[0]), quoted or plain)
        (keys if word.lower().endswith("file") else served).append(str(root / path))
    data, same, notes = _classify_served_paths(served)
    options = tuple(
        word
        for word in extract_option_value(extract_option_value(options, "-d")[1], "-f")[1]
        if word != "-DFOREGROUND"
    )
    return ServerProfile(
        type="apache",
        attributes={
            "server_root": str(root),
            "config_file": files[0],
            "httpd": "" if is_path_under(server.program, "/usr/sbin") else server.program,
            "httpd_options": shlex.join(options),
        },
        data=data,
        per_node_paths=(str(root), *files, *keys, *same),
        notes=notes,
    )


def inspect_nginx(server: RunningServer) -> ServerProfile:
    """Inspect nginx. It keeps its unit, because certbot and other tools reload it with systemctl."""
    config = extract_option_value(read_exec_arguments(server.unit)[1:], "-c")[0]
    dump = run_checked((server.program, *(("-c", config) if config else ()), "-T", "-q"), package="nginx")
    files = list(split_config_dump(dump))
    home = Path(files[0]).parent
    said = [directive for directive in parse_directives(dump) if directive.values]
    data, same, notes = _classify_served_paths(
        directive.values[0] for directive in said if directive.name in {"root", "alias"}
    )
    keys = (
        str(home / directive.values[0]) for directive in said if _FILES_OF_NGINX.fullmatch(directive.name)
    )
    return ServerProfile(
        type="nginx",
        attributes={"config_file": files[0], "unit": server.unit["Id"]},
        data=data,
        per_node_paths=(*((str(home),) if home.name == "nginx" else ()), *files, *keys, *same),
        notes=notes,
        takes_address=False,
    )


def inspect_tomcat(server: RunningServer) -> ServerProfile:
    """Inspect Tomcat. The JVM arguments name its base directory, whose server.xml locates the applications."""
    if not (told := extract_option_value(server.arguments, "-Dcatalina.base")[0]):
        return inspect_generic_unit(server)  # a custom unit of this name that runs a wrapper script
    base = Path(told)
    directories, keys = ["webapps"], list[str]()
    with suppress(ElementTree.ParseError):
        root = ElementTree.parse(base / "conf/server.xml").getroot()
        directories = [host.get("appBase", "webapps") for host in root.iter("Host")]
        keys = [value for element in root.iter() for name, value in element.items() if name.endswith("File")]
    data = tuple(str(base / directory) for directory in directories)
    same = tuple(str((base / name).resolve()) for name in ("conf", "lib", *keys))
    unit = server.unit["Id"]
    if re.match(r"tomcat[.@]", unit):  # Red Hat's has no catalina.sh, by which the agent starts it
        return ServerProfile(
            type="systemd", attributes={"unit": unit}, data=data, per_node_paths=same, takes_address=False
        )
    settings = f"/etc/default/{unit.removesuffix('.service')}"
    return ServerProfile(
        type="tomcat",
        attributes={"config_file": settings, "catalina_base": str(base), "tomcat_user": server.user},
        data=data,
        per_node_paths=(settings, *same),
    )


def inspect_samba(server: RunningServer) -> ServerProfile:
    """Inspect Samba. Its users move with the shares and are tied to the server name, by default the host name."""
    config, options = extract_option_value(server.arguments, "-s", "--configfile")
    config = config or "/etc/samba/smb.conf"

    def setting(name: str) -> str:
        return run_checked(("testparm", "-s", f"--parameter-name={name}", config), package="samba").strip()

    shares = re.split(r"^\[", run_checked(("testparm", "-s", config), package="samba"), flags=re.MULTILINE)[
        1:
    ]
    paths = [
        path
        for share in shares
        if "printable = Yes" not in share
        for path in re.findall(r"^\tpath = (.+)", share, re.MULTILINE)
    ]
    data, same, notes = _classify_served_paths(paths)
    if any(share.startswith("homes]") and "\tpath = " not in share for share in shares):
        notes = (
            *notes,
            "The directories of [homes] stay on each node; give that share a path on the service's disk.",
        )
    if setting("security").lower() in {"ads", "domain"}:
        notes = (*notes, "The server is a domain member, but winbind is not part of the service.")
    name = f"--option=netbios name={setting('netbios name')}"
    options = tuple(
        word for word in options if word not in {"--foreground", "-F", "--no-process-group", "-D"}
    )
    users = run_checked(("pdbedit", "--list", f"--configfile={config}"), package="samba")
    return ServerProfile(
        type="samba",
        attributes={
            "config_file": config,
            "smbd_options": shlex.join((name, *options)),
            "nmbd_options": shlex.quote(name),
        },
        data=(*data, setting("state directory"), setting("private dir")),
        per_node_paths=(
            config,
            *re.findall(r"^\t(?:include|username map) = (/.+)", "".join(shares), re.MULTILINE),
            *same,
        ),
        users=tuple(line.partition(":")[0] for line in users.splitlines()),
        units=(server.unit["Id"].replace("smb", "nmb"),),
        notes=notes,
    )


def inspect_named(server: RunningServer) -> ServerProfile:
    """Inspect named. Its data is the working directory (transferred zones, keys) and every zone it may update."""
    config, options = extract_option_value(server.arguments, "-c")
    config, home = config or "/etc/bind/named.conf", Path(server.directory)
    told = run_checked(("named-checkconf", "-p", config), package="bind9-utils")
    data, same = [str(home)], [str(Path(config).parent) if config.startswith("/etc/bind/") else config]
    for zone in re.split(r'^\s*zone "', told, flags=re.MULTILINE)[1:]:
        for name in re.findall(r'^\s*file "([^"]+)";', zone, re.MULTILINE)[:1]:
            if re.search(r"allow-update|update-policy|dnssec-policy|type (slave|secondary)", zone):
                data.append(str((home / name).parent))
            else:
                same.append(str(home / name))
    data += (
        str(home / name)
        for name in re.findall(r'^\s*(?:managed-keys|key)-directory "([^"]+)";', told, re.MULTILINE)
    )
    return ServerProfile(
        type="named",
        attributes={
            "config_file": config,
            "named_working_dir": str(home),
            "named_options": shlex.join(word for word in options if word != "-f"),
        },
        data=tuple(data),
        per_node_paths=tuple(same),
    )


def inspect_generic_unit(server: RunningServer) -> ServerProfile:
    """Inspect a generic unit. Its data is in the directories that systemd manages for it or that it is writing to."""
    unit = server.unit
    kept = (f"/var/lib/{name.partition(':')[0]}" for name in unit.get("StateDirectory", "").split())
    data = (*kept, *list_written_directories(server))
    settings = (f"/etc/{name}" for name in unit.get("ConfigurationDirectory", "").split())
    named_files = (word.rpartition("=")[2] for word in read_exec_arguments(unit))
    seen = ", ".join(sorted(set(data))) or "none found"
    how = "Only StateDirectory= and directories with files open for writing are detected as data"
    notes = [f"{how}: {seen}. Add others with --data."]
    if unit.get("DynamicUser") == "yes":
        notes.append("The unit has DynamicUser=yes, so its UID differs between nodes: set a fixed User=.")
    return ServerProfile(
        type="systemd",
        attributes={"unit": unit["Id"]},
        data=data,
        per_node_paths=(
            *settings,
            *(file for file in named_files if file.startswith("/") and Path(file).is_file()),
        ),
        notes=tuple(notes),
        takes_address=False,
    )


def _classify_served_paths(served: Iterable[str]) -> tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    """Classify served paths into data, per-node copies, and notes about the rest."""
    data, same, notes = list[str](), list[str](), list[str]()
    for path in dict.fromkeys(served):
        fixed = re.split(r"[$%]", path)[0]
        directory = Path(fixed if fixed == path else fixed.rpartition("/")[0])
        if not directory.is_absolute() or directory == Path("/"):
            notes.append(
                f"The server serves {path}, which stays on each node; specify the actual directory with "
                "--data."
            )
        elif is_path_under(str(directory), *_UNCHANGING) or directory.is_file():
            same += () if is_path_under(str(directory), "/usr/share", "/usr/lib") else (str(directory),)
        elif not is_path_under(str(directory), *NODE_LOCAL_DIRECTORIES):
            data.append(str(directory))
    return tuple(data), tuple(same), tuple(notes)
