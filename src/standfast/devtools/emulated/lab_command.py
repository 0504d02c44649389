"""`./run lab`: operates a lab of diskless nodes, and passes the commands for any other lab to `standfast lab`."""

import argparse
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec import json

from standfast.boot.node_ssh import UNREACHED
from standfast.boot.site.paths import boot_paths_under
from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.emulated import boot_site, image_builder
from standfast.devtools.emulated.diskless_lab import CLIENT, DisklessLab, DisklessLabStatus, is_diskless_lab
from standfast.devtools.emulated.kernel_package import get_cache_directory
from standfast.errors import StandfastError
from standfast.lab import remote_command, starting
from standfast.lab.client_protocol import PowerState
from standfast.lab.layout import CORE, LabPaths, default_directory
from standfast.text import align_columns

PROGRAM = "./run lab"
NODES_MAX = 8
_KEPT_VARIABLES = ("TERM", "COLORTERM", "LANG", "LC_ALL", "LC_CTYPE", "NO_COLOR")
_SHELL = ("bash", "--norc", "--noprofile", "-i")
_PROMPT = r"[\u@\h \W]\$ "
_DESCRIPTION = f"""\
A lab of diskless nodes. Its machines are the boot server "{CORE}", the emulated nodes vapp1, vapp2 and so on, and
"{CLIENT}", which is outside the cluster."""


def _add_directory_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--dir", type=Path, default=argparse.SUPPRESS, help="the lab's directory, to run several labs at once"
    )


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog=PROGRAM, description=_DESCRIPTION, allow_abbrev=False)
    _add_directory_option(parser)
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")

    def add(name: str, text: str, *operands: str) -> argparse.ArgumentParser:
        command = commands.add_parser(name, help=text, description=text, allow_abbrev=False)
        _add_directory_option(command)
        for operand in operands:
            command.add_argument(operand)
        return command

    up = add("up", "start a boot server, build its image, and boot a cluster with a web server")
    up.add_argument("--diskless", action="store_true", required=True, help="select this kind of lab")
    cluster = up.add_mutually_exclusive_group()
    cluster.add_argument(
        "--nodes", type=int, choices=range(1, NODES_MAX + 1), help="the cluster's size (default: 2)"
    )
    cluster.add_argument(
        "--no-cluster", action="store_true", help="stop after the image, and leave three machines powered off"
    )
    up.add_argument(
        "--debian",
        type=int,
        choices=image_builder.DEBIAN_RELEASES,
        help="the Debian release of the image (default: this machine's)",
    )
    up.add_argument(
        "--containers",
        action="store_true",
        help="run the nodes as containers, which boot in seconds but have no firmware or kernel of their own",
    )
    add("status", "show the machines and any cut links").add_argument("--json", action="store_true")
    add("shell", "open a root shell on a machine", "machine")
    add("exec", "run a command on a machine", "machine").add_argument("arguments", nargs=argparse.REMAINDER)
    add("kill", "cut the power of a node or the boot server", "machine")
    add("power-on", "restore the power of a node or the boot server", "machine")
    add("freeze", "pause a node", "node")
    add("thaw", "resume a frozen node", "node")
    add("cut", "cut the link between two nodes, or all links of one", "node").add_argument("other", nargs="?")
    add("heal", "restore all links")
    logs = add("logs", "show the journals that the nodes have sent to the boot server")
    logs.add_argument("node", nargs="?")
    logs.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")
    add(
        "build-image", "run standfast boot image build on the boot server, with access to the package mirrors"
    )
    add("down", "remove the lab's processes, namespaces and files")
    return parser


def find_directory_option(arguments: Sequence[str]) -> Path | None:
    """Return the value of --dir. The command that `exec` runs is not searched."""
    words, operands = iter(arguments), list[str]()
    for word in words:
        if word == "--dir":
            return next(map(Path, words), None)
        if word.startswith("--dir="):
            return Path(word.partition("=")[2])
        operands.append(word)
        if operands[0] == "exec" and len(operands) == 2:
            break
    return None


