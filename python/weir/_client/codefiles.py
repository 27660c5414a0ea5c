"""Select the files of a code directory, by the same rules as client/code.go."""

from __future__ import annotations

import os
import subprocess
import warnings
from collections import Counter
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath
from typing import Any

from weir._client import private, settingsfiles, symlinks
from weir.errors import Invalid

MAX_CODE_BYTES = 64 << 20  # size limit of a command's code directory
MAX_SOURCE_BYTES = 1 << 20  # A larger file that an input names is excluded from the code.


@dataclass
class Code:
    """The files to upload from a directory."""

    directory: Path
    names: list[str] = field(default_factory=list)
    links: set[str] = field(default_factory=set)  # links that are archived as their targets
    omitted: dict[str, str] = field(default_factory=dict)  # reasons by path

    def size_of(self, name: str) -> int:
        path = self.directory / name
        is_file = path.is_file() and (name in self.links or not path.is_symlink())
        return path.stat().st_size if is_file else 0


def input_paths(values: Iterable[Any]) -> list[Path]:
    """Return the local files, directories and globs among the values of inputs."""
    return sorted(Path(value) for value in values if isinstance(value, str) and value.startswith("/"))


def select(directory: Path, excluded: Collection[Path], inputs: Collection[Path]) -> Code:
    """Select the code of a directory, without the workflow files in `excluded`. Commands receive the paths of `inputs`."""
    code = Code(directory, list_files(directory))
    small = sum(size for size in map(code.size_of, code.names) if size <= MAX_SOURCE_BYTES)
    linked = symlinks.follow(directory, code.names, MAX_CODE_BYTES - small)
    code.names += linked.names
    code.links = linked.links
    _omit_private(code)
    named = {os.path.realpath(path) for path in inputs}

    def is_excluded(name: str) -> bool:
        path = os.path.realpath(directory / name)
        return Path(path) in excluded or (path in named and code.size_of(name) > MAX_SOURCE_BYTES)

    code.names = [name for name in code.names if not is_excluded(name)]
    if sum(map(code.size_of, code.names)) > MAX_CODE_BYTES:
        _omit_replaceable(code, inputs)
    _check_size(code)
    for name in code.names:
        settingsfiles.check(directory, name)
    return code


def _omit_private(code: Code) -> None:
    finder = private.Finder(code.directory)
    if finder.is_weir_directory("."):
        advice = "move the code to a directory of its own"
        raise Invalid(400, f"code: {code.directory} is a data directory of Weir, which holds the cluster's secrets and data; {advice}")
    found = {name: finder.find(name) for name in code.names}
    code.names = [name for name, (_, reason) in found.items() if not reason]
    code.omitted |= {path: reason for path, reason in found.values() if reason}
    if credentials := sorted(path for path, reason in code.omitted.items() if reason == private.CREDENTIAL):
        warnings.warn(
            f"credential files such as {credentials[0]} are not uploaded with the code; "
            "if a step needs a credential, store it with 'weir secret set NAME', and list NAME under the step's 'secrets'",
            stacklevel=2,
        )


def _omit_replaceable(code: Code, inputs: Collection[Path]) -> None:
    """Remove what commands get in another way: inputs, and virtual environments. Each goes as a whole."""
    root = Path(os.path.normpath(code.directory.absolute()))
    patterns = {path.relative_to(root).as_posix(): "input" for path in inputs if root in path.parents}
    patterns |= {name.removesuffix("/pyvenv.cfg"): "size" for name in code.names if name.endswith("/pyvenv.cfg")}
    for pattern, reason in patterns.items():
        kept = [name for name in code.names if not _is_below(name, pattern)]
        if len(kept) < len(code.names):
            code.omitted[pattern] = reason
        code.names = kept


def _is_below(name: str, pattern: str) -> bool:
    """Report whether a path is at or below a path or a glob."""
    top = PurePosixPath("/", *name.split("/")[: pattern.count("/") + 1])
    return str(top) == f"/{pattern}" or top.match(f"/{pattern}")


def _check_size(code: Code) -> None:
    """Enforce the limit. Leaving out the largest files instead would let a script succeed on a part of its data."""
    sizes: Counter[str] = Counter()
    for name in code.names:
        sizes[name.partition("/")[0]] += code.size_of(name)
    if sizes.total() > MAX_CODE_BYTES:
        largest = ", ".join(f"{name} ({size >> 20} MiB)" for name, size in sizes.most_common(3))
        raise Invalid(
            400,
            f"code: directory {code.directory}: {sizes.total() >> 20} MiB exceeds the limit of {MAX_CODE_BYTES >> 20} MiB "
            f"(largest: {largest}); pass data as an input of type 'file', move unneeded files or let Git ignore them, "
            "select a subdirectory with 'code: src', or upload nothing with 'code: none'",
        )


def list_files(directory: Path) -> list[str]:
    """List the files that git tracks or would track, or all non-hidden files without git. `__pycache__` is excluded."""
    try:
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        listed = subprocess.run(command, cwd=directory, capture_output=True, check=True).stdout.decode().split("\0")
    except (OSError, subprocess.CalledProcessError):
        names = _walk(directory, "")
    else:
        names = []
        for name in filter(None, listed):
            if (directory / name).is_symlink() or (directory / name).is_file():
                names.append(name)
            else:  # a submodule or nested repository, or a deleted file
                names += _walk(directory, name)
    return [name for name in names if "__pycache__" not in Path(name).parts]


def _walk(directory: Path, subdirectory: str) -> list[str]:
    start = directory / subdirectory
    found = (path for path in start.rglob("*") if path.is_symlink() or path.is_file())
    return [path.relative_to(directory).as_posix() for path in found if "/." not in f"/{path.relative_to(start).as_posix()}"]
