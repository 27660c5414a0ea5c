"""Recognize credentials, which no checkpoint may contain."""

from __future__ import annotations

import os
import re

from weir.reproducible import agent

_NAME = re.compile(r"(^|[_-])(password|passwd|secret|credentials?|authorization|cookie|token|(api|access|secret|private)[_-]?key)$", re.I)
_MIN_LENGTH = 8  # A shorter value would be found in ordinary text.
_SPECIAL_TOKEN = re.compile(r"[<\[].*[>\]]")  # such as <|endoftext|>


def known_values() -> list[str]:
    """Return the step's secrets, and the values of other environment variables whose names suggest a credential."""
    secrets = agent.plan().get("secrets", ())
    return [value for name, value in os.environ.items() if len(value) >= _MIN_LENGTH and (name in secrets or _NAME.search(name))]


def is_named(name: object, value: object) -> bool:
    """Report whether the name of a variable, an attribute or a key marks its value as a credential."""
    if type(name) is not str or type(value) not in (str, bytes) or not _NAME.search(name):
        return False
    text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
    if name.lower().endswith("token"):  # It may be a word of a text.
        return len(text) >= _MIN_LENGTH and not text.isalpha() and not _SPECIAL_TOKEN.fullmatch(text)
    return bool(text)
