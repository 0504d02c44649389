"""Declarations of the built-in agents for programs, containers, virtual machines, routes and load balancers.

Of these types, only vm existed in RHCS.
"""

from collections.abc import Mapping
from ipaddress import ip_address, ip_network

from msgspec.structs import replace

from standfast.conf.service_attributes import SERVICE_ATTRIBUTES
from standfast.resources.agent import Action, Parameter
from standfast.resources.builtin_balancer import LVS, LVS_SYNC
from standfast.resources.declaration import (
    KILL,
    RELOAD_ACTION,
    RESPONSE_CHECK,
    SERVICE_PARAMETERS,
    SHUTDOWN_WAIT,
    AgentDeclaration,
    RequiredProgram,
    declare_actions,
    declare_boolean_parameter,
    declare_name_parameter,
)
from standfast.resources.endpoint import ENDPOINT
from standfast.resources.pointer import POINTER
from standfast.resources.value_rules import (
    OPTIONAL_WORDS,
    PATH,
    UNIT,
    WAIT,
    ParameterRole,
    Rule,
    check_command,
    declare_server_rules,
    expect_number,
    expect_pattern,
    make_choice_rule,
    make_identity_parameter_rule,
    make_predicate_check,
    make_seconds_rule,
    require_for_start,
)

_ADDRESS = make_predicate_check(ip_address, "an IP address")


def _check_route_destination(name: str, text: str, values: Mapping[str, str]) -> str:
    try:
        if text != "default":
            ip_network(text)
    except ValueError as error:
        return f'{name} "{text}" is not a network: {error}; write one, or "default"'
    if not (values.get("gateway") or values.get("device")):
        return 'route needs a gateway or a device; add one, such as gateway="10.1.4.1"'
    return ""


_COMMAND = Parameter(
    "command", "Absolute path and arguments; quoting is supported, but no shell is used", required=True
)
PROCESS = AgentDeclaration(
    type="process",
    module="servers.process",
    shortdesc="A foreground process, restarted when it exits",
    parameters=(
        declare_name_parameter("A name for the process", unique=True),
        _COMMAND,
        Parameter("user", "User to run as (default: root)"),
        Parameter("directory", "Working directory (default: /)"),
        Parameter("environment", "Environment variables as NAME=VALUE, with shell quoting"),
        Parameter(
            "environment_file",
            "A file with a NAME=VALUE on each line, which overrides environment; use it for secrets",
        ),
        Parameter(
            "limits", "Resource limits as NAME=LIMIT or NAME=SOFT:HARD, such as nofile=65536 core=unlimited"
        ),
        Parameter("umask", "The file mode creation mask, in octal; 022 if not set"),
        Parameter(
            "startup_wait",
            "Seconds the process must stay up for the start to succeed",
            reconfig=True,
            default="0",
            content="integer",
        ),
        SHUTDOWN_WAIT,
        KILL,
        Parameter("stop_signal", "Signal that stops the process", reconfig=True, default="TERM"),
        Parameter(
            "reload_signal", "Signal that makes the process reread its files, such as HUP", reconfig=True
        ),
    ),
    actions=(*declare_actions(0, 0, (0, 10, 10)), RELOAD_ACTION),
    maxinstances=1,
    rules={
        "command": require_for_start(check_command),
        "startup_wait": make_seconds_rule(ParameterRole.START),
        "shutdown_wait": WAIT,
        "environment_file": Rule(ParameterRole.START, PATH),
        "umask": Rule(ParameterRole.START, expect_pattern("0?[0-7]{1,3}", "an octal mask, such as 027")),
    },
)

HOOK = AgentDeclaration(
    type="hook",
    module="servers.hook",
    main_parameters=("after_start", "before_stop", "user"),
    shortdesc="Commands with a deadline that run after the service starts and before it stops",
    parameters=(
        declare_name_parameter("A name for the hook", unique=True),
        Parameter(
            "after_start",
            "Absolute path and arguments; no shell is used. Each monitor repeats it until it succeeds",
            reconfig=True,
        ),
        Parameter("before_stop", "Absolute path and arguments; no shell is used", reconfig=True),
        Parameter(
            "deadline",
            "Seconds after which a command is killed and the service goes on",
            reconfig=True,
            default="5",
            content="integer",
        ),
        Parameter("user", "User to run as (default: root)", reconfig=True),
    ),
    actions=declare_actions(0, 0, (0, 10, 20)),
    maxinstances=1,
    rules={
        "after_start": Rule(ParameterRole.START, check_command),
        "before_stop": Rule(ParameterRole.START, check_command),
        "deadline": make_seconds_rule(ParameterRole.TUNING, 600, lowest=1),
    },
    is_overridable=True,
)

