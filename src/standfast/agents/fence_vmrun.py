"""fence_vmrun: powers virtual machines of VMware Server, Workstation, Player and Fusion by their command vmrun.

vmrun takes its password on the command line and in no other way, so every user of the machine that runs it can see it.
Prefer fence_esxi where the host has that interface.
"""

import shutil
import subprocess
from functools import partial

from standfast.agents.fence import fence_agent
from standfast.agents.fence.fence_login import ADDRESS, PASSWORD, PASSWORD_SCRIPT, USERNAME, resolve_password
from standfast.agents.fence.fence_power import POWER_ACTIONS, Power, perform_power_action
from standfast.linux.programs import run_program

OUTPUT_CHARS_MAX = 300  # limit on quoted vmrun output
LOCAL = frozenset({"ws", "player", "fusion"})  # local products, which need no login
TYPES = frozenset({"server1", "server2", "server", "esx"}) | LOCAL

_PLUG = fence_agent.FenceOption(
    "plug",
    "n",
    "The virtual machine, exactly as `vmrun list` shows it, such as [datastore1] vapp1/vapp1.vmx",
    old=("port", "vmname"),
    required=True,
)
_TYPE = fence_agent.FenceOption(
    "vmware_type", "d", "VMware product: server2, server1, esx, ws, player or fusion", default="server2"
)
_EXEC = fence_agent.FenceOption("exec", "e", "Path of vmrun", default="/usr/bin/vmrun")
_ANSWER = fence_agent.FenceOption(
    "shell_timeout", "x", "Wait X seconds for a response from vmrun", content="second", default="20"
)

AGENT = fence_agent.FenceAgentMetadata(
    name="fence_vmrun",
    shortdesc="Fence agent for VMware Server and Workstation, using vmrun",
    longdesc="fence_vmrun forces a virtual machine off and verifies the result with vmrun list. The password is "
    "on vmrun's command line, where every local user can see it; prefer fence_esxi.",
    options=(
        fence_agent.ACTION,
        ADDRESS,
        USERNAME,
        PASSWORD,
        PASSWORD_SCRIPT,
        _PLUG,
        _TYPE,
        _EXEC,
        _ANSWER,
        fence_agent.DELAY,
        fence_agent.POWER_TIMEOUT,
    ),
    actions=POWER_ACTIONS,
)


class Vmrun:
    """Virtual machines, as vmrun shows them."""

    def __init__(self, options: fence_agent.Options) -> None:
        """Raises FenceError if vmrun is missing or the options are invalid."""
        kind = options[_TYPE.name]
        if kind not in TYPES:
            raise fence_agent.FenceError(f"vmware_type '{kind}' is not one of: {', '.join(sorted(TYPES))}")
        program = shutil.which(options[_EXEC.name])
        if program is None:
            raise fence_agent.FenceError(
                f"{options[_EXEC.name]} was not found; install vmrun, or set exec to its path"
            )
        self._program = program
        self._kind = kind
        self._login = () if kind in LOCAL else _build_login_arguments(kind, options)
        self._secret = resolve_password(options)
        self._answer_s_max = max(1.0, fence_agent.read_seconds_option(options, _ANSWER))

    def power(self, plug: str) -> Power:
        """Return whether the machine runs; one that vmrun does not know at all is an error, not "off"."""
        if plug in self._list_machines("list"):
            return Power.ON
        # VMware Server 1 cannot list stopped machines, so absence from the list must suffice.
        if self._kind in {"server2", "esx", "server"} and plug not in self._list_machines("listRegisteredVM"):
            raise fence_agent.FenceError(f"there is no virtual machine '{plug}'; see: vmrun listRegisteredVM")
        return Power.OFF

    def switch(self, plug: str, wanted: Power) -> None:
        """Start the machine, or force it off; a guest shutdown would not be reliable fencing."""
        words = ("start", plug) if wanted is Power.ON else ("stop", plug, "hard")
        self._run_vmrun(*words)

    def plugs(self) -> tuple[str, ...]:
        """Return all machines that vmrun can name."""
        return self._list_machines("list" if self._kind in LOCAL | {"server1"} else "listRegisteredVM")

    def _list_machines(self, word: str) -> tuple[str, ...]:
        """Run a vmrun list command and return the lines after its header."""
        first, *rest = self._run_vmrun(word).splitlines() or [""]
        if not first.startswith("Total"):
            raise fence_agent.FenceError(f"vmrun {word} did not return a list: {self._redact_output(first)}")
        return tuple(line.strip() for line in rest if line.strip())

    def _run_vmrun(self, *words: str) -> str:
        kind = {"server2": "server"}.get(self._kind, self._kind)
        command = [self._program, "-T", kind, *self._login, *words]
        try:
            told = run_program(command, timeout_s=self._answer_s_max)
        except subprocess.TimeoutExpired:
            raise fence_agent.FenceError(
                f"vmrun {words[0]} did not answer within {self._answer_s_max:.0f} s"
            ) from None
        except OSError as failure:
            raise fence_agent.FenceError(f"{self._program}: {failure.strerror}") from None
        if told.returncode != 0:
            said = " ".join((told.stdout + told.stderr).split())
            text = f": {self._redact_output(said)}" if said else ""
            raise fence_agent.FenceError(f"vmrun {words[0]} returned {told.returncode}{text}")
        return told.stdout

    def _redact_output(self, said: str) -> str:
        shown = said.replace(self._secret, "****") if self._secret else said
        return shown[:OUTPUT_CHARS_MAX]


def _perform_action(action: str, options: fence_agent.Options, streams: fence_agent.Streams) -> int:
    return perform_power_action(Vmrun(options), action, options, streams)


def _build_login_arguments(kind: str, options: fence_agent.Options) -> tuple[str, ...]:
    host, name = options.get(ADDRESS.name), options.get(USERNAME.name)
    if host is None or name is None:
        raise fence_agent.FenceError(f"You have to set ip and username for vmware_type={kind}")
    if kind == "server1":
        host, _, port = host.partition(":")
        return ("-h", host, *(("-P", port) if port else ()), "-u", name, "-p", resolve_password(options))
    url = host if "://" in host else f"https://{host}/sdk"
    return ("-h", url, "-u", name, "-p", resolve_password(options))


main = partial(fence_agent.perform_fencing, AGENT, _perform_action)
run = partial(fence_agent.run_fence_agent, main)


if __name__ == "__main__":
    run()
