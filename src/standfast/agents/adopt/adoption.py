"""The result of `standfast service adopt`: the service, the migration steps and the requirements for other nodes. Pure.

It is passed as JSON from the server's machine to `standfast service adopt --check` on the other nodes.
"""

import shlex
from collections.abc import Iterable, Iterator
from enum import StrEnum
from textwrap import fill
from xml.sax.saxutils import quoteattr

from msgspec import Struct

from standfast.decoding import UnreadableError, from_json

FORMAT = 1
BYTES_MAX = 4 * 1024 * 1024
_WIDTH = 110


class AdoptError(Exception):
    """The command cannot continue; the message includes the remedy."""


class ConfElement(Struct, frozen=True):
    """One element of cluster.conf; attributes without a value are left out."""

    type: str
    attributes: dict[str, str]
    children: tuple[ConfElement, ...] = ()


class StepScope(StrEnum):
    """The machines on which a step is performed."""

    HERE = "here"
    EVERYWHERE = "everywhere"


class MigrationStep(Struct, frozen=True, kw_only=True):
    """One migration step. `commands` are shell commands to run as root."""

    where: StepScope
    text: str
    commands: tuple[str, ...] = ()


class AccountKind(StrEnum):
    """A user or a group. The values are the prefixes of useradd and groupadd."""

    USER = "user"
    GROUP = "group"


class Account(Struct, frozen=True, order=True):
    """A user or group. File ownership on a shared disk depends on its numeric ID."""

    kind: AccountKind
    name: str
    number: int


class RequiredDisk(Struct, frozen=True):
    """A file system that the cluster is to mount. `device` is "" where a node need not see one before the service starts."""

    device: str
    mountpoint: str


class NodeRequirements(Struct, frozen=True, kw_only=True):
    """The requirements that every node must meet.

    `packages` maps names to versions. `files` has the fingerprint of each file in `places`, except those in
    `shared`. `idle_units` must be stopped and disabled; the cluster starts `unit`.
    """

    packages: dict[str, str] = {}
    accounts: tuple[Account, ...] = ()
    places: tuple[str, ...] = ()
    shared: tuple[str, ...] = ()
    files: dict[str, str] = {}
    idle_units: tuple[str, ...] = ()
    unit: str = ""
    disks: tuple[RequiredDisk, ...] = ()
    address: str = ""


class AdoptionPlan(Struct, frozen=True, kw_only=True):
    """The complete result. `server` is the inspected unit, `node` its machine, and `service` the proposed XML.

    `commands` create that service: the arguments of `standfast` for each.
    """

    format: int
    server: str
    node: str
    name: str
    service: str
    notes: tuple[str, ...]
    steps: tuple[MigrationStep, ...]
    needs: NodeRequirements
    commands: tuple[tuple[str, ...], ...] = ()


def parse_adoption_json(data: bytes) -> AdoptionPlan:
    """Read what --json has written; raises UnreadableError."""
    found = from_json(data, AdoptionPlan, bytes_max=BYTES_MAX)
    if found.format != FORMAT:
        raise UnreadableError(f"format {found.format} is from another release")
    return found


def render_element_xml(element: ConfElement) -> str:
    """Return an element as it is written into cluster.conf."""
    return "".join(f"{line}\n" for line in _render_xml_lines(element))


def build_create_commands(service: ConfElement) -> tuple[tuple[str, ...], ...]:
    """Return the arguments of the commands that create a service. It starts only once its nested resources exist."""
    name = service.attributes["name"]
    options = (word for child in service.children for word in ("--resource", *_list_resource_words(child)))
    create = ("service", "create", name, *options)
    nested = tuple(
        (
            "resource",
            "add",
            name,
            *_list_resource_words(child),
            "--parent",
            f"{parent.type}:{parent.attributes['name']}",
        )
        for parent, child in _list_nested_resources(service.children)
    )
    if not nested:
        return (create,)
    return (*create[:3], "autostart=0", *create[3:]), *nested, ("service", "set", name, "autostart=")


def _list_nested_resources(parents: Iterable[ConfElement]) -> Iterator[tuple[ConfElement, ConfElement]]:
    for parent in parents:
        children = [child for child in parent.children if child.type != "action"]
        yield from ((parent, child) for child in children)
        yield from _list_nested_resources(children)


def _list_resource_words(resource: ConfElement) -> Iterator[str]:
    yield resource.type
    yield from (f"{name}={value}" for name, value in resource.attributes.items() if value)
    for action in (child.attributes for child in resource.children if child.type == "action"):
        yield f"monitor.{action['depth']}.interval={action['interval']}"


def render_report(adoption: AdoptionPlan, argv: tuple[str, ...]) -> str:
    """Format an adoption as a readable report; `argv` holds the command's arguments."""
    needs, file = adoption.needs, f"{adoption.name}.json"
    same = (
        ("packages", [f"{name} {version}" for name, version in needs.packages.items()]),
        ("accounts", [f"{account.kind} {account.name} ({account.number})" for account in needs.accounts]),
        ("files", needs.places),
        ("disks", [disk.device for disk in needs.disks if disk.device]),
    )
    steps = (
        MigrationStep(
            where=StepScope.HERE,
            text="save the results while the server is still running",
            commands=(f"standfast service adopt {shlex.join(argv)} --json >{file}",),
        ),
        *adoption.steps,
        MigrationStep(
            where=StepScope.EVERYWHERE,
            text="copy that file there and check what is still missing",
            commands=(f"standfast service adopt --check {file}",),
        ),
        MigrationStep(
            where=StepScope.HERE,
            text="create the service",
            commands=tuple(shlex.join(("standfast", *command)) for command in adoption.commands),
        ),
    )
    lines = [f"Proposed service for {adoption.server} on {adoption.node}:", "", adoption.service]
    if adoption.notes:
        lines += ["Notes:", *(_wrap_paragraph("  - ", note) for note in adoption.notes), ""]
    lines.append("Must be identical on every node:")
    lines += [_wrap_paragraph(f"  {what:<10}", ", ".join(items)) for what, items in same if items]
    lines += ["", "Next steps (nothing was changed):"]
    for number, step in enumerate(steps, 1):
        where = f"On {adoption.node}" if step.where is StepScope.HERE else "On every node"
        lines.append(_wrap_paragraph(f"  {number}. ", f"{where}, {step.text}{':' if step.commands else '.'}"))
        lines += [f"       {command}" for command in step.commands]
    lines += [
        "",
        "To create the service now, without a shared disk, add --create.",
    ]
    return "".join(f"{line}\n" for line in lines)


def _wrap_paragraph(first: str, text: str) -> str:
    rest = " " * len(first)
    return fill(
        text,
        _WIDTH,
        initial_indent=first,
        subsequent_indent=rest,
        break_long_words=False,
        break_on_hyphens=False,
    )


def _render_xml_lines(element: ConfElement) -> Iterator[str]:
    attributes = "".join(f" {name}={quoteattr(value)}" for name, value in element.attributes.items() if value)
    if not element.children:
        yield f"<{element.type}{attributes}/>"
        return
    yield f"<{element.type}{attributes}>"
    yield from (f"  {line}" for child in element.children for line in _render_xml_lines(child))
    yield f"</{element.type}>"
