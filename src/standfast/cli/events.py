"""The Python API for event scripts: the triggering event, status queries and service operations.

    from standfast.cli.events import event, notice, service_relocate
    if event["type"] == "node" and event["node_state"] == "down":
        notice(f"{event['node_name']} is gone")

Every operation is an operator request: the cluster may refuse it, and the history records it.
See docs/operate/automation.md.
"""

import json
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NoReturn

from msgspec import Struct

from standfast.cli.service_state import qualify_service_name
from standfast.conf.instances import get_configured_name
from standfast.conf.model import ResourceManager, Service
from standfast.errors import StandfastError
from standfast.ids import ServiceName
from standfast.operations.daemon_client import make_daemon_client
from standfast.wire.agent_calls import STOP_PROCESSING
from standfast.wire.control.protocol import (
    GetStatus,
    OperateService,
    ServiceOperationResult,
    ServiceStatus,
    Status,
)
from standfast.wire.control.status_rows import list_all_rows
from standfast.wire.operations import Code, Operation
from standfast.wire.paths import PREFIX_VARIABLE, paths_under
lazy from standfast.conf.load import load

ANSWER_S_MAX = 30.0  # timeout for status queries; operations have none


class DomainInfo(Struct, frozen=True, kw_only=True):
    """A failover domain; `nodes` are names, those with the best priority first."""

    ordered: bool
    restricted: bool
    nofailback: bool
    nodes: list[str]


def read_event() -> dict[str, Any]:
    """Read the event from standard input. It is empty if the script was started manually."""
    text = "" if sys.stdin is None or sys.stdin.isatty() else sys.stdin.readline()
    found = json.loads(text) if text.strip() else {"type": ""}
    assert isinstance(found, dict), "the event must be a JSON object"
    return found


event = read_event() if os.environ.get("STANDFAST_EVENT") else {"type": ""}
"""The event: `type` is node or service; the other keys are in docs/operate/automation.md."""


def status() -> Status:
    """Return the cluster status. Raises StandfastError if it is unavailable."""
    answer = make_daemon_client(os.environ)(GetStatus(), timeout_s=ANSWER_S_MAX)
    if not isinstance(answer, Status) or answer.services is None:
        text = answer.unavailable if isinstance(answer, Status) else getattr(answer, "text", "no status")
        raise StandfastError(text, code="script-no-status")
    return answer


def nodes_online() -> list[str]:
    """Return the names of the active members that may run services."""
    return [
        node.name
        for node in status().nodes
        if node.manager and not node.drained and not node.manager_stopped and not node.victim
    ]


def service_list() -> list[str]:
    """Return the names of all services."""
    return [service.name for service in status().services or ()]


def service_status(name: str) -> ServiceStatus:
    """Return what is known of a service: state, owner, last_owner, restarts. Raises KeyError for an unknown one."""
    found = {service.name: service for service in list_all_rows(status())}
    return found[ServiceName(qualify_service_name(name))]


def service_property(name: str, attribute: str) -> str:
    """Return a service attribute from the local cluster.conf, such as `recovery`; "" if unset."""
    return _configured(name)[0].element.get(attribute) or ""


def service_domain_info(name: str) -> DomainInfo | None:
    """Return a service's failover domain, None for one that has none."""
    service, rm = _configured(name)
    domain = next((domain for domain in rm.domains if domain.name == service.domain), None)
    if domain is None:
        return None
    members = sorted(domain.members, key=lambda member: (member.priority is None, member.priority))
    return DomainInfo(
        ordered=domain.ordered,
        restricted=domain.restricted,
        nofailback=domain.nofailback,
        nodes=[member.name for member in members],
    )


def service_start(name: str, node: str | Iterable[str] | None = None) -> Code:
    """Start a service and return the result. `node` is the preferred node; of several, the first that is online."""
    if node is None or isinstance(node, str):
        return _operate(Operation.ENABLE, name, node)
    online = {other.lower(): other for other in nodes_online()}
    usable = next((online[other.lower()] for other in node if other.lower() in online), None)
    return Code.NODE_DEAD if usable is None else _operate(Operation.ENABLE, name, usable)


def service_stop(name: str, *, disable: bool = False) -> Code:
    """Stop a service until the next membership change or, with `disable`, until it is enabled."""
    return _operate(Operation.DISABLE if disable else Operation.STOP, name)


def service_relocate(name: str, node: str | None = None) -> Code:
    """Move a service to that node, or to the best other one."""
    return _operate(Operation.RELOCATE, name, node)


def service_migrate(name: str, node: str) -> Code:
    """Live-migrate a virtual machine to `node`."""
    return _operate(Operation.MIGRATE, name, node)


def service_freeze(name: str) -> Code:
    """Freeze a service, so that the cluster stops managing it."""
    return _operate(Operation.FREEZE, name)


def service_unfreeze(name: str) -> Code:
    """Unfreeze a service, so that the cluster manages it again."""
    return _operate(Operation.UNFREEZE, name)


def service_convalesce(name: str) -> Code:
    """Start the parts of a service that a failure has stopped."""
    return _operate(Operation.CONVALESCE, name)


def notice(text: str) -> None:
    """Print a message. The last line that a script prints is recorded in the history."""
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def stop_processing() -> NoReturn:
    """Exit this script and skip the remaining scripts for this event."""
    sys.exit(STOP_PROCESSING)


def _configured(name: str) -> tuple[Service, ResourceManager]:
    """Return the service as it is configured. Raises KeyError for an unknown one, StandfastError without a valid file."""
    path = paths_under(os.environ.get(PREFIX_VARIABLE, "")).cluster_conf
    loaded = load(path, Path(path).read_bytes())
    if loaded.cluster is None:
        raise StandfastError(f"{path} is not valid; see: standfast config check", code="script-no-conf")
    services = {service.name: service for service in loaded.cluster.rm.services}
    return services[get_configured_name(ServiceName(qualify_service_name(name)))], loaded.cluster.rm


def _operate(operation: Operation, name: str, node: str | None = None) -> Code:
    service = ServiceName(qualify_service_name(name))
    answer = make_daemon_client(os.environ)(
        OperateService(operation=operation, service=service, target=node, by_domain=node is None)
    )
    if isinstance(answer, ServiceOperationResult):
        return answer.code
    notice(f"{operation.value} {service}: {getattr(answer, 'text', 'no answer')}")
    return Code.FAIL