CRON = AgentDeclaration(
    type="cron",
    module="servers.cron",
    shortdesc="A scheduled job that runs only on the service's owner",
    parameters=(
        declare_name_parameter("A name for the job", unique=True),
        Parameter("schedule", "Schedule in crontab syntax, such as 0 2 * * * or @daily", required=True),
        _COMMAND,
        Parameter(
            "path",
            "Not needed; a directory for a copy of the job's state, which the previous release reads",
            inherit="mountpoint",
        ),
        Parameter("user", "User to run as (default: root)"),
        Parameter(
            "interrupted",
            "again or skip: whether to repeat a run interrupted by a node failure or a stop",
            default="again",
        ),
        Parameter("timezone", "Time zone, such as Europe/Berlin (default: the node's)"),
        SHUTDOWN_WAIT,
        KILL,
    ),
    actions=declare_actions(0, 0, (0, 30, 10)),
    maxinstances=1,
    rules={
        "command": require_for_start(check_command),
        "interrupted": make_choice_rule(ParameterRole.START, "again skip"),
        "path": Rule(ParameterRole.START, PATH),
        "shutdown_wait": WAIT,
    },
    is_overridable=True,
)

SYSTEMD = AgentDeclaration(
    type="systemd",
    module="servers.systemd",
    shortdesc="A systemd unit that only the cluster starts and stops",
    parameters=(
        declare_name_parameter("A name for the resource", unique=True),
        Parameter("unit", "The unit, such as nginx.service", unique=True, required=True),
        SHUTDOWN_WAIT,
        KILL,
    ),
    actions=(*declare_actions(0, 0, (0, 10, 30)), RELOAD_ACTION),
    maxinstances=1,
    rules={"unit": make_identity_parameter_rule(UNIT), "shutdown_wait": WAIT},
)

ROUTE = AgentDeclaration(
    type="route",
    module="network.route",
    main_parameters=("gateway", "device"),
    shortdesc="A network route that moves with the service",
    parameters=(
        declare_name_parameter("A name for the route", unique=True),
        Parameter("destination", "The network, such as 192.168.7.0/24, or default", required=True),
        Parameter("gateway", "Address of the next hop"),
        Parameter("device", "Outgoing interface"),
        Parameter("source", "Preferred source address"),
        Parameter("table", "The routing table", default="main"),
        Parameter("metric", "Route metric; the lowest is preferred", content="integer"),
    ),
    actions=declare_actions(20, 20, (0, 20, 10), recover=30),
    maxinstances=1,
    rules={
        "destination": make_identity_parameter_rule(_check_route_destination),
        "gateway": Rule(ParameterRole.IDENTITY, _ADDRESS),
        "source": Rule(ParameterRole.IDENTITY, _ADDRESS),
        "device": Rule(
            ParameterRole.IDENTITY, expect_pattern(r"(?!-)\S+", "an interface name; see: ip link")
        ),
        "table": Rule(
            ParameterRole.IDENTITY,
            expect_pattern(r"\w[\w-]*", "a routing table; see: ip route show table all"),
        ),
        "metric": Rule(ParameterRole.IDENTITY, expect_number(2**32 - 1)),
    },
)


