"""The subcommands of standfast service that create, change, show and delete service definitions."""

import shlex
from collections.abc import Iterator, Sequence

from msgspec import Struct, to_builtins

from standfast.alerting.service_summary import summarize_services
from standfast.cli.admin.arguments import (
    EDIT_OPTIONS,
    LIST_OPTIONS,
    SERVICE,
    SETTINGS,
    format_settings,
    parse_settings,
    print_listing,
    run_edit,
    run_removal,
)
from standfast.cli.admin.change import read_config
from standfast.cli.admin.effective_values import EFFECTIVE, compute_resource_times, describe_recovery
from standfast.cli.admin.resources import parse_resource, refuse_service_settings
from standfast.cli.config.installed_agents import query_agent_metadata
from standfast.cli.service_state import qualify_service_name
from standfast.command_line.declaration import Argument, Command, Invocation, Option, UsageError
from standfast.conf.edit import service_edits
from standfast.conf.edit.constraint_edits import KINDS
from standfast.conf.edit.element_paths import LocatedElement, iter_located_children, locate_element
from standfast.conf.edit.named_edits import Settings
from standfast.conf.edit.refusals import make_edit_error
from standfast.conf.edit.resource_edits import (
    ResourceSpec,
    find_definition,
    format_resource_id,
    list_resources,
)
from standfast.conf.instances import get_configured_name
from standfast.conf.redact import redact_document
from standfast.conf.syntax.document import Document
from standfast.conf.syntax.element_names import format_resource_type
from standfast.conf.syntax.service_elements import CLONE
from standfast.ids import InstanceKind, ServiceName, get_instance_kind
from standfast.operations.daemon_client import ANSWER_S_MAX, extract_status, make_daemon_client
from standfast.operations.services.selection import find_unfreeze_command, select_services
from standfast.resources.builtin import BUILTIN_AGENTS
from standfast.text import replace_unprintable
from standfast.wire.control.protocol import GetStatus, ServiceStatus
from standfast.wire.health import ServiceCondition

PROGRAM = "standfast service"
_SETTINGS_HELP = (
    '"standfast agent describe service" lists the settings. Setting copies or primaries makes it a clone. '
    "demand.NAME is an amount of a node's capacity.NAME that it needs."
)


class Definition(Struct, frozen=True):
    """An element of a service's definition, with references to shared resources resolved."""

    type: str
    settings: dict[str, str]
    children: list[Definition]


class ServiceSummary(Struct, frozen=True):
    """One row of `service list`. The state is unknown for a file, and without quorum."""

    name: str
    state: str
    nodes: list[str]
    resources: list[str]
    condition: str  # as in `standfast status`


@Command(
    f"{PROGRAM} create",
    SERVICE,
    SETTINGS,
    Option("--resource <agent> [<setting>...]", "Add a resource; repeat the option for each one"),
    *EDIT_OPTIONS,
    description=f"{_SETTINGS_HELP}\n\n  standfast service create web --resource ip address=10.1.4.150 \\\n"
    "      --resource systemd name=nginx",
)
def _create_service(args: Invocation) -> int:
    settings = parse_settings(args, args.setting)
    resources = [parse_resource(args, agent, words) for agent, words in args.resource]
    names = [
        (resource.kind, resource.settings["name"]) for resource in resources if "name" in resource.settings
    ]
    if len(set(names)) < len(names):
        raise UsageError("resources of the same type need different names; add name=NAME to each")

    def edit(conf: Document) -> Document:
        for spec in resources:
            refuse_service_settings(args, spec, "put {}=VALUE before the first --resource")
        _refuse_resource_parameters(args, settings, resources)
        _refuse_misplaced_settings(args, settings, "--resource")
        return service_edits.create_service(conf, args.service, settings, resources)

    return run_edit(args, edit)


