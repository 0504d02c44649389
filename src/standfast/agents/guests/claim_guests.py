"""standfast claim-guests: prevents libvirt from starting cluster guests, which may be running on another node.

systemd runs it before libvirt and before libvirt-guests (systemd/libvirtd.service.d and its like). It reads and changes
files only: at that time neither libvirt nor the cluster's daemon has to run.
"""

import sys
from collections.abc import Callable, Iterator
from html import unescape
from pathlib import Path
from uuid import UUID
from xml.etree import ElementTree

from standfast.agents.guests.resumed_guests import RESUMED, remove_from_resume_list
from standfast.command_line.declaration import Command, Invocation
from standfast.command_line.dispatch import run_program
from standfast.conf.syntax.document import Document, Element, walk
from standfast.conf.syntax.parse import BYTES_MAX, parse_or_report
from standfast.wire.paths import PREFIX_VARIABLE, paths_under

PROGRAM = "standfast claim-guests"
DEFINITIONS = "etc/libvirt/*/*.xml"  # named after their guests; not every match is a domain
AUTOSTARTED = "etc/libvirt/*/autostart/*"  # links to the definitions of what libvirt starts with the machine


@Command(
    PROGRAM,
    description="Disables autostart for the guests in cluster.conf and removes them from the resume list of "
    "libvirt-guests. systemd runs this command before libvirt starts.",
    exit_status="0 on success, 1 if libvirt may still start a cluster guest.",
)
def main(args: Invocation) -> int:
    """Claim the cluster's guests and report each change."""
    prefix, status = args.environ.get(PREFIX_VARIABLE, ""), 0
    done: list[str] = []
    try:
        done.extend(disable_guest_autostart(Path(prefix or "/"), Path(paths_under(prefix).cluster_conf)))
    except OSError as failure:
        file = failure.filename or RESUMED
        args.print_error(f"{file}: {failure.strerror}; free disk space, or run as root")
        status = 1
    args.out.writelines(f"{line}\n" for line in done)
    return status


def disable_guest_autostart(root: Path, cluster_conf: Path) -> Iterator[str]:
    """Prevent libvirt from starting the cluster's guests, and yield a message for each. Raises OSError."""
    try:
        with cluster_conf.open("rb") as file:
            is_ours = make_guest_matcher(file.read(BYTES_MAX + 1))
    except FileNotFoundError:
        return
    for link in sorted(root.glob(AUTOSTARTED)):
        if link.is_symlink() and is_ours(name := link.readlink().name.removesuffix(".xml")):
            link.unlink()
            yield f'guest "{name}" is started by the cluster: disabled its libvirt autostart'
    files = (file for file in sorted(root.glob(DEFINITIONS)) if is_ours(file.stem))
    names = {uuid: file.stem for file in files if (uuid := _read_guest_uuid(file))}
    try:
        for uuid in sorted(remove_from_resume_list(names, root / RESUMED), key=names.__getitem__):
            yield f'guest "{names[uuid]}" is started by the cluster: removed it from the libvirt-guests list'
    except FileNotFoundError:
        return


def make_guest_matcher(data: bytes) -> Callable[[str], bool]:
    """Return a predicate for the names of the guests in this cluster.conf.

    If the file is not valid XML, any name that occurs in it matches.
    """
    document = parse_or_report(data)
    if isinstance(document, Document):
        return frozenset(
            name for element in walk(document.root) for name in _list_guest_names(element)
        ).__contains__
    text = unescape(data.decode(errors="replace"))
    return lambda name: name in text


def _list_guest_names(element: Element) -> Iterator[str]:
    if element.name == "vm":
        yield element.get("name") or ""
    elif element.name.endswith(".VirtualDomain"):  # the OCF agent is told the file that defines the guest
        yield Path(element.get("config") or "").stem


def _read_guest_uuid(definition: Path) -> str:
    """Return a guest's UUID as virsh writes it, or "" if libvirt cannot use the definition either."""
    try:
        root = ElementTree.parse(definition).getroot()
        return str(UUID((root.findtext("uuid") or "").strip())) if root.tag == "domain" else ""
    except ElementTree.ParseError, ValueError:
        return ""


if __name__ == "__main__":
    sys.exit(run_program(PROGRAM))
