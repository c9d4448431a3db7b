"""The chart of bench.py: an SVG file with one bar for each load, in a light and a dark theme."""

from html import escape
from typing import NamedTuple

WIDTH, MARGIN, ROW_HEIGHT = 880, 20, 22
BARS_X, BARS_WIDTH, LEVADA_X, KAFKA_X = 330, 260, 752, WIDTH - MARGIN
# The background is opaque, because a page can be dark while the system is light.
STYLE = """
svg { --page: #ffffff; --text: #1f2328; --soft: #59636e; --ahead: #0a6875; --behind: #c2762b; font: 13px system-ui, sans-serif }
@media (prefers-color-scheme: dark) { svg { --page: #0d1117; --text: #e6edf3; --soft: #9198a1; --ahead: #6ccad3; --behind: #dd9a52 } }
text { fill: var(--text); font-variant-numeric: tabular-nums }
line { stroke: var(--soft); stroke-dasharray: 3 3 }
.page { fill: var(--page) } .soft { fill: var(--soft) } .ahead { fill: var(--ahead) } .behind { fill: var(--behind) }
.bold { font-weight: 600 } .end { text-anchor: end }
"""
LEGEND = "A bar shows how many times as fast Levada is, and the line is Kafka. Kafka never syncs, and Levada only in queries."


class Bar(NamedTuple):
    load: str
    levada: str
    kafka: str
    # Above 1 if Levada is faster.
    ratio: float


def draw_chart(parts: dict[str, list[Bar]]) -> str:
    shapes, y = [], MARGIN + 12
    for title, bars in parts.items():
        shapes += draw_part(title, bars, y)
        y += (len(bars) + 2) * ROW_HEIGHT
    size = f'width="{WIDTH}" height="{y + MARGIN}"'
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} viewBox="0 0 {WIDTH} {y + MARGIN}" role="img">',
            f"<title>Levada against Kafka</title><style>{STYLE}</style>",
            f'<rect class="page" {size} rx="8"/>',
            *shapes,
            draw_text(MARGIN, y, LEGEND, "soft"),
            "</svg>\n",
        ]
    )


def draw_part(title: str, bars: list[Bar], top: int) -> list[str]:
    scale = BARS_WIDTH / max(2, *(bar.ratio for bar in bars))
    shapes = [draw_text(MARGIN, top, title, "bold"), draw_text(LEVADA_X, top, "Levada", "bold end")]
    shapes.append(draw_text(KAFKA_X, top, "Kafka", "bold end"))
    for row, (load, levada, kafka, ratio) in enumerate(bars, 1):
        y, color = top + row * ROW_HEIGHT, "ahead" if ratio >= 1 else "behind"
        shapes += [
            draw_text(MARGIN, y, load, ""),
            f'<rect class="{color}" x="{BARS_X}" y="{y - 12}" width="{ratio * scale:.0f}" height="14" rx="3"/>',
            draw_text(BARS_X + max(ratio, 1) * scale + 6, y, f"{ratio:.2f}", "bold"),
            draw_text(LEVADA_X, y, levada, "end"),
            draw_text(KAFKA_X, y, kafka, "soft end"),
        ]
    x = f"{BARS_X + scale:.0f}"
    return [*shapes, f'<line x1="{x}" x2="{x}" y1="{top + 6}" y2="{top + len(bars) * ROW_HEIGHT + 6}"/>']


def draw_text(x: float, y: int, text: str, classes: str) -> str:
    return f'<text class="{classes}" x="{x:.0f}" y="{y}">{escape(text)}</text>'
