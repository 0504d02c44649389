"""What a built-in agent reports about a program that has ended. Only the daemon can know how it ended."""

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json

_PREFIX = "program exit: "
RECORD_BYTES_MAX = 64 * 1024


class ProgramExit(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A resource's main process has ended."""

    program: str
    last_line: str = ""  # of its output, or an earlier line that gives the cause
    leftovers: str = ""  # a clause about the processes that have outlived it

    def describe(self, how: str = "exited") -> str:
        """Return the cause of the resource's failure. `how` is a predicate such as "exited with status 3"."""
        after = f' after "{self.last_line}"' if self.last_line else ""
        return f"{self.program} {how}{after}{self.leftovers and f'; {self.leftovers}'}"


def format_program_exit(ended: ProgramExit) -> str:
    """Return the line that an agent prints before its error message."""
    return _PREFIX + json.encode(ended).decode()


def extract_program_exit(output: str) -> tuple[ProgramExit | None, str]:
    """Return the exit that an agent has reported, if any, and the rest of its output."""
    before, _, after = f"\n{output}".rpartition(f"\n{_PREFIX}")
    record, _, message = after.partition("\n")
    try:
        return from_json(record, ProgramExit, bytes_max=RECORD_BYTES_MAX), f"{before}\n{message}"[1:]
    except UnreadableError:
        return None, output
