"""The files that a loop writes to its work directory, such as logs and the best model so far.

A restarted script repeats whatever it did before the loop, so downloads and other earlier files are not stored.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
import time
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from weir.replica.files import OpenFiles
from weir.reproducible import agent
from weir.reproducible.ranks import Ranks
from weir.reproducible.storage.common import Storage

_CLOCK_TICK_SECONDS = 0.01  # Two writes within this time may give a file the same stamp.


class Entry(NamedTuple):
    """A file, a directory or a symbolic link."""

    mode: int
    modified: int  # Frameworks find their oldest checkpoint by this time.
    content: str  # the key of a file in the storage, or the target of a link


Saved = Mapping[str, Entry | None]  # by relative path; None for a file that the loop has deleted
_Stamp = tuple[int, ...]


class Outputs:
    """The changes to a directory since this object was created."""

    def __init__(self, directory: Path, storage: Storage) -> None:
        self._directory = directory
        self._storage = storage
        self._initial = {name: _stamp(status) for name, status in self._walk()}
        self._keys: dict[_Stamp, str] = {}  # of the files in the last checkpoint

    def setup(self) -> Collection[str]:
        """Return the paths that existed before the loop."""
        return self._initial.keys()

    def capture(self) -> Saved:
        """Add the changed files to the storage, and return the changes."""
        present = dict(self._walk())
        changes: dict[str, Entry | None] = dict.fromkeys(self._initial.keys() - present.keys())
        known, self._keys = self._keys, {}
        for name, status in present.items():
            stamp, path = _stamp(status), self._directory / name
            if stamp == self._initial.get(name):
                continue
            with contextlib.suppress(FileNotFoundError):  # It was a temporary file of another thread.
                content = str(path.readlink()) if stat.S_ISLNK(status.st_mode) else ""
                if stat.S_ISREG(status.st_mode):
                    content = self._keys[stamp] = self._storage.add_file(path, known.get(stamp))
                changes[name] = Entry(status.st_mode, status.st_mtime_ns, content)
        if any(time.time() - status.st_ctime < _CLOCK_TICK_SECONDS for status in present.values()):
            time.sleep(_CLOCK_TICK_SECONDS)
        return changes

    def discard_others(self, saved: Saved, opened: list[str]) -> None:
        """Discard the files that the script has created on its way to a checkpoint that lacks them."""
        for name, status in list(self._walk()):
            path = self._directory / name
            if name in saved or name in self._initial or not stat.S_ISREG(status.st_mode) or "wandb" in path.parts:
                continue
            if _is_event_log(name):  # Its writer continues to append.
                path.write_bytes(b"")
            elif str(path) not in opened:
                path.unlink(missing_ok=True)

    def restore(self, saved: Saved, busy: list[str]) -> None:
        """Apply saved changes. Files are written in place, because the script may have opened them again."""
        entries = {self._directory / name: entry for name, entry in sorted(saved.items()) if entry}
        for name in sorted((name for name, entry in saved.items() if entry is None), reverse=True):
            _remove(self._directory / name)
        for path, entry in entries.items():
            path.parent.mkdir(parents=True, exist_ok=True)
            if path.is_symlink() or stat.S_ISLNK(entry.mode):
                path.unlink(missing_ok=True)
            if stat.S_ISDIR(entry.mode):
                path.mkdir(exist_ok=True)
            elif stat.S_ISLNK(entry.mode):
                path.symlink_to(entry.content)
            elif str(path) in busy:
                agent.warn(f"{path.name} was not restored, because the script keeps it open as a binary file; close it after each write")
            else:
                self._storage.copy_file(entry.content, path)
        for path, entry in entries.items():
            with contextlib.suppress(FileNotFoundError):  # It disappeared during the save.
                os.utime(path, ns=(entry.modified, entry.modified), follow_symlinks=False)
                if stat.S_ISREG(entry.mode) and str(path) not in busy:
                    path.chmod(stat.S_IMODE(entry.mode))
                    self._keys[_stamp(path.lstat())] = entry.content

    def _walk(self) -> Iterator[tuple[str, os.stat_result]]:
        """Yield the entries below the directory, except caches and special files. It follows no link."""
        for parent, directories, files in os.walk(self._directory):
            directories[:] = [name for name in directories if not agent.is_cache(name)]
            for path in (Path(parent, name) for name in directories + files):
                with contextlib.suppress(FileNotFoundError):
                    status = path.lstat()
                    if stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK):
                        yield str(path.relative_to(self._directory)), status


def restore_files(outputs: Outputs | None, saved: Saved, ranks: Ranks) -> list[str]:
    """Restore the files of a checkpoint on all ranks, and return those that this rank could not restore."""
    with OpenFiles([str(agent.directory())]).restoring(_is_event_log) as (opened, busy):
        ranks.barrier()
        if outputs:
            outputs.discard_others(saved, opened)
            outputs.restore(saved, busy)
        ranks.barrier()
    return [name for name, entry in saved.items() if entry and str(agent.directory() / name) in busy]


def _is_event_log(path: str) -> bool:
    """Report whether a file is one of TensorBoard, which consists of independent records."""
    return ".tfevents." in Path(path).name


def _stamp(status: os.stat_result) -> _Stamp:
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
