"""standfast fence disk: initializes and lists the disks of fence_disk."""

from pathlib import Path
from uuid import uuid4
from xml.sax.saxutils import quoteattr

from msgspec import Struct, json

from standfast.command_line.declaration import JSON, Argument, Command, Invocation, Option, UsageError
from standfast.conf.fencing.self_fencing import FenceDisk, SelfFencingPlan, parse_disks
from standfast.linux.block_device import (
    SBD,
    DirectDisk,
    DiskError,
    find_stable_path,
    inspect_device,
    read_signatures,
    require_suitable_disk,
)
from standfast.linux.child_call import call_in_child
from standfast.linux.fence_disk_io import describe_running_sbd, run_procedures
from standfast.wire.fence_disk_format import CLEAR, SECTORS, Header, Slot, encode_header
from standfast.wire.fence_mailbox import read_disk

Command("standfast fence disk")


class DiskListing(Struct, frozen=True, kw_only=True):
    """The contents of one disk, or the reason why they are unknown."""

    path: str
    uuid: str = ""
    slots: tuple[Slot, ...] = ()
    error: str = ""


@Command(
    "standfast fence disk init",
    Argument("<disks>...", "One to three empty disks that all nodes can reach"),
    Option("--uuid <uuids>", "Use these UUIDs, comma-separated, for example to replace a failed disk"),
)
def _initialize_disks(args: Invocation, *_: object) -> int:
    paths = ",".join(find_stable_path(str(Path(path).absolute())) for path in args.disks)
    try:
        disks = parse_disks(paths, args.uuid or ",".join(str(uuid4()) for _ in args.disks))
    except ValueError as failure:
        raise UsageError(str(failure)) from None
    try:
        _require_empty_disks(disks)
        for disk in disks:
            _format_disk(disk)
            args.print_line(f"Initialized {disk.path}.")
    except DiskError as failure:
        args.print_error(failure)
        return 1
    uuids = ",".join(disk.uuid for disk in disks)
    args.print_line("Add this device to cluster.conf, and to a fence method of each node:")
    args.print_line(
        f'<fencedevice name="disk" agent="fence_disk" devices={quoteattr(paths)} uuids="{uuids}"/>'
    )
    return 0


@Command(
    "standfast fence disk list",
    Argument("<disks>...", "The disks to read"),
    JSON,
    exit_status="0 if every disk is a readable fence disk, otherwise 1.",
)
def _list_disks(args: Invocation, *_: object) -> int:
    procedures = {path: read_disk() for path in args.disks}
    results = call_in_child(lambda: dict(run_procedures(procedures, must_be_writable=False)))
    listings = [
        DiskListing(path=path, error=result)
        if isinstance(result := results[path], str)
        else DiskListing(path=path, uuid=result[0].uuid, slots=result[1])
        for path in args.disks
    ]
    if args.json:
        args.print_line(json.encode(listings).decode())
    for listing in listings:
        if listing.error:
            is_named = args.is_brief and listing.path in listing.error
            args.print_error(listing.error if is_named else f"{listing.path}: {listing.error}")
        elif not args.json:
            args.print_line(f"{listing.path}: UUID {listing.uuid}")
            args.print_line(
                "\n".join(map(_format_slot, listing.slots)) or "  No node has used this disk yet."
            )
    return int(any(listing.error for listing in listings))


def _format_slot(slot: Slot) -> str:
    message = "no message" if slot.command == CLEAR else f"{slot.command} from {slot.sender}"
    use = (
        f"announced for cluster {slot.announcement.cluster!r}" if slot.announcement.plans else "not announced"
    )
    return f"  slot {slot.number}: {slot.owner}, {message}, {use}"


def _require_empty_disks(disks: tuple[FenceDisk, ...]) -> None:
    if text := describe_running_sbd():
        raise DiskError(text, code="disk-in-use")
    devices = [inspect_device(disk.path) for disk in disks]
    if len({device.identity or device.number for device in devices}) < len(devices):
        raise DiskError("two of the paths lead to the same disk; use different disks", code="disk-in-use")
    for device in devices:
        require_suitable_disk(device.path, min_size=SECTORS * device.sector_size, allowed=(SBD,))
        if read_signatures(device.path):
            raise DiskError(
                f"disk {device.path} is already a fence disk; see its UUID and its nodes with: "
                f"standfast fence disk list {device.path}",
                code="disk-not-empty",
            )


def _format_disk(disk: FenceDisk) -> None:
    """Write the header last, so that no node uses a partly initialized disk."""
    plan = SelfFencingPlan()
    with DirectDisk(disk.path, writable=True) as target:
        size = target.device.sector_size
        header = Header(
            uuid=disk.uuid, sector_size=size, watchdog_s=plan.watchdog_ms // 1000, msgwait_s=plan.wait_s
        )
        try:
            target.write(0, bytes(SECTORS * size))
            target.write(0, encode_header(header))
        except OSError as failure:
            raise DiskError(
                f"cannot write to disk {disk.path}: {failure.strerror}; see: dmesg", code="disk-unreadable"
            ) from None
