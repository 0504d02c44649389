"""standfast resource: adds, changes and removes the resources of a service."""

import re
from collections.abc import Sequence

from standfast.cli.admin.arguments import (
    EDIT_OPTIONS,
    REQUIRED_SETTINGS,
    SERVICE,
    SETTINGS,
    parse_settings,
    run_edit,
    run_removal,
)
from standfast.cli.config.installed_agents import (
    list_resource_agent_kinds,
    query_agent_metadata,
    resolve_agent_name,
)
from standfast.command_line.declaration import Argument, Command, Invocation, Option
from standfast.conf.document import Document
from standfast.conf.edit import resource_edits
from standfast.conf.edit.resource_edits import ResourceSpec
from standfast.conf.edit.service_edits import require_service
from standfast.errors import ConfError
from standfast.resources.ocf_agents import NAME_PARAMETER

PROGRAM = "standfast resource"
_RESOURCE = Argument("<resource>", "TYPE:NAME, or only the name or the type if that is unique in the service")
_ACTION_HELP = (
    'Settings are the parameters that "standfast agent describe" lists, and action settings such as '
    "monitor.interval=10s or start.timeout=5m."
)

Command(PROGRAM)


def parse_resource(args: Invocation, agent: str, words: Sequence[str], service: str = "") -> ResourceSpec:
    """Resolve the agent and parse the settings of a new resource. It is named after its service by default."""
    try:
        kind = resolve_agent_name(agent, list_resource_agent_kinds())
    except ConfError:
        if not args.force or not re.fullmatch(r"[A-Za-z][A-Za-z0-9_.:-]*", agent):
            raise
        kind = agent.replace(":", ".")
    settings = parse_settings(args, words)
    if "ref" in settings or "__id" in settings:
        return ResourceSpec(kind, settings)
    name = (service or args.service).rpartition(":")[2]
    if kind == "systemd":
        name = settings.get("name") or settings.get("unit") or name
        return ResourceSpec(kind, {"name": name, "unit": name, **settings})
    metadata = None if "name" in settings else query_agent_metadata(kind, args.environ)
    if metadata and metadata.primary and metadata.primary.name == "name":
        # If an OCF agent declares `name` itself, the value affects its behaviour.
        key = "__id" if metadata.hints and metadata.primary != NAME_PARAMETER else "name"
        settings = {key: name, **settings}
    return ResourceSpec(kind, settings)


@Command(
    f"{PROGRAM} add",
    SERVICE,
    Argument("<agent>", "A resource agent, such as ip, systemd or ocf:heartbeat:IPaddr2"),
    SETTINGS,
    Option("--parent <resource>", "Nest it in this resource, which then starts first and stops last"),
    *EDIT_OPTIONS,
    description=_ACTION_HELP,
)
def _add_resource(args: Invocation) -> int:
    spec = parse_resource(args, args.agent, args.setting)
    return run_edit(
        args,
        lambda conf: resource_edits.add_resource(
            conf, require_service(conf, args.service), spec, args.parent
        ),
    )


@Command(f"{PROGRAM} set", SERVICE, _RESOURCE, REQUIRED_SETTINGS, *EDIT_OPTIONS, description=_ACTION_HELP)
def _set_resource(args: Invocation) -> int:
    settings = parse_settings(args, args.setting)

    def edit(conf: Document) -> Document:
        resource = resource_edits.require_resource(require_service(conf, args.service), args.resource)
        return resource_edits.set_resource(conf, resource, settings)

    return run_edit(args, edit)


@Command(
    f"{PROGRAM} remove",
    SERVICE,
    _RESOURCE,
    Option("--cascade", "Also remove the resources nested in it"),
    *EDIT_OPTIONS,
)
def _remove_resource(args: Invocation) -> int:
    return run_removal(
        args,
        lambda conf: resource_edits.remove_resource(
            conf, require_service(conf, args.service), args.resource, cascade=args.cascade
        ),
    )
