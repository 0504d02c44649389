"""Checks the resources of one service in their start order."""

import shutil
from collections.abc import Iterator
from pathlib import Path

from standfast.linux.distribution import suggest_install
from standfast.resources.builtin import DECLARATIONS
from standfast.wire.readiness import (
    FINDINGS_MAX,
    CheckRequest,
    Readiness,
    ReadinessFinding,
    ResourceToCheck,
    ServiceResult,
    ServiceToCheck,
)


class ServiceChecker:
    """Checks the services of one batch."""

    def __init__(self, request: CheckRequest) -> None:
        self._request = request

    def check(self, service: ServiceToCheck) -> ServiceResult:
        """Return whether the service would start on this node."""
        findings = [
            ReadinessFinding(readiness=verdict, resource=f"{one.type}:{one.name}", cause=cause, remedy=remedy)
            for one in service.resources
            for verdict, cause, remedy in self._check_resource(one)
        ]
        findings.sort(key=lambda finding: finding.readiness)
        return ServiceResult(name=service.name, findings=tuple(findings[:FINDINGS_MAX]))

    def _check_resource(self, resource: ResourceToCheck) -> Iterator[tuple[Readiness, str, str]]:
        if file := resource.agent or (resource.get("file") if resource.type == "script" else ""):
            if any(Path(file).is_relative_to(point) for point in self._request.mount_points):
                yield Readiness.UNKNOWN, f"{file} is on a file system that the cluster mounts", ""
            elif not Path(file).exists():
                yield Readiness.NOT_READY, f"{file} is missing", "install it"
        elif (agent := DECLARATIONS.get(resource.type)) and (program := agent.program):
            is_replaced = resource.get(program.unless) or resource.get("server") == "ganesha"
            if not is_replaced and not any(map(shutil.which, program.names)):
                remedy = suggest_install(program.package, "install it: ")
                yield Readiness.NOT_READY, f"{program.names[0]} is not installed", remedy
