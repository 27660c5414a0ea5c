"""A command that saves its own checkpoints."""

import os
import sys
from pathlib import Path

import weir

steps = 10 * int(sys.argv[1])
Path(os.environ["WEIR_CHECKPOINTS"], "state.txt").write_text(str(steps))
weir.checkpoint().commit(steps)
weir.report(steps, loss=1 / steps)
Path("model.txt").write_text(str(steps))
