"""Recognize the files and directories whose names differ between starts, such as those that contain the time.

A restart has already created its own, and libraries hold their paths and have opened their files. So the restart's names
win: saved files and paths are renamed to them. Checkpoints name the class `Names`.
"""

from __future__ import annotations

import collections
import difflib
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

_MAX_SIBLINGS = 1000
_MIN_STAMP_LENGTH = 4
_UNPAIRED = "wandb"  # Another process writes to this directory.


@dataclass
class Names:
    """The names of one start from which those of its output files may derive."""

    setup: dict[str, list[str]]  # for each directory with outputs, its entries from before the loop
    strings: dict[int, str]  # the script's strings from before the loop that occur in the names of outputs


def collect(outputs: Collection[str], setup: Iterable[str], strings: Mapping[int, str]) -> Names:
    """Select the names that matter for some outputs. All paths are relative to the work directory."""
    parents = {str(parent) for name in outputs for parent in PurePath(name).parents}
    listings = {parent: names for parent, names in _listings(setup).items() if parent in parents and len(names) <= _MAX_SIBLINGS}
    text = "/".join(_components(outputs))
    return Names(listings, {key: value for key, value in strings.items() if any(part in text for part in _stamps(value))})


def match(saved: Names, outputs: Collection[str], setup: Iterable[str], strings: Mapping[int, str]) -> dict[str, str]:
    """Return the new name of each component of the saved outputs that has one. `setup` and `strings` are this start's."""
    components = _components(outputs)
    renames: dict[str, str] = {}
    stamps: dict[str, str] = {}
    for key, value in saved.strings.items():
        old, new = _stamps(value), _stamps(strings.get(key, value))
        stamps |= {a: b for a, b in zip(old, new, strict=False) if a != b and len(old) == len(new)}
    for stamp in sorted(stamps, key=len):  # The longest wins.
        renames |= {name: name.replace(stamp, stamps[stamp]) for name in components if stamp in name}
    listings = _listings(setup)
    for parent, earlier in sorted(saved.setup.items()):
        if _UNPAIRED in PurePath(parent).parts:
            continue
        current = listings.get(apply(renames, parent), [])
        for name in sorted(components.intersection(earlier).difference(current)):
            fresh = [each for each in current if each not in earlier and each not in renames.values()]
            if fresh and renames.get(name, name) not in current:
                renames[name] = difflib.get_close_matches(name, fresh, 1, cutoff=0)[0]
    return renames


def apply(renames: Mapping[str, str], value: Any) -> Any:
    """Rename the components of a string or a path. Any other value is returned as it is."""
    if not renames or not isinstance(value, (str, PurePath)):
        return value
    return type(value)("/".join(renames.get(part, part) for part in str(value).split("/")))


def _components(paths: Iterable[str]) -> set[str]:
    return {part for path in paths for part in path.split("/")}


def _stamps(value: str) -> list[str]:
    """Return the components of a string that may contain a time or a random number."""
    return [part for part in value.split("/") if len(part) >= _MIN_STAMP_LENGTH and any(map(str.isdigit, part))]


def _listings(paths: Iterable[str]) -> dict[str, list[str]]:
    listings = collections.defaultdict(list)
    for path in paths:
        parent, _, name = path.rpartition("/")
        listings[parent or "."].append(name)
    return listings
