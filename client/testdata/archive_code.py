"""Writes ROOT/code.tar for each ROOT: the archive that the Python client uploads for ROOT/flow."""

import sys
from pathlib import Path

from weir._client import submission
from weir._workflow.spec import Spec

for root in map(Path, sys.argv[1:]):
    (root / "code.tar").write_bytes(submission.archive_code(Spec("flow.yaml", "", root / "flow"), "", set())[0])
