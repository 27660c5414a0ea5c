"""Convert between Weir's tables and data frames. pandas is imported only when a data frame is requested."""

from __future__ import annotations

import os
import sys
import tempfile
import warnings
from collections import Counter
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from weir._shared import columntypes, directories, display
from weir.errors import NoTable

if TYPE_CHECKING:
    import pandas

MAX_DISPLAY_ROWS = 50  # rows of a table that a notebook displays


class Rows(list[dict[str, Any]]):
    """A list of dictionaries that notebooks display as a table."""

    def __init__(self, rows: Iterable[dict[str, Any]] = ()) -> None:
        super().__init__(rows)  # Unlike list, this accepts the argument by name.

    def columns(self) -> list[str]:
        """Return the keys that occur in any row."""
        return list(dict.fromkeys(name for row in self for name in row))

    def frame(self) -> pandas.DataFrame:
        """Return the rows as a pandas data frame."""
        pandas, names = _pandas(), self.columns()
        frame = pandas.DataFrame(list(self), columns=names)
        for name in filter(_is_time, names):
            frame[name] = pandas.to_datetime(frame[name], format="ISO8601")
        return frame

    def _display_columns(self) -> list[str]:
        """Return the columns that notebooks show."""
        return self.columns()

    def _repr_html_(self) -> str:
        if not self:
            return "<em>none</em>"
        names = self._display_columns()
        rows = [[_format_time(row.get(name)) if _is_time(name) else row.get(name) for name in names] for row in self[:MAX_DISPLAY_ROWS]]
        more = f"<em>and {len(self) - MAX_DISPLAY_ROWS:,} more</em>" if len(self) > MAX_DISPLAY_ROWS else ""
        return display.table(names, rows, "white-space: nowrap") + more


def _is_time(name: str) -> bool:
    return name.endswith("_at") and "." not in name


def _format_time(time: str | None) -> str:
    """Format a UTC timestamp to the second."""
    return (time or "")[:19].replace("T", " ")


def _uncompressed_name(path: Path) -> str:
    return path.name.removesuffix(".gz").removesuffix(".zst").removesuffix(".bz2").removesuffix(".xz")


def is_table(path: Path) -> bool:
    """Report whether a file has the extension of a table format."""
    return _uncompressed_name(path).endswith((".csv", ".tsv", ".parquet", ".jsonl", ".ndjson"))


def read(path: Path) -> pandas.DataFrame:
    """Read a table in the format of its extension. CSV column types are inferred by Weir's rules."""
    directories.check_readable(path)
    try:
        if _uncompressed_name(path).endswith((".parquet", ".jsonl", ".ndjson")):
            return _with_exact_integers(_read(path), path)
        frame = _with_exact_integers(columntypes.read_csv(partial(_read, path)), path)
    except (ValueError, OSError) as error:  # for example, binary data in a text format
        raise NoTable(
            f"{path.name}: pandas cannot read it as a table ({error}); save the file and open it with a reader for its format"
        ) from error
    if len(frame.columns) == 1 and any(separator in str(frame.columns[0]) for separator in ";\t|"):
        warnings.warn(
            f"{path.name}: read as the single column {frame.columns[0]!r}, because the separator is not detected "
            "when a data frame is loaded; save it with commas, or read the file yourself",
            stacklevel=2,
        )
    return frame


def _read(path: Path, **options: Any) -> pandas.DataFrame:
    pandas, name = _pandas(), _uncompressed_name(path)
    if name.endswith(".parquet"):
        return pandas.read_parquet(path, **options)
    if name.endswith((".jsonl", ".ndjson")):
        return pandas.read_json(path, lines=True, dtype=False, convert_dates=False, convert_axes=False, precise_float=True, **options)
    if tuple(map(int, pandas.__version__.split(".")[:2])) < (3, 1):  # Later versions always parse exactly, and deprecate the option.
        options["float_precision"] = "round_trip"
    return pandas.read_csv(path, sep="\t" if name.endswith(".tsv") else ",", **options)


