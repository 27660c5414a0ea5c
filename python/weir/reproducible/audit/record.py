"""The audit of one outermost loop. Checkpoints name the class `Record`."""

from __future__ import annotations

import ast
import contextlib
import linecache
import os
import pickle
import time
import zlib
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from weir._task import randomness
from weir.reproducible import agent, hooks, liveness
from weir.reproducible.audit import changes, compare, installed, values
from weir.reproducible.audit.snapshot import Checksums, Walk
from weir.reproducible.scopes import Scope

_COUNTING_WRAPPERS = ("enumerate", "islice", "zip")


@dataclass
class Record:
    """What a checkpoint keeps for the audit of its restore. It has digests and names, but no strings or tensors of the script."""

    snapshots: bytes  # a compare.Start, pickled and compressed
    files: dict[str, int]  # the sizes of those that the loop has written
    # Release 1.2.0 lacks these two.
    wholes: tuple[Checksums, Checksums] | None = None  # a compare.Wholes
    installed: dict[str, int | None] | None = None  # the checksums of the installed modules' variables that the loop has changed


class Findings(NamedTuple):
    """The paths of the state that a restore lacks, and of the state of which that is unknown."""

    lost: list[str]
    unknown: list[str]


class Audit:
    """Create it before the first iteration.

    Args:
        roots: Returns the current scopes and named objects.
        directories: The work directory of each rank.
    """

    def __init__(self, roots: Callable[[], Mapping[str, object]], directories: Sequence[str]) -> None:
        self._roots = roots
        self._directories = directories
        self._entered_at = time.time_ns()
        walk = Walk(self._reader(), (), (), omits_dead=False)
        self._entry, self._entry_checksums, self._packages = walk.run(self._all_roots()), walk.checksums, walk.packages
        self._installed = installed.checksums(self._packages, self._reader())

    def record(self, trusted: Container[int], *, has_files: bool) -> Record:
        """Record the state at a save, without the objects whose ids are `trusted`."""
        walk = Walk(self._reader(), trusted, hooks.applied_gradients(), omits_dead=True)
        start = compare.Start(self._entry, walk.run(self._all_roots()))
        variables = installed.checksums(self._packages, self._reader())
        return Record(
            zlib.compress(pickle.dumps(start), 1),
            dict(self._written_files()) if has_files else {},
            (self._entry_checksums, walk.checksums),
            {name: checksum for name, checksum in variables.items() if checksum != self._installed.get(name, checksum)},
        )

    def unreadable(self, record: Record) -> list[str]:
        """Return the paths of what no restore of this start's record can be known to bring back."""
        start, wholes = pickle.loads(zlib.decompress(record.snapshots)), compare.Wholes(*record.wholes or ({}, {}))
        return compare.common_paths(place for place, _ in compare.doubts(start, start, wholes, wholes))

    def changed(self, record: Record, among: Container[int]) -> list[str]:
        """Return the paths of the variables from before the loop that have changed within objects whose ids are given."""
        start = pickle.loads(zlib.decompress(record.snapshots))
        unchanged = compare.Start(self._entry, self._entry)
        wholes = compare.Wholes(*record.wholes or ({}, {})), compare.Wholes(self._entry_checksums, self._entry_checksums)
        doubts = (place for place, is_lost in compare.doubts(start, unchanged, *wholes) if is_lost)
        paths = []
        for place in *compare.differences(start, unchanged), *doubts:
            trail = place.trail()
            existed = all(each.saved_entry for each in trail[:2])
            if existed and any(each.saved and each.saved.address in among for each in trail):
                paths.append(place.path())
        return list(dict.fromkeys(paths))

    def examine(self, record: Record, trusted: Container[int], new_names: Mapping[str, str]) -> Findings:
        """Compare the state after a restore with its record. `new_names` maps the file names of that start to those of this one."""
        saved = pickle.loads(zlib.decompress(record.snapshots))
        restored, wholes = self._restored(trusted, new_names)
        paths = [place.path() for place in compare.differences(saved, restored)]
        if record.wholes:
            doubts = list(compare.doubts(saved, restored, compare.Wholes(*record.wholes), wholes))
        else:  # Release 1.2.0 has saved no checksums, which leaves only what cannot be read now.
            doubts = list(compare.doubts(restored, restored, wholes, wholes))
        paths += [place.path() for place, is_lost in doubts if is_lost]
        unknown = compare.common_paths(place for place, is_lost in doubts if not is_lost)
        if record.installed:
            variables = installed.checksums(self._packages, self._reader())
            unknown += [name for name, checksum in record.installed.items() if checksum is None or variables.get(name) != checksum]
        for name, size in record.files.items():
            path = Path(*(new_names.get(part, part) for part in Path(name).parts))
            if _size(agent.directory() / path) < size:  # Another thread may have appended to it during the save.
                paths.append(f"the file {path}")
        return Findings(list(dict.fromkeys(paths)), list(dict.fromkeys(unknown)))

    def changes(self, record: Record, *, is_restored: bool) -> list[changes.Change]:
        """Return how this start's setup differs from the saved one. Before the restore, nothing counts as overwritten."""
        saved = pickle.loads(zlib.decompress(record.snapshots))
        return changes.between(saved, self._restored((), {})[0] if is_restored else compare.Start(self._entry, self._entry))

    def abandoned_variables(self, record: Record) -> Iterator[str]:
        """Name the variables that the saved loop had created and still needed, and that this start's code does not have."""
        saved: compare.Start = pickle.loads(zlib.decompress(record.snapshots))
        for name, scope in self._roots().items():
            entry, later = (compare.child_of(snapshot, snapshot[0], name) for snapshot in (saved.entry, saved.later))
            if isinstance(scope, Scope) and scope.frame and entry and later:
                created = (label[1:] for label in later.children if label not in entry.children)
                yield from (f"{each} (removed or renamed)" for each in created if not liveness.is_mentioned(scope.frame.f_code, each))

    def _reader(self) -> values.Reader:
        return values.Reader(self._directories, {})

    def _restored(self, trusted: Container[int], new_names: Mapping[str, str]) -> tuple[compare.Start, compare.Wholes]:
        reader = values.Reader(self._directories, {new: old for old, new in new_names.items()})
        walk = Walk(reader, trusted, (), omits_dead=False)
        return compare.Start(self._entry, walk.run(self._all_roots())), compare.Wholes(self._entry_checksums, walk.checksums)

    def _all_roots(self) -> dict[str, object]:
        generators = randomness.global_generators().items()
        return {**self._roots(), **{f"the random state of {name}": randomness.digest(generator) for name, generator in generators}}

    def _written_files(self) -> Iterator[tuple[str, int]]:
        for parent, directories, files in os.walk(agent.directory()):
            directories[:] = [name for name in directories if not agent.is_cache(name)]
            for path in (Path(parent, name) for name in files):
                with contextlib.suppress(FileNotFoundError):
                    status = path.lstat()
                    if status.st_ctime_ns > self._entered_at and path.is_file() and not path.is_symlink():
                        yield str(path.relative_to(agent.directory())), status.st_size


def _size(path: Path) -> int:
    return path.stat().st_size if path.exists() else -1


def counting_wrappers(scopes: Mapping[str, Scope]) -> Iterator[str]:
    """Name the iterators around the loop that is fetching now, as in `for i, x in enumerate(...)`. No variable refers to them."""
    for frame in filter(None, (scope.frame for scope in scopes.values())):
        file = frame.f_code.co_filename
        with contextlib.suppress(SyntaxError, ValueError):
            for node in ast.walk(ast.parse("".join(linecache.getlines(file)))):
                if isinstance(node, ast.For) and node.lineno == frame.f_lineno and isinstance(node.iter, ast.Call):
                    name = ast.unparse(node.iter.func).rpartition(".")[2]
                    if name in _COUNTING_WRAPPERS:
                        yield f"the position of {name} at {Path(file).name}:{node.lineno}"
