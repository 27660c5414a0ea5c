"""List the files of an input directory. Steps repeat the selection on them, so a superset of a table's files is enough."""

from __future__ import annotations

import os
import re
import warnings
from contextlib import suppress
from itertools import chain, takewhile
from pathlib import Path

from weir._shared import commitlogs
from weir.errors import NoTable

# Table formats with a transaction log, keyed by a glob relative to the table's root. The Go package "directory" has the
# same list.
FORMATS = {
    "_delta_log/[0-9]*": "Delta Lake",
    "metadata/*.metadata.json*": "Apache Iceberg",
    ".hoodie/hoodie.properties": "Apache Hudi",
    "snapshot/snapshot-[0-9]*": "Apache Paimon",
}
DATA = re.compile(r"(\.(csv|tsv|jsonl|ndjson|libsvm|svm|tfrecords?|np[yz]|parquet)(-\d{5}-of-\d{5})?|-ubyte)(\.gz|\.zst)?$", re.IGNORECASE)
FALLBACK = re.compile(r"\.(txt|json|xlsx|zip)(\.gz|\.zst)?$", re.IGNORECASE)
IMAGE = re.compile(r"\.(jpe?g|png|bmp|gif|webp|tiff?|p[pg]m)$", re.IGNORECASE)
# Two kinds of files with no known format are not read: auxiliary files (markers, documentation and code), and incomplete
# files or backups.
AUXILIARY = re.compile(
    r"^([._]|~\$|readme|licen[sc]e)|(\$folder\$|thumbs\.db|desktop\.ini|\.(crc|md|py|ipynb|sh|sql|toml|ya?ml))$", re.IGNORECASE
)
LEFTOVER = re.compile(r"(\.(te?mp|part|partial|inprogress|_copying_|crdownload|bak|old|orig)|~)$", re.IGNORECASE)
MAX_LISTED = 3


def is_data(file: Path) -> bool:
    """Report whether a file is certainly a table: by its extension or, if that is unknown, by Parquet's first bytes."""
    # Go applies this rule in dataloader/source/bare.go. It is repeated here to choose the files to upload.
    if DATA.search(file.name):
        return True
    is_bare = not re.search(r"[.$]|^_", file.name)
    if not is_bare:
        is_other = any(pattern.search(file.name) for pattern in (IMAGE, FALLBACK, AUXILIARY, LEFTOVER))
        if is_other or not os.access(file, os.R_OK):
            return False
    with file.open("rb") as content:
        return content.read(4) == b"PAR1"


def _may_be_data(file: Path) -> bool:
    return is_data(file) or (bool(FALLBACK.search(file.name)) and not AUXILIARY.search(file.name))


def table_format(directory: Path) -> str:
    """Return the name of the table format whose root is the directory, or an empty string."""
    return next((name for pattern, name in FORMATS.items() if any(directory.glob(pattern))), "")


def all_files(directory: Path) -> list[Path]:
    """Return the files of a directory's table or, if it has none, all files that are not hidden."""
    files = files_of(directory)
    if table_format(directory) or any(is_data(path) for path in files):
        return files
    return _visible(directory, ())


def record_files(path: Path) -> list[Path]:
    """Return the files of a directory with a subdirectory for each class and a file for each record, or else nothing."""
    files = _visible(path, ()) if path.is_dir() and not table_format(path) else []
    in_classes = [file for file in files if file.parent != path]
    if not in_classes or any(is_data(file) for file in files):
        return []
    is_table = any(FALLBACK.search(file.name) for file in files) and not any(IMAGE.search(file.name) for file in in_classes)
    return [] if is_table else files


def _visible(directory: Path, ancestors: tuple[Path, ...]) -> list[Path]:
    ancestors = (*ancestors, directory.resolve())
    files = []
    for path in sorted(directory.iterdir()):
        if path.name.startswith("."):
            continue
        if path.is_file():
            files.append(path)
        elif path.is_dir() and path.resolve() not in ancestors:
            files += _visible(path, ancestors)
    return files


def files_of(directory: Path) -> list[Path]:
    """Return a directory's files, without uncommitted ones, and those of its subdirectories that may hold records."""
    files = _walk(directory, ())
    return files if table_format(directory) else _committed(directory, files)


def _committed(directory: Path, files: list[Path]) -> list[Path]:
    """Apply the commit logs. If they yield no complete table, return them with all files, so that a step reports why."""
    data = [file for file in files if _may_be_data(file)]
    try:
        excluded, missing = commitlogs.apply(directory, data)
    except commitlogs.DamagedLogError:
        return _visible(directory, ())
    if missing:
        return _visible(directory, ())
    if excluded:
        names = _abbreviate([file.relative_to(directory).as_posix() for file in sorted(excluded)])
        if len(excluded) == len(data):
            warnings.warn(f"{directory}: no data file is committed (found {names}); wait for the writer to commit", stacklevel=3)
            return _visible(directory, ())
        warnings.warn(f"{directory}: skipped {names}, which the writer has not committed or has removed", stacklevel=3)
    return [file for file in files if file not in excluded]


def _abbreviate(names: list[str]) -> str:
    listed = ", ".join(names[:MAX_LISTED])
    return listed if len(names) <= MAX_LISTED else f"{listed} and {len(names) - MAX_LISTED} more"