def render_status(status: DisklessLabStatus) -> str:
    """Return the table of machines, followed by the cut links."""
    rows = [
        (machine.name, machine.power, machine.address, machine.mac or "-", machine.bmc or "-")
        for machine in status.machines
    ]
    lines = align_columns([("MACHINE", "POWER", "ADDRESS", "MAC", "BMC"), *rows])
    if status.cut:
        lines.append(f"The link between {' and '.join(status.cut)} is cut.")
    lines += [f"All links of {name} are cut." for name in status.unplugged]
    return "".join(f"{line}\n" for line in lines)


def _format_program(directory: Path | None) -> str:
    """Return the command that operates the lab in `directory`, or the default lab."""
    return f"{PROGRAM} --dir {shlex.quote(str(directory))}" if directory else PROGRAM


def _make_running_error(directory: Path, option: Path | None = None) -> StandfastError:
    text = f"a lab is already running in {directory}; stop it with: {_format_program(option)} down"
    return StandfastError(text, code="lab-running")


def _start_lab(options: argparse.Namespace, directory: Path) -> int:
    if os.geteuid() != 0:
        raise StandfastError(
            "a diskless lab builds an image, which requires root; use sudo", code="lab-usage"
        )
    if "dir" not in options:
        if starting.is_running(other := LabPaths(directory=default_directory(os.environ, 0))):
            raise _make_running_error(other.directory)
        directory.parent.mkdir(parents=True, exist_ok=True)
    began_s, nodes = time.monotonic(), 0 if options.no_cluster else options.nodes or 2
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with DisklessLab.create(
        Narrator(), directory, nodes, options.debian, containers=options.containers
    ) as lab:
        print(f"\n{render_status(lab.read_status())}")
        lab.site.lab.release()
    hints = [f"shell {CORE}"]
    if nodes:
        hints += ["exec vapp1 clustat", f"exec {CLIENT} curl -s http://{boot_site.ADDRESS}/", "kill vapp1"]
    program = _format_program(options.dir if "dir" in options else None)
    print(f"the lab is up after {time.monotonic() - began_s:.0f} s; try:")
    print(*(f"    {program} {hint}" for hint in (*hints, "down")), sep="\n")
    print("The guide to this lab is docs/start/diskless-cluster.md.")
    return 0


def _run_attached(lab: DisklessLab, command: Sequence[str]) -> int:
    """Run a command on `core` with this process's streams or terminal, and return its exit status."""
    environment = {name: os.environ[name] for name in _KEPT_VARIABLES if name in os.environ}
    status = remote_command.attach(lab.site.core.start, command, environment | {"PS1": _PROMPT}, "/root")
    return status if status >= 0 else 128 - status


def _run_on_machine(lab: DisklessLab, name: str, arguments: Sequence[str]) -> int:
    command = lab.build_command(name, arguments, has_terminal=os.isatty(0) and os.isatty(1))
    status = _run_attached(lab, command)
    if status == UNREACHED and name in lab.site.nodes:
        console = lab.site.lab.rack.get_console_log_path(name)
        hint = f"if {name} did not respond, it may still be booting; see {console}"
        if name in lab.read_status().unplugged:
            hint = f"all links of {name} are cut; run: {PROGRAM} heal"
        print(f"{PROGRAM}: {hint}", file=sys.stderr)
    return status


def _exec(lab: DisklessLab, options: argparse.Namespace) -> int:
    arguments = options.arguments[1:] if options.arguments[:1] == ["--"] else options.arguments
    if not arguments:
        text = f"no command to run on {options.machine}; add one, such as: hostname"
        raise StandfastError(text, code="lab-usage")
    return _run_on_machine(lab, options.machine, arguments)


def _shell(lab: DisklessLab, options: argparse.Namespace) -> int:
    return _run_on_machine(lab, options.machine, () if options.machine in lab.site.nodes else _SHELL)


