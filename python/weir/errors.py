"""The exceptions of the Weir client."""

from __future__ import annotations

import json
from collections.abc import Iterable
from difflib import get_close_matches
from typing import Any


class Refused(Exception):
    """A server rejected the request.

    Attributes:
        code: The HTTP status code.
    """

    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code


class Invalid(Refused):
    """The request is invalid (HTTP 400). For an error in a workflow, the message includes the line."""


class Denied(Refused):
    """The token is invalid or lacks permission (HTTP 401 or 403)."""


class NotFound(Refused):
    """The run, model or file does not exist (HTTP 404)."""


class Conflict(Refused):
    """The request conflicts with the current state, such as removing a deployed model version (HTTP 409)."""


class Unreachable(ConnectionError):
    """No server responded."""


class NoOutput(KeyError):
    """A run or prediction has no output with the requested name."""

    def __init__(self, owner: str, name: str, known: Iterable[str]) -> None:
        names = list(known)
        matches = [other for other in names if other.endswith(f".{name}")] or get_close_matches(name, names, 1)
        advice = f"did you mean {matches[0]!r}?" if matches else f"available: {', '.join(names) or 'none'}"
        super().__init__(f"{owner} has no output {name!r} ({advice})")

    def __str__(self) -> str:
        return str(self.args[0])


class NoTable(ValueError):
    """A file cannot be read as a table."""


class RunFailed(Exception):
    """A run failed or was canceled.

    Attributes:
        run: The `Run`.
    """

    def __init__(self, run: Any, message: str) -> None:
        super().__init__(message)
        self.run = run


def from_response(code: int, body: bytes) -> Refused:
    """Return the exception for an HTTP error response."""
    kinds = {400: Invalid, 401: Denied, 403: Denied, 404: NotFound, 409: Conflict}
    return kinds.get(code, Refused)(code, _error_message(body))


def _error_message(body: bytes) -> str:
    try:
        return str(json.loads(body)["error"])
    except (ValueError, KeyError, TypeError):
        return body[:200].decode(errors="replace")