@Command(
    f"{PROGRAM} set",
    SERVICE,
    SETTINGS,
    Option("--all", "Change every service; omit <service>"),
    *EDIT_OPTIONS,
    synopsis=("[<options>] <service> <setting>...", "[<options>] --all <setting>..."),
    description=f"{_SETTINGS_HELP}\n\nServices have no cluster-wide defaults, so --all does not apply to those "
    "that are created later.\n\n  standfast service set --all max_restarts=3 restart_expire_time=10m",
)
def _set_service(args: Invocation) -> int:
    settings = parse_settings(args, (args.service, *args.setting) if args.all else args.setting)
    if not settings:
        raise UsageError("give at least one setting, as KEY=VALUE")
    if args.all and "name" in settings:
        raise UsageError("name cannot be set for all services")

    renamed = (
        f"{args.service.rpartition(':')[0] or 'service'}:{settings['name']}" if settings.get("name") else None
    )

    def edit(conf: Document) -> Document:
        if not (args.all or args.force):
            _refuse_existing_parameters(args, settings, service_edits.require_service(conf, args.service))
        _refuse_misplaced_settings(args, settings, "standfast resource add SERVICE")
        if args.all:
            return service_edits.set_all_services(conf, settings)
        return service_edits.set_service(conf, args.service, settings)

    return run_edit(args, edit, service="" if args.all else renamed)


@Command(
    f"{PROGRAM} rename",
    SERVICE,
    Argument("<name>", "The new name"),
    *EDIT_OPTIONS,
    description="Constraints, event filters and the service's own failover domain follow. A running service is restarted; "
    "a disabled or banned one stays so. A frozen one that runs is renamed only with --force, and restarts at its unfreeze.",
)
def _rename_service(args: Invocation) -> int:
    if args.conf_file is None and not args.force:
        _refuse_frozen_service(args)
    return run_edit(
        args, lambda conf: service_edits.rename_service(conf, args.service, args.name), service=args.name
    )


@Command(
    f"{PROGRAM} clone",
    SERVICE,
    SETTINGS,
    *EDIT_OPTIONS,
    description="The settings are copies (default: all), primaries, notify and ordered.",
)
def _clone_service(args: Invocation) -> int:
    settings = parse_settings(args, args.setting)
    return run_edit(args, lambda conf: service_edits.clone_service(conf, args.service, settings))


@Command(f"{PROGRAM} unclone", SERVICE, *EDIT_OPTIONS)
def _unclone_service(args: Invocation) -> int:
    return run_edit(args, lambda conf: service_edits.unclone_service(conf, args.service))


@Command(
    f"{PROGRAM} delete",
    SERVICE,
    Option("--cascade", "Also remove other services' constraints that name it"),
    *EDIT_OPTIONS,
)
def _delete_service(args: Invocation) -> int:
    return run_removal(
        args, lambda conf: service_edits.delete_service(conf, args.service, cascade=args.cascade)
    )


@Command(f"{PROGRAM} list", *LIST_OPTIONS)
def _list_services(args: Invocation) -> int:
    services = service_edits.list_services(read_config(args))
    instances: dict[str, list[ServiceStatus]] = {}
    conditions: dict[str, str] = {}
    if args.conf_file is None:
        status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
        for service_status in status.services or ():
            instances.setdefault(
                get_configured_name(service_status.name).removeprefix("service:"), []
            ).append(service_status)
        conditions = {
            service.name.removeprefix("service:"): service.condition for service in summarize_services(status)
        }
    summaries = [
        ServiceSummary(
            name,
            ",".join(sorted({service.state for service in instances.get(name, ())})) or "unknown",
            sorted({service.owner for service in instances.get(name, ()) if service.owner}),
            [format_resource_id(resource.element) for resource in list_resources(service)],
            conditions.get(name, ServiceCondition.UNKNOWN.value),
        )
        for name, service in services.items()
    ]
    is_terminal = args.out.isatty()  # scripts read the states of clustat
    rows = (
        (
            summary.name,
            summary.condition if is_terminal else summary.state,
            ",".join(summary.nodes) or "-",
            " ".join(map(format_resource_type, summary.resources) if is_terminal else summary.resources),
        )
        for summary in summaries
    )
    return print_listing(
        args,
        summaries,
        [("SERVICE", "STATE", "NODES", "RESOURCES"), *rows],
        if_empty="No services are configured.",
    )


