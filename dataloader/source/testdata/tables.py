"""Writes seeded random tables with other tools, and prints as JSON what those tools read back.

Usage: tables.py DIRECTORY SEED ROUNDS
"""

import datetime as dt
import decimal
import json
import math
import random
import sys
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import deltalake
import duckdb
import openpyxl
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq

REGIONS = ["north", "São Paulo", "a/b", "x=y", "50%", "a+b: c", None]
# DuckDB infers these options from the first file, which may contain no quotes.
QUOTING = {"parquet": "", "csv": ", quote = '\"', escape = '\"'"}
cases: list[dict[str, Any]] = []


def table(rng: random.Random, first: int = 0, rows: int = 0) -> pa.Table:
    ids = range(first, first + (rows or rng.randint(30, 80)))

    def column(make: Callable[[], Any], gaps: float = 0.1) -> list[Any]:
        return [None if rng.random() < gaps else make() for _ in ids]

    return pa.table(
        {
            "id": list(ids),
            "price": column(lambda: round(rng.uniform(-9, 9) * 10 ** rng.randint(0, 6), 2)),
            "count": column(lambda: rng.randrange(10 ** rng.randint(1, 8)), 0),
            "note": column(lambda: rng.choice(["plain", "a, b", 'say "hi"', "x;y", "Zürich", "v1.10"])),
            "region": [rng.choice(REGIONS) for _ in ids],
            "year": column(lambda: rng.choice([2023, 2024]), 0),
            "day": column(lambda: dt.date(2024, 2, 28) + dt.timedelta(days=rng.randrange(3)), 0),
        }
    )


def plain(value: Any) -> Any:
    if value is None or value is pd.NaT or value is pd.NA or (isinstance(value, float) and math.isnan(value)):
        return None
    if isinstance(value, dt.datetime):
        return {"time": value.replace(tzinfo=value.tzinfo or dt.UTC).isoformat()}
    if isinstance(value, dt.date | dt.time):
        return value.isoformat()
    return float(value) if isinstance(value, decimal.Decimal) else value


def expect(name: Path | str, read_back: pa.Table | pd.DataFrame, **options: Any) -> None:
    rows = read_back.to_pylist() if isinstance(read_back, pa.Table) else read_back.to_dict("records")
    cases.append({"name": str(name), "read": options, "rows": [{key: plain(value) for key, value in row.items()} for row in rows]})


def expect_error(name: Path, message: str) -> None:
    cases.append({"name": str(name), "error": message})


def delta_tables(rng: random.Random, root: Path) -> None:
    for number, keys in enumerate([[], ["region"], ["year", "day"], ["at", "flag"]]):
        path = root / f"delta{number}"

        def batch(step: int) -> pa.Table:
            data = table(rng, 1000 * step)
            times = [dt.datetime(2024, 1, 1, rng.randrange(2), 0, 0, 250_000, dt.UTC) for _ in range(len(data))]
            return data.append_column("at", pa.array(times)).append_column("flag", pa.array([rng.random() < 0.5 for _ in times]))

        deltalake.write_deltalake(path, batch(0), partition_by=keys)
        actions = ["append", "delete", "update", "checkpoint", "compact", "widen", rng.choice(["overwrite", "append"])]
        rng.shuffle(actions)
        for step, action in enumerate(actions, 1):
            current = deltalake.DeltaTable(path)
            if action == "delete":
                current.delete(f"id % 3 = {rng.randrange(3)}")
            elif action == "update":
                current.update({"price": "price + 1"}, predicate="id % 2 = 0")
            elif action == "compact":
                current.optimize.compact()
            elif action == "checkpoint":
                current.create_checkpoint()
                for commit in sorted((path / "_delta_log").glob("*.json"))[:-1]:  # as metadata cleanup does
                    commit.unlink()
            else:
                data = batch(step)
                if action == "widen":
                    data = data.append_column("score", pa.array([rng.random() for _ in range(len(data))]))
                deltalake.write_deltalake(path, data, mode="overwrite" if action == "overwrite" else "append", schema_mode="merge")
        expect(path, deltalake.DeltaTable(path).to_pyarrow_table())

    # Enabling deletion vectors is harmless here, because this writer still rewrites the files.
    path = root / "delta-feature"
    data = table(rng)
    deltalake.write_deltalake(path, data, configuration={"delta.enableDeletionVectors": "true"})
    deltalake.DeltaTable(path).create_checkpoint()
    expect(path, data)
    path = root / "delta-mapped"
    deltalake.write_deltalake(path, data, configuration={"delta.columnMapping.mode": "name"})
    deltalake.DeltaTable(path).create_checkpoint()
    expect_error(path, "uses column mapping")


def partitions(rng: random.Random, root: Path) -> None:
    data = table(rng)
    ds.write_dataset(data, root / "arrow", format="parquet", partitioning=["region", "year"], partitioning_flavor="hive")
    read_back = ds.dataset(root / "arrow", partitioning="hive").to_table()
    for name in ["arrow", "arrow/*/*/*.parquet", "arrow/region=*"]:
        expect(root / name, read_back)
    for kind in ["parquet", "csv"]:
        path = root / f"duck-{kind}"
        duckdb.sql(f"copy data to '{path}' (format {kind}, partition_by (day, region))")
        expect(path, duckdb.sql(f"from read_{kind}('{path}/*/*/*', hive_partitioning = true{QUOTING[kind]})").to_arrow_table())
    # Polars also stores the partition column in the files.
    pl.DataFrame(data).write_parquet(root / "polars", partition_by=["year"])
    expect(root / "polars", pl.read_parquet(root / "polars").to_arrow())