def _declare_container_agent(kind: str, package: str, shortdesc: str) -> AgentDeclaration:
    return AgentDeclaration(
        type=kind,
        module=f"guests.{kind}",
        shortdesc=shortdesc,
        parameters=(
            declare_name_parameter("The container's name", unique=True),
            Parameter("image", "Image to create the container from at each start", required=True),
            Parameter(
                "run_opts",
                "Additional options for run, such as --publish 80:80 --volume /srv:/srv; --restart and "
                "--rm are ignored",
            ),
            Parameter("run_cmd", "Command to run instead of the image's default"),
            Parameter(
                "monitor_cmd", "Health check command, run inside the container by deep checks", reconfig=True
            ),
            SHUTDOWN_WAIT,
            KILL,
        ),
        actions=declare_actions(0, 0, (0, 10, 30), RESPONSE_CHECK),
        maxinstances=1,
        rules={
            "name": make_identity_parameter_rule(
                expect_pattern(
                    r"[a-zA-Z0-9][a-zA-Z0-9_.-]*", 'a container name; use letters, digits, "_", "." and "-"'
                )
            ),
            "monitor_cmd": OPTIONAL_WORDS,
            **declare_server_rules("run_opts", "run_cmd", needs="image"),
        },
        program=RequiredProgram(package, (kind,)),
    )


PODMAN = _declare_container_agent("podman", "podman", "A Podman container")
DOCKER = _declare_container_agent("docker", "docker.io", "A Docker container")

# The order and the missing defaults are visible in rg_test and stored in the trees of running guests.
_VM_LEADING = {
    **{name: SERVICE_PARAMETERS[name] for name in ("domain", "autostart", "exclusive")},
    **{name: replace(SERVICE_PARAMETERS[name], default=None) for name in ("hardrecovery", "recovery")},
}

VM = AgentDeclaration(
    type="vm",
    module="guests.vm",
    main_parameters=(
        "path",
        "xmlfile",
        "domain",
        "autostart",
        "recovery",
        "exclusive",
        "depend",
        "description",
    ),
    shortdesc="A libvirt virtual machine",
    parameters=(
        declare_name_parameter("The guest's name in libvirt"),
        *_VM_LEADING.values(),
        Parameter(
            "migration_mapping",
            "Migration host names that differ from the node names, as NODE:HOST,NODE:HOST",
            reconfig=True,
        ),
        Parameter(
            "use_virsh", "Without effect: virsh is always used", reconfig=True, default="", content="integer"
        ),
        Parameter("xmlfile", "Domain XML file; the guest's name must match"),
        Parameter("migrate", "Migration mode: live or pause", reconfig=True, default="live"),
        Parameter("migrate_options", "Additional options for virsh migrate", reconfig=True),
        Parameter("tunnelled", "Migrate through libvirt's own connection", reconfig=True, default=""),
        Parameter("path", "Colon-separated directories to search for NAME or NAME.xml"),
        Parameter(
            "snapshot",
            "Shared directory in which to save the guest instead of shutting it down",
            reconfig=True,
            default="",
        ),
        *(
            SERVICE_PARAMETERS[attribute.name]
            for attribute in SERVICE_ATTRIBUTES
            if attribute.is_for_vm and attribute.name not in _VM_LEADING
        ),
        Parameter("status_program", "Command that checks the guest's health", reconfig=True, default=""),
        Parameter("hypervisor", "qemu or xen", default="auto"),
        Parameter("hypervisor_uri", "libvirt connection URI", default="auto"),
        Parameter(
            "migration_uri", "Destination URI; %s is replaced with the host", reconfig=True, default="auto"
        ),
        declare_boolean_parameter(
            "no_kill", "Never force off a guest that does not shut down", default="false"
        ),
    ),
    actions=(
        *declare_actions(300, 120, (0, 30, 10), (10, 60, 20), reconfig=10),
        Action(name="migrate", timeout_s=600),
    ),
    maxinstances=1,
    init_on_add=False,
    destroy_on_delete=False,
    rules={
        "name": make_identity_parameter_rule(
            make_predicate_check(lambda text: text[0] != "-", "a guest name; see: virsh list --all")
        ),
        "status_program": OPTIONAL_WORDS,
        "migrate_options": OPTIONAL_WORDS,
    },
    program=RequiredProgram("libvirt-clients", ("virsh",)),
)

PROGRAMS = (PROCESS, HOOK, ENDPOINT, CRON, SYSTEMD, ROUTE, POINTER, PODMAN, DOCKER, LVS, LVS_SYNC, VM)
"""The agents for programs, containers, virtual machines, routes and load balancers."""
