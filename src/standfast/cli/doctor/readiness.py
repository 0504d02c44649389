"""Shows in `standfast doctor` what the readiness checker finds on this node."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress

from standfast.cli.doctor.findings import Finding, Grade
from standfast.conf.model import Cluster, walk_resources
from standfast.decoding import from_json
from standfast.errors import UnreachableError
from standfast.linux.programs import build_module_command, try_program
from standfast.operations.daemon_client import ANSWER_S_MAX, DaemonRequestSender, extract_status
from standfast.wire.control.protocol import GetStatus, Status
from standfast.wire.control.readiness import ANSWER_MARGIN_S, CHECK_S_MAX, CheckReadiness, NodeFinding
from standfast.wire.readiness import CHECKER_MODULE, Readiness, ReadinessFinding, ServiceResult

SUBJECT = "services"
# Programs select faults by their subject, which is "packages" for all other resource types.
_FAULT_SUBJECTS = {"lvm": "lvm", "script": "scripts", "iscsi-export": "iscsi", "iscsi-import": "iscsi"}

Results = Mapping[str, Sequence[NodeFinding | ReadinessFinding]]
"""The findings of each service that this node has checked."""


def fetch_daemon_results(ask: DaemonRequestSender, status: Status) -> Results | None:
    """Return the daemon's results, or None if it has none. They are new if this user may request a check."""
    node = next((node.name for node in status.nodes if node.local), "")
    if not status.quorate or not status.synced:
        return None
    with suppress(UnreachableError):
        ask(CheckReadiness(is_for_plan=True, nodes=(node,)), timeout_s=ANSWER_S_MAX)
        status = extract_status(ask(GetStatus(local=True), timeout_s=ANSWER_S_MAX))
    results: dict[str, list[NodeFinding]] = {}
    for row in status.readiness:
        if (findings := [finding for finding in row.findings if finding.node == node]) or node in row.ready:
            results[row.service] = findings
    is_unreported = not status.readiness or any(node in row.unknown for row in status.readiness)
    return None if is_unreported and not results else results


def run_checker(conf_path: str, node: str, environ: Mapping[str, str]) -> Results | None:
    """Check without the daemon; None if that fails. A subprocess builds the request, which needs daemon code."""
    output = ""
    for words in (("standfast.node.offline.readiness", conf_path, node), (CHECKER_MODULE,)):
        done = try_program(
            build_module_command(*words),
            timeout_s=CHECK_S_MAX + ANSWER_MARGIN_S,
            env=environ,
            stdin=output.encode(),
            cwd="/",
        )
        if done is None or done.returncode:
            return None
        output = done.stdout
    results = (from_json(line, ServiceResult, bytes_max=len(line)) for line in output.encode().splitlines())
    return {result.name: result.findings for result in results}


def grade_results(results: Results | None, cluster: Cluster | None) -> Iterator[Finding]:
    """Yield an error for each fault. What is unknown is normal on a standby, unless it comes with a remedy."""
    if results is None:
        yield Finding(Grade.WARNING, SUBJECT, "they were not checked", "run as root: standfast service check")
        return
    named = {service.removeprefix("service:"): results[service] for service in sorted(results)}
    if ready := [name for name, findings in named.items() if not findings]:
        yield Finding(Grade.OK, SUBJECT, f"ready: {', '.join(ready)}")
    yield from _grade_volume_groups(results, cluster) if cluster else ()
    for name, findings in named.items():
        for finding in findings:
            if finding.readiness == Readiness.NOT_READY:
                subject = _FAULT_SUBJECTS.get(finding.resource.partition(":")[0].lower(), "packages")
                yield Finding(Grade.ERROR, subject, f"{name} is not ready: {finding.cause}", finding.remedy)
            elif finding.readiness == Readiness.READY:
                yield Finding(
                    Grade.WARNING, SUBJECT, f"{name} may also run here: {finding.cause}", finding.remedy
                )
            else:
                grade = Grade.WARNING if finding.remedy else Grade.OK
                yield Finding(
                    grade, SUBJECT, f"the readiness of {name} is unknown: {finding.cause}", finding.remedy
                )


def _grade_volume_groups(results: Results, cluster: Cluster) -> Iterator[Finding]:
    """Yield a finding for each volume group that has passed its check."""
    shared = {resource.get("name"): resource for resource in cluster.rm.resources if resource.type == "lvm"}
    groups = {
        shared.get(element.get("ref"), element).get("vg_name") or ""
        for service in cluster.rm.services
        if service.name in results
        if not any(finding.resource.partition(":")[0] in ("", "lvm") for finding in results[service.name])
        for element in walk_resources((service.element,))
        if element.type == "lvm"
    }
    for group in sorted(groups):
        yield Finding(Grade.OK, "lvm", f"volume group {group} is visible on this node")
