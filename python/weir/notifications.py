"""Webhook destinations and their notifications."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol
from urllib.parse import quote

from weir import frames
from weir.errors import Unreachable


class _API(Protocol):
    def call(self, method: str, path: str, body: Any = None, **query: Any) -> dict[str, Any]: ...


class Notifications:
    """The webhook destinations of a cluster, and their notifications: `weir.Cluster().notifications`.

    Adding, removing and testing a destination requires the admin role in the whole cluster.
    """

    def __init__(self, cluster: _API) -> None:
        self._cluster = cluster

    def add(
        self, name: str, url: str, *, format: str = "json", teams: Sequence[str] = (), signing_secret: str = "", console_url: str = ""
    ) -> None:
        """Create or replace a destination.

        Args:
            name: The name by which `notify` settings reference the destination.
            url: The webhook URL. It is stored encrypted and cannot be read back.
            format: `"json"` or `"slack"`.
            teams: The teams that may use the destination. By default all may.
            signing_secret: `whsec_` followed by 24 to 64 bytes in base64, to sign requests as Standard Webhooks specifies.
            console_url: The base URL of the links in messages. Defaults to the leader's address.
        """
        allowed = [teams] if isinstance(teams, str) else list(teams)
        body = {"url": url, "format": format, "teams": allowed, "signing_secret": signing_secret, "console_url": console_url}
        self._cluster.call("PUT", _path(name), body)

    def remove(self, name: str, *, force: bool = False) -> None:
        """Remove a destination.

        Args:
            name: The destination name.
            force: Whether to remove it even if it is in use. Its notifications are then dropped.
        """
        self._cluster.call("DELETE", _path(name), force="true" if force else "")

    def test(self, name: str) -> None:
        """Send a test message to a destination.

        Raises:
            Unreachable: The receiver did not accept the message.
        """
        if error := self._cluster.call("POST", _path(name) + "/test").get("error"):
            raise Unreachable(f"destination {name}: {error}")

    def destinations(self) -> frames.Rows:
        """List the destinations that your teams may use, each with its `name`, `format` and number of `pending` notifications."""
        return frames.Rows(self._cluster.call("GET", "/destinations")["destinations"])

    def log(self, destination: str = "", *, state: str = "", limit: int = 100) -> frames.Rows:
        """List pending and recent notifications of your teams, newest first.

        Args:
            destination: Only those for this destination.
            state: Only those that are `"pending"`, `"delivered"`, `"failed"` or `"dropped"`.
            limit: The maximum number, up to 1000.

        Returns:
            One dictionary per notification, with keys such as `event`, `title`, `cause`, `state`, `attempts` and `error`.
        """
        return frames.Rows(self._cluster.call("GET", "/notifications", destination=destination, state=state, limit=limit)["notifications"])


def _path(name: str) -> str:
    return f"/destinations/{quote(name, safe='')}"
