"""Output the id of a table's snapshot. Usage: pin.py TABLE current|SNAPSHOT"""

import json
import os
import sys
from pathlib import Path

from pyiceberg.catalog import load_catalog

name, wanted = sys.argv[1:]
table = load_catalog("default").load_table(name)
snapshot = table.current_snapshot() if wanted == "current" else table.snapshot_by_id(int(wanted))
if snapshot is None:
    sys.exit(f"table {name}: snapshot {wanted} does not exist; the table is empty, or the snapshot has expired")
# The id is a string, because many JSON readers round a 64-bit integer.
Path(os.environ["WEIR_OUTPUTS"]).write_text(json.dumps({"snapshot": str(snapshot.snapshot_id)}))
