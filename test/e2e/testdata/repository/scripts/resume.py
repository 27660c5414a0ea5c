"""Waits for the test to edit the working copy, and is then killed once."""

import os
import signal
import sys
from pathlib import Path

import lab

if lab.FACTOR == 1:
    Path(sys.argv[1]).read_text()  # a named pipe
    os.kill(os.getpid(), signal.SIGKILL)
