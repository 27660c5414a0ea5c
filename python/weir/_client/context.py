"""The cluster configuration that this package shares with the CLI."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

# Returns the gateways of the cluster that weir.dev() started in this process, if there is one.
default_gateways: Callable[[], list[str]] | None = None


def load() -> dict[str, Any]:
    """Return the addresses, token and team of the default cluster."""
    path = Path(os.environ.get("WEIR_CONTEXT") or _config_directory() / "weir" / "context.json")
    exists = os.access(path, os.F_OK)  # Path.exists raises an error if this process cannot enter its home directory.
    context = json.loads(path.read_text("utf-8")) if exists else {}
    addresses = os.environ.get("WEIR_ADDR")
    return {
        "addresses": addresses.split(",") if addresses else context.get("addresses") or [],
        "token": os.environ.get("WEIR_TOKEN") or context.get("token", ""),
        "team": os.environ.get("WEIR_TEAM") or context.get("team", ""),
    }


def _config_directory() -> Path:
    if sys.platform == "darwin":
        return Path.home() / "Library" / "Application Support"
    if sys.platform == "win32":
        return Path(os.environ["APPDATA"])
    return Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
