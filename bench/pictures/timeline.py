"""Draw one measured failover of two nodes as a timeline."""

from math import ceil

from standfast.devtools.demos.demo_output import FailoverTimeline

LEFT, RIGHT = 80, 740
BEFORE_S, AFTER_S = 1.0, 1.0  # shown around the outage
STYLE = """<style>
text{fill:#1f2328}.note{fill:#59636e;font-size:12px}.page{fill:#fff}.line{stroke:#59636e;fill:none}.head{fill:#59636e}
.plain{fill:#f3f5f7;stroke:#818b98}.good{fill:#d7f5df;stroke:#1a7f37}.bad{fill:#ffe3e0;stroke:#cf222e}
.wait{fill:#fff3c2;stroke:#9a6700}.act{fill:#d9eeff;stroke:#0969da}
@media (prefers-color-scheme:dark){
text{fill:#e6edf3}.note{fill:#a5aeb8}.page{fill:#0d1117}.line{stroke:#a5aeb8}.head{fill:#a5aeb8}
.plain{fill:#1c222b}.good{fill:#12351f;stroke:#3fb950}.bad{fill:#45191c;stroke:#f85149}
.wait{fill:#3a2d0c;stroke:#d29922}.act{fill:#112c4d;stroke:#58a6ff}
}
</style>"""


def draw_timeline(run: FailoverTimeline, victim: str, survivor: str, conditions: str) -> str:
    """Return an SVG with a lane for each node and the client. Time 0 is the victim's last response."""
    fencing_s, fenced_s, served_s = (
        (at_ms - run.last_answer_ms) / 1000
        for at_ms in (run.fencing_began_ms, run.fenced_ms, run.first_answer_ms)
    )
    end_s = served_s + AFTER_S
    lanes = {
        victim: ((0, "good", "serves"), (end_s, "plain", "has lost power")),
        survivor: (
            (0, "plain", "idle"),
            (fencing_s, "wait", f"waits for {victim} to respond: {fencing_s:.1f} s"),
            (fenced_s, "act", ""),
            (served_s, "act", ""),
            (end_s, "good", "serves"),
        ),
        "client": (
            (0, "good", victim),
            (served_s, "bad", f"no response for {served_s:.1f} s"),
            (end_s, "good", survivor),
        ),
    }

    def find_x(at_s: float) -> int:
        return round(LEFT + (at_s + BEFORE_S) / (end_s + BEFORE_S) * (RIGHT - LEFT))

    parts = [
        '<svg xmlns="http://www.w3.org/2000/svg" width="760" height="230" viewBox="0 0 760 230"',
        ' font-family="sans-serif" font-size="13" text-anchor="middle">',
        "<title>A measured failover</title>",
        STYLE,
        '<rect class="page" width="760" height="230" rx="8"/>',
    ]
    for top, (name, phases) in zip((16, 80, 124), lanes.items(), strict=True):
        parts.append(f'<text x="42" y="{top + 21}" font-weight="bold">{name}</text>')
        left = LEFT
        for until_s, style, label in phases:
            right = find_x(until_s)
            parts.append(f'<rect class="{style}" x="{left}" y="{top}" width="{right - left}" height="32"/>')
            parts.append(f'<text x="{(left + right) // 2}" y="{top + 21}">{label}</text>')
            left = right
    steps = (
        f"fences it in {fenced_s - fencing_s:.2f} s, then starts the service in {served_s - fenced_s:.2f} s"
    )
    parts.append(f'<path class="line" d="M{find_x(fenced_s)} 80V65h-14"/>')
    parts.append(f'<text x="{find_x(fenced_s) - 20}" y="69" text-anchor="end">{steps}</text>')
    parts.append(f'<path class="line" d="M{LEFT} 168H{RIGHT}"/>')
    for second in range(ceil(end_s)):
        parts.append(f'<path class="line" d="M{find_x(second)} 168v5"/>')
        parts.append(f'<text class="note" x="{find_x(second)}" y="188">{second} s</text>')
    return "\n".join((*parts, f'<text class="note" x="380" y="215">{conditions}</text>', "</svg>\n"))
