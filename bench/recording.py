"""Records `./run demo --engine corosync` as docs/images/demo.svg, which replays it one step at a time. Needs root."""

import re
import subprocess
import sys
import textwrap
from collections.abc import Sequence
from html import escape
from pathlib import Path

from standfast.devtools.demos.demo_output import TERMINAL_SIZE

PICTURE = Path(__file__).parents[1] / "docs/images/demo.svg"
COLUMNS, ROWS_MAX = TERMINAL_SIZE[1], 17
COLUMN_PX, ROW_PX, MARGIN_PX = 7.9, 17, 14
SCREEN_S = 7
_HEADING, _PROMPT = re.compile(r"\d+\. "), "[root@"


def main() -> None:
    """Run the demo, and draw its output."""
    command = (sys.executable, "-m", "standfast.devtools.demos.demo", "--engine", "corosync")
    output = subprocess.run(command, stdout=subprocess.PIPE, check=True, text=True).stdout
    PICTURE.write_text(draw_screens(split_screens(output)))
    print(PICTURE)


def split_screens(output: str) -> list[list[str]]:
    """Return a screen for each step except the cleanup. A step that is too long gets one for each command."""
    screens = []
    for step in re.split(f"(?m)^(?={_HEADING.pattern})", output)[1:-1]:
        heading, _, body = step.rstrip().partition("\n")
        is_long = len(body.splitlines()) >= ROWS_MAX
        for part in re.split(f"\n(?={re.escape(_PROMPT)})", body) if is_long else [body]:
            rows = [
                heading,
                *(row for line in part.splitlines() for row in textwrap.wrap(line, COLUMNS) or [""]),
            ]
            screens.append(rows if len(rows) <= ROWS_MAX else [*rows[: ROWS_MAX - 1], "..."])
    return screens


def draw_screens(screens: Sequence[Sequence[str]]) -> str:
    """Return an SVG image that shows the screens in a loop, or only the first where animations are off."""
    width, height = round(COLUMNS * COLUMN_PX) + 2 * MARGIN_PX, ROWS_MAX * ROW_PX + 2 * MARGIN_PX
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">',
        "<style>",
        "text { font: 13px 'DejaVu Sans Mono', Menlo, Consolas, monospace; fill: #e5e9ee; white-space: pre; }",
        ".heading { fill: #f2b950; font-weight: bold; } .command { fill: #83bcff; } g + g { opacity: 0; }",
        f"@keyframes show {{ 0% {{ opacity: 1; }} {100 / len(screens):.3f}%, 100% {{ opacity: 0; }} }}",
        "@media (prefers-reduced-motion: no-preference) {",
        f"  g {{ animation: show {SCREEN_S * len(screens)}s step-end infinite; }}",
        "}",
        "</style>",
        '<rect width="100%" height="100%" rx="8" fill="#11151a"/>',
    ]
    for index, rows in enumerate(screens):
        lines.append(f'<g style="animation-delay: {index * SCREEN_S}s">')
        for number, row in enumerate(rows, 1):
            kind = "heading" if number == 1 else "command" if row.startswith(_PROMPT) else "output"
            lines.append(
                f'<text class="{kind}" x="{MARGIN_PX}" y="{MARGIN_PX + number * ROW_PX - 4}">{escape(row)}</text>'
            )
        lines.append("</g>")
    return "\n".join((*lines, "</svg>", ""))


if __name__ == "__main__":
    main()
