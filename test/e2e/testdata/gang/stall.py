"""Rank 1 stops itself in the first start, while rank 0 waits. The second start outputs the time since then."""

import os
import signal
import sys
import time
from pathlib import Path

import weir

marker = Path(sys.argv[1])
if marker.exists() and os.environ["TORCHELASTIC_RESTART_COUNT"] != "0":
    weir.output(seconds=time.time() - marker.stat().st_mtime)
    sys.exit()
signal.signal(signal.SIGTERM, signal.SIG_IGN)
weir.report(1, loss=0.5)
if os.environ["RANK"] == "1":
    marker.touch()
    os.kill(os.getpid(), signal.SIGSTOP)
time.sleep(600)
