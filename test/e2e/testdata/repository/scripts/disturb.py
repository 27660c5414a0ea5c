"""Is killed after it has edited the working copy, and again after it has deleted it."""

import os
import shutil
import signal
import sys
from pathlib import Path

import lab

print("factor", lab.FACTOR)
repository = Path(sys.argv[1])
source = repository / "src/lab/__init__.py"
if not repository.exists():
    sys.exit()
if source.read_text() == "FACTOR = 1\n":
    source.write_text("FACTOR = 20\n")
else:
    shutil.rmtree(repository)
os.kill(os.getpid(), signal.SIGKILL)
