"""Follow the symbolic links that leave a code directory, by the same rules as client/code.go."""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

ENTRIES = 10_000  # the maximum number of files and directories behind one link
SOURCES = (".py", ".sh", ".R", ".jl", ".js", ".rb", ".pl", ".sql")


@dataclass
class Target:
    """The content behind symbolic links."""

    budget: int  # remaining bytes
    names: list[str] = field(default_factory=list)  # entries below linked directories
    links: set[str] = field(default_factory=set)  # links that are archived as their targets

    def add(self, size: int) -> None:
        self.budget -= size
        if self.budget < 0 or len(self.names) > ENTRIES:
            raise OSError("the link target is too large")


def follow(folder: Path, names: Iterable[str], budget: int) -> Target:
    """Return the content behind the links that point outside the directory. Warn about each link that is not followed."""
    found = Target(budget)
    for name in sorted(names):
        if not _leaves(folder, name):
            continue
        target, link = Target(found.budget), folder / name
        try:
            _link(folder, name, (), target)
            written = link.readlink()
            if written.is_absolute() and not any(entry.endswith(SOURCES) for entry in [name, written.name, *target.names]):
                raise OSError("the link target is an absolute path that contains no source code")
        except OSError as error:
            warnings.warn(
                f"{link}: this symlink was uploaded without its target, because {error}; "
                "the target must exist on the nodes, and the step cache does not detect changes to it. "
                "To pass data, declare an input of type 'file'",
                stacklevel=2,
            )
            continue
        if written.is_absolute() and target.names:
            warnings.warn(
                f"{link}: this symlink was uploaded as a copy of its target, "
                f"so files that a step writes there do not reach {written}; write to that path directly",
                stacklevel=2,
            )
        found.budget = target.budget
        found.names += target.names
        found.links |= target.links
    return found


def _leaves(folder: Path, name: str) -> bool:
    """Report whether an entry is a link whose target exists, but would not be found from a copy of the directory."""
    link = folder / name
    if not link.is_symlink() or not os.path.exists(link):  # noqa: PTH110 - Path.exists raises for some errors
        return False
    written = Path(os.path.normpath(Path(name).parent / link.readlink()))
    return written.is_absolute() or written.parts[:1] == ("..",) or not link.resolve().is_relative_to(folder.resolve())


def _link(folder: Path, name: str, parents: tuple[Path, ...], target: Target) -> None:
    link = folder / name
    target.links.add(name)
    if not link.is_dir():
        target.add(link.stat().st_size)
        return
    parents = (*parents, link.parent.resolve())
    if any(parent.is_relative_to(link.resolve()) for parent in parents):
        raise OSError("the link points to one of its own parent directories")
    _walk(folder, name, "", parents, target)


def _walk(folder: Path, root: str, below: str, parents: tuple[Path, ...], target: Target) -> None:
    for entry in sorted((folder / root / below).iterdir()):
        if entry.name.startswith(".") or entry.name == "__pycache__":
            continue
        name = below + entry.name
        target.names.append(f"{root}/{name}")
        target.add(entry.stat().st_size if not entry.is_symlink() and entry.is_file() else 0)
        if _leaves(folder / root, name):
            _link(folder, f"{root}/{name}", parents, target)
        elif not entry.is_symlink() and entry.is_dir():
            _walk(folder, root, name + "/", parents, target)
