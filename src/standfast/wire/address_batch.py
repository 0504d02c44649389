"""The protocol by which one run of the built-in `ip` agent handles several addresses of a service.

The run is an ordinary call for the first address: its environment, exit status and output are those of that resource.
The other addresses are its companions. If COMPANIONS_VARIABLE is set, standard input has their variables as a JSON list,
in the order in which they would have been called. The agent reports on them in lines that begin with REPORT_PREFIX.

A companion without a result has to be called again. That is always safe, because every operation can be repeated.
"""

from contextlib import suppress

from msgspec import Struct, json

from standfast.decoding import UnreadableError, from_json

COMPANIONS_VARIABLE = "STANDFAST_COMPANIONS"
COMPANIONS_MAX = 249  # a socket filter can jump over 255 comparisons
REPORT_PREFIX = "companions: "
REQUEST_BYTES_MAX = 4 * 1024 * 1024


class CompanionsBegun(Struct, frozen=True, tag="begun", array_like=True):
    """The agent is about to add the addresses of the first `count` companions. It adds no others."""

    count: int


class CompanionResult(Struct, frozen=True, tag="result", array_like=True):
    """The exit status and output that a call for the companion at `position` would have had."""

    position: int
    exit_code: int
    output: str


Report = CompanionsBegun | CompanionResult

_requests = json.Decoder(tuple[dict[str, str], ...])
_reports: json.Decoder[Report] = json.Decoder(Report)


def encode_companions(environments: list[dict[str, str]]) -> bytes:
    """Return the agent's standard input."""
    return json.encode(environments)


def decode_companions(text: str) -> tuple[dict[str, str], ...]:
    """Return the variables of each companion. Raises UnreadableError."""
    return from_json(text, _requests, bytes_max=REQUEST_BYTES_MAX)


def format_report(report: Report) -> str:
    """Return the line of output for a report."""
    return REPORT_PREFIX + json.encode(report).decode()


def extract_reports(output: str) -> tuple[list[Report], str]:
    """Return the reports in an agent's output, and the rest of it. A line that a kill has cut short is dropped."""
    reports, rest = list[Report](), list[str]()
    for line in output.split("\n"):
        if not line.startswith(REPORT_PREFIX):
            rest.append(line)
            continue
        with suppress(UnreadableError):
            reports.append(from_json(line.removeprefix(REPORT_PREFIX), _reports, bytes_max=REQUEST_BYTES_MAX))
    return reports, "\n".join(rest)
