"""Describe the directory from which code is uploaded, as client/origin.go does."""

from __future__ import annotations

import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_MAX_OMITTED = 256


def describe(directory: Path, omitted: Mapping[str, str]) -> dict[str, Any]:
    """Return the Git commit of a directory and the paths that are omitted or that Git ignores, as a CodeOrigin of the API."""
    commit = _git(directory, "rev-parse", "--verify", "HEAD").strip()
    listed = _git(directory, "ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory").split("\0")
    ignored = [name.rstrip("/") for name in listed if name and "__pycache__" not in name]
    reasons = {**omitted, **dict.fromkeys(ignored, "ignored")}
    names = sorted(reasons, key=lambda name: name.count("/"))
    return {
        "commit": commit,
        "modified": bool(commit and _git(directory, "status", "--porcelain", "--untracked-files=normal", ".")),
        "omitted": [{"path": name, "reason": reasons[name]} for name in names[:_MAX_OMITTED]],
    }


def _git(directory: Path, *arguments: str) -> str:
    """Return the output of a Git command, or nothing without Git or outside a repository."""
    try:
        result = subprocess.run(["git", "--no-optional-locks", *arguments], cwd=directory, capture_output=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return ""
    return result.stdout.decode(errors="replace")
