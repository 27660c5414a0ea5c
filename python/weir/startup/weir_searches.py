"""Report the globs of a command, so that its agent can determine whether it has searched for data that was not uploaded.

sitecustomize imports this file in every interpreter of a step. So it imports little, not even weir, and runs on Python 3.8.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# Importing pathlib would double the startup time of the interpreter.
# ruff: noqa: PTH118, PTH123

_EVENTS = frozenset({"glob.glob/2" if sys.version_info >= (3, 10) else "glob.glob", "pathlib.Path.glob", "pathlib.Path.rglob"})
_MAX_PATTERNS = 200


def install(upload: str, report: str) -> None:
    """Append each distinct glob below the directory `upload` to the file `report`, relative to that directory."""
    root = os.path.realpath(upload) + os.sep
    seen: set[str] = set()

    def observe(event: str, arguments: tuple[Any, ...]) -> None:
        if event not in _EVENTS or len(seen) >= _MAX_PATTERNS:
            return
        try:
            pattern = os.path.realpath(_pattern(event, arguments))
            if pattern.startswith(root) and pattern not in seen and "\n" not in pattern:
                seen.add(pattern)
                with open(report, "ab") as file:
                    file.write(os.fsencode(pattern[len(root) :] + "\n"))
        except (OSError, TypeError, ValueError):
            pass  # An error in the hook would become an error of the script's call.

    sys.addaudithook(observe)


def _pattern(event: str, arguments: tuple[Any, ...]) -> str:
    """Return the pattern of an audit event, or "" if it is relative to a file descriptor."""
    if event.startswith("pathlib."):
        directory, pattern = map(os.fsdecode, arguments)
        return os.path.join(directory, "**", pattern) if event.endswith("rglob") else os.path.join(directory, pattern)
    text, is_recursive = os.fsdecode(arguments[0]), arguments[1]
    root, descriptor = arguments[2:] or (None, None)  # Python 3.10 has added them.
    if descriptor is not None:
        return ""
    return os.path.join(os.fsdecode(root or ""), text if is_recursive else text.replace("**", "*"))
