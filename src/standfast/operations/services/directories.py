"""Decisions about the copies of `directory` resources: a forced takeover, and the fate of files that were set aside."""

from msgspec import Struct

from standfast.errors import StandfastError
from standfast.linux.copier_client import call_copier
from standfast.operations.daemon_client import extract_status, request_change
from standfast.operations.operation import Context
from standfast.operations.services.service_operation import STATUS_S_MAX
from standfast.wire.control.protocol import GetStatus, ServiceStatus
from standfast.wire.control.replicas import ChangeReplica, ReplicaAction
from standfast.wire.directories import SET_ASIDE, CopierAction, CopierCall
from standfast.wire.paths import PREFIX_VARIABLE


class SetAsideFiles(Struct, frozen=True, kw_only=True):
    """The files that one pass has set aside on a node."""

    id: str
    service: str
    path: str
    node: str
    contents: str  # their number and size


class ForceDirectories(Struct, frozen=True, kw_only=True):
    """Declare a node's copies the data of a service that waits for a newer one."""

    service: str
    node: str
    force: bool

    def plan(self, context: Context) -> tuple[str, ...]:
        """Return what is wrong with each copy that the node has. Raises StandfastError."""
        name = self._qualify_name()
        row = next((row for row in _fetch_services(context) if row.name == name), None)
        states = [
            state for state in (row.resources if row else ()) if state.resource.startswith("directory:")
        ]
        if row is None or not states:
            raise StandfastError(
                f'there is no service "{self.service}" with a directory; see: standfast status',
                code="request-failed",
            )
        if row.owner is not None:
            raise StandfastError(
                f"{self.service} runs on {row.owner}; use: standfast service move", code="request-failed"
            )
        copies = [(state, part) for state in states for part in state.parts if part.name == self.node]
        if not copies or any(part.state == "offline" for _, part in copies):
            raise StandfastError(
                f'no node "{self.node}" with a copy is online; see: standfast status', code="request-failed"
            )
        faults = tuple(
            f"the copy of {state.resource.partition(':')[2]} on {self.node} {part.detail}"
            for state, part in copies
            if part.state not in ("source", "usable")
        )
        if faults and not self.force and not context.is_dry_run:
            raise StandfastError(f"{faults[0]}; to serve it anyway, add --force", code="request-failed")
        return faults

    def execute(self, context: Context, _plan: tuple[str, ...]) -> str:
        """Make the node the source, and return the daemon's warning or "". Raises StandfastError."""
        call = ChangeReplica(
            action=ReplicaAction.FORCE, service=self._qualify_name(), node=self.node, data_id=""
        )
        return request_change(context.ask, call, context.reporter.warn)

    def _qualify_name(self) -> str:
        return self.service if ":" in self.service else f"service:{self.service}"


class HandleSetAside(Struct, frozen=True, kw_only=True):
    """List what is set aside, or list, restore or drop the files with one `id`."""

    id: str
    action: CopierAction

    def plan(self, context: Context) -> tuple[SetAsideFiles, ...]:
        """Return the sets of files concerned. Raises StandfastError."""
        found = tuple(
            SetAsideFiles(
                id=part.name,
                service=row.name.removeprefix("service:"),
                path=state.resource.removeprefix(SET_ASIDE),
                node=part.state,
                contents=part.detail,
            )
            for row in _fetch_services(context)
            for state in row.resources
            if state.resource.startswith(SET_ASIDE)
            for part in state.parts
            if self.id in ("", part.name)
        )
        if self.id and not found:
            raise StandfastError(
                f'no node that is online has set "{self.id}" aside; see: standfast directory set-aside',
                code="request-failed",
            )
        return found

    def execute(self, context: Context, plan: tuple[SetAsideFiles, ...]) -> tuple[str, ...]:
        """Return the listed files, or those that were restored under another name. Raises StandfastError."""
        names: list[str] = []
        for files in plan if self.id else ():
            call = CopierCall(action=self.action, path=files.path, node=files.node, set_aside=files.id)
            try:
                answer = call_copier(context.environ.get(PREFIX_VARIABLE, ""), call, None)
            except OSError as error:
                raise StandfastError(
                    f"this node's copier cannot be asked: {error.strerror}; run this as root on {files.node}",
                    code="request-failed",
                ) from error
            if answer.error:
                raise StandfastError(answer.error, code="request-failed")
            names += (f"{files.path}/{name}" for name in answer.names)
        return tuple(names)


def _fetch_services(context: Context) -> tuple[ServiceStatus, ...]:
    status = extract_status(context.ask(GetStatus(), timeout_s=STATUS_S_MAX))
    if status.services is None:
        raise StandfastError(status.unavailable, code="request-failed")
    return status.services
