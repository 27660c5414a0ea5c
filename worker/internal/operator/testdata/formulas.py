"""Makes random tables and random formulas, and computes the formulas with DuckDB.

Usage: formulas.py DIRECTORY SEED COUNT. It writes table.csv, table.parquet and cases.json. The macros in MACROS and the
notes below are all differences between Weir's formulas and SQL; docs/reference/expressions.md lists them for users.
"""

from __future__ import annotations

import csv
import json
import random
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Any

import duckdb

Pair = tuple[str, str]  # a formula and its SQL equivalent

MACROS = """
create macro finite(x) as case when isfinite(x) then x end; -- An infinite or undefined number is missing.
create macro choose(c, a, b) as case when c then a when not c then b end; -- A missing condition chooses neither.
create macro larger(a, b) as case when a >= b then a when a < b then b end; -- max(a, b) needs both.
create macro smaller(a, b) as case when a <= b then a when a > b then b end;
"""
START = datetime(2024, 12, 20)
WORDS = ["Rome", "Oslo", "rome", "São Paulo", "a-b-c", "x"]
CODES = ["007", "7", "070", "10", "9", "A1"]
ROWS = 60
rng = random.Random()


def random_day() -> datetime:
    return START + timedelta(days=rng.randrange(0, 100, 3))


def random_instant() -> str:
    at = random_day() + timedelta(hours=rng.choice([0, 0, 1, 23]), milliseconds=rng.choice([0, 0, 250, 500]))
    return at.replace(tzinfo=UTC).astimezone(timezone(timedelta(hours=rng.choice([-8, 0, 9])))).isoformat()


def random_id() -> int:
    return rng.choice([1700000000000000000, -(2**62), 2**53]) + rng.randrange(8)


# Each column has a generator, and the SQL that reads its strings.
COLUMNS: dict[str, tuple[Callable[[], object], str]] = {
    "n": (lambda: rng.randrange(-12, 120), "n::bigint"),
    "m": (lambda: rng.randrange(12), "m::bigint"),
    "x": (lambda: round(rng.gauss(0, 30), 3), "x::double"),
    "y": (lambda: rng.lognormvariate(0, 2), "y::double"),
    "id": (random_id, "id::bigint"),
    "other": (random_id, "other::bigint"),
    "hash": (lambda: 2**64 - 1 - rng.randrange(200, 210), "hash::ubigint"),
    "iso": (lambda: random_day().strftime("%Y-%m-%d"), "iso::date"),
    "dmy": (lambda: random_day().strftime("%d.%m.%Y"), "strptime(dmy, '%d.%m.%Y')::date"),
    "mdy": (lambda: "{0.month}/{0.day}/{0.year}".format(random_day()), "strptime(mdy, '%m/%d/%Y')::date"),
    "named": (lambda: random_day().strftime("%b %d, %Y"), "strptime(named, '%b %d, %Y')::date"),
    "instant": (random_instant, "instant::timestamptz::timestamp"),
    "city": (lambda: rng.choice(WORDS), "city"),
    "code": (lambda: rng.choice(CODES), "code"),
    "flag": (lambda: rng.choice(["true", "False", "1", "0"]), "flag::boolean"),
}
TIMES = ["iso", "dmy", "mdy", "named", "instant"]
COMPARISONS = ["==", "!=", "<", "<=", ">", ">="]


def form(formula: str, sql: str, *arguments: Pair) -> Pair:
    return formula.format(*(a[0] for a in arguments)), sql.format(*(a[1] for a in arguments))


def same(text: str, *arguments: Pair) -> Pair:
    return form(text, text, *arguments)


def column(*names: str) -> Pair:
    return same(rng.choice(names))


def quoted(text: str) -> Pair:
    return f'"{text}"', f"'{text}'"


def pick(depth: int, leaves: list[Callable[[], Pair]], branches: list[Callable[[], Pair]]) -> Pair:
    return rng.choice(leaves if depth <= 0 else branches + leaves[:1])()


def conditional(kind: Callable[[int], Pair], d: int) -> Pair:
    if rng.random() < 0.5:
        return same("coalesce({}, {})", kind(d), kind(d))
    return form("if({}, {}, {})", "choose({}, {}, {})", boolean(d), kind(d), kind(d))


def hugeint(text: object) -> Pair:
    return f"({text})", f"({text})::hugeint"


