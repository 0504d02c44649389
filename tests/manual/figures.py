"""Copies measurements from docs/dev/benchmarks.md, their only source, into the README and the platforms page."""

import re
from collections.abc import Iterator
from functools import partial

from tests.manual.pages import DOCS, read_page

from standfast.devtools.manual.markdown import fill_regions

_FAILOVER, _OPERATIONS = "Failover and stalls", "Beside Pacemaker"
_POSTGRESQL, _ADDRESS = "PostgreSQL beside Patroni", "A virtual IP beside keepalived"
_NO_DEVICE, _LOCKS = "Without a fence device", "Locks beside etcd"
_WEIGHT = "Commands and memory"
_TABLES = {
    "failover-figures": _FAILOVER,
    "operation-figures": _OPERATIONS,
    "weight-figures": _WEIGHT,
    "postgresql-figures": _POSTGRESQL,
    "lock-figures": _LOCKS,
}
# For each row of the README: the heading of its source table, the start of its row there, and its own label.
_HEADLINES = (
    (_FAILOVER, "two nodes:", "A web server after a power loss, with a fence device"),
    (_OPERATIONS, "downtime of a killed web server", "A killed web server, with checks every 10 s"),
    (_POSTGRESQL, "the primary's node", "PostgreSQL after a power loss, with no fence device"),
    (
        _POSTGRESQL,
        "longest stall",
        "The longest stall that PostgreSQL survived without a failover, of 2, 3, 5, 10, 17, 22 and 32 s",
    ),
    (_POSTGRESQL, "switchover", "A PostgreSQL switchover"),
    (
        _NO_DEVICE,
        "from a power loss",
        "A virtual IP after a power loss, with no fence device and equal stall tolerance",
    ),
    (_ADDRESS, "from a power loss", "A virtual IP after a power loss; only Standfast has a fence device"),
    (_POSTGRESQL, "resident memory", "Memory per node, without what corosync locks on a real machine"),
    (_WEIGHT, "resident memory", "The same for a node with a web server"),
    (_WEIGHT, "CPU time of `pcs status`", "CPU time of `pcs status` or `standfast status`"),
    (_OPERATIONS, "`crm_mon -1`", "Showing the status with `crm_mon -1` or `clustat`"),
    (_WEIGHT, "a small change", "Activating a small change"),
)


def fill_figures(page: str) -> str:
    """Return a page with the current measurements in its generated regions."""
    tables = {name: partial(_render_table, heading) for name, heading in _TABLES.items()}
    return fill_regions(page, {**tables, "headline-figures": _render_headlines})


def _render_table(heading: str) -> Iterator[str]:
    peer, build = _read_versions(heading)
    yield _read_table(heading)
    yield f"Measured with {peer}, and with Standfast as of {build}."


def _read_section(heading: str) -> str:
    return read_page(DOCS / "dev/benchmarks.md").partition(f"# {heading}\n")[2].partition("\n#")[0]


def _read_versions(heading: str) -> tuple[str, str]:
    """Return the peer and the build of Standfast that a table has measured, from the sentence below it."""
    stated = re.search(r"(?m)^Measured with (.+), and with Standfast as of (.+)\.$", _read_section(heading))
    assert stated, f'benchmarks.md names no versions under "{heading}"'
    return stated[1], stated[2]


def _read_table(heading: str) -> str:
    table = re.search(r"(?m)(^\|.*\n)+", _read_section(heading))
    assert table, f'benchmarks.md has no table under "{heading}"'
    return table[0].rstrip()


def _render_headlines() -> Iterator[str]:
    rows = ["| Outage or cost | Peer | Its result | Standfast | Build of |", "|---|---|---|---|---|"]
    for heading, start, label in _HEADLINES:
        table = _read_table(heading)
        cells = re.search(rf"(?m)^\| {re.escape(start)}[^|]*(\|[^|]+\|[^|]+\|)", table)
        assert cells, f'benchmarks.md has no row "{start}" under "{heading}"'
        peer, build = _read_versions(heading)
        rows.append(f"| {label} | {peer} {cells[1]} {build.partition(',')[0]} |")
    yield "\n".join(rows)
