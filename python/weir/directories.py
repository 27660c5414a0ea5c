"""List the files of an input directory. Steps repeat the selection on them, so a superset of a table's files is enough."""

from __future__ import annotations

import os
import re
import warnings
from itertools import chain, takewhile
from pathlib import Path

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


def is_data(file: Path) -> bool:
    """Report whether a file is certainly a table: by its extension or, if it has none, by Parquet's first bytes."""
    if DATA.search(file.name):
        return True
    if re.search(r"[.$]|^_", file.name):
        return False
    with file.open("rb") as content:
        return content.read(4) == b"PAR1"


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


def files_of(directory: Path, ancestors: tuple[Path, ...] = ()) -> list[Path]:
    """Return a directory's files. If none is a data file, include the data files of its subdirectories."""
    if table_format(directory):
        return sorted(path for path in directory.rglob("*") if path.is_file())
    entries = sorted(path for path in directory.iterdir() if not is_hidden(path))
    files = [path for path in entries if path.is_file() and (not ancestors or is_data(path) or FALLBACK.search(path.name))]
    ancestors = (*ancestors, directory.resolve())
    subdirectories = [path for path in entries if path.is_dir() and path.resolve() not in ancestors]
    if not any(is_data(path) for path in files):
        return files + [path for subdirectory in subdirectories for path in files_of(subdirectory, ancestors)]
    if image := next((path for subdirectory in subdirectories for path in subdirectory.glob("*") if IMAGE.search(path.name)), None):
        table = next(path.name for path in files if is_data(path))
        warnings.warn(
            f"{directory} is read as the table {table}, so images such as {image.relative_to(directory)} are skipped; "
            "to read the images, move the table out of the directory",
            stacklevel=2,
        )
    elif subdirectories:
        warnings.warn(f"{directory}: skipped subdirectories such as {subdirectories[0].name}; use a glob to include them", stacklevel=2)
    return files


def is_hidden(path: Path) -> bool:
    """Report whether a file or directory holds a writer's metadata or temporary files."""
    return path.name.startswith(".") or path.name.startswith("_") and "=" not in path.name


def check_enclosing(files: list[Path]) -> None:
    """Warn if Parquet files belong to a table whose log is not among them."""
    if not files or any(file.suffix != ".parquet" for file in files):
        return
    for directory in files[0].absolute().parents:
        if name := table_format(directory):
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