def _with_exact_integers(frame: pandas.DataFrame, path: Path) -> pandas.DataFrame:
    """Restore large integers, which pandas rounds to floats if their column has a missing value."""
    rounded = [name for name, column in frame.items() if column.dtype.kind == "f" and (column.abs() >= 2**53).any()]
    if not rounded:
        return frame
    if _uncompressed_name(path).endswith(".parquet"):
        exact: Any = _read(path, dtype_backend="numpy_nullable")
    elif _uncompressed_name(path).endswith((".jsonl", ".ndjson")):
        records = _read(path, typ="series")
        exact = {name: [record.get(str(name)) for record in records] for name in rounded}
    else:
        exact = _read(path, dtype=str)
    pandas = _pandas()
    for name in rounded:
        strings = [None if missing else str(value).strip() for value, missing in zip(exact[name], frame[name].isna(), strict=True)]
        if all(text is None or text.removeprefix("-").isdigit() for text in strings):
            values = [None if text is None else int(text) for text in strings]
            low, high = min(filter(None, values)), max(filter(None, values))
            kind = "Int64" if low >= -(2**63) and high < 2**63 else "UInt64" if low >= 0 and high < 2**64 else object
            frame[name] = pandas.Series(values, index=frame.index, dtype=object).astype(kind)
    return frame


def as_file(value: Any) -> Path:
    """Return a path for a table. A data frame is written to a temporary file that is deleted at exit."""
    if isinstance(value, (str, os.PathLike)):
        return Path(value)
    if not is_frame(value):
        raise TypeError(f"table: expected a path or a data frame, got {type(value).__name__}")
    path = temp_directory() / "table.csv"
    write_csv(value, path)
    return path


def write_csv(frame: Any, path: Path) -> None:
    """Write a data frame as CSV. polars cannot write durations, so they are converted to seconds."""
    frame = normalize(frame)
    if not is_polars(frame):
        frame.to_csv(path, index=False)
        return
    import polars

    frame.with_columns(polars.col(polars.Duration).dt.total_microseconds() / 1e6).write_csv(path)


def write(frame: Any, name: str) -> Path:
    """Write a data frame to `name`.parquet, which preserves types, or to `name`.csv if pyarrow is missing."""
    frame = normalize(frame)
    if is_polars(frame):
        frame.write_parquet(f"{name}.parquet")
        return Path(f"{name}.parquet")
    frame = frame.rename(columns={column: str(column) for column in frame.columns if not isinstance(column, str)})
    try:
        frame.to_parquet(f"{name}.parquet", index=False)
        return Path(f"{name}.parquet")
    except ImportError:  # pyarrow is not installed.
        frame.to_csv(f"{name}.csv", index=False)
        return Path(f"{name}.csv")


def is_frame(value: Any) -> bool:
    """Report whether a value is a pandas or polars data frame or series."""
    return hasattr(value, "to_csv") or is_polars(value)


def is_polars(value: Any) -> bool:
    """Report whether a value is a DataFrame, LazyFrame or Series of polars, without importing it."""
    polars = sys.modules.get("polars")
    return polars is not None and isinstance(value, (polars.DataFrame, polars.LazyFrame, polars.Series))


def normalize(frame: Any) -> Any:
    """Return a data frame with named index levels turned into columns. Reject duplicate column names as ambiguous."""
    if is_polars(frame) and hasattr(frame, "collect"):
        return frame.collect()
    if not hasattr(frame, "columns"):
        return frame.to_frame()
    if getattr(frame.columns, "nlevels", 1) > 1:
        raise ValueError('data frame: multi-level columns are not supported; flatten them, as in df.columns = df.columns.map("_".join)')
    names = Counter(map(str, frame.columns))
    if duplicates := [name for name, count in names.items() if count > 1]:
        raise ValueError(f"data frame: duplicate column {duplicates[0]!r}; rename or drop one")
    levels = getattr(getattr(frame, "index", None), "names", ())
    named = [level for level in levels if level is not None and str(level) not in names]
    return frame.reset_index(level=named) if named else frame


def temp_directory() -> Path:
    """Return an empty temporary directory that is deleted at exit."""
    directory = tempfile.TemporaryDirectory(prefix="weir-")
    _temp_directories.append(directory)
    return Path(directory.name)


_temp_directories: list[tempfile.TemporaryDirectory[str]] = []  # Each directory is deleted when it is garbage collected.


def _pandas() -> Any:
    try:
        import pandas
    except ImportError as error:
        raise ImportError("data frames require pandas; run 'pip install pandas'") from error
    return pandas


def live_metrics(metrics: dict[str, Any]) -> dict[str, Any]:
    """Return the live metrics of the API as one row, with a column for the precision and the recall of each class."""
    by_class = {f"{key}_{c['name']}": c[key] for c in metrics.get("classes", []) for key in ("precision", "recall") if key in c}
    return {key: value for key, value in metrics.items() if key != "classes"} | by_class
