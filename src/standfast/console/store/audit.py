"""The audit log, which records the user, time and source address of every modifying request."""

from collections.abc import Iterable, Sequence

from msgspec import Struct, convert, json
from msgspec.structs import replace

from standfast.conf.redact import redact_value
from standfast.console.store.database import Database
from standfast.decoding import collapse_to_line

LINES_MAX = 200_000  # then the oldest go
PAGE = 200  # lines at once
_CHARS_MAX = 500
_MASKED_CHARS_MAX = 64 * 1024  # bounds the time for masking an action
_TRIM_EVERY = 1000
TASK_ENDED = "task ended: "  # starts the action of the line that has a task's result

# mask() keeps a search from confirming parts of a password that an earlier release stored unmasked.
_SEARCH_QUERY = """
    SELECT a.number, a.at_ms, a.account, a.host, a.token, a.cluster, a.action, a.outcome, a.task, result.outcome
    FROM audit a LEFT JOIN audit result
      ON a.task != '' AND result.task = a.task AND result.number != a.number AND result.action GLOB ?5
    WHERE (?1 = 0 OR a.number < ?1)
      AND (?2 IS NULL OR a.cluster IN (SELECT value FROM json_each(?2)) OR (a.task != '' AND a.account = ?3))
      AND NOT (a.task != '' AND a.action GLOB ?5
        AND EXISTS (SELECT 1 FROM audit request WHERE request.task = a.task AND request.action NOT GLOB ?5))
      AND NOT EXISTS (SELECT 1 FROM json_each(?4) WHERE
        instr(lower(printf('%s %s %s %s %s %s', a.account, a.host, a.token, a.cluster, a.outcome, result.outcome)),
          lower(value)) = 0
        AND (instr(lower(a.action), lower(value)) = 0 OR instr(lower(mask(a.action)), lower(value)) = 0))
    ORDER BY a.number DESC LIMIT ?6
"""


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


class AuditedAction(Struct, frozen=True):
    """A line, the ID of the task that its request started or "", and that task's outcome once it has ended."""

    line: AuditLine
    task: str
    task_outcome: str | None


class AuditScope(Struct, frozen=True, kw_only=True):
    """What a user who is not an administrator may see: the lines of `clusters`, and the tasks of `account`."""

    clusters: tuple[str, ...]
    account: str


class AuditLog:
    """The audit log in the database."""

    def __init__(self, database: Database) -> None:
        """Store the audit log in `database`."""
        self._database = database
        database.define_function("mask", redact_value)

    def note(self, line: AuditLine, task: str = "") -> None:
        """Write a line, with the secrets in its action masked. `task` is the ID of the task that it is about."""
        values = (line.at_ms, line.account, line.host, line.token, line.cluster, task)
        self._database.execute(
            "INSERT INTO audit (at_ms, account, host, token, cluster, task, action, outcome) "
            "VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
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
        return tuple(map(_read_line, rows))

    def search_actions(
        self, words: Sequence[str], scope: AuditScope | None, before: int = 0
    ) -> tuple[AuditedAction, ...]:
        """Return the actions that contain all `words`, newest first. A request and its task's result are one action."""
        clusters, account = (json.encode(scope.clusters).decode(), scope.account) if scope else (None, "")
        rows = self._database.rows(
            _SEARCH_QUERY, (before, clusters, account, json.encode(words).decode(), f"{TASK_ENDED}*", PAGE)
        )
        return tuple(
            AuditedAction(_read_line(row[:-2]), *convert(row[-2:], tuple[str, str | None])) for row in rows
        )

    def select_recorded_tasks(self, tasks: Iterable[str]) -> set[str]:
        """Return those of the task IDs whose request is in the log."""
        rows = self._database.rows(
            "SELECT task FROM audit WHERE task IN (SELECT value FROM json_each(?)) AND action NOT GLOB ?",
            (json.encode([*tasks]).decode(), f"{TASK_ENDED}*"),
        )
        return {str(task) for (task,) in rows}

    def find_time_ms(self, number: int) -> int:
        """Return the time of a line, or 0 if there is none with this number."""
        rows = self._database.rows("SELECT at_ms FROM audit WHERE number = ?", (number,))
        return convert(rows[0][0], int) if rows else 0


def _read_line(row: Sequence[object]) -> AuditLine:
    names = ("number", "at_ms", "account", "host", "token", "cluster", "action", "outcome")
    line = convert(dict(zip(names, row, strict=True)), AuditLine)
    return replace(line, action=redact_value(line.action))  # earlier releases stored it unmasked
