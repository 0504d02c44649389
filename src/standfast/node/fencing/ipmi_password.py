"""Keeps a BMC's password off ipmitool's command line, where fence_ipmilan would put it for every local user to read.

The agent gets no password, and runs bin/ipmitool, which has ipmitool take it from the environment. Only root can read that.
"""

import os
import re
from pathlib import Path

from standfast.conf.model import Arguments
from standfast.fencing.metadata import AgentMetadata

WRAPPER = Path(__file__).with_name("bin") / "ipmitool"
_PASSWORD_KEYS = ("passwd", "password")


def move_password_to_environment(
    arguments: Arguments, metadata: AgentMetadata
) -> tuple[Arguments, Arguments]:
    """Return an agent's translated arguments, and the variables that it needs in addition.

    Nothing changes for other agents, for a site's own ipmitool, or with sudo, which clears the environment.
    """
    parameter = metadata.find_parameter("ipmitool_path")
    passwords = [value for key, value in arguments if key in _PASSWORD_KEYS]
    if (
        parameter is None
        or not passwords
        or any(key in {parameter.name, "sudo", "use_sudo"} for key, _ in arguments)
    ):
        return arguments, ()
    ipmitool = parameter.default or "/usr/bin/ipmitool"
    # The agent splits the path at white space, and has the better message if ipmitool is missing.
    if (
        not os.access(ipmitool, os.X_OK)
        or not os.access(WRAPPER, os.X_OK)
        or re.search(r"[\s'\"\\]", str(WRAPPER))
    ):
        return arguments, ()
    password = re.sub(r'^"(.*)"$', r"\1", passwords[-1].rstrip())  # as the agent reads its input
    kept = (pair for pair in arguments if pair[0] not in _PASSWORD_KEYS)
    return (*kept, (parameter.name, str(WRAPPER))), (
        ("STANDFAST_IPMITOOL", ipmitool),
        ("IPMITOOL_PASSWORD", password),
    )
