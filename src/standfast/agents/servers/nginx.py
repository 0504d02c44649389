"""The nginx resource. It uses the administrator's own files, so that manual reloads and logrotate work.

Source: nginx's documentation, "Controlling nginx" and "Command-line parameters".
"""

import shlex
import signal
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import TextIO

from standfast.agents.contract import (
    Exit,
    OperationError,
    get_instance_name,
    get_start_depth,
    locate_process_record,
    log_line,
    parameter,
    run,
)
from standfast.agents.servers import server_agent, systemd
from standfast.agents.servers.listening import CLOSE_PROBE, ProtocolProbe
from standfast.agents.servers.nginx_conf import find_passthrough_ports, parse_directives
from standfast.agents.servers.resource_processes import list_resource_pids
from standfast.agents.servers.server_process import (
    Command,
    find_main_pid,
    has_main_process_ended,
    record_main_process,
)
from standfast.agents.servers.unit_forwarding import list_guarded_units
from standfast.linux.files import read_file

PACKAGE = "nginx"
PID_FILE = "/run/nginx.pid"  # the compiled-in default of the distributions


def _build_arguments(env: Mapping[str, str]) -> tuple[str, ...]:
    config = server_agent.require_existing_file(env, "config_file")
    options = shlex.split(parameter(env, "nginx_options"))
    return (server_agent.find_program(PACKAGE, "nginx"), "-c", config, *options)


def _check_config(env: Mapping[str, str]) -> str:
    """Validate the configuration, record the ports that do not speak HTTP, and return the text of all its files."""
    words = _build_arguments(env)
    dumped = server_agent.run_syntax_check(words[2], (*words, "-T", "-q"), PACKAGE)
    ports = " ".join(map(str, sorted(find_passthrough_ports(dumped))))
    server_agent.write_private_file(server_agent.create_config_directory(env, "nginx") / "ports", ports)
    return dumped


def _build_command(env: Mapping[str, str], _out: TextIO) -> Command:
    words, directory = _build_arguments(env), server_agent.create_config_directory(env, "nginx")
    if find_main_pid(env) is not None:  # do not validate files that may be half edited
        return Command(words=words)
    dumped = _check_config(env)
    main = {
        directive.name: directive.values[0]
        for directive in parse_directives(dumped)
        if not directive.within and directive.values
    }
    if main.get("daemon") == "on" and not parameter(env, "unit"):
        raise OperationError(Exit.NOT_CONFIGURED, f'{words[2]} contains "daemon on;"; remove that line')
    server_agent.write_private_file(directory / "pid_file", main.get("pid", PID_FILE))
    foreground = () if "daemon" in main else ("-g", "daemon off;")  # nginx rejects a duplicate
    # Workers outlive a killed master and overwrite their environment, so the directory identifies them.
    return Command(words=(*words, *foreground), directory=str(directory), package=PACKAGE)


def _read_recorded_setting(env: Mapping[str, str], name: str) -> str:
    """Return a setting that was recorded at start."""
    with suppress(OSError):
        return (server_agent.create_config_directory(env, "nginx") / name).read_text(errors="surrogateescape")
    return ""


def _locate_pid_file(env: Mapping[str, str]) -> Path:
    return Path(_read_recorded_setting(env, "pid_file") or PID_FILE)


def _follow_binary_upgrade(env: Mapping[str, str]) -> bool:
    """Record the new master that a package's SIGUSR2 has started as the main process. Return whether there was one."""
    if locate_process_record(env).exists():
        with suppress(OSError, ValueError):
            pid = int(read_file(_locate_pid_file(env)))
            if pid != find_main_pid(env) and pid in list_resource_pids(env):
                record_main_process(env, pid)
                return True
    return False


_run_server_agent = server_agent.build_server_agent(
    server_agent.ServerDefinition(
        type="nginx",
        command=_build_command,
        probe=CLOSE_PROBE,
        by_port=lambda env: {
            int(port): ProtocolProbe() for port in _read_recorded_setting(env, "ports").split()
        },
        reload_signal=signal.SIGHUP,
        check_config=_check_config,
        signals=(signal.SIGQUIT, signal.SIGTERM),
        lock=_locate_pid_file,
        units=lambda env: list_guarded_units(env, "nginx"),
    )
)


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the nginx resource and return its exit code; with `unit`, systemd starts and stops it."""
    if not parameter(env, "unit") and operation not in {"stop", "meta-data"}:
        _follow_binary_upgrade(env)
        status = _run_server_agent(operation, env, out)
        return _run_server_agent(operation, env, out) if status and _follow_binary_upgrade(env) else status
    if not parameter(env, "unit") or operation not in {"start", "stop", "status", "monitor"}:
        return _run_server_agent(operation, env, out)
    if operation == "start" and (status := _run_server_agent("validate-all", env, out)):
        return status
    status = systemd.main(operation, env, out)
    if operation == "stop":
        return Exit.STILL_HERE if status == Exit.GENERIC else status
    if status == Exit.SUCCESS and find_main_pid(env) is None and not has_main_process_ended(env):
        log_line(
            out,
            f"{get_instance_name(env)}: {parameter(env, 'unit')} has no main process; set unit to the one "
            "that runs nginx",
        )
        return Exit.GENERIC
    if operation == "start":
        env = {**env, "OCF_CHECK_LEVEL": str(get_start_depth("nginx", env))}
    return status or _run_server_agent("status", env, out)


if __name__ == "__main__":
    run(main)
