"""The reference for the tests of the DuckDB engine: "write DIR" writes tables, and "compare DIR" compares DIR/N.parquet
with what DuckDB itself returns for query N of features.sql."""

import datetime as dt
import math
import random
import re
import sys
from decimal import Decimal
from pathlib import Path
from typing import Any

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq


def write(directory: Path) -> None:
    r, start = random.Random(3), dt.datetime(2026, 1, 1, tzinfo=dt.UTC)

    def order(i: int) -> dict[str, Any]:
        placed = start + dt.timedelta(seconds=r.randrange(100 * 86400))
        return {
            "id": i,
            "customer": f"c{r.randrange(60)}",
            "product": r.randrange(8),
            "channel": r.choice(["web", "app", "shop"]),
            "amount": r.randrange(800) / 4,
            "refund": r.choice([None, None, 200 * r.random()]),
            "price": Decimal(r.randrange(10000)).scaleb(-2),
            "quantity": r.randrange(1, 7),
            "coupon": r.choice(["", None, "NA", "10"]),
            "returned": r.random() < 0.2,
            "placed": placed,
            "day": placed.date(),
        }

    def customer(i: int) -> dict[str, Any]:
        return {
            "customer": f"c{i}",
            "city": r.choice(["Oslo", "Örebro", "São Paulo", None]),
            "email": f"user{i}@example.{r.choice(['com', 'org'])}",
            "joined": start.date() - dt.timedelta(days=r.randrange(2000)),
            "tags": r.sample(["new", "vip", "staff"], r.randrange(3)),
            "profile": f'{{"plan": "{r.choice("ab")}", "seats": {i}}}',
        }

    orders = pa.Table.from_pylist([order(i) for i in range(1000)])
    customers = pa.Table.from_pylist([customer(i) for i in range(5, 70)])
    costs = [{"product": i % 8, "since": start + dt.timedelta(days=i), "cost": r.random()} for i in range(90)]
    pq.write_table(
        orders.append_column("fingerprint", pa.array([r.getrandbits(64) for _ in range(1000)], pa.uint64())), directory / "orders.parquet"
    )
    pq.write_table(customers, directory / "customers.parquet")
    pq.write_table(
        pa.table({"customer": customers["customer"], "address": [{"zip": f"{i:05}"} for i in range(65)]}), directory / "addresses.parquet"
    )
    pq.write_table(pa.Table.from_pylist(costs), directory / "costs.parquet")

    # A partitioned table whose second file adds a column, with the values to which Weir gives its own meaning.
    for month, more in ("01", {}), ("02", {"added": ["x"]}):
        partition = directory / "events" / f"month={month}" / f"day=2026-{month}-05"
        partition.mkdir(parents=True)
        events = pa.table({"score": [math.nan if more else 1.5], "note": [""], "seen": [start], **more})
        pq.write_table(events, partition / "part.parquet", use_deprecated_int96_timestamps=True)


def same(a: Any, b: Any) -> bool:
    """Floats may differ in their last bits, because DuckDB's own threads add them in any order."""
    return bool(a == b) or (isinstance(a, float) and isinstance(b, float) and math.isclose(a, b, rel_tol=1e-12))


def compare(directory: Path) -> None:
    db = duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    for name in "orders", "customers", "addresses", "costs":
        db.read_parquet(str(directory / f"{name}.parquet")).create_view(name)
    failures = []
    for i, query in enumerate(Path(__file__).with_suffix(".sql").read_text(encoding="utf-8").splitlines()[1:]):
        results = db.sql(query), db.read_parquet(str(directory / f"{i}.parquet"))
        schemas = [(result.columns, [str(kind).replace("HUGEINT", "BIGINT") for kind in result.types]) for result in results]
        is_ordered = re.search(r"ORDER BY [^()]*$", query)
        want, got = ((result if is_ordered else result.order("ALL")).to_arrow_table().to_pylist() for result in results)
        if schemas[0] != schemas[1] or not want or len(want) != len(got):
            failures.append(f"{query}: got {len(got)} records of {schemas[1]}, want {len(want)} of {schemas[0]}")
        else:
            failures += [f"{query}: got {b}, want {a}" for a, b in zip(want, got, strict=True) if not all(same(a[k], b[k]) for k in a)][:1]
    sys.exit("\n".join(failures) or None)


{"write": write, "compare": compare}[sys.argv[1]](Path(sys.argv[2]))
