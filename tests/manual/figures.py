"""Copies measurements from docs/dev/benchmarks.md, their only source, into the README and the platforms page."""

import re
from collections.abc import Iterator
from functools import partial

from tests.manual.pages import DOCS, read_page

from standfast.devtools.manual.markdown import fill_regions

_FAILOVER, _OPERATIONS = "Failover and stalls", "Beside Pacemaker"
_POSTGRESQL, _ADDRESS = "PostgreSQL beside Patroni", "A virtual IP beside keepalived"
_TABLES = {
    "failover-figures": _FAILOVER,
    "operation-figures": _OPERATIONS,
    "postgresql-figures": _POSTGRESQL,
    "lock-figures": "Locks beside etcd",
}
# For each row of the README: the heading of its source table, the start of its row there, and its own label.
_HEADLINES = (
    (_FAILOVER, "two nodes:", "A web server after a power loss, with a fence device"),
    (_OPERATIONS, "downtime of a killed web server", "A killed web server, with checks every 10 s"),
    (_POSTGRESQL, "the primary's node", "PostgreSQL after a power loss, with no fence device"),
    (_POSTGRESQL, "longest stall", "The longest stall that PostgreSQL survives without a failover"),
    (_POSTGRESQL, "switchover", "A PostgreSQL switchover"),
    (
        "Without a fence device",
        "from a power loss",
        "A virtual IP after a power loss, with no fence device and equal stall tolerance",
    ),
    (_ADDRESS, "from a power loss", "A virtual IP after a power loss; only Standfast has a fence device"),
    (_POSTGRESQL, "resident memory", "Memory per node"),
    (_OPERATIONS, "`crm_mon -1`", "Showing the status with `crm_mon -1` or `clustat`"),
    (_OPERATIONS, "a small change", "Activating a small change"),
)


def fill_figures(page: str) -> str:
    """Return a page with the current measurements in its generated regions."""
    tables = {name: partial(_copy_table, heading) for name, heading in _TABLES.items()}
    return fill_regions(page, {**tables, "headline-figures": _render_headlines})


def _copy_table(heading: str) -> Iterator[str]:
    section = read_page(DOCS / "dev/benchmarks.md").partition(f"# {heading}\n")[2].partition("\n#")[0]
    table = re.search(r"(?m)(^\|.*\n)+", section)
    assert table, f'benchmarks.md has no table under "{heading}"'
    yield table[0].rstrip()


def _render_headlines() -> Iterator[str]:
    rows = ["| Outage or cost | Peer | Its result | Standfast |", "|---|---|---|---|"]
    for heading, start, label in _HEADLINES:
        table = next(_copy_table(heading))
        cells = re.search(rf"(?m)^\| {re.escape(start)}[^|]*(\|[^|]+\|[^|]+\|)", table)
        assert cells, f'benchmarks.md has no row "{start}" under "{heading}"'
        rows.append(f"| {label} |{table.split('|')[2]}{cells[1]}")
    yield "\n".join(rows)
