"""Checks the resources of one service in their start order."""

from collections.abc import Callable, Mapping
from functools import partial

from standfast.agents.contract import Exit, OperationError
from standfast.agents.readiness import databases, guests, network, pointer, programs, servers, storage, units
from standfast.agents.readiness.inspection import Batch, Inspection
from standfast.agents.servers.duplicate_processes import (
    is_in_unit,
    is_service_process,
    list_unmanaged_instances,
)
from standfast.agents.servers.second_instances import RECOGNIZED_TYPES, list_running_programs
from standfast.agents.servers.unit_forwarding import list_running_replaced_units
from standfast.resources.value_rules import ParameterRole
from standfast.this_machine.parameter_rules import find_invalid_values
from standfast.wire.readiness import (
    FACTS_MAX,
    FINDINGS_MAX,
    ResourceToCheck,
    ServiceResult,
    ServiceToCheck,
)

Check = Callable[[Inspection], None]

SOFTWARE_CHECKS: Mapping[str, Check] = {
    "apache": servers.check_apache,
    "cron": programs.check_command,
    "directory": storage.check_copied_directory,
    "mariadb": databases.check_mysql,
    "mysql": databases.check_mysql,
    "named": servers.check_named,
    "nfsclient": storage.check_nfs,
    "nfsexport": storage.check_nfs,
    "nfsserver": storage.check_nfs,
    "nginx": servers.check_nginx,
    "openldap": servers.check_openldap,
    "postgres-8": databases.check_postgres,
    "postgresql-replica": databases.check_postgresql_replica,
    "process": programs.check_command,
    "redis": databases.check_redis,
    "samba": servers.check_samba,
    "script": programs.check_script,
    "tomcat": servers.check_tomcat,
    "tomcat-5": servers.check_tomcat,
    "tomcat-6": servers.check_tomcat,
    "vm": guests.check_virtual_machine,
}
"""The checks that also run on the owner, where a running server hides that it would not start again."""

IDLE_NODE_CHECKS: Mapping[str, Check] = {
    "bind-mount": storage.check_bind_mount,
    "clusterfs": storage.check_file_system,
    "docker": guests.check_container,
    "drbd": storage.check_drbd,
    "drbd-replica": storage.check_drbd,
    "fs": storage.check_file_system,
    "ip": network.check_virtual_ip,
    "iscsi-export": storage.check_iscsi_export,
    "iscsi-import": storage.check_iscsi_import,
    "lvm": storage.check_volume_group,
    "lvs": network.check_load_balancer,
    "lvs-sync": network.check_connection_sync,
    "netfs": storage.check_network_file_system,
    "podman": guests.check_container,
    "pointer": pointer.check_pointer,
    "route": network.check_route,
}
"""The checks that the owner leaves to the agents' monitors, except in the plan of an edit."""

TYPES_WITHOUT_CHECK = frozenset(("endpoint", "hook", "service", "systemd"))
"""The types that need nothing besides their `unit`, whose failure does not prevent a start, or that the copier checks."""


def check_service(batch: Batch, service: ServiceToCheck) -> ServiceResult:
    """Return whether a service would start on this node."""
    check = Inspection(batch, service)
    for resource in service.resources:
        check.resource, known = resource, set(check.listeners)
        _run_check(programs.check_external_agent if resource.agent else _check_builtin_resource, check)
        if resource.type.startswith("ocf."):
            _run_check(databases.check_ocf_database, check)
        if check.is_running_here and (added := check.listeners - known):
            _run_check(partial(network.check_new_ports, listeners=added), check)
        check.earlier.append(resource)
    check.resource = ResourceToCheck(type="", name="")
    if not service.is_active_here:
        _run_check(network.check_ports, check)
    findings = sorted(check.findings.values(), key=lambda finding: finding.rank)
    facts = sorted(check.facts, key=lambda fact: (not fact.must_match_owner, fact))
    return ServiceResult(
        name=service.name,
        findings=tuple(findings[:FINDINGS_MAX]),
        facts=tuple(facts[:FACTS_MAX]),
        listeners=network.list_service_listeners(check) if service.is_active_here else (),
    )


def _run_check(function: Check, check: Inspection) -> None:
    """Run a check. Only an agent's definite refusal is a fault; any other error leaves the result unknown."""
    try:
        function(check)
    except OperationError as error:
        if error.status in {Exit.NOT_INSTALLED, Exit.NOT_CONFIGURED}:
            check.report_error(error)
        else:
            check.report_unknown(str(error))
    except (OSError, ValueError) as error:
        check.report_unknown(f"the check failed: {error}")


def _check_second_instances(check: Inspection) -> None:
    running = check.batch.look_up(list_running_programs)
    env = check.build_agent_environment()
    replaced = list_running_replaced_units(env, check.resource.type.lower())
    for unit in replaced:
        check.report_duplicate(unit, f"systemctl stop {unit}")
    for instance in list_unmanaged_instances(env, running):
        pid, name = instance.pid, instance.name
        if is_in_unit(pid, replaced):
            continue
        if is_service_process(pid):
            remedy = f"stop and disable what starts it; see: systemctl status {pid}"
            check.report_possible_duplicate(f"a systemd unit runs {name}", remedy)
        elif instance.is_certain:
            check.report_duplicate(name, f"kill {pid}")
        else:
            cause = f"{name} runs with the same command line, but another user or directory"
            check.report_possible_duplicate(cause, f"if it is the same server, run: kill {pid}")


def _check_builtin_resource(check: Inspection) -> None:
    kind = check.resource.type.lower()
    for invalid in find_invalid_values(
        kind, {name: value.strip() for name, value in check.resource.parameters}
    ):
        if invalid.role is not ParameterRole.TUNING:
            raise OperationError(Exit.NOT_CONFIGURED, invalid.text)
    if check.get("unit"):
        units.check_unit(check)
    elif check.is_running_elsewhere and kind in RECOGNIZED_TYPES:
        _check_second_instances(check)
    if kind in SOFTWARE_CHECKS:
        SOFTWARE_CHECKS[kind](check)
    elif kind in IDLE_NODE_CHECKS and (check.batch.request.is_proposal or not check.service.is_active_here):
        IDLE_NODE_CHECKS[kind](check)
