"""The procedures that watch a mailbox on a fence disk and deliver a message to one.

Each procedure yields reads and writes, which the caller or the simulator performs. After an I/O error the caller abandons
the procedure. All of them raise DiskContentError.
"""

from collections.abc import Callable, Generator, Sequence

from msgspec import Struct
from msgspec.structs import replace

from standfast.wire import fence_disk_format as layout
from standfast.wire.fence_disk_format import FATAL_COMMANDS, Announcement, DiskContentError, Header, Slot

POLL_MS = 1_000
IO_MS_MAX = 10_000  # how long a sender waits for a disk


class Read(Struct, frozen=True):
    """A request to read consecutive sectors."""

    sector: int
    count: int = 1


class Write(Struct, frozen=True):
    """A request to write one sector, padded with zeros."""

    sector: int
    data: bytes


type DiskProcedure[T] = Generator[Read | Write, Sequence[bytes], T]


class SlotOwner(Struct, frozen=True, kw_only=True):
    """The node for which a watcher runs."""

    cluster: str
    name: str
    nodeid: int
    boot_id: str


class MailboxState(Struct, frozen=True, kw_only=True):
    """What a node knows about its mailbox on one disk. Times are on its boot clock; 0 means never."""

    read_ms: int = 0  # when the last read that found no message was issued
    cleared_ms: int = 0  # when this node had last finished erasing the mailbox
    announced: tuple[str, ...] = ()
    command: str = ""  # a fatal message, which is never forgotten
    sender: str = ""
    error: str = ""


class MailboxMonitor:
    """Claims and polls this node's slot on one disk."""

    def __init__(self, owner: SlotOwner, uuid: str, clock: Callable[[], int]) -> None:
        self.state = MailboxState()
        self._owner = owner
        self._uuid = uuid
        self._clock = clock
        self._slot: int | None = None
        self._is_clearing = False

    def poll(self, plans: tuple[str, ...]) -> DiskProcedure[None]:
        """Read the mailbox once, and announce the digests in `plans` if they have changed."""
        if self._slot is None:
            self._slot = yield from self._claim_slot()
        issued_ms = self._clock()
        slot = yield from _read_slot(self._uuid, self._slot)
        if not slot.belongs_to(self._owner.name):
            self._slot, self.state = None, replace(self.state, read_ms=0, announced=())
            raise DiskContentError("this node's slot was overwritten")
        if slot.command in FATAL_COMMANDS:
            self.state = replace(self.state, command=slot.command, sender=slot.sender)
            return
        self.state = replace(self.state, read_ms=issued_ms)
        if plans != self.state.announced:
            announcement = Announcement(cluster=self._owner.cluster, boot_id=self._owner.boot_id, plans=plans)
            yield Write(layout.ANNOUNCEMENTS_START + slot.number, layout.encode_announcement(announcement))
        self.state = replace(self.state, announced=plans, error="")

    def record_error(self, text: str) -> None:
        """Record why a poll failed."""
        self.state = replace(self.state, error=text)

    def _claim_slot(self) -> DiskProcedure[int]:
        """Find or allocate the slot, and erase a message that was left for an earlier boot."""
        header, slots = yield from read_disk(self._uuid)
        for other in (slot.announcement for slot in slots):
            if other.plans and other.cluster != self._owner.cluster:
                raise DiskContentError(f"it belongs to cluster {other.cluster!r}")
        own = next((slot for slot in slots if slot.belongs_to(self._owner.name)), None)
        number = _choose_free_slot(header, slots, self._owner.nodeid) if own is None else own.number
        if own is None or own.command in FATAL_COMMANDS:
            self._is_clearing = True  # a write that fails may still have reached the disk
            yield Write(layout.get_owner_sector(number) + 1, layout.encode_message(layout.CLEAR))
        if own is None:
            yield Write(layout.get_owner_sector(number), layout.encode_owner(self._owner.name))
        if self._is_clearing:
            self._is_clearing, self.state = False, replace(self.state, cleared_ms=self._clock())
        return number


def read_disk(uuid: str = "") -> DiskProcedure[tuple[Header, tuple[Slot, ...]]]:
    """Return the header and the used slots. If `uuid` is given, the disk must have it."""
    sectors = yield Read(0, layout.SECTORS)
    return _verify_header(sectors[0], uuid), layout.parse_used_slots(sectors)


def find_watched_slot(uuid: str, victim: str, plan: str, sender: str) -> DiskProcedure[Slot]:
    """Return the victim's slot, provided that it has announced the plan and that the sender is not being fenced."""
    _, slots = yield from read_disk(uuid)
    for slot in slots:
        if slot.belongs_to(sender) and slot.command in FATAL_COMMANDS:
            raise DiskContentError(f"{slot.sender} has fenced this node first")
    for slot in slots:
        if slot.belongs_to(victim) and plan in slot.announcement.plans:
            return slot
    raise DiskContentError(f"{victim} has never watched it with the current settings")


def deliver_message(uuid: str, victim: str, plan: str, sender: str, command: str) -> DiskProcedure[Slot]:
    """Write a message to the victim's mailbox and read it back."""
    slot = yield from find_watched_slot(uuid, victim, plan, sender)
    yield Write(layout.get_owner_sector(slot.number) + 1, layout.encode_message(command, sender))
    written = yield from _read_slot(uuid, slot.number)
    if written.command not in FATAL_COMMANDS or not written.belongs_to(victim):
        raise DiskContentError("the message was not stored")
    return slot


def _read_slot(uuid: str, number: int) -> DiskProcedure[Slot]:
    (header,) = yield Read(0)
    _verify_header(header, uuid)
    owner, mailbox = yield Read(layout.get_owner_sector(number), 2)
    return layout.parse_slot(number, owner, mailbox)


def _verify_header(sector: bytes, uuid: str) -> Header:
    header = layout.parse_header(sector)
    if uuid and header.uuid != uuid:
        raise DiskContentError(f"it is a different disk: its UUID is {header.uuid}, not {uuid}")
    return header


def _choose_free_slot(header: Header, used: tuple[Slot, ...], nodeid: int) -> int:
    """Return the slot that the node ID selects, or the next free one. If two nodes take the same, one chooses again."""
    taken = {slot.number for slot in used}
    for offset in range(header.slots):
        if (number := (nodeid - 1 + offset) % header.slots) not in taken:
            return number
    raise DiskContentError("it has no free slot")
