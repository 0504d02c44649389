"""standfast lab: runs a complete test cluster on this machine."""

import os
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TextIO

from msgspec import json

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option
from standfast.command_line.dispatch import run_program
from standfast.errors import StandfastError
from standfast.lab import console, postgresql, remote_command, starting
from standfast.lab.client_protocol import DaemonAction, DiskState
from standfast.lab.cluster import Lab, LabOptions, wait_until_ready
from standfast.lab.layout import CORE, NODES_MAX, default_directory
from standfast.lab.text import render_status
from standfast.linux.waiting import pause

_FOLLOW_S = 0.1
_KEPT_VARIABLES = ("TERM", "COLORTERM", "LANG", "LC_ALL", "LC_CTYPE", "NO_COLOR")
_SHELL = ("bash", "--norc", "--noprofile", "-i")
_PROMPT = r"[\u@\h \W]\$ "
PROGRAM = "standfast lab"
_NODE = Argument("<node>")
_DISK_ACTIONS = {"fail": DiskState.FAILED, "hang": DiskState.HUNG, "recover": DiskState.HEALTHY}
_NODE_ACTIONS: dict[str, Callable[[Lab, str], object]] = {
    "kill": Lab.kill,
    "freeze": Lab.freeze,
    "thaw": Lab.thaw,
    "power-on": Lab.power_on,
}


@Command(
    PROGRAM,
    Option("--dir <directory>", "The lab's directory, to run several labs at once", convert=Path),
    description="Each node has its own network, files and processes.",
)
def main(options: Invocation) -> int:
    """Run the subcommand and report its errors."""
    directory, err = options.dir or default_directory(os.environ, os.geteuid()), options.err
    try:
        return options.run_subcommand(Lab(directory.absolute()), options.out)
    except remote_command.CommandStartError as failure:
        print(f"standfast lab: {failure}", file=err)
        return failure.status
    except remote_command.MachineLostError as failure:
        print(f"standfast lab: {failure}", file=err)
        return remote_command.LOST_POWER
    except StandfastError as failure:
        print(f"standfast lab: {failure}", file=err)
        return 1
    except KeyboardInterrupt:
        print("standfast lab: interrupted", file=err)
        return 128 + signal.SIGINT
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1


@Command(
    f"{PROGRAM} up",
    Option(
        "--nodes <count>", f"Number of nodes, 1 to {NODES_MAX} (default: 2, or as in --config)", convert=int
    ),
    Option("--config <file>", "The nodes' cluster.conf (default: a generated one)", convert=Path),
    Option("--engine <local|corosync>", "The embedded engine (default), or corosync 3, which requires root"),
    Option("--no-daemons", "Boot the nodes without starting their daemons"),
    Option("--no-namespaces", "Use loopback addresses even if namespaces are available"),
    Option("--disks <count>", "Number of shared disks, /dev/shared1 and so on; requires root", convert=int),
    Option("--watchdogs", "Give each node a simulated watchdog"),
    Option("--console", "Also start a web console that is paired with all nodes"),
    Option(
        "--postgres", "Give each node Debian's PostgreSQL, with a server to adopt on the first; requires root"
    ),
)
def _up(options: Invocation, lab: Lab, out: TextIO) -> int:
    if options.postgres:
        postgresql.require_host_support(isolated=not options.no_namespaces)
    wanted = LabOptions(
        directory=lab.place.directory,
        nodes=options.nodes,
        config=options.config,
        isolated=not options.no_namespaces,
        start_daemons=not options.no_daemons,
        corosync=options.engine == "corosync",
        agents=options.console,
        disks=options.disks or 0,
        watchdogs=options.watchdogs,
        postgresql=options.postgres,
        router=True,
    )
    started = Lab.up(wanted, lambda text: print(text, file=out, flush=True))
    if options.postgres:
        print("creating the PostgreSQL servers", file=out, flush=True)
        postgresql.create_servers(started)
    obstacle = wait_until_ready(started) if wanted.start_daemons else ""
    login = console.start_console(started) if options.console else ""
    started.release()
    if login:
        print(f"the console is ready; open this address in a browser on this machine: {login}", file=out)
    where = f"--dir {options.dir} " if options.dir else ""
    typed = os.environ.get("STANDFAST_LAB_COMMAND", "standfast lab")  # ./run says how it was called
    if obstacle:
        print(
            f"warning: the cluster does not accept requests yet: {obstacle}; see: {typed} {where}logs",
            file=out,
        )
    command = " ".join(postgresql.build_adopt_command(started)) if options.postgres else "standfast status"
    hint = f"{typed} {where}exec {_first_node(started)} {command}"
    print(f"the lab is up in {lab.place.directory}; try: {hint}", file=out)
    return 0


