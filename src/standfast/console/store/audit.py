"""The audit log, which records the user, time and source address of every modifying request."""

from msgspec import Struct, convert
from msgspec.structs import replace

from standfast.conf.redact import redact_value
from standfast.console.store.database import Database
from standfast.decoding import collapse_to_line

LINES_MAX = 200_000  # then the oldest go
PAGE = 200  # lines at once
_CHARS_MAX = 500
_MASKED_CHARS_MAX = 64 * 1024  # bounds the time for masking an action
_TRIM_EVERY = 1000


class AuditLine(Struct, frozen=True, kw_only=True):
    """An audited request. `token` is the API token's name and `cluster` an id; both may be "".

    `outcome` is the error code, or "" on success.
    """

    number: int = 0  # grows with each line
    at_ms: int  # Unix time
    account: str
    host: str
    token: str = ""
    cluster: str = ""
    action: str
    outcome: str = ""


class AuditLog:
    """The audit log in the database."""

    def __init__(self, database: Database) -> None:
        """Store the audit log in `database`."""
        self._database = database

    def note(self, line: AuditLine) -> None:
        """Write a line, with the secrets in its action masked."""
        values = (line.at_ms, line.account, line.host, line.token, line.cluster)
        self._database.execute(
            "INSERT INTO audit (at_ms, account, host, token, cluster, action, outcome) VALUES (?, ?, ?, ?, ?, ?, ?)",
            (
                *values,
                collapse_to_line(redact_value(line.action[:_MASKED_CHARS_MAX]), _CHARS_MAX),
                collapse_to_line(line.outcome, _CHARS_MAX),
            ),
        )
        ((last,),) = self._database.rows("SELECT max(number) FROM audit")
        if isinstance(last, int) and last % _TRIM_EVERY == 0:
            self._database.execute("DELETE FROM audit WHERE number <= ?", (last - LINES_MAX,))

    def note_host_command(self, action: str, at_ms: int) -> None:
        """Record a command that was run on the console's host."""
        self.note(AuditLine(at_ms=at_ms, account="(command line)", host="", action=action))

    def list_entries(self, cluster: str | None = None, before: int = 0) -> tuple[AuditLine, ...]:
        """Return lines, newest first: those of one cluster, or all; `before` is the number of the last one seen."""
        rows = self._database.rows(
            "SELECT number, at_ms, account, host, token, cluster, action, outcome FROM audit "
            "WHERE (? IS NULL OR cluster = ?) AND (? = 0 OR number < ?) ORDER BY number DESC LIMIT ?",
            (cluster, cluster, before, before, PAGE),
        )
        names = ("number", "at_ms", "account", "host", "token", "cluster", "action", "outcome")
        lines = (convert(dict(zip(names, row, strict=True)), AuditLine) for row in rows)
        return tuple(
            replace(line, action=redact_value(line.action)) for line in lines
        )  # for those of earlier releases
