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

from weir._task import randomness
from weir.reproducible import agent, hooks, liveness
from weir.reproducible.audit import changes, compare, values
from weir.reproducible.audit.snapshot import Walk
from weir.reproducible.scopes import Scope

_COUNTING_WRAPPERS = ("enumerate", "islice", "zip")


@dataclass
class Record:
    """What a checkpoint keeps for the audit of its restore. It has digests and names, but no strings or tensors of the script."""

    snapshots: bytes  # a compare.Start, pickled and compressed
    files: dict[str, int]  # the sizes of those that the loop has written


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
        self._entry = Walk(values.Reader(directories, {}), (), (), omits_dead=False).run(self._all_roots())

    def record(self, trusted: Container[int], *, has_files: bool) -> Record:
        """Record the state at a save, without the objects whose ids are `trusted`."""
        walk = Walk(values.Reader(self._directories, {}), trusted, hooks.applied_gradients(), omits_dead=True)
        start = compare.Start(self._entry, walk.run(self._all_roots()))
        return Record(zlib.compress(pickle.dumps(start), 1), dict(self._written_files()) if has_files else {})

    def changed(self, record: Record, among: Container[int]) -> list[str]:
        """Return the paths of the variables from before the loop that have changed within objects whose ids are given."""
        start = pickle.loads(zlib.decompress(record.snapshots))
        paths = []
        for place in compare.differences(start, compare.Start(self._entry, self._entry)):
            trail = place.trail()
            existed = all(each.saved_entry for each in trail[:2])
            if existed and any(each.saved and each.saved.address in among for each in trail):
                paths.append(place.path())
        return list(dict.fromkeys(paths))

    def lost(self, record: Record, trusted: Container[int], new_names: Mapping[str, str]) -> list[str]:
        """Return the paths of what a restore lacks. `new_names` maps the file names of the saved start to those of this one."""
        saved = pickle.loads(zlib.decompress(record.snapshots))
        paths = [place.path() for place in compare.differences(saved, self._restored(trusted, new_names))]
        for name, size in record.files.items():
            path = Path(*(new_names.get(part, part) for part in Path(name).parts))
            if _size(agent.directory() / path) < size:  # Another thread may have appended to it during the save.
                paths.append(f"the file {path}")
        return list(dict.fromkeys(paths))

    def changes(self, record: Record, *, is_restored: bool) -> list[changes.Change]:
        """Return how this start's setup differs from the saved one. Before the restore, nothing counts as overwritten."""
        saved = pickle.loads(zlib.decompress(record.snapshots))
        return changes.between(saved, self._restored((), {}) if is_restored else compare.Start(self._entry, self._entry))

    def abandoned_variables(self, record: Record) -> Iterator[str]:
        """Name the variables that the saved loop had created and still needed, and that this start's code does not have."""
        saved: compare.Start = pickle.loads(zlib.decompress(record.snapshots))
        for name, scope in self._roots().items():
            entry, later = (compare.child_of(snapshot, snapshot[0], name) for snapshot in (saved.entry, saved.later))
            if isinstance(scope, Scope) and scope.frame and entry and later:
                created = (label[1:] for label in later.children if label not in entry.children)
                yield from (f"{each} (removed or renamed)" for each in created if not liveness.is_mentioned(scope.frame.f_code, each))

    def _restored(self, trusted: Container[int], new_names: Mapping[str, str]) -> compare.Start:
        reader = values.Reader(self._directories, {new: old for old, new in new_names.items()})
        return compare.Start(self._entry, Walk(reader, trusted, (), omits_dead=False).run(self._all_roots()))

    def _all_roots(self) -> dict[str, object]:
        generators = randomness.global_generators().items()
        return {**self._roots(), **{f"the random state of {name}": randomness.digest(generator) for name, generator in generators}}

    def _written_files(self) -> Iterator[tuple[str, int]]:
        for parent, directories, files in os.walk(agent.directory()):
            directories[:] = [name for name in directories if not name.startswith((".", "__pycache__"))]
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