def _first_node(lab: Lab) -> str:
    return lab.layout().machines[0].name


@Command(f"{PROGRAM} status", JSON)
def _status(options: Invocation, lab: Lab, out: TextIO) -> int:
    status = lab.status()
    out.write(
        json.format(json.encode(status), indent=2).decode() + "\n" if options.json else render_status(status)
    )
    return 0


@Command(
    f"{PROGRAM} exec",
    Argument("<node>", f"A node, or {CORE} for the client machine"),
    Argument("[<command>...]", key="arguments"),
    synopsis=["[--dir <directory>] <node> <command>..."],
    raw_after=1,
)
def _exec(options: Invocation, lab: Lab, _out: TextIO) -> int:
    arguments = options.arguments[1:] if options.arguments[:1] == ["--"] else options.arguments
    if not arguments:
        raise StandfastError(
            f"no command to run on {options.node}; add one, such as: clustat", code="lab-usage"
        )
    return _run_interactive(lab, options.node, arguments, {}, None)


@Command(f"{PROGRAM} shell", _NODE)
def _shell(options: Invocation, lab: Lab, _out: TextIO) -> int:
    return _run_interactive(lab, options.node, _SHELL, {"PS1": _PROMPT}, os.environ.get("HOME", "/"))


def _run_interactive(
    lab: Lab, node: str, arguments: Sequence[str], more: dict[str, str], directory: str | None
) -> int:
    kept = {name: os.environ[name] for name in _KEPT_VARIABLES if name in os.environ}
    status = remote_command.attach(lab.node(node).start, arguments, kept | more, directory)
    return status if status >= 0 else 128 - status


@Command(f"{PROGRAM} kill", _NODE)
@Command(f"{PROGRAM} freeze", _NODE)
@Command(f"{PROGRAM} thaw", _NODE)
@Command(f"{PROGRAM} power-on", _NODE)
def _run_power_action(options: Invocation, lab: Lab, _out: TextIO) -> int:
    _NODE_ACTIONS[options.subcommand](lab, options.node)
    return 0


@Command(
    f"{PROGRAM} daemon",
    _NODE,
    Argument(f"<{'|'.join(action.value for action in DaemonAction)}>", key="action"),
)
def _operate_daemon(options: Invocation, lab: Lab, _out: TextIO) -> int:
    lab.operate_daemon(options.node, DaemonAction(options.action))
    return 0


@Command(f"{PROGRAM} cut", Argument("<node>", key="one"), Argument("<node>", key="other"))
def _cut(options: Invocation, lab: Lab, _out: TextIO) -> int:
    lab.cut(options.one, options.other)
    return 0


@Command(
    f"{PROGRAM} disk",
    _NODE,
    Argument(f"<{'|'.join(_DISK_ACTIONS)}>", key="action"),
    Option("--disk <number>", "Only this disk (default: all)", convert=int),
)
def _set_disk_state(options: Invocation, lab: Lab, _out: TextIO) -> int:
    lab.set_disk_state(options.node, _DISK_ACTIONS[options.action], options.disk)
    return 0


@Command(f"{PROGRAM} heal")
def _heal(_options: Invocation, lab: Lab, _out: TextIO) -> int:
    lab.heal()
    return 0


@Command(
    f"{PROGRAM} logs",
    Argument("[<node>]", "Show only this node's log"),
    Option("-f, --follow", "Keep printing new lines"),
)
def _logs(options: Invocation, lab: Lab, out: TextIO) -> int:
    lab.layout()  # raises if no lab is running
    path = lab.place.log(options.node or "all")
    if not path.exists():
        lab.validate_machine_name(options.node or CORE)
        return 0
    with path.open(encoding="utf-8", errors="replace") as file:
        while True:
            running = starting.is_running(lab.place)
            out.writelines(iter(lambda: file.read(65536), ""))
            out.flush()
            if not options.follow or not running:
                return 0
            pause(_FOLLOW_S)


@Command(f"{PROGRAM} down")
def _down(_options: Invocation, lab: Lab, out: TextIO) -> int:
    if starting.is_running(lab.place):
        lab.down()
        return 0
    if starting.remove_leftovers(lab.place):
        print(f"no lab is running in {lab.place.directory}; removed stale files", file=out)
        return 0
    raise lab.build_not_running_error()


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
