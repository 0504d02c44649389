"""The actions for the copies of a service's directories: a forced takeover, and files that were set aside. Pure."""

from collections.abc import Iterator

from standfast.console.pages.actions.action import Action, ActionField, Values
from standfast.console.pages.badges import label_service
from standfast.wire.control.protocol import ServiceStatus
from standfast.wire.directories import SET_ASIDE


def iter_directory_actions(service: ServiceStatus, values: Values) -> Iterator[Action]:
    """Yield the actions that the states of a service's directories allow."""
    yield from _iter_forced_takeover(service, values.get("node", ""))
    batches = {
        part.name: f"{part.name}: {part.detail}"
        for state in service.resources
        if state.resource.startswith(SET_ASIDE)
        for part in state.parts
    }
    if not batches:
        return
    fields = (ActionField(name="id", label="Files", choices=batches, is_required=True),)
    command = ("standfast", "directory", "set-aside", values.get("id") or next(iter(batches)))
    label = label_service(service.name)
    yield Action(
        key="restore-files",
        name=service.name,
        verb="Restore files",
        title=f"Restore files of {label} that were set aside",
        arguments=(*command, "--restore"),
        fields=fields,
        notes=("No file is replaced. One whose name is in use gets a suffix.",),
    )
    yield Action(
        key="drop-files",
        name=service.name,
        verb="Drop files",
        title=f"Drop files of {label} that were set aside",
        arguments=(*command, "--drop"),
        fields=fields,
        acknowledgement="I understand that these files may exist nowhere else, and will be deleted",
        is_grave=True,
    )


def _iter_forced_takeover(service: ServiceStatus, node: str) -> Iterator[Action]:
    """Yield the takeover if the service waits because one of its directories has no usable copy."""
    nodes = {
        part.name: part.name
        for state in service.resources
        if state.resource.startswith("directory:") and all(part.has_failed for part in state.parts)
        for part in state.parts
        if part.state != "offline"
    }
    if nodes and service.owner is None:
        label = label_service(service.name)
        yield Action(
            key="promote",
            name=service.name,
            verb="Force takeover",
            title=f"Let {label} start from an older copy",
            arguments=("standfast", "directory", "promote", label, node or next(iter(nodes)), "--force"),
            fields=(ActionField(name="node", label="Node", choices=nodes, is_required=True),),
            notes=("The other nodes set aside the files that this copy lacks.",),
            acknowledgement=f"I accept that the files on {node} may be old or incomplete",
            is_grave=True,
        )
