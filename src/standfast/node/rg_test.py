"""rg_test: shows the resource trees of a cluster.conf, and starts, stops or checks them locally without a cluster."""

import asyncio
import logging
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import TextIO

from msgspec import Struct

from standfast.command_line.rhcs import render_rhcs_help
from standfast.conf.load import load_services
from standfast.conf.model import Cluster, EventScript, FailoverDomain
from standfast.conf.syntax.parse import BYTES_MAX
from standfast.errors import UnreachableError
from standfast.linux.command_wrapper import run_cli_main
from standfast.linux.programs import FULL_PATH
from standfast.messages.instance_names import shorten_names
from standfast.messages.overrides import describe_forced_start
from standfast.node.agents.installed_agents import (
    InstalledAgents,
    add_ocf_agents,
    find_agents,
    find_agents_preferring_directory,
)
from standfast.node.files.log import configure_logging
from standfast.node.offline.operation import AgentContext, run_offline_operation
from standfast.node.offline.start_guard import find_conflict
from standfast.node.startstop.daemon_call import fetch_daemon_status
from standfast.resources.agent_call import AGENT_DIRECTORY, AgentOperation
from standfast.resources.listing import render_agent_rules, render_all_trees, render_resources, render_section
from standfast.resources.resource import ResourceNode, ServiceTrees, iter_subtree
from standfast.resources.rg_test_delta import Resources, render_changes
from standfast.resources.rg_test_operation import begin_test_operation, list_planned_calls
from standfast.resources.tree import build_trees, load_resources
from standfast.this_machine.node_settings import find_node_name
from standfast.wire.control.protocol import Status
from standfast.wire.paths import PREFIX_VARIABLE, Paths, paths_under

PROGRAM = "rg_test"
FAILED = 255


_MESSAGES = {
    AgentOperation.START: ("Starting {}...", "Start of {} complete", "Failed to start {}", FAILED),
    AgentOperation.STOP: ("Stopping {}...", "Stop of {} complete", "", FAILED),
    AgentOperation.STATUS: (
        "Checking status of {}...",
        "Status of {} is good",
        "Status check of {} failed",
        1,
    ),
}


class _CommandError(Exception):
    """An unusable file or a refused operation; the text is ready for standard error."""


class _ConfigWithTrees(Struct, frozen=True, kw_only=True):
    cluster: Cluster
    forest: ServiceTrees


def main(
    argv: Sequence[str],
    environ: Mapping[str, str],
    out: TextIO,
    err: TextIO,
    *,
    guarded: Sequence[str] = ("start", "migrate"),
    announce: Callable[[], str] = lambda: "",
    is_brief: bool = False,
) -> int:
    """Run the command and return its exit status. The `guarded` operations are refused for managed resources.

    `announce` is called after those checks and before any agent. It returns a reason to refuse, or "".
    `is_brief` omits the banners, the file's warnings and the name of this program.
    """
    arguments = [word for word in argv if word != "--force"]
    directory: Path | None = None
    if arguments and Path(arguments[0]).is_dir():
        directory = Path(arguments.pop(0)).absolute()
        err.write(f"Using {directory} as resource agent path\n")
    match arguments:
        case ["rules"]:
            err.write("Running in rules mode.\n")
        case ["delta", _, _]:
            err.write("Running in resource tree delta test mode.\n")
        case (
            ["test", _]
            | ["test" | "noop", _, "start" | "stop" | "status", _, _]
            | ["test" | "noop", _, "migrate", _, _, _]
        ):
            err.write("" if is_brief else "Running in test mode.\n")
        case _:
            out.write(render_rhcs_help("rg_test"))
            return 1
    agents = (
        find_agents((Path(AGENT_DIRECTORY),))
        if directory is None
        else find_agents_preferring_directory(directory)
    )
    try:
        files = tuple(
            (file, _read_config_file(file)) for file in arguments[1 : 3 if arguments[0] == "delta" else 2]
        )
        for _, data in files:
            agents = add_ocf_agents(agents, data.decode(errors="replace"))
        if len(arguments) <= 3:  # a listing; for an operation these lines would bury the result
            out.writelines(
                f"Loading resource rule from {agents.programs[kind].path}\n" for kind in agents.metadata
            )
        err.write("" if is_brief else f"Loaded {len(agents.metadata)} resource rules\n")
        configurations = tuple(
            _load_configuration(file, data, agents, err, is_brief=is_brief) for file, data in files
        )
        if arguments[0] == "test" and len(arguments) > 2 and arguments[2] in guarded:
            prefix = "" if is_brief else f"{PROGRAM}: "
            if "--force" not in argv:
                _refuse_duplicate_start(arguments[2:], configurations[0], agents, environ, prefix)
            elif arguments[2] == "start":
                override = describe_forced_start(":".join(arguments[3:5]))
                err.write(f"{prefix}{override.warning}\n")
        if refusal := announce():
            err.write(f"{refusal}\n")
            return 1
        return _run_subcommand(arguments, configurations, agents, environ, out, is_brief=is_brief)
    except _CommandError as failure:
        err.write(shorten_names(str(failure)) if is_brief else str(failure))
        return 1


