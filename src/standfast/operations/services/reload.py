"""Makes the servers of a service reread their files, or restarts one resource, wherever the service runs."""

from collections.abc import Iterable

from msgspec import Struct

from standfast.conf.instances import get_configured_name, is_primary
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import extract_status, make_mismatch_error
from standfast.operations.operation import Context
from standfast.operations.services.readiness import find_start_obstacles
from standfast.operations.services.selection import find_unfreeze_command, require_services, select_services
from standfast.operations.services.service_operation import STATUS_S_MAX
from standfast.wire.control.protocol import Failure, GetStatus
from standfast.wire.control.readiness import NodeFinding
from standfast.wire.control.reload import (
    RELOAD_CALL_S_MAX,
    RESTART_CALL_S_MAX,
    ReloadOutcome,
    ReloadServers,
    ResourceReload,
    RestartResource,
    ServersReloaded,
)
from standfast.wire.readiness import FindingKind


class InstanceReload(Struct, frozen=True):
    """The planned or actual reload of a service or a copy. `error` is "" unless it was refused or has failed."""

    service: ServiceName
    node: str
    resources: tuple[ResourceReload, ...]
    error: str


class ReloadService(Struct, frozen=True):
    """Reload a service, one copy, or the running copies of a clone one at a time. `force` skips the readiness check.

    With `restarted`, that resource is restarted instead.
    """

    service: ServiceName
    force: bool = False
    restarted: str = ""

    def plan(self, context: Context) -> tuple[InstanceReload, ...]:
        """Return what would be reloaded. A primary is first, since it may distribute its files. Raises StandfastError."""
        status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
        if status.services is None:
            raise StandfastError(status.unavailable, code="request-failed")
        require_services(status, [self.service])
        owners = {row.owner for row in select_services(status, [self.service]) if row.state == "started"}
        rows = select_services(status, [get_configured_name(self.service)])
        plan = []
        for row in sorted(rows, key=lambda row: row.role != "primary"):
            if row.owner is None or row.owner not in owners or is_primary(row.name):
                continue
            if row.frozen and status.maintenance is None:
                text = f"{row.name} is frozen; first run: {find_unfreeze_command(status, row.name)}"
                raise StandfastError(text, code="request-failed")
            plan.append(_request_reload(context, self._build_call(row.name, row.owner, plan=True)))
            if plan[-1].error:
                raise StandfastError(f"{row.name} on {row.owner}: {plan[-1].error}", code="request-failed")
        if not plan:
            raise StandfastError(
                f"{self.service} is not running; see: standfast status", code="request-failed"
            )
        if self.force:
            return tuple(plan)
        obstacles = find_start_obstacles(context.ask, [self.service], [step.node for step in plan])
        findings = obstacles.get(get_configured_name(self.service), [])
        return tuple(self._refuse_invalid_config(step, findings) for step in plan)

    def execute(self, context: Context, plan: tuple[InstanceReload, ...]) -> tuple[InstanceReload, ...]:
        """Reload the instances up to the first failure, so that a bad file reaches no further copy."""
        results: list[InstanceReload] = []
        action = f"Restarting {self.restarted} of" if self.restarted else "Reloading"
        for step in plan:
            if step.error:
                return (*results, step)
            context.reporter.report(f"{action} {step.service} on {step.node}")
            results.append(_request_reload(context, self._build_call(step.service, step.node, plan=False)))
            if results[-1].error:
                break
        return tuple(results)

    def _build_call(self, instance: ServiceName, node: str, *, plan: bool) -> ReloadServers:
        if self.restarted:
            return RestartResource(service=instance, nodename=node, plan=plan, resource=self.restarted)
        return ReloadServers(service=instance, nodename=node, plan=plan)

    def _refuse_invalid_config(self, step: InstanceReload, findings: Iterable[NodeFinding]) -> InstanceReload:
        """Return a planned step, or its refusal if one of its servers would reject its files or not start again."""
        planned = {
            resource.resource for resource in step.resources if resource.outcome is ReloadOutcome.PLANNED
        }
        for finding in findings:
            if (
                finding.node == step.node
                and finding.resource in planned
                and (self.restarted or finding.kind == FindingKind.INVALID_CONFIG)
            ):
                name = get_configured_name(step.service).removeprefix("service:")
                command = (
                    f"resource restart --force {name} {self.restarted}"
                    if self.restarted
                    else f"service reload --force {name}"
                )
                refused = ResourceReload(
                    finding.resource,
                    ReloadOutcome.FAILED,
                    f"{finding.cause}{finding.remedy and '; '}{finding.remedy}",
                )
                error = f"it keeps running unchanged; fix the cause, or run: standfast {command}"
                return InstanceReload(step.service, step.node, (refused,), error)
        return step


def _request_reload(context: Context, call: ReloadServers) -> InstanceReload:
    answer = context.ask(
        call, timeout_s=RESTART_CALL_S_MAX if isinstance(call, RestartResource) else RELOAD_CALL_S_MAX
    )
    if isinstance(answer, Failure):
        raise StandfastError(answer.text, code=answer.code)
    if not isinstance(answer, ServersReloaded):
        raise make_mismatch_error(answer)
    error = answer.error
    if not error and all(resource.outcome is ReloadOutcome.UNSUPPORTED for resource in answer.resources):
        name = get_configured_name(call.service).removeprefix("service:")
        error = f"none of its resources can be reloaded; restart it with: standfast service restart {name}"
        if any(resource.resource.startswith("process:") for resource in answer.resources):
            error += ", or set reload_signal for a process"
    return InstanceReload(call.service, call.nodename, answer.resources, error)
