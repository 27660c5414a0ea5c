"""Copy a file or a directory between the ranks, so that each sees what it would on a shared file system."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from pathlib import Path

from weir.reproducible import agent
from weir.reproducible.ranks import Ranks

# The modification time of a copy: 2 January 1980. The agent does not count such a file as an output of its rank. The files
# of the code are a day older, so they are never mistaken for a rank's own either.
_REPLICA_TIME = 315619200
_CHUNK_BYTES = 16 << 20


def share(ranks: Ranks, source: Path, target: Path, excluded: Collection[str] = ()) -> bool:
    """Give each rank, at its `target`, the files that any rank has written at its `source`. Every rank must call it.

    `excluded` has patterns of paths that are not copied. The result is whether there are files, and this rank has them all.
    """
    offered = ranks.gather(_written(source, excluded))
    present = ranks.gather(_written(target, excluded))
    names = sorted({name for files in offered for name in files})
    is_complete = bool(names)
    for name in names:
        sender = next(rank for rank, files in enumerate(offered) if name in files)
        receivers = [rank for rank, files in enumerate(present) if files.get(name, 0) < offered[sender][name]]
        if not receivers:
            continue
        chunks = _broadcast(ranks, source / name, sender)
        if ranks.rank in receivers:
            is_complete &= _receive(chunks, target / name, ranks.rank)
        for _ in chunks:  # Every rank takes part in each broadcast.
            pass
    return is_complete


def _written(root: Path, excluded: Collection[str]) -> dict[str, float]:
    """Return the modification times of the files at or below a path, by relative path."""
    if not os.access(root, os.R_OK):
        return {}
    paths = [path for path in (root, *root.rglob("*")) if os.access(path, os.R_OK) and path.is_file()]
    times = {path.relative_to(root): path.stat().st_mtime for path in paths}
    return {str(name): time for name, time in times.items() if time > _REPLICA_TIME and not any(map(name.match, excluded))}


def _broadcast(ranks: Ranks, path: Path, sender: int) -> Iterator[bytes]:
    """Yield the content of the sender's file on every rank."""
    if ranks.rank == sender:
        with path.open("rb") as file:
            while chunk := ranks.broadcast_object(file.read(_CHUNK_BYTES), sender):
                yield chunk
    else:
        while chunk := ranks.broadcast_object(b"", sender):
            yield chunk


def _receive(chunks: Iterator[bytes], path: Path, rank: int) -> bool:
    """Write a copy, or warn. It appears atomically, because ranks may share the directory."""
    partial = path.with_name(f".{path.name}.{rank}")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            with partial.open("wb") as file:
                file.writelines(chunks)
            os.utime(partial, (_REPLICA_TIME, _REPLICA_TIME))
            partial.replace(path)
        finally:
            partial.unlink(missing_ok=True)
    except OSError as error:
        agent.warn(f"rank {rank} lacks the checkpoint file {path.name} ({error.strerror}); save to a directory that every rank can write")
        return False
    return True