def fetch_status_if_running(paths: Paths) -> Status | None:
    """Return the daemon's status, or None if it does not respond."""
    try:
        return fetch_daemon_status(Path(paths.control_socket))
    except UnreachableError, OSError:
        return None


def _refuse_duplicate_start(
    arguments: Sequence[str],
    configuration: _ConfigWithTrees,
    agents: InstalledAgents,
    environ: Mapping[str, str],
    prefix: str,
) -> None:
    """Raise _CommandError if the cluster may run the resource that `arguments` (operation, type, name) would start."""
    operation, kind, name, *_ = arguments
    paths = paths_under(environ.get(PREFIX_VARIABLE, ""))
    status = fetch_status_if_running(paths)
    subtrees = [node for _, node in _find_resources(configuration, kind, name)]
    if conflict := find_conflict(
        subtrees, agents.metadata, paths, status, is_migration=operation == "migrate"
    ):
        raise _CommandError(
            f"{prefix}refusing to {operation} {name}: {conflict}\n"
            f"{prefix}a second copy can corrupt data; if you are certain that there is none, use --force\n"
        )


def _find_resources(
    configuration: _ConfigWithTrees, kind: str, name: str
) -> list[tuple[ResourceNode, ResourceNode]]:
    """Return each occurrence of a resource, preceded by the root of its service."""
    return [
        (tree.root, node)
        for tree in configuration.forest.trees
        if tree.root is not None
        for node in iter_subtree(tree.root)
        if node.type.lower() == kind.lower() and node.name == name
    ]


def _run_subcommand(
    arguments: list[str],
    configurations: Sequence[_ConfigWithTrees],
    agents: InstalledAgents,
    environ: Mapping[str, str],
    out: TextIO,
    *,
    is_brief: bool,
) -> int:
    match arguments:
        case ["delta", _, _]:
            before, after = (_collect_resources(configuration, agents) for configuration in configurations)
            out.write(render_changes(before, after, _map_agent_files(agents)))
            return 0
        case ["test", _]:
            out.write(_render_config_listing(configurations[0], agents))
            return 0
        case [mode, _, operation, kind, name, *target]:
            return _run_operation(
                configurations[0],
                AgentOperation(operation),
                (kind, name, *target),
                AgentContext(
                    agents=agents,
                    prefix=environ.get(PREFIX_VARIABLE, ""),
                    path=environ.get("PATH") or FULL_PATH,
                    nodename=find_node_name(environ),
                ),
                out,
                is_real=mode == "test",
                is_brief=is_brief,
            )
        case _:
            out.write(render_agent_rules(agents.metadata.values(), _map_agent_files(agents)))
            return 0


def _read_config_file(file: str) -> bytes:
    try:
        with Path(file).open("rb") as stream:
            return stream.read(BYTES_MAX + 1)
    except OSError as failure:
        raise _CommandError(f"{file}: {failure.strerror or failure}\nError parsing {file}\n") from failure


def _load_configuration(
    file: str, data: bytes, agents: InstalledAgents, err: TextIO, *, is_brief: bool
) -> _ConfigWithTrees:
    loaded = load_services(file, data, tuple(agents.metadata))
    err.writelines(f"{line}\n" for line in loaded.lines if not is_brief or loaded.cluster is None)
    if loaded.cluster is None:
        # Differs from rgmanager, which exits with 0: a script that validates a file must see the failure.
        raise _CommandError(f"Error parsing {file}\n")
    forest = build_trees(loaded.cluster.rm, agents.metadata)
    findings = (*forest.findings, *(finding for tree in forest.trees for finding in tree.findings))
    err.writelines(f"{file}:{finding.line}: {finding.text}\n" for finding in findings)
    return _ConfigWithTrees(cluster=loaded.cluster, forest=forest)