def integer(depth: int) -> Pair:
    d = depth - 1
    part = rng.choice(["year", "month", "day", "hour", "minute", "dayofyear", "weekday"])
    return pick(
        depth,
        [lambda: hugeint(rng.choice("nm")), lambda: hugeint(rng.randrange(-5, 30)), lambda: same(part + "({})", column(*TIMES))],
        [
            lambda: same("({} " + rng.choice("+-*") + " {})", integer(d), integer(d)),
            lambda: form("({} % {})", "({} % nullif({}, 0))", integer(d), integer(d)),
            lambda: same("({} % {})", large_integer(d), hugeint(rng.randrange(2, 1000))),
            lambda: same(part + "({})", time(d)),
            lambda: same("abs({})", integer(d)),
            lambda: same("length({})", string(d)),
            lambda: form("max({}, {})", "larger({}, {})", integer(d), integer(d)),
            lambda: conditional(integer, d),
        ],
    )


def large_integer(depth: int) -> Pair:
    d = depth - 1
    return pick(
        depth,
        [lambda: hugeint(rng.choice(["id", "other", "hash"])), lambda: hugeint(random_id())],
        [
            lambda: same("({} " + rng.choice("+-") + " {})", large_integer(d), hugeint(rng.choice("nm"))),
            lambda: same("({} - {})", hugeint("id"), hugeint("other")),
            lambda: same("({} * 2)", hugeint("id")),
            lambda: same(rng.choice(["abs({})", "(-{})"]), large_integer(d)),
            lambda: form("floor({})", "{}", large_integer(d)),  # DuckDB converts to a float first.
            lambda: form("round({}, -1)", "round({}, -1)", large_integer(0)),
            lambda: form("(({0} - {0} % 10) / 10)", "({0} // 10)", large_integer(0)),  # A quotient without a remainder is exact.
            lambda: form("min({}, {})", "smaller({}, {})", large_integer(d), large_integer(d)),
            lambda: conditional(large_integer, d),
        ],
    )


def real(depth: int) -> Pair:
    d = depth - 1
    return pick(
        depth,
        [lambda: column("x", "y"), lambda: form("{}", "{}::double", same(f"({rng.uniform(-9, 9):.2f})"))],
        [
            lambda: same("({} " + rng.choice("+-*") + " {})", real(d), real(d)),
            lambda: form("({} / {})", "({} / nullif({}, 0))", real(d), real(d)),
            lambda: form("({} / {})", "({} / nullif({}, 0))", integer(d), integer(d)),
            lambda: same(rng.choice(["abs", "floor", "ceil", "round"]) + "({})", real(d)),
            lambda: same("round({}, " + str(rng.randrange(-2, 1)) + ")", real(d)),
            # DuckDB rounds 2.675 down, because the nearest float is smaller.
            lambda: form("round({}, 2)", "(round({} * 100) / 100)", real(d)),
            lambda: form("sqrt({})", "finite(try(sqrt({})))", real(d)),
            lambda: form("seconds({})", "epoch({})", time(d)),
            lambda: conditional(real, d),
        ],
    )


def inexact(depth: int) -> Pair:
    """Returns a formula whose last bits differ between implementations, so no discontinuous function may be applied to it."""
    exponent = same(f"({rng.choice([-3, -0.5, 0, 0.5, 1.7, 2, 3])})")
    return rng.choice(
        [
            lambda: form("log({})", "finite(try(ln({})))", real(depth - 1)),
            lambda: form("exp({})", "finite(try(exp({})))", real(depth - 1)),
            lambda: form("({} ** {})", "finite(try(pow({}, {})))", real(depth - 1), exponent),
        ]
    )()


def day() -> Pair:
    at = random_day()
    text = at.strftime(rng.choice(["%Y-%m-%d", "%Y-%m-%d %H:%M", "%Y-%m-%dT%H:%M:%SZ", "%d %B %Y"]))
    return f'"{text}"', f"timestamp '{at}'"


def time(depth: int) -> Pair:
    return pick(
        depth,
        [lambda: column(*TIMES)],
        [lambda: conditional(time, depth - 1), lambda: form("time({})", "{}", time(depth - 1)), lambda: ("time(dmy, DMY)", "dmy")],
    )


def string(depth: int) -> Pair:
    d = depth - 1
    return pick(
        depth,
        [lambda: column("city"), lambda: quoted(rng.choice(WORDS)), lambda: ("text(code)", "code")],
        [
            lambda: same(rng.choice(["lower", "upper", "trim"]) + "({})", string(d)),
            lambda: form("(trim({}) + {})", "(trim({}) || {})", string(d), string(d)),
            lambda: same("replace({}, {}, {})", string(d), quoted(rng.choice("o-")), quoted(rng.choice(["", "_"]))),
            lambda: form('part({}, "-", 2)', "nullif(split_part({}, '-', 2), '')", string(d)),
            lambda: conditional(string, d),
        ],
    )


