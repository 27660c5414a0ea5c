"""Apply the commit logs of Spark Structured Streaming and Databricks. The Go package "directory" has the same rules."""

from __future__ import annotations

import json
import re
from pathlib import Path
from urllib.parse import unquote

SINK_LOG = "_spark_metadata"


class DamagedLogError(Exception):
    """A commit log is damaged or incomplete."""


def apply(root: Path, files: list[Path]) -> tuple[set[Path], list[str]]:
    """Return the data files below root that are uncommitted or removed, and the names of committed ones that are missing."""
    below: dict[Path, set[Path]] = {}
    for file in files:
        for parent in file.relative_to(root).parents:
            below.setdefault(root / parent, set()).add(file)
    excluded: set[Path] = set()
    missing: list[str] = []
    for directory, present in below.items():
        try:
            excluded |= present & _excluded_by_markers(directory)
            if (directory / SINK_LOG).is_dir():
                listed = {uri: _locate(uri, directory, present) for uri in _read_sink(directory / SINK_LOG)}
                excluded |= present.difference(listed.values())
                missing += [uri.rpartition("/")[2] for uri, file in listed.items() if file is None]
        except (ValueError, KeyError, TypeError, AttributeError) as error:  # a missing batch, or JSON of another shape
            raise DamagedLogError(f"{directory}: the commit log is damaged or incomplete") from error
    return excluded, sorted(missing)


def _excluded_by_markers(directory: Path) -> set[Path]:
    transactions = {marker.name.removeprefix("_started_") for marker in directory.glob("_started_*")}
    added: set[str] = set()
    excluded: set[Path] = set()
    for marker in directory.glob("_committed_*"):
        if marker.suffix or not marker.is_file() or marker.stat().st_size == 0:  # An empty marker is a commit in progress.
            continue
        commit = json.loads(marker.read_bytes())
        transactions.add(marker.name.removeprefix("_committed_"))
        added.update(commit.get("added") or [])
        excluded.update(directory / name for name in commit.get("removed") or [])
    for file in directory.glob("*-tid-*"):
        match = re.search(r"-tid-(\d+)-", file.name)
        if match and match[1] in transactions and file.name not in added:
            excluded.add(file)
    return excluded


def _read_sink(log: Path) -> set[str]:
    """Return the decoded URIs of the committed files. A compact file includes all earlier batches."""
    batches = {int(file.stem): file for file in sorted(log.iterdir()) if re.fullmatch(r"\d+(\.compact)?", file.name)}
    first = max((number for number, file in batches.items() if file.suffix), default=0)
    committed: set[str] = set()
    for number in range(first, max(batches, default=-1) + 1):
        version, *lines = batches[number].read_bytes().splitlines()
        if version != b"v1":
            raise DamagedLogError(f"{batches[number]}: the first line is not the version v1")
        for entry in map(json.loads, lines):
            if entry.get("action") == "delete":
                committed.discard(unquote(entry["path"]))
            else:
                committed.add(unquote(entry["path"]))
    return committed


def _locate(uri: str, directory: Path, files: set[Path]) -> Path | None:
    """Return the file that matches the longest suffix of a URI, because the table may have been moved."""
    parts = uri.split("/")
    candidates = (directory.joinpath(*parts[start:]) for start in range(len(parts)))
    return next((candidate for candidate in candidates if candidate in files), None)
