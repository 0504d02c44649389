"""Login options of fence devices, and password retrieval.

The daemon resolves `passwd_file` and `passwd_script` itself; this module serves manual runs. The password
script is run without a shell.
"""

import shlex
import subprocess

from standfast.agents.fence.fence_agent import FenceError, FenceOption, Options
from standfast.linux.programs import run_program

SCRIPT_S_MAX = 10  # timeout of the password script

ADDRESS = FenceOption("ip", "a", "IP address or hostname of fencing device", old=("ipaddr", "server"))
USERNAME = FenceOption("username", "l", "Login name", old=("login",))
PASSWORD = FenceOption("password", "p", "Login password", old=("passwd",))
PASSWORD_SCRIPT = FenceOption(
    "password_script", "S", "Program that prints the login password", old=("passwd_script",)
)


def resolve_password(options: Options) -> str:
    """Return the password, or "" if none is given. Raises FenceError."""
    script = options.get(PASSWORD_SCRIPT.name)
    if script is None:
        return options.get(PASSWORD.name, "")
    try:
        told = run_program(shlex.split(script), timeout_s=SCRIPT_S_MAX)
        told.check_returncode()
    except (OSError, ValueError, subprocess.SubprocessError) as failure:
        raise FenceError(f"the password script failed ({type(failure).__name__})") from None
    return told.stdout.rstrip()
