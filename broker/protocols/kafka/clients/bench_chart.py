"""The chart of bench.py: an SVG file with a row for each load and a column of bars for each comparison, in a light and a dark theme."""

from html import escape
from typing import NamedTuple

WIDTH, MARGIN, ROW_HEIGHT = 1010, 20, 22
BARS_X, COLUMN_WIDTH, NUMBER_WIDTH, BARS_WIDTH = 350, 218, 42, 160
# The background is opaque, because a page can be dark while the system is light.
STYLE = """
svg { --page: #ffffff; --text: #1f2328; --soft: #59636e; --ahead: #0a6875; --behind: #c2762b; font: 13px system-ui, sans-serif }
@media (prefers-color-scheme: dark) { svg { --page: #0d1117; --text: #e6edf3; --soft: #9198a1; --ahead: #6ccad3; --behind: #dd9a52 } }
text { fill: var(--text); font-variant-numeric: tabular-nums }
line { stroke: var(--soft); stroke-dasharray: 3 3 }
.whisker { stroke: var(--text); fill: none }
.page { fill: var(--page) } .soft { fill: var(--soft) } .ahead { fill: var(--ahead) } .behind { fill: var(--behind) }
.bold { font-weight: 600 } .end { text-anchor: end }
"""
LEGEND = [
    "A bar shows how many times as fast Levada is, in the median turn. The dashed line is Kafka.",
    "The thin line goes from the lowest to the highest turn, or to the end of its column.",
]


class Ratio(NamedTuple):
    """Of the ratios of all turns."""

    median: float
    lowest: float
    highest: float


def draw_chart(columns: list[str], parts: dict[str, dict[str, list[Ratio | None]]]) -> str:
    """Each load of a part has a ratio or None for each column."""
    shapes, y = [], MARGIN + 12
    for title, loads in parts.items():
        shapes.append(draw_text(MARGIN, y, title, "bold"))
        y += ROW_HEIGHT
        shapes += [draw_text(MARGIN, y + row * ROW_HEIGHT, load, "") for row, load in enumerate(loads, 1)]
        for column, (head, bars) in enumerate(zip(columns, zip(*loads.values()))):
            shapes += draw_column(head, list(bars), BARS_X + column * COLUMN_WIDTH, y)
        y += (len(loads) + 2) * ROW_HEIGHT
    shapes += [draw_text(MARGIN, y + row * ROW_HEIGHT, line, "soft") for row, line in enumerate(LEGEND)]
    y += (len(LEGEND) - 1) * ROW_HEIGHT
    size = f'width="{WIDTH}" height="{y + MARGIN}"'
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {y + MARGIN}" role="img">',
            f"<title>Levada against Kafka</title><style>{STYLE}</style>",
            f'<rect class="page" {size} rx="8"/>',
            *shapes,
            "</svg>\n",
        ]
    )


def draw_column(head: str, bars: list[Ratio | None], left: int, top: int) -> list[str]:
    rows = {row: bar for row, bar in enumerate(bars, 1) if bar}
    if not rows:
        return []
    scale, zero = BARS_WIDTH / max(2, *(1.1 * bar.median for bar in rows.values())), left + NUMBER_WIDTH
    shapes = [draw_text(left, top, head, "soft")]
    for row, (median, lowest, highest) in rows.items():
        y, color = top + row * ROW_HEIGHT, "ahead" if median >= 1 else "behind"
        shapes += [
            draw_text(zero - 6, y, f"{median:.2f}", "bold end"),
            f'<rect class="{color}" x="{zero}" y="{y - 12}" width="{median * scale:.0f}" height="14" rx="3"/>',
        ]
        if lowest < highest:
            shapes.append(f'<path class="whisker" d="M{zero + lowest * scale:.1f} {y - 5}H{zero + min(highest * scale, BARS_WIDTH):.1f}"/>')
    x = f"{zero + scale:.0f}"
    return [*shapes, f'<line x1="{x}" x2="{x}" y1="{top + 6}" y2="{top + len(bars) * ROW_HEIGHT + 6}"/>']


def draw_text(x: float, y: int, text: str, classes: str) -> str:
    return f'<text class="{classes}" x="{x:.0f}" y="{y}">{escape(text)}</text>'
