"""Serialize values as concise YAML that every parser reads with the same types."""

from __future__ import annotations

import json
import math
import re
import textwrap
from typing import Any

WIDTH = 120  # Longer fields are split over several lines.
_PLAIN = re.compile(r"(\.{0,2}/)?[A-Za-z_][\w./@*+-]*( [\w./@*+=<>()-]+)*|--?[A-Za-z][\w-]*|\d+([KMGT]iB|ms|[smhd])", re.ASCII)
_WRAP_OPTIONS: dict[str, Any] = {"break_long_words": False, "break_on_hyphens": False}  # textwrap options
_RESERVED_WORDS = {"true", "false", "yes", "no", "on", "off", "null", "y", "n"}


class Verbatim(str):
    """A condition whose references are already serialized."""


def field(name: str, value: Any, indent: int) -> list[str]:
    """Format a field on one line if it fits, and otherwise as a block."""
    name, padding = scalar(name, True), " " * indent
    line = f"{padding}{name}: {flow(value, False)}"
    if not value or not isinstance(value, (dict, list)) or (len(line) <= WIDTH and not _is_deep(value)):
        return [line]
    if isinstance(value, dict):
        return [f"{padding}{name}:", *(part for key, item in value.items() for part in field(key, item, indent + 2))]
    if any(isinstance(item, (dict, list)) for item in value):
        return [f"{padding}{name}:", *(f"{padding}  - {flow(item, False)}" for item in value)]
    words = " ".join(flow(item, True).replace(" ", "\0") + "," for item in value)[:-1]
    lines = [f"{padding}  {part}".replace("\0", " ") for part in textwrap.wrap(words, WIDTH - indent, **_WRAP_OPTIONS)]
    return [f"{padding}{name}: [", *lines[:-1], lines[-1] + "]"]


def _is_deep(value: Any) -> bool:
    """Report whether a value is easier to read as a block."""
    return isinstance(value, dict) and sum(isinstance(item, dict) for item in value.values()) > 1


def flow(value: Any, in_flow: bool = True) -> str:
    """Format a value in flow style."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{scalar(name, True)}: {flow(item, True)}" for name, item in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(flow(item, True) for item in value) + "]"
    return scalar(value, in_flow)


def scalar(value: Any, in_flow: bool) -> str:
    """Format a scalar. More strings need quotes inside braces and brackets."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, (int, float)):
        if not math.isfinite(value):
            raise ValueError(f"workflow values must be finite, got {value}")
        return re.sub(r"^(-?\d+)e", r"\1.0e", repr(value))  # Some YAML parsers read 1e-05 as a string.
    if not in_flow and re.fullmatch(r"\$\{[\w.]+\}" if not isinstance(value, Verbatim) else r"[A-Za-z(](?!.*(: | #)).*", value):
        return str(value)
    if _PLAIN.fullmatch(value) and value.lower() not in _RESERVED_WORDS:
        return str(value)
    if '"' in value and re.fullmatch(r"[ -~]+", value) and "'" not in value:
        return f"'{value}'"
    return json.dumps(value, ensure_ascii=False)
