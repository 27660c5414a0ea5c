"""List a directory as a command reads it, without the rules for tables."""

from __future__ import annotations

from fnmatch import fnmatchcase
from pathlib import Path

# Hidden names that hold no data. The Go package "source" has the same list.
TOOL_FILES = (".DS_Store", "._*", ".*.crc", ".git*", ".keep", ".ipynb_checkpoints")


def files_of(directory: Path) -> list[Path]:
    """Return the files at any depth. Links are followed, unless they lead back to an enclosing directory."""
    files = []
    for path in sorted(directory.iterdir()):
        if any(fnmatchcase(path.name, pattern) for pattern in TOOL_FILES):
            continue
        if path.is_dir():
            if not (path.is_symlink() and any(path.samefile(parent) for parent in path.absolute().parents)):
                files += files_of(path)
        elif path.is_file() or not path.exists():  # Reading a broken link reports it.
            files.append(path)
    return files
