"""The legacy ricci module "log", which returns the cluster's entries in the local journal, newest first."""

import time
from collections.abc import Iterator

from msgspec import Struct, field

from standfast.decoding import UnreadableError, from_json
from standfast.ricci.old.call import Arguments, BadCallError, Functions, build_xml_list_variable
from standfast.ricci.old.document import Tag
from standfast.ricci.old.machine import Machine, run_checked

LINES_MAX = 1000
LINE_BYTES_MAX = 256 * 1024
CLUSTER = ("corosync", "corosync-qdevice", "standfast-ricci", "standfastd")
SETS = {
    "cluster": CLUSTER,
    "cluster service manager": ("standfastd",),
}  # RHCS log sets and the programs that replace them


class JournalEntry(Struct, frozen=True, kw_only=True):
    """One line of `journalctl -o json`. A binary message is represented as a list of bytes."""

    time_us: str = field(name="__REALTIME_TIMESTAMP")
    message: str | list[int] | None = field(name="MESSAGE", default=None)
    program: str = field(name="SYSLOG_IDENTIFIER", default="")
    pid: str = field(name="_PID", default="")


class LogModule:
    """Implements the single function of the "log" module."""

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self.functions: Functions = {"get": self._get_journal_entries}

    async def _get_journal_entries(self, arguments: Arguments) -> tuple[Tag, ...]:
        """Return journal entries, by default those of the cluster's programs. A tag names an RHCS set or any program."""
        age_s = arguments.get_int("age")
        if age_s < 0:
            raise BadCallError(f"variable age is {age_s}, but must not be negative")
        tags = [tag for word in arguments.get_strings("tags") if (tag := word.strip().lower())]
        programs = {program for tag in tags for program in SETS.get(tag, (tag,))} or set(CLUSTER)
        now_s = int(time.time())
        lines = await run_checked(
            self._machine,
            *("journalctl", "--quiet", "--output=json", "--reverse", f"--lines={LINES_MAX}"),
            "--output-fields=MESSAGE,SYSLOG_IDENTIFIER,_PID",
            f"--since=@{max(0, now_s - age_s)}",
            *(f"--identifier={program}" for program in sorted(programs)),
        )
        return (build_xml_list_variable("log_entries", parse_journal_lines(lines, now_s)),)


def parse_journal_lines(lines: str, now_s: int) -> Iterator[Tag]:
    """Yield an element for each line of the journal that can be read."""
    for line in lines.splitlines():
        try:
            entry = from_json(line, JournalEntry, bytes_max=LINE_BYTES_MAX)
            written_s = int(entry.time_us) // 1_000_000
        except UnreadableError, ValueError:
            continue
        said = entry.message
        text = bytes(b & 255 for b in said).decode(errors="replace") if isinstance(said, list) else said or ""
        age_s = max(0, now_s - written_s)
        yield Tag("logentry", {"age": str(age_s), "domain": entry.program, "msg": text, "pid": entry.pid})