def _logs(lab: DisklessLab, options: argparse.Namespace) -> int:
    command = ["journalctl", "--no-pager", f"--directory={boot_paths_under('').journals}"]
    if options.node:
        command.append(f"_HOSTNAME={lab.get_node(options.node).name}")
    return _run_attached(lab, [*command, "--follow"] if options.follow else command)


def _print_status(lab: DisklessLab, options: argparse.Namespace) -> None:
    status = lab.read_status()
    if options.json:
        print(json.format(json.encode(status), indent=2).decode())
    else:
        print(render_status(status), end="")


def _cut(lab: DisklessLab, options: argparse.Namespace) -> None:
    if options.other is None:
        lab.unplug(options.node)
    else:
        lab.cut_link(options.node, options.other)


def _build_image(lab: DisklessLab, _options: argparse.Namespace) -> None:
    _require_power(lab, CORE)
    number = lab.site.build_image()
    print(f"to deploy it, run on {CORE}: standfast boot image use {number}, and then standfast boot rollout")


def _require_power(lab: DisklessLab, name: str) -> str:
    if lab.read_power(name) is PowerState.OFF:
        raise StandfastError(f"{name} is off; run: {PROGRAM} power-on {name}", code="lab-off")
    return name


_COMMANDS: dict[str, Callable[[DisklessLab, argparse.Namespace], int | None]] = {
    "status": _print_status,
    "shell": _shell,
    "exec": _exec,
    "kill": lambda lab, options: lab.switch_off(options.machine),
    "power-on": lambda lab, options: lab.switch_on(options.machine),
    "freeze": lambda lab, options: lab.site.lab.freeze(_require_power(lab, lab.get_node(options.node).name)),
    "thaw": lambda lab, options: lab.site.lab.thaw(_require_power(lab, lab.get_node(options.node).name)),
    "cut": _cut,
    "heal": lambda lab, _: lab.heal(),
    "logs": _logs,
    "build-image": _build_image,
    "down": lambda lab, _: lab.site.lab.down(),
}


def _run_command(options: argparse.Namespace, directory: Path) -> int:
    if options.command == "up":
        return _start_lab(options, directory)
    return _COMMANDS[options.command](DisklessLab.attach(Narrator(), directory), options) or 0


def main(arguments: Sequence[str]) -> int:
    """Run one command and return its exit status."""
    # The default is not below /run, which is too small for images and often forbids running programs.
    directory = (find_directory_option(arguments) or get_cache_directory(os.environ) / "lab").absolute()
    is_running = is_diskless_lab(directory) and starting.is_running(LabPaths(directory=directory))
    is_up = "up" in arguments and "exec" not in arguments
    if not is_running and not (is_up and "--diskless" in arguments):
        if is_diskless_lab(directory) and list(arguments) == ["down"]:
            arguments = ["--dir", str(directory), "down"]  # removes the files of a lab that has died
        os.execv(sys.executable, (sys.executable, "-m", "standfast.lab", *arguments))
    try:
        if is_running and is_up and not {"-h", "--help"} & set(arguments):
            raise _make_running_error(directory, find_directory_option(arguments))
        return _run_command(_build_parser().parse_args(arguments), directory)
    except KeyboardInterrupt:
        print(f"{PROGRAM}: interrupted", file=sys.stderr)
        return 128 + signal.SIGINT
    except remote_command.CommandStartError as failure:
        print(f"{PROGRAM}: {failure}", file=sys.stderr)
        return failure.status
    except subprocess.CalledProcessError as failure:
        print(f"{PROGRAM}: {shlex.join(failure.cmd)} failed: {failure.stderr.strip()}", file=sys.stderr)
    except (StandfastError, OSError, subprocess.TimeoutExpired) as failure:
        print(f"{PROGRAM}: {failure}", file=sys.stderr)
    return 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