def _walk(directory: Path, ancestors: tuple[Path, ...]) -> list[Path]:
    """Select files by name and content. They include those that a table would lose, so that a step that reads it can refuse."""
    if table_format(directory):
        return sorted(path for path in directory.rglob("*") if path.is_file())
    entries = sorted(path for path in directory.iterdir() if not is_hidden(path))
    files = [path for path in entries if path.is_file() and (not ancestors or _may_hold_records(path))]
    ancestors = (*ancestors, directory.resolve())
    subdirectories = [path for path in entries if path.is_dir() and path.resolve() not in ancestors]
    if not any(is_data(path) for path in files):
        return files + [path for subdirectory in subdirectories for path in _walk(subdirectory, ancestors)]
    skipped = []
    for subdirectory in subdirectories:
        below = _walk(subdirectory, ancestors) if os.access(subdirectory, os.R_OK | os.X_OK) else []
        if any(is_data(path) for path in below):
            files += below
        else:
            skipped.append(subdirectory)
    if image := next((path for subdirectory in skipped for path in subdirectory.glob("*") if IMAGE.search(path.name)), None):
        table = next(path.name for path in files if is_data(path))
        warnings.warn(
            f"{directory} is read as the table {table}, so images such as {image.relative_to(directory)} are skipped; "
            "to read the images, move the table out of the directory",
            stacklevel=2,
        )
    elif skipped:
        warnings.warn(f"{directory}: skipped subdirectories such as {skipped[0].name}; use a glob to include them", stacklevel=2)
    return files


def _may_hold_records(file: Path) -> bool:
    if DATA.search(file.name) or FALLBACK.search(file.name):
        return True
    return not any(pattern.search(file.name) for pattern in (AUXILIARY, IMAGE, LEFTOVER))


def is_hidden(path: Path) -> bool:
    """Report whether a file or directory holds a writer's metadata or temporary files."""
    if path.name.startswith("_"):
        return "=" not in path.name and not (DATA.search(path.name) and path.is_file())
    return path.name.startswith(".")


def without_uncommitted(path: Path, files: list[Path]) -> list[Path]:
    """Apply the commit log of Spark or Databricks if path selects some of their files, but not the directory with the log."""
    first = files[0].absolute()
    if not first.name.startswith("part-"):
        return files
    for directory in first.parents:
        is_above = len(directory.parts) < len(path.absolute().parts)
        has_markers = directory == first.parent and "-tid-" in first.name and any(directory.glob("_*ted_[0-9]*"))
        if is_above and (has_markers or (directory / commitlogs.SINK_LOG).is_dir()):
            return _apply_enclosing_log(directory, path, files)
        if "=" not in directory.name:
            break
    return files


def _apply_enclosing_log(directory: Path, path: Path, files: list[Path]) -> list[Path]:
    absolute = [file.absolute() for file in files]
    excluded = None
    if not path.is_file() and all(file.is_relative_to(directory) for file in absolute):
        with suppress(commitlogs.DamagedLogError):
            excluded, _ = commitlogs.apply(directory, absolute)
    if excluded is None:
        warnings.warn(f"{directory}: the table is read without its log, so uncommitted records may be included", stacklevel=3)
        return files
    names = _abbreviate([file.relative_to(directory).as_posix() for file in sorted(excluded)])
    if len(excluded) == len(files):
        raise NoTable(
            f"{directory}: the log has removed or not committed all selected files ({names}); select files of the current version"
        )
    if excluded:
        warnings.warn(f"{directory}: skipped {names}, which the writer has not committed or has removed", stacklevel=3)
    return [file for file in files if file.absolute() not in excluded]


def check_enclosing(files: list[Path], is_selection: bool) -> None:
    """Warn if Parquet files belong to a table whose log is not among them.

    `is_selection` is set for a glob or a directory that a step reads as a table. That is refused in a Delta Lake table.
    """
    if not files or any(file.suffix != ".parquet" for file in files):
        return
    for directory in files[0].absolute().parents:
        name = table_format(directory)
        if name == "Delta Lake" and is_selection:
            raise NoTable(
                f"{directory}: Python cannot apply the log of this Delta Lake table to a glob or a partition, so deleted records could be "
                "read; pass the whole table and filter it in a transform step, or submit the run with the weir command"
            )
        if name:
            warnings.warn(
                f"{directory}: files of this {name} table are read without its transaction log and may include deleted records",
                stacklevel=2,
            )
        if name or not re.fullmatch(r".+=.*|data|[\d-]+", directory.name):
            return


def check_readable(path: Path) -> None:
    """Reject a directory that pandas cannot read, or would read with deleted records.

    Only a plain directory named like a Parquet file, as Spark writes it, is accepted. Its partition columns are kept.
    """
    if not path.is_dir():
        return
    advice = "convert it to one file with a transform step, or declare the parameter as weir.Folder"
    enclosing = takewhile(lambda directory: "=" in directory.name, (path.absolute(), *path.absolute().parents))
    inner = (Path(directory) for directory, _, _ in os.walk(path))
    for directory in chain((partition.parent for partition in enclosing), inner):
        if name := table_format(directory):
            fix = advice if name == "Delta Lake" else "declare the parameter as weir.Folder, and read it with a library for that format"
            fix += ", or export it as in docs/guides/recipes.md" if name == "Apache Iceberg" else ""
            raise NoTable(f"{directory}: pandas ignores the transaction log of this {name} table, and would read deleted records; {fix}")
    if path.suffix != ".parquet":
        raise NoTable(f"{path}: a weir.Table must be a file, not a directory; {advice}")
    try:
        excluded, _ = commitlogs.apply(path, [file for file in _visible(path, ()) if is_data(file)])
    except commitlogs.DamagedLogError as error:
        raise NoTable(f"{error}; restore it, or declare the parameter as weir.Folder") from error
    if excluded:
        raise NoTable(f"{path}: pandas ignores the commit log, and would read the uncommitted file {min(excluded).name}; {advice}")
