"""Keep a script's open output files consistent with the worker, which stores and restores them."""

from __future__ import annotations

import contextlib
import fcntl
import gc
import io
import itertools
import os
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

_BUFFERED = (io.BufferedWriter, io.BufferedRandom)
_PAUSE_FACTOR = 500  # A search for open files is followed by a pause of this multiple of its duration.
_MAX_FILES, _SAMPLE_BYTES = 1000, 256  # for the detection of appended text


class OpenFiles:
    """The output files that the script has open for writing. They are found only where /proc lists a process's files."""

    def __init__(self, outputs: Sequence[str]) -> None:
        self._outputs = outputs
        self._paths: dict[int, str] = {}  # by descriptor
        self._objects: list[weakref.ref[Any]] = []
        self._next_search = 0.0
        self._ends: dict[Path, tuple[int, bytes]] | None = None  # the offset and content of each file's last bytes

    def flush(self) -> None:
        """Write buffered content, so that the worker stores it with the step."""
        if time.monotonic() >= self._next_search:
            self._search()
        for file in self._files():
            with contextlib.suppress(OSError, ValueError):  # The script gets the error at its next write.
                file.flush()

    @contextlib.contextmanager
    def restoring(self, is_log: Callable[[str], bool] = lambda _: False) -> Iterator[tuple[list[str], list[str]]]:
        """Yield the paths of the open files, and of those that must not change. Text files then continue at their new end.

        Any other file may have a writer with state of its own, such as a compressor, unless `is_log` selects its path.
        """
        self._search()
        self.flush()
        texts = {file.fileno(): file for file in self._files() if is_log(self._paths.get(file.fileno(), ""))}
        texts |= {file.fileno(): file for file in self._files() if isinstance(file, io.TextIOWrapper)}
        at_end = [file for descriptor, file in texts.items() if os.lseek(descriptor, 0, os.SEEK_CUR) == os.fstat(descriptor).st_size]
        yield list(self._paths.values()), [path for descriptor, path in self._paths.items() if descriptor not in texts]
        for file in at_end:
            file.seek(0, os.SEEK_END)

    def mark(self) -> None:
        """Remember where the output files end, unless there are too many."""
        paths = self._list()
        if len(paths) > _MAX_FILES:
            self._ends = None
            return
        self._ends = {}
        for path in paths:
            with contextlib.suppress(OSError):  # An unreadable file is not stored either.
                size = path.stat().st_size
                offset = max(size - _SAMPLE_BYTES, 0)
                self._ends[path] = offset, _read(path, offset, size - offset)

    def appended(self) -> list[str]:
        """Return the names of the output files that have gained text since `mark`, and kept their earlier end."""
        if self._ends is None:
            return []
        self._search()
        self.flush()
        names = []
        for path in self._list():
            offset, end = self._ends.get(path, (0, b""))
            with contextlib.suppress(OSError):
                content = _read(path, offset, len(end) + _SAMPLE_BYTES)
                if len(content) > len(end) and content.startswith(end) and _is_text(content):
                    names.append(os.path.relpath(path))
        return sorted(names)

    def _list(self) -> list[Path]:
        """Return the regular output files, but at most one more than the limit."""
        paths = (path for output in map(Path, self._outputs) for path in itertools.chain([output], output.rglob("*")))
        with contextlib.suppress(OSError):  # A directory is unreadable, or was removed meanwhile.
            return list(itertools.islice(filter(Path.is_file, paths), _MAX_FILES + 1))
        return []

    def _files(self) -> list[Any]:
        return [file for reference in self._objects if (file := reference()) is not None and _descriptor(file) is not None]

    def _search(self) -> None:
        start, paths = time.thread_time(), {}
        roots = tuple(os.path.realpath(output) + os.sep for output in self._outputs)
        for link in Path("/proc/self/fd").glob("*"):
            with contextlib.suppress(OSError):  # It was closed meanwhile.
                descriptor, path = int(link.name), str(link.readlink())
                if (path + os.sep).startswith(roots) and fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY:
                    paths[descriptor] = path
        self._next_search = time.monotonic() + _PAUSE_FACTOR * (time.thread_time() - start)
        if paths and (paths != self._paths or len(self._files()) < len(self._objects)):
            kinds = {io.TextIOWrapper, *_BUFFERED}
            self._objects = [weakref.ref(item) for item in gc.get_objects() if type(item) in kinds and _descriptor(item) in paths]
        self._paths = paths


def _read(path: Path, offset: int, count: int) -> bytes:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(count)


def _is_text(content: bytes) -> bool:
    return all(byte >= ord(" ") or byte in b"\t\n\r" for byte in content)


def _descriptor(file: Any) -> int | None:
    """Return the descriptor of an open file object that writes its content unchanged."""
    with contextlib.suppress(OSError, ValueError):  # It is closed or detached.
        buffer = file.buffer if isinstance(file, io.TextIOWrapper) else file
        if isinstance(buffer, _BUFFERED) and isinstance(buffer.raw, io.FileIO):
            return buffer.fileno()
    return None
