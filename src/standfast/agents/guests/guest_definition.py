"""Reads a guest's disks from its libvirt XML, and finds outdated images. Source: libvirt's "Domain XML format"."""

from collections.abc import Iterable, Mapping
from os.path import realpath
from xml.etree import ElementTree

from standfast.agents.contract import Exit, OperationError
from standfast.agents.guests.libvirt_guest import PACKAGE, build_virsh_command, get_guest_name
from standfast.agents.programs import run_program, summarize_failure
from standfast.wire.guest_disks import DiskImage, GuestDisks

UPDATE_REMEDY = "update the guest's definition"


def fetch_definition(env: Mapping[str, str], limit_s: float) -> ElementTree.Element:
    """Return libvirt's XML of the guest as it runs, or else as it is defined. Raises OperationError."""
    done = run_program(
        build_virsh_command(env, "dumpxml", get_guest_name(env)), package=PACKAGE, limit_s=limit_s
    )
    try:
        return ElementTree.fromstring(done.stdout)
    except ElementTree.ParseError:
        raise OperationError(
            Exit.GENERIC, f"cannot read the guest's definition: {summarize_failure(done)}"
        ) from None


def parse_disks(domain: ElementTree.Element) -> GuestDisks:
    """Return the disks that keep the guest's writes, with their backing files as the outdated images."""
    current, backing = list[DiskImage](), list[DiskImage]()
    for disk in domain.iterfind("devices/disk"):
        is_persistent = disk.find("readonly") is None and disk.find("transient") is None
        target = disk.find("target")
        if target is None or not is_persistent or disk.get("device") in {"cdrom", "floppy"}:
            continue
        layer, images = disk, current
        while (source := layer.find("source")) is not None:
            parts = map(source.get, ("file", "dev", "pool", "volume", "protocol", "name"))
            images.append(DiskImage(target.get("dev", ""), ":".join(filter(None, parts))))
            if (below := layer.find("backingStore")) is None:
                break
            layer, images = below, backing
    name = domain.findtext("name", "").strip()
    return GuestDisks(guest=name, current=tuple(sorted(current)), outdated=tuple(backing))


def describe_outdated_image(domain: ElementTree.Element, known: Iterable[GuestDisks]) -> str:
    """Return why a start from this definition would lose writes, or ""."""
    defined = parse_disks(domain)
    sources = {image.source for image in defined.current}
    for disks in (disks for disks in known if disks.guest == defined.guest):
        latest = {image.target: image.source for image in disks.current}
        for image in disks.outdated:
            if image.source in sources and realpath(image.source) != realpath(latest[image.target]):
                return f"the image {image.source} is outdated: the guest last wrote to {latest[image.target]}"
    return ""
