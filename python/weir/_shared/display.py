"""Render runs, tables and metric charts as HTML for notebooks. All user-supplied text is escaped."""

from __future__ import annotations

import html
import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

STATE_ICONS = {"succeeded": ("✓", "#2e7d32"), "failed": ("✗", "#c62828"), "cancelled": ("–", "#757575"), "running": ("●", "#1565c0")}
WIDTH, HEIGHT = 260, 90  # chart size in pixels
MAX_POINTS = 200  # per chart; longer series are downsampled by averaging


def table(names: Iterable[str], rows: Iterable[Iterable[object]], style: str = "") -> str:
    """Return an HTML table. `style` applies to each cell."""
    head = "".join(f"<th>{html.escape(name)}</th>" for name in names)
    body = "".join("<tr>" + "".join(f'<td style="{style}">{html.escape(_format(value))}</td>' for value in row) + "</tr>" for row in rows)
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def _format(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, float):
        return f"{value:.5g}"
    if isinstance(value, (list, tuple)):
        return ", ".join(map(str, value))
    return str(value)


def run(title: str, state: str, steps: Sequence[Mapping[str, Any]], failure: str, not_exact: str = "") -> str:
    """Render a run with its steps, their numeric outputs, and the reason why it failed or is not exact."""
    rows = []
    for step in steps:
        icon, color = STATE_ICONS.get(step["state"], ("○", "#757575"))
        numbers = {name: value for name, value in step["outputs"].items() if isinstance(value, (int, float)) and value}
        outputs_html = "".join(
            f'<span style="margin-right: 1.2em"><span style="opacity: .65">{html.escape(k)}</span> {_format(v)}</span>'
            for k, v in numbers.items()
        )
        rows.append(
            f'<tr><td style="color: {color}">{icon}</td><td style="text-align: left">{html.escape(step["name"])}</td>'
            f'<td style="text-align: left">{html.escape(step["state"])}</td><td style="text-align: left">{outputs_html}</td></tr>'
        )
    failed = f'<pre style="color: {STATE_ICONS["failed"][1]}; white-space: pre-wrap">{html.escape(failure)}</pre>' if failure else ""
    color = STATE_ICONS.get(state, ("", "inherit"))[1]
    head = f'<b>{html.escape(title)}</b> <span style="color: {color}">{html.escape(state)}</span>'
    if not_exact:
        head += f"<p><b>Not exact:</b> {html.escape(not_exact)}</p>"
    return f"<div>{head}{failed}<table>{''.join(rows)}</table></div>"


def curves(rows: Sequence[Mapping[str, Any]], names: Iterable[str]) -> str:
    """Render a small chart of each named metric by training step."""
    charts = []
    for name in names:
        points = [(row["step"], row[name]) for row in rows if isinstance(row.get(name), (int, float)) and math.isfinite(row[name])]
        if len(points) > 1:
            charts.append(_curve(name, points))
    return f'<div style="display: flex; flex-wrap: wrap; gap: 1.5em">{"".join(charts)}</div>'


def _curve(name: str, points: list[tuple[float, float]]) -> str:
    size = 1 if len(points) <= MAX_POINTS else math.ceil(2 * len(points) / MAX_POINTS)
    parts = [points[i : i + size] for i in range(0, len(points), size)]
    extremes = [point for part in parts for point in sorted({min(part, key=lambda p: p[1]), max(part, key=lambda p: p[1])})]
    (left, right), (low, high) = (points[0][0], points[-1][0]), (min(y for _, y in extremes), max(y for _, y in extremes))
    x_range, y_range = (right - left) or 1, (high - low) or 1
    path = " ".join(f"{(x - left) / x_range * WIDTH:.1f},{(high - y) / y_range * HEIGHT:.1f}" for x, y in extremes)
    return (
        f'<figure style="margin: 0"><figcaption><b>{html.escape(name)}</b> {_format(float(points[-1][1]))}'
        f' <span style="opacity: .65">{_format(float(low))} to {_format(float(high))},'
        f" step {_format(left)} to {_format(right)}</span></figcaption>"
        f'<svg width="{WIDTH}" height="{HEIGHT}" viewBox="0 -3 {WIDTH} {HEIGHT + 6}" role="img">'
        f'<polyline points="{path}" fill="none" stroke="#1565c0" stroke-width="1.5"/></svg></figure>'
    )