def later_columns(rng: random.Random, root: Path) -> None:
    for kind in ["parquet", "csv"]:
        path = root / f"later-{kind}"
        path.mkdir()
        for day, absent in enumerate([["price", "note"], ["note"], []]):
            data = table(rng, 1000 * day).drop_columns(absent)
            duckdb.from_arrow(data).create_view("today")
            duckdb.sql(f"copy today to '{path}/day{day}.{kind}'")
        expect(path, duckdb.sql(f"from read_{kind}('{path}/*', union_by_name = true{QUOTING[kind]})").to_arrow_table())


def lz4(rng: random.Random, root: Path) -> None:
    data = table(rng, rows=1500)
    data = data.append_column("noise", pa.array([rng.random() for _ in range(len(data))]))  # compresses poorly
    for version in ["1.0", "2.0"]:
        path = root / f"lz4-{version}.parquet"
        pq.write_table(
            data,
            path,
            compression="lz4",
            data_page_version=version,
            use_dictionary=["note", "year"],
            row_group_size=700,
            data_page_size=2000,
            write_page_checksum=True,
        )
        expect(path, pq.read_table(path))
    pl.DataFrame(data).write_parquet(root / "lz4-polars.parquet", compression="lz4")
    expect(root / "lz4-polars.parquet", pq.read_table(root / "lz4-polars.parquet"))


def text_files(rng: random.Random, root: Path) -> None:
    frame = table(rng).to_pandas()
    for number, (separator, mark, thousands) in enumerate(
        [(";", ",", ""), (";", ",", "."), (",", ".", ","), ("\t", ",", " "), (",", ",", "."), ("|", ".", "'")]
    ):
        written = frame.copy()
        for name, form in [("price", "{:,.2f}"), ("count", "{:,}")]:
            table_of_marks = {ord(","): thousands, ord("."): mark}
            written[name] = [None if pd.isna(x) else form.format(x).translate(table_of_marks) for x in frame[name]]
        above = rng.choice(
            [[], ["Monthly report"], ["Report" + separator * 6, separator * 6], ["Source: sales, 2024", ""], [f"sep={separator}"]]
        )
        path = root / f"text{number}.{rng.choice(['csv', 'txt'])}"
        text = written.to_csv(sep=separator, index=False, na_rep=rng.choice(["", "n/a", "#NA"]))
        path.write_text("".join(line + "\n" for line in above) + text, newline=rng.choice(["\n", "\r\n"]))
        read_back = pd.read_csv(path, sep=separator, decimal=mark, thousands=thousands or None, skiprows=len(above))
        expect(path, read_back)
        expect(path, read_back, decimal=mark, skip_rows=len(above), separator=separator.replace("\t", "tab"))

    frame["day"] = frame["day"].astype(str)
    for indent in [0, 2]:
        path = root / f"array{indent}.json"
        frame.to_json(path, orient="records", indent=indent)
        expect(path, pd.read_json(path, precise_float=True, dtype=False))
    frame.to_json(root / "columns.json")
    expect_error(root / "columns.json", 'orient="records"')
    frame.to_csv(root / "packed.csv.zip", index=False)
    expect(root / "packed.csv.zip", pd.read_csv(root / "packed.csv.zip"))
    frame.to_parquet(root / "inner.parquet")
    with zipfile.ZipFile(root / "export.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.write(root / "inner.parquet", "export/inner.parquet")
        archive.writestr("export/README.txt", "About this export")
    expect(root / "export.zip", pd.read_parquet(root / "inner.parquet"))


def workbooks(rng: random.Random, root: Path) -> None:
    frame = table(rng).drop_columns("day").to_pandas()
    frame["at"] = [dt.datetime(1999, 12, 31) + dt.timedelta(seconds=rng.randrange(10**9)) for _ in frame.index]
    frame["clock"] = [dt.time(rng.randrange(24), rng.randrange(60)) for _ in frame.index]
    frame["share"] = [rng.random() for _ in frame.index]
    frame["flag"] = frame["share"] > 0.5
    frame["code"] = [rng.choice(["007", "1.10", "1,234", "date"]) for _ in frame.index]
    for number, (row, column) in enumerate([(0, 0), (3, 2)]):
        path = root / f"book{number}.xlsx"
        book = openpyxl.Workbook()
        book.epoch = openpyxl.utils.datetime.MAC_EPOCH if number else book.epoch
        sheet = book.create_sheet("Sales")  # The first sheet is empty.
        if row:
            sheet.cell(1, column + 1, "Monthly report")
        formats = {"price": "#,##0", "share": '0.0%" per day"', "at": rng.choice(["m/d/yy h:mm", "[$-407]dd.mm.yyyy;@"]), "code": "yyyy"}
        for j, name in enumerate(frame.columns, column + 1):
            sheet.cell(row + 1, j, name)
            for i, value in enumerate(frame[name].tolist(), row + 2):
                cell = sheet.cell(i, j, None if pd.isna(value) else value)
                cell.number_format = formats.get(name, cell.number_format)
        book.create_sheet("Other").append(["id", "x"])
        book["Other"].append([1, 2.5])
        book.save(path)
        expect(path, pd.read_excel(path, "Sales", skiprows=row, usecols=list(frame.columns), dtype={"code": str}))
        expect(path, pd.read_excel(path, "Other"), sheet="Other")


def main() -> None:
    for round_number in range(int(sys.argv[3])):
        root = Path(sys.argv[1]) / str(round_number)
        root.mkdir()
        rng = random.Random(int(sys.argv[2]) + round_number)
        for write in [delta_tables, partitions, later_columns, lz4, text_files, workbooks]:
            write(rng, root)
    json.dump(cases, sys.stdout)


if __name__ == "__main__":
    main()
