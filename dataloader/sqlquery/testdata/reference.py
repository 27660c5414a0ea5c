"""The reference for TestPythonResultsMatchDuckDB: "write DIR" writes tables and prints the queries for Weir, and
"compare DIR" compares Weir's results with DuckDB's."""

import datetime as dt
import decimal
import json
import math
import random
import sys
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq

END = "TIMESTAMPTZ '2026-03-29T03:00:00+02:00'"
WINDOW = 'WINDOW w AS (PARTITION BY customer ORDER BY "at"'

# The query for Weir, which is empty for a recipe of the guide, and the query for DuckDB if it differs.
CASES = {
    "Lag and time since the previous event": (
        "",
        f'SELECT id, lag(amount) OVER w, epoch("at" - lag("at") OVER w)::BIGINT FROM orders {WINDOW}, id)',
    ),
    "Rolling window": (
        "",
        f"""SELECT id, count(*) OVER w, avg(amount) OVER w, stddev(amount) OVER w
        FROM orders {WINDOW} RANGE BETWEEN INTERVAL 7 DAYS PRECEDING AND INTERVAL 1 SECOND PRECEDING)""",
    ),
    "One-to-many join": (
        "",
        'SELECT customer, city, count(id), sum(amount), max("at") FROM customers LEFT JOIN orders USING (customer) GROUP BY ALL',
    ),
    "As-of join (point-in-time lookup)": (
        "",
        'SELECT id, price FROM orders o ASOF LEFT JOIN prices p ON p.product = o.product AND p."at" <= o."at"',
    ),
    "Latest record per key": (
        "",
        'SELECT customer, id, "at" FROM orders QUALIFY row_number() OVER (PARTITION BY customer ORDER BY "at" DESC, id DESC) = 1',
    ),
    "Median": ("", "SELECT customer, median(amount) FROM orders WHERE amount IS NOT NULL GROUP BY ALL"),
    "copy": ("SELECT * FROM orders FULL JOIN customers USING (customer)", ""),
    "every type": ("SELECT * FROM typed", ""),
    "typed comparisons": ("SELECT id FROM typed WHERE single > 0.25 AND money < 500.5 AND local >= '2026-03-02' AND unsigned > 20", ""),
    "dates joined with times": ('SELECT a.id, b.id AS other FROM orders a JOIN orders b ON a."at" = b.day', ""),
    "parameter": (
        """SELECT id, at = :end AS same, lag(at) OVER (ORDER BY id) < :end AS earlier FROM orders
        WHERE at BETWEEN datetime(:end, '-3 days') AND '2026-03-30T12:00-05:00'""",
        f"""SELECT id, "at" = {END}, lag("at") OVER (ORDER BY id) < {END} FROM orders
        WHERE "at" BETWEEN {END} - INTERVAL 3 DAYS AND '2026-03-30T12:00:00-05:00'""",
    ),
    "local dates": (
        "SELECT date(to_local(at, 'Europe/Berlin')), count(*) FROM orders GROUP BY 1",
        """SELECT timezone('Europe/Berlin', "at")::DATE, count(*) FROM orders GROUP BY 1""",
    ),
    "mathematics": (
        """SELECT id, ln(amount), exp(amount / 50), pow(amount, 1.5), log10(amount), sin(amount), cos(amount), tan(amount / 200),
        asin(amount / 201), acos(amount / 201), atan2(amount, product - 2), sqrt(amount) FROM orders""",
        "",
    ),
}
TYPES = {"parameter": {"same": "boolean", "earlier": "boolean"}}


def tables() -> dict[str, pa.Table]:
    r = random.Random(7)
    start = dt.datetime(2026, 3, 1, tzinfo=dt.UTC)

    def maybe(value: Any) -> Any:
        return None if r.random() < 0.1 else value

    def order(i: int) -> dict[str, Any]:
        at = start + dt.timedelta(hours=r.randrange(40 * 24))  # Whole hours cause ties, and equal dates and prices.
        amount, day = maybe(r.uniform(0.01, 200)), (start + dt.timedelta(days=r.randrange(400))).date()
        return {
            "id": 2**53 + i,
            "customer": f"{r.randrange(40):03}",
            "product": r.randrange(6),
            "amount": amount,
            "at": at,
            "day": day,
            "paid": maybe(i % 3 == 0),
        }

    def typed(i: int) -> dict[str, Any]:
        local = dt.datetime(2026, 3, 1) + dt.timedelta(microseconds=r.randrange(10**12))
        money, note = decimal.Decimal(r.randrange(-(10**5), 10**5)) / 100, r.choice(["NA", " é ", "2026-03-01", "1"])
        return {"id": i, "single": maybe(r.random()), "money": maybe(money), "local": maybe(local), "note": maybe(note), "unsigned": i}

    hours = r.sample(range(24, 40 * 24), 300)
    schema = {
        "id": pa.int64(),
        "single": pa.float32(),
        "money": pa.decimal128(18, 2),
        "local": pa.timestamp("us"),
        "note": pa.string(),
        "unsigned": pa.uint64(),
    }
    return {
        "orders": pa.Table.from_pylist([order(i) for i in range(1500)]),
        "prices": pa.Table.from_pylist([{"product": h % 5, "at": start + dt.timedelta(hours=h), "price": h + 0.5} for h in hours]),
        "customers": pa.Table.from_pylist([{"customer": f"{i:03}", "city": f"city {i % 7}"} for i in range(5, 45)]),
        "typed": pa.Table.from_pylist([typed(i) for i in range(200)], pa.schema(schema)),
    }


def write(directory: Path, db: duckdb.DuckDBPyConnection) -> None:
    db.execute("SET TimeZone = 'Europe/Berlin'")  # The text formats get two different offsets.
    for name, table in tables().items():
        pq.write_table(table, directory / f"{name}.parquet")
        db.execute(f"COPY {name} TO '{directory / name}.csv'; COPY {name} TO '{directory / name}.jsonl' (FORMAT json)")
    print(json.dumps({name: {"Query": query, "Types": TYPES.get(name)} for name, (query, _) in CASES.items()}))


def rows(table: pa.Table) -> list[tuple[Any, ...]]:
    records = zip(*(column.to_pylist() for column in table.columns), strict=True)
    return sorted(records, key=lambda record: [str(value) for value in record if not isinstance(value, float)])


def compare(directory: Path, db: duckdb.DuckDBPyConnection) -> None:
    db.execute("SET TimeZone = 'UTC'")
    for name, (query, reference) in CASES.items():
        want = pa.table(db.sql(reference or query))
        assert want.num_rows > 0, name
        types = [pa.int64() if t == pa.uint64() else t for t in want.schema.types]
        for source in ("parquet", "csv", "jsonl"):
            got = pq.read_table(directory / f"{name} from {source}.parquet")
            assert got.schema.types == types, (name, source, got.schema.types, types)
            for a, b in zip(rows(got), rows(want), strict=True):
                # Sums are rounded in another order.
                same = [x == y or (isinstance(x, float) and math.isclose(x, y, rel_tol=1e-12)) for x, y in zip(a, b, strict=True)]
                assert all(same), (name, source, a, b)


if __name__ == "__main__":
    connection = duckdb.connect()
    for table_name, content in tables().items():
        connection.register(table_name, content)
    {"write": write, "compare": compare}[sys.argv[1]](Path(sys.argv[2]), connection)
