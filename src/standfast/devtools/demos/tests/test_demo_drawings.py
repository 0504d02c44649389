"""The drawings of the PostgreSQL demonstration."""

import io

from standfast.devtools.demos.demo_drawings import draw_writes
from standfast.devtools.demos.demo_output import Narrator
from standfast.devtools.demos.row_writer import AcknowledgedRow


def test_chart_shows_the_outage_and_falls_back_to_ascii() -> None:
    rows = [AcknowledgedRow(n, "a" if n < 10 else "b", n * 1000) for n in (*range(10), *range(14, 65))]
    out = io.TextIOWrapper(io.BytesIO(), encoding="ascii")
    Narrator(out).print_drawing(draw_writes(rows, "ab", [(2000, "first"), (10_000, "second")]))
    out.seek(0)
    assert out.read().splitlines()[2:6] == [
        "   a  " + "#" * 10 + "." * 54,
        "   b  " + "." * 14 + "#" * 50,
        "        |       + second",
        "        + first",
    ]
