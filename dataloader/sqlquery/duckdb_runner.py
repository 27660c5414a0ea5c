"""Runs queries on DuckDB over the Parquet files in the working directory. duckdb.go defines the request and the reply."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from duckdb import DuckDBPyConnection as Connection

REQUESTS, REPLIES = 3, 4  # file descriptors
SPILL_DIRECTORY = "spill"
DECLARED_TYPES = {"text": "VARCHAR", "integer": "BIGINT"}  # The other names are the same in DuckDB.
# Parquet has no 128-bit integers, which sum() returns, and DuckDB would round them to floats.
STORED_TYPES = {"hugeint": "BIGINT", "uhugeint": "UBIGINT", "bignum": "BIGINT", "null": "VARCHAR", "enum": "VARCHAR", "uuid": "VARCHAR"}
UNREADABLE_TYPES = {
    "interval": "write epoch(x) for its seconds",
    "blob": "convert it with hex(x)",
    **dict.fromkeys(["struct", "tuple", "map", "union", "variant", "list", "array"], "select its parts, or convert it with to_json(x)"),
    **dict.fromkeys(["bit", "geometry", "time with time zone"], "cast it to VARCHAR"),
}


class RefusedError(Exception):
    """A mistake that a retry would repeat."""


def quote_name(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(value: str | list[Any] | None) -> str:
    if isinstance(value, list):
        return "[" + ", ".join(map(literal, value)) + "]"
    return "NULL" if value is None else "'" + value.replace("'", "''") + "'"


def type_of(field: dict[str, Any]) -> str:
    """Return the type for a dataloader.Field."""
    if field["storage"] == "decimal":
        return f"DECIMAL(38, {field.get('decimals', 0)})"
    time = "TIMESTAMPTZ" if field.get("instant") else "TIMESTAMP"
    types = {"integer": "BIGINT", "number": "DOUBLE", "single": "FLOAT", "boolean": "BOOLEAN", "date": "DATE", "time": time}
    return types.get(field["storage"], "VARCHAR")


def create_view(db: Connection, table: dict[str, Any]) -> None:
    """Define a table with the meaning that its files have in Weir's other steps."""
    files = [file for file in table["files"] if Path(file["path"]).stat().st_size > 0]
    paths = literal([file["path"] for file in files])
    source = f"read_parquet({paths}, union_by_name = true, hive_partitioning = false)"
    relation = db.sql(f"FROM {source}")
    types = dict(zip(relation.columns, map(str, relation.types), strict=True))
    for name in table.get("hidden", []):
        types.pop(name, None)
    instants = {name for (name,) in db.sql(f"SELECT name FROM parquet_schema({paths}) WHERE type = 'INT96'").fetchall()}
    columns = {name: quote_name(name) for name in types}
    for name, kind in types.items():
        if kind in ("FLOAT", "DOUBLE"):
            columns[name] = f"nullif({columns[name]}, CAST('NaN' AS {kind}))"
        elif name in instants and kind.startswith("TIMESTAMP"):
            columns[name] = f"CAST({columns[name]} AS TIMESTAMPTZ)"

    constants: dict[str, list[str | None]] = {}
    for index, file in enumerate(files):
        for constant in file.get("constants", []):
            name = constant["name"]
            values = constants.setdefault(name, [None] * len(files))
            types.setdefault(name, type_of(constant))
            if name not in columns or name not in db.read_parquet(file["path"]).columns:
                values[index] = constant.get("value")
    if constants and "file_index" in map(str.lower, types):
        raise RefusedError(f"table {table['name']}: DuckDB reserves the column name file_index; rename the column with a transform step")
    for name, values in constants.items():
        value = f"CAST({literal(values)} AS {types[name]}[])[CAST(file_index AS BIGINT) + 1]"
        columns[name] = f"coalesce({columns[name]}, {value})" if name in columns else value

    if "columns" in table:
        columns = {name: expression or columns[name] for name, expression in table["columns"]}
    selected = ", ".join(f"{expression} AS {quote_name(name)}" for name, expression in columns.items())
    db.execute(f"CREATE VIEW {quote_name(table['name'])} AS SELECT {selected} FROM {source}")


def stored(column: str, name: str, kind: Any, declared: str | None) -> str:
    """Return the expression that converts a result column to its declared type, or to one that Weir can read."""
    if declared is None:
        item, suffix = (kind.children[0][1], "[]") if kind.id in ("list", "array") else (kind, "")
        if item.id in UNREADABLE_TYPES:
            raise RefusedError(f"result column {name}: a table cannot hold the type {kind}; {UNREADABLE_TYPES[item.id]}")
        if item.id not in STORED_TYPES:
            return column
        target, problem = STORED_TYPES[item.id] + suffix, " exceeds 64 bits; declare the column as double or text under 'types'"
        if suffix or target == "VARCHAR":
            return f"CAST({column} AS {target})"
    else:
        target = DECLARED_TYPES.get(declared, declared)
        problem = f" is not of the declared type {declared}; convert it in the query, or change 'types'"
    converted = f"TRY_CAST({column} AS {target})"
    fits = f"{converted} IS NOT NULL"
    if declared in ("integer", "boolean", "date"):  # A cast would round.
        fits = f"TRY_CAST({converted} AS {kind}) = {column}" if kind.id not in ("null", "enum") else fits
    failure = f"error({literal(f'result column {name}: ')} || CAST({column} AS VARCHAR) || {literal(problem)})"
    return f"CASE WHEN {column} IS NULL OR {fits} THEN {converted} ELSE {failure} END"