def boolean(depth: int) -> Pair:
    d = depth - 1
    compare = "({} " + rng.choice(COMPARISONS) + " {})"
    kind = rng.choice([integer, large_integer, real, time, string])
    return pick(
        depth,
        [
            lambda: same(compare, column(*TIMES), column(*TIMES)),
            lambda: same(compare, column(*TIMES), day()),
            lambda: same(compare, column("id", "other", "n"), column("id", "other", "m")),
            lambda: same(compare, column("code"), quoted(rng.choice(CODES))),
            lambda: same("(not flag)"),
        ],
        [
            lambda: same(compare, kind(d), kind(d)),
            lambda: same(compare, kind(d), kind(d)),
            lambda: same("({} " + rng.choice(["and", "or"]) + " {})", boolean(d), boolean(d)),
            lambda: same("(not {})", boolean(d)),
            lambda: form("missing({})", "({} is null)", kind(d)),
            lambda: form("({} in [{}, {}])", "({} in ({}, {}))", kind(d), kind(0), kind(0)),
            lambda: form("({} in [{}, {}])", "({} in ({}, {}))", time(d), day(), day()),
            lambda: form("({} in {}..{})", "({} between {} and {})", integer(d), integer(0), integer(0)),
            lambda: form("({} contains {})", "contains({}, {})", string(d), quoted("o")),
            lambda: form("({} startsWith {})", "starts_with({}, {})", string(d), quoted("R")),
            lambda: form("({} matches {})", "regexp_matches({}, {})", string(d), quoted("^[0-9R]+")),
        ],
    )


def aggregate() -> tuple[str, Pair]:
    extreme = rng.choice(["min", "max"]) + "({})"
    return rng.choice(
        [
            lambda: ("exact", form("count({})", "count(*) filter ({})", boolean(1))),
            lambda: ("real", form("share({})", "avg({}::int)", boolean(1))),
            lambda: ("exact", form("sum({})", "coalesce(sum({}), 0)", integer(1))),  # The sum of no values is 0.
            lambda: ("exact", form("sum(id % {})", "coalesce(sum(id % {}), 0)", hugeint(10**17 - rng.randrange(99)))),
            lambda: ("real", same("mean({})", real(0))),
            lambda: ("real", form("deviation({})", "stddev_pop({})", integer(1))),  # SQL divides by n - 1 by default.
            lambda: ("exact", same(extreme, rng.choice([integer, large_integer, string])(0))),
            lambda: ("real", form(f"seconds({extreme})", f"epoch({extreme})", time(1))),
            lambda: ("exact", form("distinct({})", "count(distinct {})", large_integer(1))),
        ]
    )()


def text_of(value: Any) -> str:
    return "" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def main(directory: Path, seed: int, count: int) -> None:
    rng.seed(seed)
    with (directory / "table.csv").open("w", newline="", encoding="utf-8") as file:
        rows = [[i, i % 7, *("" if rng.random() < 0.1 else make() for make, _ in COLUMNS.values())] for i in range(ROWS)]
        csv.writer(file).writerows([["row", "bucket", *COLUMNS], *rows])
    db = duckdb.connect(config={"threads": 1})
    db.execute(f"set timezone = 'UTC'; {MACROS}")
    typed = ", ".join(f"{sql} as {name}" for name, (_, sql) in COLUMNS.items())
    db.execute(
        f"create table t as select row::int as row, bucket, {typed} from read_csv(?, all_varchar = true)", [f"{directory}/table.csv"]
    )
    db.table("t").write_parquet(f"{directory}/table.parquet")

    def values(query: str) -> list[str]:
        return [text_of(value) for (value,) in db.execute(query).fetchall()]

    cases: list[dict[str, Any]] = []
    seen: set[str] = set()
    while len(cases) < count:
        kind, rest = rng.choice([boolean, boolean, boolean, integer, large_integer, real, inexact, string, None]), "order by row"
        if kind is None:
            (precision, (formula, sql)), rest = aggregate(), "group by bucket order by bucket"
        else:
            precision, (formula, sql) = "real" if kind in (real, inexact) else "exact", kind(rng.randrange(1, 4))
        if formula in seen:
            continue
        seen.add(formula)
        settings = {"new": {"result": formula}} | ({"group": ["bucket"]} if kind is None else {})
        cases.append({"settings": settings, "sql": sql, "real": precision == "real", "want": values(f"select {sql} from t {rest}")})
    for name in [name for name in COLUMNS if name not in ("code", "flag")]:
        for sign, direction in (("", "asc"), ("-", "desc")):
            order = f"order by {name} {direction} nulls last, row"
            ordered = {"new": {"result": "row"}, "sort": [sign + name]}
            latest = f"select row from t qualify row_number() over (partition by bucket {order}) = 1 {order}"
            for settings, sql in [(ordered, f"select row from t {order}"), (ordered | {"unique": ["bucket"], "sort_first": True}, latest)]:
                cases.append({"settings": settings, "sql": sql, "want": values(sql)})
    (directory / "cases.json").write_text(json.dumps(cases), "utf-8")


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