def _collect_resources(configuration: _ConfigWithTrees, agents: InstalledAgents) -> Resources:
    return Resources(
        load_resources(configuration.cluster.rm, agents.metadata),
        {tree.service: tree for tree in configuration.forest.trees},
    )


def _map_agent_files(agents: InstalledAgents) -> dict[str, str]:
    return {kind: Path(program.path).name for kind, program in agents.programs.items()}


def _render_config_listing(configuration: _ConfigWithTrees, agents: InstalledAgents) -> str:
    definitions = load_resources(configuration.cluster.rm, agents.metadata)
    return (
        render_section("Resources List", render_resources(definitions, _map_agent_files(agents), {}))
        + render_section("Resource Tree", render_all_trees(configuration.forest.trees, {}))
        + render_section("Failover Domains", render_domains(configuration.cluster))
        + render_section("Event Triggers", render_event_scripts(configuration.cluster.rm.events))
    )


def render_event_scripts(scripts: Sequence[EventScript]) -> str:
    """Return a listing of the event scripts in priority order, followed by the daemon's built-in handler."""
    default = EventScript(name="Default", priority=100, file="(built into the daemon)")
    lines: list[str] = []
    for priority, level in groupby((*scripts, default), key=lambda script: script.priority):
        lines.append(f"Event Priority Level {priority}:")
        for script in level:
            lines += [f"  Name: {script.name}", f"    ({script.kind.capitalize() or 'Any'} event)"]
            lines += [f"    {name} = {value}" for name, value in script.conditions]
            lines.append(f"    File: {script.file}" if script.file else "    Inline script")
    return "".join(f"{line}\n" for line in lines)


def render_domains(cluster: Cluster) -> str:
    """Return a paragraph for each failover domain."""
    ids = {node.name: node.nodeid for node in cluster.nodes}
    lines: list[str] = []
    for domain in cluster.rm.domains:
        lines += [f"Failover domain: {domain.name}", f"Flags: {_format_domain_flags(domain)}"]
        lines += [
            f"  Node {member.name} (id {ids.get(member.name, 0)}, priority {member.priority or 0})"
            for member in domain.members
        ]
    return "".join(f"{line}\n" for line in lines)


def _format_domain_flags(domain: FailoverDomain) -> str:
    flags = (
        ("Ordered", domain.ordered),
        ("Restricted", domain.restricted),
        ("No Failback", domain.nofailback),
    )
    return " ".join(name for name, is_set in flags if is_set) or "none"


def _run_operation(
    configuration: _ConfigWithTrees,
    operation: AgentOperation,
    named: Sequence[str],
    context: AgentContext,
    out: TextIO,
    *,
    is_real: bool,
    is_brief: bool,
) -> int:
    """Run an operation on every occurrence of the named resource. Unless `is_real`, only print the agent calls."""
    kind, name, *target = named
    found = _find_resources(configuration, kind, name)
    if not found:
        out.write(f"No resource {name} of type {kind} found\n")
        return 1  # Differs from rgmanager, which exits with 0 although nothing was done
    if operation is AgentOperation.MIGRATE:
        before, after, failed, status = (
            f"Migrating {{}} to {target[0]}...",
            "Migration of {} complete",
            "Migration of {} failed",
            FAILED,
        )
    else:
        before, after, failed, status = _MESSAGES[operation]
    out.write(f"{before.format(name)}\n")
    out.flush()
    if not is_real:
        lines = [
            line for _, node in found for line in list_planned_calls(begin_test_operation(node, operation))
        ]
        out.writelines(f"{line}\n" for line in (*lines, after.format(name)))
        return 0
    results = asyncio.run(run_offline_operation(context, found, operation, target[0] if target else None))
    if not is_brief:  # the log has shown them already
        out.writelines(f"<5> {failure.text}\n" for walked in results for failure in walked.failures)
    if all(walked.ok for walked in results):
        out.write(f"{after.format(name)}\n")
        return 0
    out.write(f"{failed.format(name)}\n" if failed else "")
    return status


def run() -> None:
    """Run rg_test as a program."""
    configure_logging(sys.stderr)
    logging.getLogger().setLevel(logging.WARNING)
    sys.exit(run_cli_main("rg_test", lambda out, err: main(sys.argv[1:], os.environ, out, err)))


if __name__ == "__main__":
    run()