@Command(f"{PROGRAM} show", SERVICE, EFFECTIVE, *LIST_OPTIONS)
def _show_service(args: Invocation) -> int:
    conf = redact_document(original := read_config(args))
    service = service_edits.require_service(conf, args.service)
    top = locate_element(conf, service.parent_path) if service.parent.name == CLONE else service
    definition = _build_definition(conf, top)
    data, lines = to_builtins(definition), list(_render_definition(definition))
    if args.effective or args.is_for_terminal:
        times = data["effective"] = compute_resource_times(
            original, qualify_service_name(args.service), args.environ
        )
        lines += ("", "Timeouts and intervals in force:") if times else ()
        lines += (f"  {name} {format_settings(values)}" for name, values in times.items())
        if recovery := describe_recovery(original, qualify_service_name(args.service)):
            data["effective_recovery"] = recovery
            lines += ("", f"After a failed monitor: {recovery}")
    return print_listing(args, data, ((line,) for line in lines))


def _refuse_misplaced_settings(args: Invocation, settings: Settings, adding: str) -> None:
    """Raise ConfError for a constraint or a resource that is written as a setting. `adding` adds a resource."""
    for key, value in () if args.force else settings.items():
        if key in KINDS:
            remedy = f"standfast constraint add SERVICE {key} {replace_unprintable(value)}"
        elif key in {"avoid", "ban"}:
            remedy = "standfast constraint add SERVICE separate OTHER, or: standfast service ban SERVICE NODE"
        elif key in {"address", "ip", "vip"}:
            remedy = f"{adding} ip address={replace_unprintable(value)}"
        elif key in {"check", "check_url", "healthcheck", "url"}:
            form = "url=" + replace_unprintable(value) if "://" in value else "tcp=HOST:PORT"
            remedy = f"{adding} endpoint {form}"
        elif key in BUILTIN_AGENTS:
            remedy = f"{adding} {key} KEY=VALUE"
        else:
            continue
        if value:
            raise make_edit_error(f"{key} is not a setting of a service; use: {remedy}")


def _refuse_existing_parameters(args: Invocation, settings: Settings, service: LocatedElement) -> None:
    """Raise ConfError if a service is given a parameter that one of its resources has."""
    for key, value in settings.items():
        name = "address" if key in {"ip", "vip"} else key
        found = [resource.element for resource in list_resources(service) if resource.element.get(name)]
        if found and value and key != "name" and not service_edits.is_service_setting(key):
            resource = "RESOURCE" if found[1:] else format_resource_id(found[0])
            command = shlex.join(("standfast", "resource", "set", args.service, resource, f"{name}=VALUE"))
            raise make_edit_error(f"{key} is not a setting of a service; use: {replace_unprintable(command)}")


def _refuse_resource_parameters(
    args: Invocation, settings: Settings, resources: Sequence[ResourceSpec]
) -> None:
    """Raise ConfError if a new service is given a parameter of one of its resources."""
    keys = {key for key in settings if key != "name" and not service_edits.is_service_setting(key)}
    for spec in (
        resources
        if keys and not args.force and get_instance_kind(args.service) is not InstanceKind.VM
        else ()
    ):
        agent = query_agent_metadata(spec.kind, args.environ)
        for parameter in agent.parameters if agent else ():
            if parameter.name in keys:
                raise make_edit_error(
                    f"{parameter.name} is a parameter of {spec.kind}, not of the service; "
                    f"put it after --resource {spec.kind}"
                )


def _build_definition(conf: Document, found: LocatedElement) -> Definition:
    shared = find_definition(conf, found).element
    actions = () if shared is found.element else shared.elements("action")
    children = [Definition(action.name, dict(action.attributes), []) for action in actions]
    children += (
        _build_definition(conf, child) for child in iter_located_children(found.element, found.place)
    )
    return Definition(found.element.name, dict(found.element.attributes) | dict(shared.attributes), children)


def _render_definition(definition: Definition) -> Iterator[str]:
    yield f"{definition.type} {format_settings(definition.settings)}"
    yield from (f"  {line}" for child in definition.children for line in _render_definition(child))


def _refuse_frozen_service(args: Invocation) -> None:
    """Raise ConfError if the service would keep running under a name that is no longer configured."""
    status = extract_status(make_daemon_client(args.environ)(GetStatus(), timeout_s=ANSWER_S_MAX))
    if any(
        service.frozen and service.owner
        for service in select_services(status, [qualify_service_name(args.service)])
    ):
        remedy = find_unfreeze_command(status, ServiceName(qualify_service_name(args.service)))
        raise make_edit_error(f"{args.service} is frozen, and a rename must restart it; run first: {remedy}")
