"""The samba resource: the file server smbd and, where it is installed, nmbd. Source: smbd(8)."""

import re
import resource
import shlex
import shutil
import signal
from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

from standfast.agents import contract
from standfast.agents.servers.default_sockets_and_pid_files import link_default_path
from standfast.agents.servers.listening import ProtocolProbe
from standfast.agents.servers.server_agent import (
    ServerDefinition,
    build_server_agent,
    create_config_directory,
    create_run_directory,
    find_program,
    get_service_addresses,
    require_existing_file,
    run_syntax_check,
)
from standfast.agents.servers.server_process import Command, find_main_pid, start_server, stop_server
from standfast.agents.servers.unit_environment import (
    ENVIRONMENT_FILES,
    build_rlimit_at_least,
    read_optional_env_files,
)

PACKAGE = "samba"
USUAL = "/etc/samba/smb.conf"
UNITS = ("smbd.service", "smb.service")  # Debian's, Red Hat's
LOGS = "/var/log/samba"

_SYNC_SETTING = re.compile(rb"(?im)^[ \t]*sync[ \t]*always[ \t]*=")
# SMB2 NEGOTIATE ([MS-SMB2], 2.2.3). A connection alone would succeed even if the server hangs.
_NEGOTIATE = bytes.fromhex(
    f"0000006c fe534d42 4000 {'00' * 8} 0100 {'00' * 48} 2400 0400 0100 {'00' * 30} 0202 1002 0003 0203"
)


def choose_safe_defaults(config: bytes) -> dict[str, str]:
    """Return the settings to add to an smb.conf. They become options, which would override the file's own values.

    Few clients ask for a flush, so without `sync always` a power loss would lose the files that they have closed.
    """
    return {} if _SYNC_SETTING.search(config) else {"sync always": "yes"}


def _build_command(env: Mapping[str, str], program: str) -> Command:
    config = require_existing_file(env, "config_file")
    try:
        options = shlex.split(contract.parameter(env, f"{program}_options"))
    except ValueError as error:
        raise contract.OperationError(
            contract.Exit.ARGUMENT, f"{program}_options cannot be read: {error}"
        ) from None
    addresses = get_service_addresses(env)
    directory = create_config_directory(env, "samba")
    own = {"pid directory": str(directory), **choose_safe_defaults(Path(config).read_bytes())}
    if addresses:
        own |= {"interfaces": " ".join(addresses), "bind interfaces only": "yes"}
    create_run_directory("/run/samba", "root")
    if config == USUAL:  # by this file smbcontrol and logrotate find the server
        link_default_path(env, Path(f"/run/samba/{program}.pid"), directory / f"{program}.pid")
    settings = (f"--option={name}={value}" for name, value in own.items())
    words = (find_program(PACKAGE, program), "-F", "--no-process-group", "-s", config, *settings, *options)
    return Command(
        words=words,
        environment=read_optional_env_files(ENVIRONMENT_FILES["samba"]),
        limits=(
            build_rlimit_at_least(resource.RLIMIT_NOFILE, 16384),
            build_rlimit_at_least(resource.RLIMIT_CORE, resource.RLIM_INFINITY),
        ),
        package=PACKAGE,
        logs=(f"{LOGS}/log.{program}",),
    )


def _check_config(env: Mapping[str, str]) -> None:
    config = require_existing_file(env, "config_file")
    run_syntax_check(
        config, ("testparm", "--suppress-prompt", "--skip-logic-checks", config), "samba-common-bin"
    )


_smbd = build_server_agent(
    ServerDefinition(
        type="samba",
        command=lambda env, _out: _build_command(env, "smbd"),
        probe=ProtocolProbe(request=_NEGOTIATE, responses=(b"",)),
        reload_signal=signal.SIGHUP,
        check_config=_check_config,
        units=lambda env: UNITS if contract.parameter(env, "config_file") == USUAL else (),
    )
)


def main(operation: str, env: Mapping[str, str], out: TextIO) -> int:
    """Run one operation of the samba resource and return the exit code for smbd.

    Differs from rgmanager: nmbd is optional, because current clients do not need it.
    """
    status = _smbd(operation, env, out)
    if operation == "start" and status == contract.Exit.SUCCESS and shutil.which("nmbd"):
        names = contract.build_helper_environment(env, "nmbd")
        try:
            if find_main_pid(names) is None:
                start_server(names, _build_command(env, "nmbd"), out, lambda: True, within_s=1)
        except contract.OperationError as failure:
            contract.warn(out, f"{contract.get_instance_name(env)} continues without nmbd: {failure}")
    if operation == "stop":
        stop_server(contract.build_helper_environment(env, "nmbd"), out)
    return status


if __name__ == "__main__":
    contract.run(main)