def run(db: Connection, request: dict[str, Any]) -> dict[str, Any]:
    paths = [file["path"] for table in request["tables"] for file in table["files"]] + [request["result"]]
    db.execute(f"SET TimeZone = 'UTC'; SET Calendar = 'gregorian'; SET enable_progress_bar = false; SET allowed_paths = {literal(paths)}")
    db.execute("SET python_enable_replacements = false; SET enable_external_access = false; SET lock_configuration = true")
    for table in request["tables"]:
        create_view(db, table)
    for name, expression in request["variables"].items():
        db.execute(f"SET VARIABLE {quote_name(name)} = {expression}")
    db.execute("SELECT setseed(0)").fetchall()

    # A PIVOT that finds its own columns consists of several statements.
    if [statement.type.name for statement in db.extract_statements(request["query"])] not in (["SELECT"], ["MULTI"]):
        raise RefusedError("query: only a single SELECT is allowed, optionally with WITH; its result is the step's table")
    result = db.sql(request["query"])
    names, declared = result.columns, request.get("types", {})
    for name in sorted(declared.keys() - set(names)):
        raise RefusedError(f"types: unknown column {json.dumps(name)}; the result has {', '.join(names)}")
    selected = {}
    for position, (name, kind) in enumerate(zip(names, result.types, strict=True), 1):
        if name.lower() in selected:
            raise RefusedError(f"query: the result has two columns named {json.dumps(name)}; rename one with AS, or join with USING")
        selected[name.lower()] = f"{stored(f'#{position}', name, kind, declared.get(name))} AS {quote_name(name)}"
    result.project(", ".join(selected.values())).write_parquet(request["result"])
    [(records,)] = db.sql(f"SELECT num_rows FROM parquet_file_metadata({literal(request['result'])})").fetchall()
    return {"columns": names, "records": records, "spilled": Path(SPILL_DIRECTORY).is_dir()}


def with_time_advice(message: str, variables: dict[str, str]) -> str:
    """Add the remedy to an error that comes from comparing a text column with a parameter that is a date or a time."""
    problem, newline, rest = message.partition("\n")
    is_mismatch = re.search("Cannot (compare|mix|deduce)", problem) and "VARCHAR" in message
    unparsed = re.search("(date|timestamp) field (format|value)", problem)
    names: dict[str, list[str]] = {}
    for variable, value in variables.items():
        kind = re.match(r"(\[?)(?:NULL, )*(DATE|TIMESTAMPTZ|TIMESTAMP) ", value)
        if kind and (base := kind[2].removesuffix("TZ")) and (unparsed[1].upper() == base if unparsed else is_mismatch and base in message):
            name = ":" + variable.rpartition("_")[0]
            if base == "DATE":
                as_text = f"{name}::VARCHAR{'[]' if kind[1] else ''}"
            else:  # A cast would change the format.
                as_text = f"[strftime(x, FORMAT) FOR x IN {name}]" if kind[1] else f"strftime({name}, FORMAT)"
            names.setdefault(kind[2], []).append(as_text)
    for type_name, texts in names.items():
        remedy = f"a parameter in ISO 8601 format is a {type_name}, so cast the text column, as in day::{type_name}"
        return f"{problem}; {remedy}, or keep the parameter as text with {' or '.join(texts)}{newline}{rest}"
    return message


def respond(request: dict[str, Any]) -> dict[str, Any]:
    remedy = f"add duckdb=={request['version']} to the step's 'python', or remove that setting"
    try:
        import duckdb
    except ImportError as error:
        raise RefusedError(f"engine duckdb: {error}; {remedy}") from None
    if duckdb.__version__ != request["version"]:
        raise RefusedError(f"engine duckdb: the Python environment has version {duckdb.__version__}; {remedy}")
    config: dict[str, Any] = {
        "threads": 1,  # With more, the order of rows and of floating-point additions depends on timing.
        "async_threads": 0,
        "memory_limit": f"{request['memory_bytes']}B",
        "temp_directory": SPILL_DIRECTORY,
        "autoinstall_known_extensions": False,
        "autoload_known_extensions": False,
        "allow_persistent_secrets": False,
    }
    try:
        with duckdb.connect(config=config) as db:
            return run(db, request)
    except duckdb.OutOfMemoryException as error:
        raise RefusedError(f"query: {str(error).splitlines()[0]}; raise resources.memory") from None
    except duckdb.PermissionException as error:
        raise RefusedError(f"query: {str(error).splitlines()[0]}; the query can read only the tables under 'tables'") from None
    except duckdb.IOException as error:
        return {"error": f"{error}; the step needs disk space for its tables and its result"}
    except duckdb.Error as error:
        if "extension" in str(error) and "INSTALL" in str(error):
            raise RefusedError(f"query: {str(error).splitlines()[0]} Only the extensions icu, json and parquet are available") from None
        if isinstance(error, duckdb.CatalogException) and "Table with name" in str(error):
            tables = ", ".join(request["names"] or ["none"])
            raise RefusedError(f"query: {str(error).splitlines()[0].rstrip('!')}; the step's tables are: {tables}") from None
        raise RefusedError(f"query: {with_time_advice(str(error), request['variables'])}") from None


def main() -> None:
    with open(REQUESTS, encoding="utf-8") as requests, open(REPLIES, "w", encoding="utf-8") as replies:
        for line in requests:
            try:
                reply = respond(json.loads(line))
            except RefusedError as error:
                reply = {"error": str(error), "refused": True}
            print(json.dumps(reply), file=replies, flush=True)


if __name__ == "__main__":
    main()
