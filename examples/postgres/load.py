"""Replace a run's rows in the table predictions, in one transaction. Usage: load.py DATABASE RUN TABLE PREDICTIONS"""

import sys

import psycopg
import pyarrow.parquet as pq


def records(path, columns):
    for batch in pq.ParquetFile(path).iter_batches(columns=columns):
        yield from batch.to_pylist()


database, run, table, predictions = sys.argv[1:]
# The other columns come from the exported table. Both files have the same order.
pairs = zip(records(table, ["id", "note", "signed_up"]), records(predictions, ["id", "probability_true"]), strict=True)

with psycopg.connect(database) as connection, connection.cursor() as cursor:  # Commits at the end, unless there is an error.
    # An earlier attempt may still be committing. The lock waits for it, and at this isolation level DELETE then sees its rows.
    connection.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
    cursor.execute("SELECT pg_advisory_xact_lock(hashtextextended(%s, 0))", [run])
    cursor.execute("DELETE FROM predictions WHERE run = %s", [run])
    with cursor.copy("COPY predictions (run, id, note, signed_up, probability) FROM STDIN") as copy:
        for record, prediction in pairs:
            if record["id"] != prediction["id"]:
                sys.exit(f"record {record['id']}: the prediction is for {prediction['id']}; pass the table that predict read")
            copy.write_row([run, record["id"], record["note"], record["signed_up"], prediction["probability_true"]])
