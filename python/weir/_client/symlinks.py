"""Follow the symbolic links that leave a code directory, by the same rules as client/code.go."""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

MAX_ENTRIES = 10_000  # the maximum number of files and directories behind one link
SOURCE_EXTENSIONS = (".py", ".sh", ".R", ".jl", ".js", ".rb", ".pl", ".sql")


@dataclass
class Target:
    """The content behind symbolic links."""

    budget: int  # remaining bytes
    names: list[str] = field(default_factory=list)  # entries below linked directories
    links: set[str] = field(default_factory=set)  # links that are archived as their targets

    def add(self, size: int) -> None:
        self.budget -= size
        if self.budget < 0 or len(self.names) > MAX_ENTRIES:
            raise OSError("the link target is too large")


def follow(directory: Path, names: Iterable[str], budget: int) -> Target:
    """Return the content behind the links that point outside the directory. Warn about each link that is not followed."""
    found = Target(budget)
    for name in sorted(names):
        if not _escapes(directory, name):
            continue
        target, link = Target(found.budget), directory / name
        try:
            _add_link(directory, name, (), target)
            destination = link.readlink()
            if destination.is_absolute() and not any(
                entry.endswith(SOURCE_EXTENSIONS) for entry in [name, destination.name, *target.names]
            ):
                raise OSError("the link target is an absolute path that contains no source code")
        except OSError as error:
            warnings.warn(
                f"{link}: this symlink was uploaded without its target, because {error}; "
                "the target must exist on the nodes, and steps with this code are not cached. "
                "To pass data, declare an input of type 'file'",
                stacklevel=2,
            )
            continue
        if destination.is_absolute() and target.names:
            warnings.warn(
                f"{link}: this symlink was uploaded as a copy of its target, "
                f"so files that a step writes there do not reach {destination}; write to that path directly",
                stacklevel=2,
            )
        found.budget = target.budget
        found.names += target.names
        found.links |= target.links
    return found


def _escapes(directory: Path, name: str) -> bool:
    """Report whether an entry is a link whose target exists, but would not be found from a copy of the directory."""
    link = directory / name
    if not link.is_symlink() or not os.path.exists(link):  # noqa: PTH110 - Path.exists raises for some errors
        return False
    destination = Path(os.path.normpath(Path(name).parent / link.readlink()))
    return destination.is_absolute() or destination.parts[:1] == ("..",) or not link.resolve().is_relative_to(directory.resolve())


def _add_link(directory: Path, name: str, parents: tuple[Path, ...], target: Target) -> None:
    link = directory / name
    target.links.add(name)
    if not link.is_dir():
        target.add(link.stat().st_size)
        return
    parents = (*parents, link.parent.resolve())
    if any(parent.is_relative_to(link.resolve()) for parent in parents):
        raise OSError("the link points to one of its own parent directories")
    _walk(directory, name, "", parents, target)


def _walk(directory: Path, root: str, prefix: str, parents: tuple[Path, ...], target: Target) -> None:
    for entry in sorted((directory / root / prefix).iterdir()):
        if entry.name.startswith(".") or entry.name == "__pycache__":
            continue
        name = prefix + entry.name
        target.names.append(f"{root}/{name}")
        target.add(entry.stat().st_size if not entry.is_symlink() and entry.is_file() else 0)
        if _escapes(directory / root, name):
            _add_link(directory, f"{root}/{name}", parents, target)
        elif not entry.is_symlink() and entry.is_dir():
            _walk(directory, root, name + "/", parents, target)
